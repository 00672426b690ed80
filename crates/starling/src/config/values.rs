//! Parsing and validation of setting values.

use anyhow::{Context, anyhow, bail};
use engine::{LogConfig, UlimitConfig};
use model::Driver;
use model::feature::Release;
use model::task::{GenericResource, GenericValue};
use model::validate::{log_warning, unbuilt_log};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

const LOG_LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "error", "fatal"];
/// The log options whose invalid values only cause a warning.
const FORGIVEN_LOG_OPTS: [&str; 7] = [
    "cache-disabled",
    "compress",
    "env-regex",
    "labels-regex",
    "max-buffer-size",
    "mode",
    "tag",
];
const OTHER_STORAGE_DRIVERS: [&str; 8] = [
    "aufs",
    "btrfs",
    "devicemapper",
    "fuse-overlayfs",
    "overlay",
    "vfs",
    "zfs",
    "windowsfilter",
];

pub(super) fn log_level(text: &str) -> anyhow::Result<String> {
    let lower = text.to_ascii_lowercase();
    match lower.as_str() {
        "warning" => Ok("warn".into()),
        "panic" => Ok("fatal".into()),
        level if LOG_LEVELS.contains(&level) => Ok(lower),
        _ => bail!("log-level '{text}' is not one of {}", LOG_LEVELS.join(", ")),
    }
}

pub(super) fn is_json_log(format: &str) -> anyhow::Result<bool> {
    match format {
        "" | "text" => Ok(false),
        "json" => Ok(true),
        _ => bail!("log-format '{format}' is not one of text, json"),
    }
}

pub(super) fn metrics_addr(text: &str) -> anyhow::Result<Option<(String, u16)>> {
    match notation::address::host_and_port(text) {
        Some((host, Some(port))) => Ok(Some((host.to_owned(), port))),
        _ if text.is_empty() => Ok(None),
        _ => bail!("metrics-addr '{text}' is not HOST:PORT, such as 127.0.0.1:9323 or [::]:9323"),
    }
}

/// Without an IP address, it is `[::]`, which stands for all addresses.
pub(super) fn peer_addr(text: &str) -> anyhow::Result<SocketAddr> {
    let all = |port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
    let addr = match text.strip_prefix(':') {
        _ if text.is_empty() => Some(all(node::PEER_PORT)),
        Some(port) => port.parse().ok().map(all),
        None => text.parse().ok(),
    };
    addr.ok_or_else(|| {
        anyhow!("peer-addr '{text}' is not [IP]:PORT, such as :2378 or 10.0.0.1:2378")
    })
}

/// The path of a socket that the daemon creates, or `None` for the sockets that systemd passes.
pub(super) fn socket(host: &str) -> anyhow::Result<Option<PathBuf>> {
    match host.split_once("://") {
        None if host.is_empty() => socket("unix://"),
        Some(("unix", "")) => Ok(Some(
            super::options::HOST.trim_start_matches("unix://").into(),
        )),
        Some(("unix", path)) if path.starts_with('/') => Ok(Some(path.into())),
        Some(("fd", "" | "*")) => Ok(None),
        Some(("fd", _)) => {
            bail!("host '{host}': use fd:// alone, which takes every socket that systemd passes")
        }
        _ => bail!(
            "host '{host}' is not valid: use unix:// and an absolute path, such as unix:///run/starling.sock, or tcp://HOST:PORT"
        ),
    }
}

/// Parses a duration in Go's format, such as 90s or 1m30s.
pub(super) fn duration(name: &str, text: &str) -> anyhow::Result<Duration> {
    let wrong =
        || anyhow!("{name}: '{text}' is not a valid duration: use for example 90s or 1m30s");
    let nanos = notation::units::parse_positive_duration(text.trim()).map_err(|_| wrong())?;
    Ok(Duration::from_nanos(nanos.unsigned_abs()))
}

/// Validates DNS server addresses.
pub(super) fn addresses(texts: Vec<String>) -> anyhow::Result<Vec<String>> {
    for text in &texts {
        if text.parse::<std::net::IpAddr>().is_err() {
            bail!("dns: '{text}' is not an IP address");
        }
    }
    Ok(texts)
}

pub(super) fn storage_driver(name: &str) -> anyhow::Result<()> {
    match name {
        "" | "overlay2" | "overlayfs" => Ok(()),
        name if OTHER_STORAGE_DRIVERS.contains(&name) => bail!(
            "storage-driver '{name}' is not built: remove the setting, and images are stored as with overlay2"
        ),
        name => bail!("there is no storage-driver '{name}': remove the setting, or use overlay2"),
    }
}

/// The daemon's `cgroup-parent` stays a path, because running containers are found by it.
pub(super) fn slice_warning(parent: &str) -> Option<String> {
    let path = sandbox::slice_path(parent).filter(|path| path[1..] != *parent)?;
    Some(format!(
        "cgroup-parent {parent} means the cgroup /{parent}, where the limits of systemd's slice do not apply: \
         stop all containers, and set it to {path}"
    ))
}

/// Validates `exec-opts`. On Linux, dockerd's only such option is the cgroup driver.
pub(super) fn exec_opts(options: &[String], warnings: &mut Vec<String>) -> anyhow::Result<()> {
    for option in options {
        let pair = option.split_once('=').map(|(k, v)| (k.trim(), v.trim()));
        match pair.filter(|(name, value)| !name.is_empty() && !value.is_empty()) {
            None => bail!("invalid exec-opt ({option}): must be formatted 'opt=value'"),
            Some((name, "cgroupfs")) if name.eq_ignore_ascii_case("native.cgroupdriver") => {}
            Some((name, value)) if name.eq_ignore_ascii_case("native.cgroupdriver") => warnings.push(
                format!("native.cgroupdriver={value} is not built yet: cgroups are created without systemd, as with cgroupfs"),
            ),
            Some((name, _)) => bail!(
                "invalid exec-opt ({option}): unknown option: '{name}' (only native.cgroupdriver is supported)"
            ),
        }
    }
    Ok(())
}

/// The default log configuration. Features that only dockerd has cause a warning, not an error.
pub(super) fn log(
    driver: &str,
    options: BTreeMap<String, Value>,
    warnings: &mut Vec<String>,
) -> anyhow::Result<LogConfig> {
    let options = options
        .into_iter()
        .map(|(name, value)| (name, super::given::show(&value)));
    let mut driver = Driver {
        name: driver.into(),
        options: options.collect(),
    };
    let of_windows = (driver.name == "etwlogs").then(|| driver.name.clone());
    if let Some(what) = unbuilt_log(&driver).or(of_windows) {
        warnings.push(format!(
            "log-driver {what} is not built yet: logs are files as with json-file, and log-opts have no effect"
        ));
        driver = Driver::default();
    }
    warnings.extend(log_warning(&driver));
    LogConfig::default().with(driver.clone()).or_else(|why| {
        // Version 0.1.0 starts with any of these values, so later versions must too.
        if matches!(
            driver.name.as_str(),
            "syslog" | "journald" | "fluentd" | "gelf"
        ) {
            driver = Driver::default();
        }
        driver
            .options
            .retain(|name, _| !FORGIVEN_LOG_OPTS.contains(&name.as_str()));
        warnings.push(format!(
            "log-opts: {why}: logs are plain files until this is fixed"
        ));
        let plain = LogConfig::default().with(driver);
        plain.map_err(|why| anyhow!("log-driver and log-opts: {why}"))
    })
}

/// `nofile=1024:2048` of a flag is `"1024:2048"` here; the file has `{"Name": …, "Soft": 1024, "Hard": 2048}`.
pub(super) fn ulimits(given: BTreeMap<String, Value>) -> anyhow::Result<Vec<UlimitConfig>> {
    let limits = given.into_iter().map(|(name, value)| {
        let wrong = || {
            anyhow!(
                "default-ulimits: {name}: {value} is not valid: use {{\"Name\": \"{name}\", \"Soft\": 1024, \"Hard\": 2048}}, or \
                 --default-ulimit {name}=1024:2048"
            )
        };
        let (soft, hard) = match &value {
            Value::String(text) => notation::ulimit::limits(text).unzip(),
Value::Object(fields) => {
                let (mut soft, mut hard) = (None, None);
                for (field, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
                    // Go matches JSON keys case-insensitively.
                    match field.to_lowercase().as_str() {
                        "soft" => soft = Some(value.as_i64().ok_or_else(wrong)?),
                        "hard" => hard = Some(value.as_i64().ok_or_else(wrong)?),
                        "name" if *value == *name || *value == "" => {}
                        _ => return Err(wrong()),
                    }
                }
                (soft.or(hard), hard.or(soft))
            }
            _ => (None, None),
        };
        let (soft, hard) = soft.zip(hard).ok_or_else(wrong)?;
        Ok(UlimitConfig { name, soft, hard })
    });
    let limits = limits.collect::<anyhow::Result<Vec<_>>>()?;
    engine::check_ulimits(&limits).map_err(|error| anyhow!("default-ulimits: {error}"))?;
    Ok(limits)
}

pub(super) fn labels(texts: &[String]) -> anyhow::Result<BTreeMap<String, String>> {
    let mut labels = BTreeMap::new();
    for text in texts {
        let Some((name, value)) = text.split_once('=').filter(|(name, _)| !name.is_empty()) else {
            bail!("bad attribute format: '{text}': a label is NAME=VALUE");
        };
        if labels
            .insert(name.to_owned(), value.to_owned())
            .is_some_and(|old| old != value)
        {
            bail!("conflict labels for {name}: it is given with two values");
        }
    }
    Ok(labels)
}

/// As in Docker, an empty list or one empty directory turns CDI off.
pub(super) fn cdi(
    directories: Option<Vec<String>>,
    generic: &[String],
) -> anyhow::Result<engine::cdi::Settings> {
    let directories =
        directories.unwrap_or_else(|| engine::cdi::DEFAULT_SPEC_DIRS.map(String::from).into());
    let directories = directories.iter().filter(|it| !it.is_empty());
    let configured = generic_resources(generic)?.into_iter();
    Ok(engine::cdi::Settings {
        spec_dirs: directories
            .map(std::path::absolute)
            .collect::<Result<_, _>>()?,
        configured_kinds: configured.map(|resource| resource.kind).collect(),
    })
}

/// Parses Docker's notation: `gpu=2`, or `gpu=a` and `gpu=b`. One value may list several, separated by commas.
pub(super) fn generic_resources(texts: &[String]) -> anyhow::Result<Vec<GenericResource>> {
    let mut resources: Vec<GenericResource> = Vec::new();
    for term in texts.iter().flat_map(|text| text.split(',')) {
        let pair = term.split_once('=').map(|(k, v)| (k.trim(), v.trim()));
        let well_formed = |(kind, value): &(&str, &str)| {
            !kind.is_empty() && !value.is_empty() && !value.contains('=')
        };
        let Some((kind, value)) = pair.filter(well_formed) else {
            bail!(
                "could not parse GenericResource: incorrect term {term}, missing '=' or malformed expression"
            );
        };
        let resource = GenericResource {
            kind: kind.to_owned(),
            value: match value.parse::<i64>() {
                Ok(number) if number < 0 => {
                    bail!(
                        "could not parse GenericResource: cannot ask for negative resource {kind}"
                    )
                }
                Ok(number) => GenericValue::Discrete(number),
                Err(_) => GenericValue::Named(value.to_owned()),
            },
        };
        let named = matches!(resource.value, GenericValue::Named(_));
        let mut same = resources.iter().filter(|other| other.kind == kind);
        if same.any(|other| !named || !matches!(other.value, GenericValue::Named(_))) {
            bail!(
                "mixed discrete and named resources in expression '{kind}={value}': a kind is one number, or names"
            );
        }
        if resources.contains(&resource) {
            bail!("the generic resource {kind}={value} is given twice");
        }
        resources.push(resource);
    }
    Ok(resources)
}

/// The release that `hold-version` names. This one is accepted too, so that the hold can be set before the next upgrade.
/// So is one below the floor, whose hold may have ended: only the data root tells.
pub(super) fn held_release(version: Option<&str>) -> anyhow::Result<Release> {
    let Some(version) = version else {
        return Ok(Release::CURRENT);
    };
    let named = Release::ALL.into_iter().find(|it| it.version() == version);
    named.with_context(|| {
        let (oldest, current) = (Release::OLDEST_HOLD.version(), Release::CURRENT.version());
        format!("hold-version must be {oldest} or {current}, not '{version}'")
    })
}
