//! The daemon's configuration: flags and a JSON file, with the same names as in dockerd.

mod builder;
mod foreign;
mod given;
mod kept_logs;
mod networks;
mod options;
mod reload;
mod remap;
mod tcp;
#[cfg(test)]
mod tests;
mod unused;
mod values;

use anyhow::{Context, bail};
use clap::{Arg, value_parser};
use engine::{ContainerDefaults, DnsConfig};
use given::Given;
use model::feature::Release;
use model::task::GenericResource;
use node::swarm::KeySource;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(crate) use reload::reload;
pub(crate) use tcp::{TcpConfig, TlsFiles};
pub(crate) use unused::UnusedLimit;

/// The configuration file that is used without `--config-file`. It need not exist.
const DEFAULT_CONFIG_FILE: &str = "/etc/starling/daemon.json";

/// The minimum absence limit.
const SHORTEST_ABSENCE: Duration = Duration::from_secs(1);

/// The daemon's complete configuration.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Config {
    /// The directory for state that survives a reboot.
    pub(crate) data_root: PathBuf,
    /// The directory for runtime state such as sockets and PIDs. It must be empty after a reboot.
    pub(crate) exec_root: PathBuf,
    pub(crate) pidfile: PathBuf,
    /// Unix sockets of the API.
    pub(crate) sockets: Vec<PathBuf>,
    /// Whether the API also uses the sockets that systemd passes.
    pub(crate) systemd_sockets: bool,
    pub(crate) tcp: TcpConfig,
    /// The group of the sockets. `None` selects a default group that exists.
    pub(crate) group: Option<String>,
    /// The parent cgroup of all containers.
    pub(crate) cgroup_parent: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) log_level: String,
    /// Whether the daemon's log is JSON instead of text.
    pub(crate) json_log: bool,
    /// The host, which may be empty, and the port on which metrics are served.
    pub(crate) metrics_addr: Option<(String, u16)>,
    pub(crate) insecure_registries: Vec<String>,
    pub(crate) registry_mirrors: Vec<images::Mirror>,
    pub(crate) unused_images_limit: UnusedLimit,
    pub(crate) kept_logs: executor::KeptLogLimits,
    pub(crate) build_cache: ::builder::Budget,
    /// This host's user-defined resources, such as GPUs.
    pub(crate) generic_resources: Vec<GenericResource>,
    /// Whether services may request host devices and privileges.
    pub(crate) allow_privileged_services: bool,
    /// The default swarm advertise address; may be empty.
    pub(crate) advertise_addr: String,
    /// Where images are served to other nodes.
    pub(crate) peer_addr: std::net::SocketAddr,
    /// Where a locked manager gets its unlock key.
    pub(crate) unlock_key: Option<KeySource>,
    /// The shell command with which the swarm may reboot this host.
    pub(crate) reboot_command: Option<String>,
    /// The default settings of containers.
    pub(crate) defaults: ContainerDefaults,
    /// The default bridge and the address pools.
    pub(crate) networks: engine::networks::NetworkDefaults,
    /// How long service tasks keep running without the daemon. `None` selects the default.
    pub(crate) absence_limit: Option<Duration>,
    /// The release that `hold-version` names, or this one.
    pub(crate) release: Release,
    /// Warnings about settings that have no effect.
    pub(crate) warnings: Vec<String>,
}

/// The settings as given, before validation.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
struct Raw {
    data_root: Option<PathBuf>,
    exec_root: Option<PathBuf>,
    pidfile: Option<PathBuf>,
    hosts: Vec<String>,
    #[serde(flatten)]
    tls: tcp::RawTls,
    group: Option<String>,
    cgroup_parent: Option<String>,
    labels: Vec<String>,
    log_level: Option<String>,
    debug: bool,
    log_format: String,
    metrics_addr: String,
    insecure_registries: Vec<String>,
    registry_mirrors: Vec<String>,
    unused_images_limit: String,
    kept_logs_limit: String,
    kept_logs_age: String,
    builder: Given,
    node_generic_resources: Vec<String>,
    cdi_spec_dirs: Option<Vec<String>>,
    allow_privileged_services: bool,
    swarm_default_advertise_addr: String,
    peer_addr: String,
    unlock_key_file: Option<PathBuf>,
    unlock_key_command: Option<String>,
    reboot_command: Option<String>,
    log_driver: String,
    log_opts: BTreeMap<String, Value>,
    default_ulimits: BTreeMap<String, Value>,
    default_stop_timeout: Option<i64>,
    absence_limit: Option<String>,
    hold_version: Option<String>,
    no_new_privileges: bool,
    init: bool,
    userns_remap: String,
    dns: Vec<String>,
    dns_opts: Vec<String>,
    dns_search: Vec<String>,
    storage_driver: String,
    exec_opts: Vec<String>,
}

/// What to do with the settings.
pub(crate) enum Command {
    /// Run the daemon with this configuration.
    Run(Box<Config>),
    /// Report whether a daemon with this valid configuration could start.
    Validate(Box<Config>),
    /// Help or a usage error was printed. Exit with this code.
    Exit(i32),
}

/// The flags of `starling daemon`.
pub(crate) fn command() -> clap::Command {
    let command = clap::Command::new("starling daemon")
        .bin_name("starling daemon")
        .disable_version_flag(true)
        .about("Run the Starling daemon in the foreground")
        .long_about(
            "Run the Starling daemon in the foreground.\n\n\
             Containers keep running when the daemon stops or is killed, and it reconnects to them when it restarts. \
             SIGHUP reloads the configuration file.",
        );
    given::add_flags(command)
        .arg(
            Arg::new("config-file")
                .long("config-file")
                .value_name("FILE")
                .value_parser(value_parser!(PathBuf))
                .overrides_with("config-file")
                .help(format!(
                    "Daemon configuration file, in the format of Docker's daemon.json [default: {DEFAULT_CONFIG_FILE}]"
                )),
        )
        .arg(
            given::flag("validate", "validate", None, options::Kind::Switch)
                .value_name("BOOL")
                .help("Validate the daemon configuration and exit"),
        )
}

/// Reads the flags and the configuration file. `args` starts with `daemon`.
pub(crate) fn read(args: &[OsString]) -> anyhow::Result<Command> {
    let matches = match command().try_get_matches_from(args) {
        Ok(matches) => matches,
        Err(error) => {
            // Nothing can be done when the terminal is gone.
            let _ = error.print();
            return Ok(Command::Exit(error.exit_code()));
        }
    };
    let config = of_matches(&matches)?;
    if matches.get_one("validate") == Some(&true) {
        for warning in &config.warnings {
            eprintln!("starling daemon: {warning}");
        }
        return Ok(Command::Validate(Box::new(config)));
    }
    Ok(Command::Run(Box::new(config)))
}

/// Reads the configuration again, as if the daemon were starting now.
///
/// # Errors
/// Fails if the configuration is now invalid.
pub(crate) fn read_again(args: &[OsString]) -> anyhow::Result<Config> {
    of_matches(&command().try_get_matches_from(args)?)
}

fn of_matches(matches: &clap::ArgMatches) -> anyhow::Result<Config> {
    let path = matches.get_one::<PathBuf>("config-file");
    let config = given::of_flags(matches)
        .and_then(|flags| given::merge(flags, read_file(path)?))
        .and_then(understand)
        .map(|mut config| {
            let own = path.map_or(Path::new(DEFAULT_CONFIG_FILE), PathBuf::as_path);
            let unread = crate::dockerd::config_warning(Path::new("/"), own);
            config.warnings.extend(unread);
            config
        });
    config.with_context(|| match path {
        Some(path) => refusal(path),
        None if Path::new(DEFAULT_CONFIG_FILE).exists() => refusal(Path::new(DEFAULT_CONFIG_FILE)),
        None => "unable to configure the daemon".to_owned(),
    })
}

fn read_file(path: Option<&PathBuf>) -> anyhow::Result<Given> {
    let default = PathBuf::from(DEFAULT_CONFIG_FILE);
    match std::fs::read(path.unwrap_or(&default)) {
        Ok(bytes) => given::of_file(&bytes),
        Err(error) if path.is_none() && error.kind() == std::io::ErrorKind::NotFound => {
            Ok(Given::new())
        }
        Err(error) => Err(error.into()),
    }
}

fn refusal(path: &Path) -> String {
    format!(
        "unable to configure the daemon with file {}",
        path.display()
    )
}

fn understand(given: Given) -> anyhow::Result<Config> {
    let mut warnings = foreign::check(&given)?;
    let networks = networks::read(&given)?;
    let raw: Raw = serde_json::from_value(Value::Object(given))?;
    let absolute = |path: Option<PathBuf>, default: &str, name: &str| {
        let path = path.unwrap_or_else(|| default.into());
        if path.is_absolute() {
            Ok(path)
        } else {
            bail!("{name} must be an absolute path, not '{}'", path.display())
        }
    };
    values::storage_driver(&raw.storage_driver)?;
    values::exec_opts(&raw.exec_opts, &mut warnings)?;
    warnings.extend(raw.cgroup_parent.as_deref().and_then(values::slice_warning));
    let level = values::log_level(raw.log_level.as_deref().unwrap_or(options::LOG_LEVEL))?;
    let mut hosts = if raw.hosts.is_empty() {
        vec![options::HOST.to_owned()]
    } else {
        raw.hosts
    };
    let stop_timeout = match raw.default_stop_timeout.map(u64::try_from) {
        None => None,
        Some(Ok(seconds)) => Some(Duration::from_secs(seconds)),
        Some(Err(_)) => bail!("default-stop-timeout must not be negative"),
    };
    let absence_limit = raw.absence_limit.as_deref();
    let absence_limit = absence_limit.map(|text| values::duration("absence-limit", text));
    let absence_limit = absence_limit.transpose()?;
    if absence_limit.is_some_and(|limit| limit < SHORTEST_ABSENCE) {
        bail!(
            "absence-limit must be at least {SHORTEST_ABSENCE:?}: a restart of the daemon takes about as long"
        );
    }
    let unlock_key = match (raw.unlock_key_file, raw.unlock_key_command) {
        (Some(_), Some(_)) => bail!("give either unlock-key-file or unlock-key-command, not both"),
        (file @ Some(_), None) => Some(KeySource::File(absolute(file, "", "unlock-key-file")?)),
        (None, command) => command.map(KeySource::Command),
    };
    let tcp = tcp::take(&mut hosts, raw.tls, &mut warnings)?;
    let sockets = hosts.iter().map(|host| values::socket(host));
    let sockets: Vec<Option<PathBuf>> = sockets.collect::<Result<_, _>>()?;
    Ok(Config {
        data_root: absolute(raw.data_root, options::DATA_ROOT, "data-root")?,
        exec_root: absolute(raw.exec_root, options::EXEC_ROOT, "exec-root")?,
        pidfile: absolute(raw.pidfile, options::PIDFILE, "pidfile")?,
        systemd_sockets: sockets.contains(&None),
        sockets: sockets.into_iter().flatten().collect(),
        tcp,
        group: raw.group,
        cgroup_parent: raw
            .cgroup_parent
            .unwrap_or_else(|| options::CGROUP_PARENT.into()),
        labels: values::labels(&raw.labels)?,
        log_level: if raw.debug && level != "trace" {
            "debug".into()
        } else {
            level
        },
        json_log: values::is_json_log(&raw.log_format)?,
        metrics_addr: values::metrics_addr(&raw.metrics_addr)?,
        insecure_registries: raw.insecure_registries,
        registry_mirrors: raw
            .registry_mirrors
            .iter()
            .map(|text| text.parse())
            .collect::<Result<_, _>>()?,
        unused_images_limit: raw.unused_images_limit.parse()?,
        kept_logs: kept_logs::limits(&raw.kept_logs_limit, &raw.kept_logs_age)?,
        build_cache: builder::budget(&raw.builder, &mut warnings),
        generic_resources: values::generic_resources(&raw.node_generic_resources)?,
        allow_privileged_services: raw.allow_privileged_services,
        advertise_addr: raw.swarm_default_advertise_addr,
        peer_addr: values::peer_addr(&raw.peer_addr)?,
        unlock_key,
        reboot_command: raw
            .reboot_command
            .filter(|command| !command.trim().is_empty()),
        defaults: ContainerDefaults {
            log: values::log(&raw.log_driver, raw.log_opts, &mut warnings)?,
            ulimits: values::ulimits(raw.default_ulimits)?,
            no_new_privileges: raw.no_new_privileges,
            init: raw.init,
            remap: remap::ids(&raw.userns_remap)?,
            cdi: values::cdi(raw.cdi_spec_dirs, &raw.node_generic_resources)?,
            stop_timeout,
            dns: DnsConfig {
                nameservers: values::addresses(raw.dns)?,
                search: raw.dns_search,
                options: raw.dns_opts,
            },
        },
        absence_limit,
        release: values::held_release(raw.hold_version.as_deref())?,
        networks,
        warnings,
    })
}
