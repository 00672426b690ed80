//! Flags that mean the same for a plain container and for those of a service.

use crate::error::{Error, Result};
use crate::parse::{env_file, flag, lists, mount};
use crate::units::parse_probe_duration;
use api_types::container::{HealthConfig, Ulimit};
use api_types::mount::Mount;
use clap::Args;
use std::path::PathBuf;

/// A process's environment.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct EnvFlags {
    /// Environment variables, as NAME=VALUE; a name alone takes the value of this shell
    #[arg(short = 'e', long, value_name = "VARIABLE", value_parser = lists::env)]
    pub env: Vec<String>,
    /// Files of environment variables
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
}

impl EnvFlags {
    /// One value for each name; flags win over files. `tell` gets what files say otherwise than most people expect.
    pub(crate) fn variables(&self, tell: impl Fn(&str)) -> Result<Vec<String>> {
        let mut from_files = Vec::new();
        for path in &self.env_file {
            let file = env_file::read(path)?;
            from_files.extend(file.variables);
            file.warnings.iter().for_each(|warning| tell(warning));
        }
        Ok(lists::merge_env(
            from_files.into_iter().chain(self.env.iter().cloned()),
        ))
    }
}

/// The lists that a container is made with; `service update` adds to them and takes from them by flags of its own.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SetupFlags {
    #[command(flatten)]
    pub env: EnvFlags,
    /// Mounts, e.g. type=bind,source=/data,target=/data,readonly
    #[arg(long, value_name = "MOUNT", value_parser = mount::mount)]
    pub mount: Vec<Mount>,
    /// Name servers
    #[arg(long, value_name = "ADDRESS", value_parser = lists::ip)]
    pub dns: Vec<String>,
    /// Options of the resolver
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// Domains that the resolver searches
    #[arg(long, value_name = "DOMAIN")]
    pub dns_search: Vec<String>,
    /// Kernel parameters, as NAME=VALUE
    #[arg(long, value_name = "PARAMETER", value_parser = lists::key_value)]
    pub sysctl: Vec<(String, String)>,
    /// Limits of processes, e.g. nofile=1024:2048
    #[arg(long, value_name = "LIMIT", value_parser = lists::ulimit)]
    pub ulimit: Vec<Ulimit>,
}

/// How the container's process runs.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Container")]
pub(crate) struct ContainerFlags {
    /// Working directory in the container
    #[arg(short = 'w', long, value_name = "DIR")]
    pub workdir: Option<String>,
    /// User and group, as <name|uid>[:<group|gid>]
    #[arg(short = 'u', long, value_name = "USER")]
    pub user: Option<String>,
    /// Host name in the container
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Run an init process in the container
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub init: Option<bool>,
    /// Give the container a terminal
    #[arg(short = 't', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub tty: Option<bool>,
    /// Mount the root file system read only
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub read_only: Option<bool>,
    /// Signal that asks the container to stop
    #[arg(long, value_name = "SIGNAL")]
    pub stop_signal: Option<String>,
    /// Add capabilities of Linux
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_add: Vec<String>,
    /// Drop capabilities of Linux
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_drop: Vec<String>,
    /// Adjust the preference of the OOM killer, -1000 to 1000
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub oom_score_adj: Option<i64>,
    /// Isolation technology: 'default' is the only one on Linux
    #[arg(long, value_name = "KIND")]
    pub isolation: Option<String>,
}

/// How a container's health is probed.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Health")]
pub(crate) struct HealthFlags {
    /// Command that tells whether the container is healthy
    #[arg(long, value_name = "COMMAND")]
    pub health_cmd: Option<String>,
    /// Time between probes
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_interval: Option<i64>,
    /// Time that a probe may take
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_timeout: Option<i64>,
    /// Failed probes in a row that make a container unhealthy
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub health_retries: Option<i64>,
    /// Time that a container has for its start
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_start_period: Option<i64>,
    /// Time between probes during the start
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_start_interval: Option<i64>,
    /// Do not use the image's own health check
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub no_healthcheck: Option<bool>,
}

impl HealthFlags {
    /// Whether one of the durations was given, be it zero.
    pub(crate) fn has_times(&self) -> bool {
        self.health_interval.is_some()
            || self.health_timeout.is_some()
            || self.health_start_period.is_some()
            || self.health_start_interval.is_some()
    }

    pub(crate) fn apply(&self, check: &mut Option<HealthConfig>) -> Result<()> {
        let given = self.health_cmd.is_some()
            || self.health_interval.is_some()
            || self.health_timeout.is_some()
            || self.health_retries.is_some()
            || self.health_start_period.is_some()
            || self.health_start_interval.is_some();
        match self.no_healthcheck {
            Some(true) if given => {
                return Err(Error::usage(
                    "--no-healthcheck conflicts with --health-* options",
                ));
            }
            Some(true) => {
                *check = Some(HealthConfig {
                    test: vec!["NONE".to_owned()],
                    ..Default::default()
                })
            }
            _ if !given => {}
            _ => {
                let health = check.get_or_insert_default();
                if health.test == ["NONE"] {
                    health.test.clear();
                }
                if let Some(command) = &self.health_cmd {
                    health.test = if command.is_empty() {
                        Vec::new()
                    } else {
                        vec!["CMD-SHELL".to_owned(), command.clone()]
                    };
                }
                set(&mut health.interval, &self.health_interval);
                set(&mut health.timeout, &self.health_timeout);
                set(&mut health.retries, &self.health_retries);
                set(&mut health.start_period, &self.health_start_period);
                set(&mut health.start_interval, &self.health_start_interval);
            }
        }
        Ok(())
    }
}

/// Leaves the field alone when the flag was not given.
pub(crate) fn set<T: Clone>(field: &mut T, flag: &Option<T>) {
    if let Some(value) = flag {
        field.clone_from(value);
    }
}
