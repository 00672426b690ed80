//! The flags of `build`.

use super::outputs::{attributes, invalid};
use super::{Dockerfile, Options, Progress, Secret};
use crate::parse::{self, lists};
use clap::Args;
use client::{Error, Result};
use notation::units::parse_bytes;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  starling build -t web .
  starling build --target test --secret id=npm,src=.npmrc .
  starling build --target binaries -o dist .";

/// Flags of `build`.
#[derive(Debug, Clone, Args)]
#[command(after_help = EXAMPLES)]
pub struct BuildArgs {
    /// Build context: a directory, a tar archive, a URL, a Git repository (URL#REF:DIRECTORY), or - for an archive or a
    /// Dockerfile on STDIN
    #[arg(value_name = "PATH|URL|-", value_hint = clap::ValueHint::AnyPath)]
    context: String,
    /// Name and optionally a tag for the image (NAME[:TAG])
    #[arg(short, long, value_name = "IMAGE")]
    tag: Vec<String>,
    /// Name of the Dockerfile, or - for STDIN (default PATH/Dockerfile)
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Set a build-time variable; without a value, use the one from the environment
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = lists::env)]
    build_arg: Vec<String>,
    /// Additional build context for FROM and --from: a directory, a URL or docker-image://IMAGE
    #[arg(long, value_name = "NAME=SOURCE", value_parser = lists::key_value)]
    build_context: Vec<(String, String)>,
    /// Set the target build stage (default: the last stage)
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// Set a label on the image
    #[arg(long, value_name = "NAME=VALUE", value_parser = lists::label)]
    label: Vec<(String, String)>,
    /// Set the target platform for the build
    #[arg(
        long,
        value_name = "OS/ARCH",
        env = "DOCKER_DEFAULT_PLATFORM",
        hide_env = true
    )]
    platform: Vec<String>,
    /// Always attempt to pull newer base images
    #[arg(long)]
    pull: bool,
    /// Only check the Dockerfile, and fail on warnings
    #[arg(long)]
    check: bool,
    /// Keep the container of a failed step, and print how to open it
    #[arg(long)]
    keep_failed: bool,
    /// Do not use cache when building the image
    #[arg(long, alias = "nocache", help_heading = "Cache")]
    no_cache: bool,
    /// Do not use cache for these stages
    #[arg(long, value_name = "STAGE", help_heading = "Cache")]
    no_cache_filter: Vec<String>,
    /// External cache source: IMAGE, type=registry,ref=IMAGE or type=local,src=DIRECTORY
    #[arg(long, value_name = "CACHE", help_heading = "Cache")]
    cache_from: Vec<String>,
    /// Cache export destination: type=inline, type=registry,ref=IMAGE or type=local,dest=DIRECTORY; mode=max exports
    /// all stages
    #[arg(long, value_name = "CACHE", help_heading = "Cache")]
    cache_to: Vec<String>,
    /// Output destination instead of a local image: DIRECTORY, type=local|tar|oci|docker,dest=PATH, type=registry or
    /// type=cacheonly
    #[arg(short, long, value_name = "OUTPUT", help_heading = "Results")]
    output: Vec<String>,
    /// Push the image to its registry
    #[arg(long, help_heading = "Results")]
    push: bool,
    /// Store the image locally in addition to other outputs
    #[arg(long, help_heading = "Results")]
    load: bool,
    /// Write the image ID to a file
    #[arg(long, value_name = "FILE", help_heading = "Results")]
    pub(super) iidfile: Option<PathBuf>,
    /// Write the build result metadata to a file as JSON
    #[arg(long, value_name = "FILE", help_heading = "Results")]
    pub(super) metadata_file: Option<PathBuf>,
    /// Set the type of progress output: auto, tty, plain, quiet or rawjson
    #[arg(
        long,
        value_enum,
        default_value_t,
        env = "BUILDKIT_PROGRESS",
        hide_env = true,
        hide_possible_values = true,
        help_heading = "Results"
    )]
    pub(super) progress: Progress,
    /// Suppress the build output and print the image ID on success
    #[arg(short, long, help_heading = "Results")]
    pub(super) quiet: bool,
    /// Secret to expose to --mount=type=secret: id=ID,src=FILE or id=ID,env=VARIABLE
    #[arg(long, value_name = "id=ID,...", help_heading = "For RUN")]
    secret: Vec<String>,
    /// SSH agent socket or keys to expose to --mount=type=ssh: default (your agent), ID=SOCKET or ID=KEY[,KEY]
    #[arg(long, value_name = "ID[=PATH]", help_heading = "For RUN")]
    ssh: Vec<String>,
    /// Set the networking mode: default, none, host, or a network name
    #[arg(long, value_name = "NETWORK", help_heading = "For RUN")]
    network: Option<String>,
    /// Add a custom host-to-IP mapping
    #[arg(
        long,
        value_name = "HOST:IP",
        value_delimiter = ',',
        help_heading = "For RUN"
    )]
    add_host: Vec<String>,
    /// Allow an extra privileged entitlement: network.host or security.insecure
    #[arg(long, value_name = "RIGHT", value_delimiter = ',', value_parser = entitlement, help_heading = "For RUN")]
    allow: Vec<Entitlement>,
    /// Size of /dev/shm
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, help_heading = "For RUN")]
    shm_size: Option<i64>,
    /// Set a ulimit
    #[arg(long, value_name = "NAME=SOFT[:HARD]", help_heading = "For RUN")]
    ulimit: Vec<String>,
    /// Memory limit
    #[arg(short, long, value_name = "BYTES", value_parser = parse_bytes, help_heading = "For RUN")]
    memory: Option<i64>,
    /// Limit for memory plus swap, -1 for unlimited swap
    #[arg(long, value_name = "BYTES", value_parser = parse::bytes_or_unlimited, help_heading = "For RUN")]
    memory_swap: Option<i64>,
    /// CPU shares (relative weight)
    #[arg(short, long, value_name = "WEIGHT", help_heading = "For RUN")]
    cpu_shares: Option<i64>,
    /// Limit the CPU CFS period
    #[arg(long, value_name = "MICROSECONDS", help_heading = "For RUN")]
    cpu_period: Option<i64>,
    /// Limit the CPU CFS quota
    #[arg(long, value_name = "MICROSECONDS", help_heading = "For RUN")]
    cpu_quota: Option<i64>,
    /// CPUs in which to allow execution
    #[arg(long, value_name = "LIST", help_heading = "For RUN")]
    cpuset_cpus: Option<String>,
    /// Memory nodes in which to allow execution
    #[arg(long, value_name = "LIST", help_heading = "For RUN")]
    cpuset_mems: Option<String>,
    /// Set the parent cgroup
    #[arg(long, value_name = "CGROUP", help_heading = "For RUN")]
    cgroup_parent: Option<String>,
    /// Ignored options of the classic builder: no step leaves a container, and only changed files are sent
    #[arg(long, hide = true, aliases = ["force-rm", "compress", "disable-content-trust"])]
    rm: bool,
    /// Every name stands for the daemon's builder
    #[arg(long, hide = true, value_name = "NAME")]
    pub(super) builder: Option<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    isolation: Option<String>,
    /// With "check", the same as --check, as in buildx
    #[arg(long, hide = true, value_parser = ["build", "check"])]
    call: Option<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    squash: bool,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    security_opt: Vec<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    annotation: Vec<String>,
    /// Not supported, except to disable policies
    #[arg(long, hide = true)]
    policy: Vec<String>,
    /// Ignored with a warning
    #[arg(long, hide = true)]
    provenance: Vec<String>,
    /// Not supported, except to disable attestations, and as --provenance
    #[arg(long, hide = true, alias = "sbom")]
    attest: Vec<String>,
}

impl BuildArgs {
    pub(super) fn options(&self) -> Result<Options> {
        self.reject_unsupported()?;
        let flags = self.clone();
        let number = |number: Option<i64>| number.map(|number| number.to_string());
        let limits = [
            ("memory", number(flags.memory)),
            ("memswap", number(flags.memory_swap)),
            ("cpushares", number(flags.cpu_shares)),
            ("cpuperiod", number(flags.cpu_period)),
            ("cpuquota", number(flags.cpu_quota)),
            ("cpusetcpus", flags.cpuset_cpus),
            ("cpusetmems", flags.cpuset_mems),
            ("cgroup-parent", flags.cgroup_parent),
        ];
        let args = flags.build_arg.iter().filter_map(|arg| arg.split_once('='));
        Ok(Options {
            withheld: Default::default(),
            stack: None,
            name: String::new(),
            context: flags.context,
            dockerfile: flags.file.map(Dockerfile::Path).unwrap_or_default(),
            tags: flags.tag,
            args: args
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
            labels: flags.label.into_iter().collect(),
            contexts: flags.build_context.into_iter().collect(),
            target: flags.target,
            platforms: flags.platform,
            no_cache: flags.no_cache,
            no_cache_filter: flags.no_cache_filter,
            pull: flags.pull,
            push: flags.push,
            load: flags.load,
            secrets: flags
                .secret
                .iter()
                .map(|text| secret(text))
                .collect::<Result<_>>()?,
            ssh: flags.ssh,
            network: flags.network,
            extra_hosts: flags.add_host,
            shm_size: flags.shm_size,
            ulimits: flags.ulimit,
            allow: flags.allow.into_iter().flatten().collect(),
            cache_from: flags.cache_from,
            cache_to: flags.cache_to,
            outputs: flags.output,
            check: flags.check || flags.call.as_deref() == Some("check"),
            keep_failed: flags.keep_failed,
            limits: limits
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?)))
                .collect(),
        })
    }

    fn reject_unsupported(&self) -> Result<()> {
        if self.squash {
            return Err(Error::usage(
                "--squash is not supported, and deleted files would stay in the image: end the Dockerfile with `FROM scratch` and `COPY --from=STAGE / /`",
            ));
        }
        if !self.policy.iter().all(|it| is_off(it)) {
            return Err(Error::usage("--policy is not supported: remove the flag"));
        }
        if !self.attest.iter().all(|it| is_off(it) || is_provenance(it)) {
            return Err(Error::usage(
                "attestations are not supported: remove --attest and --sbom",
            ));
        }
        Ok(())
    }

    /// The warnings about flags that pipelines add unasked, or that buildx ignores too.
    pub(super) fn ignored(&self) -> impl Iterator<Item = &'static str> {
        let attestations = self.provenance.iter().chain(&self.attest);
        let isolation = self.isolation.as_deref();
        let ignored = [
            (
                !self.security_opt.is_empty(),
                "--security-opt is ignored: use RUN --security=insecure with --allow security.insecure",
            ),
            (
                isolation.is_some_and(|it| it != "default"),
                "--isolation is ignored: it is for Windows",
            ),
            (
                !self.annotation.is_empty(),
                "--annotation is ignored: use --label",
            ),
            (
                attestations.filter(|it| !is_off(it)).count() > 0,
                "provenance is not supported: the image gets no attestation",
            ),
        ];
        ignored
            .into_iter()
            .filter_map(|(is, text)| is.then_some(text))
    }
}

fn is_off(text: &str) -> bool {
    parse::boolean(text) == Some(false) || text.contains("disabled=true")
}

fn is_provenance(attestation: &str) -> bool {
    attestation.split(',').any(|it| it == "type=provenance")
}

/// `None` for a right that no step can use here.
type Entitlement = Option<String>;

fn entitlement(text: &str) -> std::result::Result<Entitlement, &'static str> {
    match text.split('=').next().unwrap_or_default() {
        "network.host" | "security.insecure" => Ok(Some(text.to_owned())),
        "" | "device" | "buildx.local.delete" => Ok(None),
        _ => Err("use network.host or security.insecure"),
    }
}

/// Parses `--secret`. An ID alone names an environment variable if that is set, and a file otherwise.
fn secret(text: &str) -> Result<(String, Secret)> {
    let wrong = |why: &str| invalid("--secret", text, why);
    let mut fields = attributes("--secret", text)?;
    let [id, kind, src, source, env] =
        ["id", "type", "src", "source", "env"].map(|key| fields.remove(key));
    if let Some(key) = fields.keys().next() {
        // Do not quote the flag's value, which may contain the secret.
        return Err(Error::BadFlag(format!(
            "unexpected key {key:?} in --secret: write id=ID,src=FILE or id=ID,env=VARIABLE"
        )));
    }
    let id = id.ok_or_else(|| wrong("id= is missing"))?;
    let source = src.or(source);
    let is_variable = match kind.as_deref() {
        Some("env") => true,
        Some("file") => env.is_some(),
        None => env.is_some() || (source.is_none() && std::env::var_os(&id).is_some()),
        Some(_) => return Err(wrong("type= must be file or env")),
    };
    let name = env.or(source).unwrap_or_else(|| id.clone());
    if !is_variable {
        return Ok((id, Secret::File(name.into())));
    }
    let value = std::env::var_os(&name).ok_or_else(|| {
        Error::usage(format!(
            "the environment variable for --secret id={id} is not set: export it"
        ))
    })?;
    Ok((id, Secret::Value(value.into_vec())))
}
