//! Flags shared by standalone containers and services.

use crate::parse::{env_file, flag, lists, mount};
use api_types::container::{HealthConfig, Ulimit};
use api_types::mount::Mount;
use clap::Args;
use client::{Error, Result};
use notation::units::parse_probe_duration;
use std::path::PathBuf;

/// A process's environment.
#[derive(Debug, Clone, Default, Args)]
pub struct EnvFlags {
    /// Set environment variables (NAME=VALUE); a name alone uses the value from the environment
    #[arg(short = 'e', long, value_name = "VARIABLE", value_parser = lists::env)]
    pub env: Vec<String>,
    /// Read in a file of environment variables
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
}

impl EnvFlags {
    /// Returns one value per name. Flags override files. Calls `warn` for lines in the files that are probably
    /// mistakes.
    pub fn variables(&self, warn: impl Fn(&str)) -> Result<Vec<String>> {
        let mut from_files = Vec::new();
        for path in &self.env_file {
            let file = env_file::read(path)?;
            from_files.extend(file.variables);
            file.warnings.iter().for_each(|warning| warn(warning));
        }
        Ok(lists::merge_env(
            from_files.into_iter().chain(self.env.iter().cloned()),
        ))
    }
}

/// The list flags for creating a container. `service update` has its own flags to add and remove entries.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct SetupFlags {
    #[command(flatten)]
    pub env: EnvFlags,
    /// Attach a filesystem mount, e.g. type=bind,source=/data,target=/data,readonly
    #[arg(long, value_name = "MOUNT", value_parser = mount::mount)]
    pub mount: Vec<Mount>,
    /// Set custom DNS servers
    #[arg(long, value_name = "ADDRESS", value_parser = lists::ip)]
    pub dns: Vec<String>,
    /// Set DNS options
    #[arg(long, alias = "dns-opt", value_name = "OPTION")]
    pub dns_option: Vec<String>,
    /// Set custom DNS search domains
    #[arg(long, value_name = "DOMAIN")]
    pub dns_search: Vec<String>,
    /// Set sysctl options (NAME=VALUE)
    #[arg(long, value_name = "PARAMETER", value_parser = lists::key_value)]
    pub sysctl: Vec<(String, String)>,
    /// Set ulimits, e.g. nofile=1024:2048
    #[arg(long, value_name = "LIMIT", value_parser = lists::ulimit)]
    pub ulimit: Vec<Ulimit>,
}

/// How the container's process runs.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Container")]
pub(crate) struct ContainerFlags {
    /// Working directory inside the container
    #[arg(short = 'w', long, value_name = "DIR")]
    pub workdir: Option<String>,
    /// Username or UID (format: <name|uid>[:<group|gid>])
    #[arg(short = 'u', long, value_name = "USER")]
    pub user: Option<String>,
    /// Container hostname
    #[arg(long, value_name = "NAME")]
    pub hostname: Option<String>,
    /// Run an init inside the container that forwards signals and reaps processes
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub init: Option<bool>,
    /// Allocate a pseudo-TTY
    #[arg(short = 't', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub tty: Option<bool>,
    /// Mount the container's root filesystem as read only
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub read_only: Option<bool>,
    /// Signal to stop the container
    #[arg(long, value_name = "SIGNAL")]
    pub stop_signal: Option<String>,
    /// Add Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_add: Vec<String>,
    /// Drop Linux capabilities
    #[arg(long, value_name = "CAPABILITY")]
    pub cap_drop: Vec<String>,
    /// Tune the host's OOM preferences (-1000 to 1000)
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
    /// Command to run to check health
    #[arg(long, value_name = "COMMAND")]
    pub health_cmd: Option<String>,
    /// Time between running the check
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_interval: Option<i64>,
    /// Maximum time to allow one check to run
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_timeout: Option<i64>,
    /// Consecutive failures needed to report unhealthy
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub health_retries: Option<i64>,
    /// Start period for the container to initialize before failures count
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_start_period: Option<i64>,
    /// Time between running the check during the start period
    #[arg(long, value_name = "DURATION", value_parser = parse_probe_duration)]
    pub health_start_interval: Option<i64>,
    /// Disable the image's HEALTHCHECK
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub no_healthcheck: Option<bool>,
}

impl HealthFlags {
    /// Returns whether any duration was given, even zero.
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
