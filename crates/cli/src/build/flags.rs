//! The flags of `build`.

use super::outputs::{attributes, invalid};
use super::{Dockerfile, Options, Progress, Secret};
use crate::error::{Error, Result};
use crate::parse::{self, lists};
use crate::units::parse_bytes;
use clap::Args;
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
    /// A directory, a tar archive, a URL, a git repository (URL#REF:DIRECTORY), or - for an archive or a Dockerfile on standard input
    #[arg(value_name = "PATH|URL|-", value_hint = clap::ValueHint::AnyPath)]
    context: String,
    /// A name for the image, as NAME[:TAG]
    #[arg(short, long, value_name = "IMAGE")]
    tag: Vec<String>,
    /// The Dockerfile, or - for standard input (default PATH/Dockerfile)
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// A value for ARG; without one, that of this environment
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = lists::env)]
    build_arg: Vec<String>,
    /// One more context for FROM and --from: a directory, a URL or docker-image://IMAGE
    #[arg(long, value_name = "NAME=SOURCE", value_parser = lists::key_value)]
    build_context: Vec<(String, String)>,
    /// The stage to build (default the last)
    #[arg(long, value_name = "STAGE")]
    target: Option<String>,
    /// A label of the image
    #[arg(long, value_name = "NAME=VALUE", value_parser = lists::label)]
    label: Vec<(String, String)>,
    /// The platform to build for
    #[arg(
        long,
        value_name = "OS/ARCH",
        env = "DOCKER_DEFAULT_PLATFORM",
        hide_env = true
    )]
    platform: Vec<String>,
    /// Ask registries for newer base images
    #[arg(long)]
    pull: bool,
    /// Only check the Dockerfile; warnings are a failure
    #[arg(long)]
    check: bool,
    /// Leave a step that fails as a container, and say how to open it
    #[arg(long)]
    keep_failed: bool,
    /// Do every step anew
    #[arg(long, alias = "nocache", help_heading = "Cache")]
    no_cache: bool,
    /// Do the steps of these stages anew
    #[arg(long, value_name = "STAGE", help_heading = "Cache")]
    no_cache_filter: Vec<String>,
    /// Use a cache: IMAGE, type=registry,ref=IMAGE or type=local,src=DIRECTORY
    #[arg(long, value_name = "CACHE", help_heading = "Cache")]
    cache_from: Vec<String>,
    /// Write a cache: type=inline, type=registry,ref=IMAGE or type=local,dest=DIRECTORY; with mode=max of all stages
    #[arg(long, value_name = "CACHE", help_heading = "Cache")]
    cache_to: Vec<String>,
    /// In the place of an image here: DIRECTORY, type=local|tar|oci|docker,dest=PATH, type=registry or type=cacheonly
    #[arg(short, long, value_name = "OUTPUT", help_heading = "Results")]
    output: Vec<String>,
    /// Send the image to its registry
    #[arg(long, help_heading = "Results")]
    push: bool,
    /// Keep the image here, beside other outputs
    #[arg(long, help_heading = "Results")]
    load: bool,
    /// Write the image's ID into a file
    #[arg(long, value_name = "FILE", help_heading = "Results")]
    pub(super) iidfile: Option<PathBuf>,
    /// Write what is known of the result into a file, as JSON
    #[arg(long, value_name = "FILE", help_heading = "Results")]
    pub(super) metadata_file: Option<PathBuf>,
    /// How the build is shown: auto, tty, plain, quiet or rawjson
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
    /// Print only the image's ID
    #[arg(short, long, help_heading = "Results")]
    pub(super) quiet: bool,
    /// For --mount=type=secret: id=ID,src=FILE or id=ID,env=VARIABLE
    #[arg(long, value_name = "id=ID,...", help_heading = "For RUN")]
    secret: Vec<String>,
    /// For --mount=type=ssh: default for your agent, ID=SOCKET or ID=KEY[,KEY]
    #[arg(long, value_name = "ID[=PATH]", help_heading = "For RUN")]
    ssh: Vec<String>,
    /// default, none, host, or a network's name
    #[arg(long, value_name = "NETWORK", help_heading = "For RUN")]
    network: Option<String>,
    /// A line of /etc/hosts
    #[arg(
        long,
        value_name = "HOST:IP",
        value_delimiter = ',',
        help_heading = "For RUN"
    )]
    add_host: Vec<String>,
    /// What the Dockerfile may ask for
    #[arg(long, value_name = "RIGHT", value_delimiter = ',', value_parser = ["network.host", "security.insecure"], help_heading = "For RUN")]
    allow: Vec<String>,
    /// The size of /dev/shm
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes, help_heading = "For RUN")]
    shm_size: Option<i64>,
    /// A limit of its processes
    #[arg(long, value_name = "NAME=SOFT[:HARD]", help_heading = "For RUN")]
    ulimit: Vec<String>,
    /// The most memory
    #[arg(short, long, value_name = "BYTES", value_parser = parse_bytes, help_heading = "For RUN")]
    memory: Option<i64>,
    /// Memory and swap together, -1 for any amount of swap
    #[arg(long, value_name = "BYTES", value_parser = parse::bytes_or_unlimited, help_heading = "For RUN")]
    memory_swap: Option<i64>,
    /// Its weight where processors are scarce
    #[arg(short, long, value_name = "WEIGHT", help_heading = "For RUN")]
    cpu_shares: Option<i64>,
    /// The period of --cpu-quota
    #[arg(long, value_name = "MICROSECONDS", help_heading = "For RUN")]
    cpu_period: Option<i64>,
    /// Processor time in each period
    #[arg(long, value_name = "MICROSECONDS", help_heading = "For RUN")]
    cpu_quota: Option<i64>,
    /// The processors that it may use
    #[arg(long, value_name = "LIST", help_heading = "For RUN")]
    cpuset_cpus: Option<String>,
    /// The memory nodes that it may use
    #[arg(long, value_name = "LIST", help_heading = "For RUN")]
    cpuset_mems: Option<String>,
    /// The control group above its own
    #[arg(long, value_name = "CGROUP", help_heading = "For RUN")]
    cgroup_parent: Option<String>,
    /// Of the classic builder: no step leaves a container, and only what has changed is sent
    #[arg(long, hide = true, aliases = ["force-rm", "compress", "disable-content-trust"])]
    rm: bool,
    /// There is one
    #[arg(long, hide = true, value_parser = ["default"])]
    builder: Option<String>,
    /// Linux has one
    #[arg(long, hide = true, value_parser = ["default"])]
    isolation: Option<String>,
    /// buildx's long way to say --check
    #[arg(long, hide = true, value_parser = ["build", "check"])]
    call: Option<String>,
    /// Refused
    #[arg(long, hide = true)]
    squash: bool,
    /// Refused
    #[arg(long, hide = true)]
    security_opt: Vec<String>,
    /// Refused
    #[arg(long, hide = true)]
    annotation: Vec<String>,
    /// Refused
    #[arg(long, hide = true)]
    policy: Vec<String>,
    /// Refused, unless it turns them off
    #[arg(long, hide = true, aliases = ["provenance", "sbom"])]
    attest: Vec<String>,
}

impl BuildArgs {
    pub(super) fn options(&self) -> Result<Options> {
        self.refuse_what_is_not_built()?;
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
            allow: flags.allow,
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

    fn refuse_what_is_not_built(&self) -> Result<()> {
        let is_off =
            |text: &String| parse::boolean(text) == Some(false) || text.contains("disabled=true");
        let refused = [
            (
                self.squash,
                "--squash is not supported: end with FROM scratch and COPY --from=STAGE / /",
            ),
            (
                !self.security_opt.is_empty(),
                "--security-opt is not supported: use RUN --security=insecure with --allow security.insecure",
            ),
            (
                !self.annotation.is_empty(),
                "--annotation is not supported: use --label",
            ),
            (
                !self.policy.is_empty(),
                "--policy is not supported: leave it out",
            ),
            (
                !self.attest.iter().all(is_off),
                "attestations are not supported: leave out --attest, --provenance and --sbom",
            ),
        ];
        let found = refused.into_iter().find(|(given, _)| *given);
        found.map_or(Ok(()), |(_, why)| Err(Error::usage(why)))
    }
}

/// An id alone is a variable if there is one of that name, and a file otherwise.
fn secret(text: &str) -> Result<(String, Secret)> {
    let wrong = |why: &str| invalid("--secret", text, why);
    let mut fields = attributes("--secret", text)?;
    let [id, kind, src, source, env] =
        ["id", "type", "src", "source", "env"].map(|key| fields.remove(key));
    if let Some(key) = fields.keys().next() {
        // Without the text, which may have the secret itself.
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
        Some(_) => return Err(wrong("type= is file or env")),
    };
    let name = env.or(source).unwrap_or_else(|| id.clone());
    if !is_variable {
        return Ok((id, Secret::File(name.into())));
    }
    let value = std::env::var_os(&name).ok_or_else(|| {
        Error::usage(format!(
            "the variable that --secret id={id} names is not set: export it"
        ))
    })?;
    Ok((id, Secret::Value(value.into_vec())))
}
