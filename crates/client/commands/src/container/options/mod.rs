//! The options of `run` and `create`, and their conversion to a request.

mod limits;
mod networks;
mod security;
mod storage;

pub use storage::volume;

pub(super) use limits::ChangeableFlags;

use super::flags::{ContainerFlags, HealthFlags, SetupFlags, set};
use crate::parse::{env_file, lists};
use api_types::container::{Config, CreateRequest, HostConfig, StrSlice};
use clap::Args;
use client::{Error, Result};
use std::path::PathBuf;

type Parsed<T> = std::result::Result<T, String>;

#[derive(Debug, Clone, Args)]
#[command(mut_arg("hostname", |arg| arg.short('h')))]
pub(super) struct Options {
    /// Keep STDIN open even if not attached
    #[arg(short = 'i', long)]
    interactive: bool,
    /// Attach only to these streams: stdin, stdout, stderr
    #[arg(short = 'a', long, value_name = "STREAM", value_parser = stream)]
    attach: Vec<String>,
    /// Automatically remove the container and its anonymous volumes when it exits
    #[arg(long)]
    rm: bool,
    /// Overwrite the image's ENTRYPOINT; "" clears it
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// Set labels (NAME=VALUE)
    #[arg(short = 'l', long, value_name = "LABEL", value_parser = lists::label)]
    label: Vec<(String, String)>,
    /// Read in a file of labels
    #[arg(long, value_name = "FILE")]
    label_file: Vec<PathBuf>,
    /// Add an annotation to the container
    #[arg(long, value_name = "NAME=VALUE", value_parser = lists::key_value)]
    annotation: Vec<(String, String)>,
    /// Seconds to wait after the stop signal before killing the container (default 10)
    #[arg(long, value_name = "SECONDS")]
    stop_timeout: Option<i64>,
    /// Logging driver: json-file, local, syslog, journald, fluentd, gelf or none
    #[arg(long, value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Logging driver options, e.g. max-size=10m
    #[arg(long, value_name = "OPTION", value_parser = lists::key_value)]
    log_opt: Vec<(String, String)>,
    /// Container runtime: starling (alias runc), or nvidia for the GPUs in NVIDIA_VISIBLE_DEVICES
    #[arg(long, value_name = "NAME", hide = true)]
    runtime: Option<String>,
    #[command(flatten)]
    setup: SetupFlags,
    #[command(flatten)]
    container: ContainerFlags,
    #[command(flatten)]
    storage: storage::StorageFlags,
    #[command(flatten)]
    networks: networks::NetworkFlags,
    #[command(flatten)]
    limits: limits::LimitFlags,
    #[command(flatten)]
    security: security::SecurityFlags,
    #[command(flatten)]
    health: HealthFlags,
}

fn stream(text: &str) -> Parsed<String> {
    let name = text.to_ascii_lowercase();
    match name.as_str() {
        "stdin" | "stdout" | "stderr" => Ok(name),
        _ => Err("valid streams are STDIN, STDOUT and STDERR".to_owned()),
    }
}

/// Returns `None` for an empty list, so that the default of the image or daemon applies.
fn list<T: Clone>(values: &[T]) -> Option<Vec<T>> {
    (!values.is_empty()).then(|| values.to_vec())
}

impl Options {
    /// Builds the request. Calls `warn` for lines in env and label files that are probably mistakes.
    pub(super) fn request(
        &self,
        image: &str,
        command: &[String],
        detached: bool,
        warn: &dyn Fn(&str),
    ) -> Result<CreateRequest> {
        if detached && !self.attach.is_empty() {
            return Err(Error::usage(
                "conflicting options: cannot specify both --attach and --detach",
            ));
        }
        let config = Config {
            image: image.to_owned(),
            cmd: list(command).map(StrSlice),
            ..self.config(detached, warn)?
        };
        let mut request = CreateRequest {
            config,
            host_config: self.host_config()?,
            ..CreateRequest::default()
        };
        self.storage.apply(&mut request);
        self.networks.apply(&mut request).map_err(Error::Usage)?;
        Ok(request)
    }

    fn config(&self, detached: bool, warn: &dyn Fn(&str)) -> Result<Config> {
        let named = |stream: &str| self.attach.iter().any(|one| one == stream);
        let all = self.attach.is_empty() && !detached;
        let mut config = Config {
            attach_stdin: self.interactive && !detached || named("stdin"),
            attach_stdout: all || named("stdout"),
            attach_stderr: all || named("stderr"),
            open_stdin: self.interactive,
            stdin_once: self.interactive && !detached,
            env: list(&self.setup.env.variables(warn)?),
            entrypoint: self
                .entrypoint
                .clone()
                .map(|program| StrSlice(vec![program])),
            stop_timeout: self.stop_timeout,
            ..Config::default()
        };
        for path in &self.label_file {
            let file = env_file::read_labels(path)?;
            file.warnings.iter().for_each(|warning| warn(warning));
            config.labels.extend(
                file.variables
                    .iter()
                    .flat_map(|line| lists::key_value(line)),
            );
        }
        config.labels.extend(self.label.iter().cloned());
        set(&mut config.working_dir, &self.container.workdir);
        set(&mut config.user, &self.container.user);
        set(&mut config.hostname, &self.container.hostname);
        set(&mut config.tty, &self.container.tty);
        set(&mut config.stop_signal, &self.container.stop_signal);
        self.health.apply(&mut config.healthcheck)?;
        Ok(config)
    }

    fn host_config(&self) -> Result<HostConfig> {
        // The last value for a name wins.
        let mut ulimits: Vec<_> = self.setup.ulimit.iter().rev().cloned().collect();
        ulimits.sort_by(|a, b| a.name.cmp(&b.name));
        ulimits.dedup_by(|a, b| a.name == b.name);
        let mut host = HostConfig {
            auto_remove: self.rm,
            annotations: lists::map(&self.annotation),
            init: self.container.init,
            cap_add: list(&self.container.cap_add),
            cap_drop: list(&self.container.cap_drop),
            mounts: self.setup.mount.clone(),
            dns: Some(self.setup.dns.clone()),
            dns_options: Some(self.setup.dns_option.clone()),
            dns_search: Some(self.setup.dns_search.clone()),
            sysctls: lists::map(&self.setup.sysctl),
            ulimits: Some(ulimits),
            ..HostConfig::default()
        };
        set(&mut host.readonly_rootfs, &self.container.read_only);
        set(&mut host.oom_score_adj, &self.container.oom_score_adj);
        set(&mut host.isolation, &self.container.isolation);
        set(&mut host.runtime, &self.runtime);
        set(&mut host.log_config.kind, &self.log_driver);
        host.log_config.config = lists::map(&self.log_opt);
        "no".clone_into(&mut host.restart_policy.name);
        self.limits.apply(&mut host);
        self.security.apply(&mut host)?;
        if self.rm && !matches!(host.restart_policy.name.as_str(), "" | "no") {
            return Err(Error::usage(
                "conflicting options: cannot specify both --restart and --rm",
            ));
        }
        Ok(host)
    }
}
