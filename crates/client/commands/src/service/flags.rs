//! The flags that `service create` and `service update` share, and what each does to a spec.

use super::own::OwnFlags;
use super::spec;
use crate::container::flags::{ContainerFlags, HealthFlags, set};
use crate::parse::{bytes_or_unlimited, flag, unsigned, words};
use api_types::service::ServiceSpec;
use api_types::task::ContainerSpec;
use clap::Args;
use client::{Error, Result};
use notation::units::{parse_bytes, parse_cpus, parse_duration, parse_positive_duration};
use std::num::ParseFloatError;

fn ratio(text: &str) -> std::result::Result<f32, String> {
    text.parse::<f32>()
        .map_err(|err: ParseFloatError| err.to_string())
        .and_then(|ratio| {
            if (0.0..=1.0).contains(&ratio) {
                Ok(ratio)
            } else {
                Err("must be from 0 to 1".to_owned())
            }
        })
}

fn positive_memory(text: &str) -> std::result::Result<i64, String> {
    parse_bytes(text)
}

/// The update and rollback configuration.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Update and rollback")]
pub(super) struct UpdateFlags {
    /// Maximum number of tasks updated simultaneously, 0 for all (default 1)
    #[arg(long, value_name = "N", value_parser = unsigned)]
    pub update_parallelism: Option<u64>,
    /// Delay between task updates (default 0s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub update_delay: Option<i64>,
    /// Duration after each task update to monitor for failure; with 0s, the swarm chooses (default 0s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub update_monitor: Option<i64>,
    /// Action on update failure (default pause)
    #[arg(long, value_name = "ACTION", value_parser = ["pause", "continue", "rollback"])]
    pub update_failure_action: Option<String>,
    /// Fraction of tasks that may fail during an update, from 0 to 1 (default 0)
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    pub update_max_failure_ratio: Option<f32>,
    /// Update order: start-first, stop-first, or '' to let the swarm choose (default '')
    #[arg(long, value_name = "ORDER", value_parser = ["start-first", "stop-first", ""], hide_possible_values = true)]
    pub update_order: Option<String>,
    /// Maximum number of tasks rolled back simultaneously, 0 for all (default 1)
    #[arg(long, value_name = "N", value_parser = unsigned)]
    pub rollback_parallelism: Option<u64>,
    /// Delay between task rollbacks (default 0s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub rollback_delay: Option<i64>,
    /// Duration after each task rollback to monitor for failure (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub rollback_monitor: Option<i64>,
    /// Action on rollback failure (default pause)
    #[arg(long, value_name = "ACTION", value_parser = ["pause", "continue"])]
    pub rollback_failure_action: Option<String>,
    /// Fraction of tasks that may fail during a rollback, from 0 to 1 (default 0)
    #[arg(long, value_name = "RATIO", value_parser = ratio)]
    pub rollback_max_failure_ratio: Option<f32>,
    /// Rollback order: start-first, stop-first, or '' for that of updates (default '')
    #[arg(long, value_name = "ORDER", value_parser = ["start-first", "stop-first", ""], hide_possible_values = true)]
    pub rollback_order: Option<String>,
}

/// A task's resource limits and reservations.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Resources")]
pub(super) struct ResourceFlags {
    /// Limit CPUs per task, e.g. 0.5
    #[arg(long, value_name = "CPUS", value_parser = parse_cpus)]
    pub limit_cpu: Option<i64>,
    /// Limit memory per task, e.g. 512M
    #[arg(long, value_name = "BYTES", value_parser = positive_memory)]
    pub limit_memory: Option<i64>,
    /// Swap per task, in addition to --limit-memory; -1 for unlimited
    #[arg(long, value_name = "BYTES", value_parser = bytes_or_unlimited)]
    pub memory_swap: Option<i64>,
    /// Tune swappiness (0 to 100), -1 for the host's
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub memory_swappiness: Option<i64>,
    /// Limit the number of processes per task, 0 for unlimited
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub limit_pids: Option<i64>,
    /// Reserve CPUs for each task
    #[arg(long, value_name = "CPUS", value_parser = parse_cpus)]
    pub reserve_cpu: Option<i64>,
    /// Reserve memory for each task
    #[arg(long, value_name = "BYTES", value_parser = positive_memory)]
    pub reserve_memory: Option<i64>,
}

/// The restart policy.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Restart")]
pub(super) struct RestartFlags {
    /// Restart a task when this condition is met (default any)
    #[arg(long, value_name = "CONDITION", value_parser = ["none", "on-failure", "any"])]
    pub restart_condition: Option<String>,
    /// Delay between restart attempts (default 5s)
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub restart_delay: Option<i64>,
    /// Maximum number of restarts before giving up, 0 for unlimited
    #[arg(long, value_name = "N", value_parser = unsigned)]
    pub restart_max_attempts: Option<u64>,
    /// Window in which restart attempts are counted, 0 for unlimited
    #[arg(long, value_name = "DURATION", value_parser = parse_positive_duration)]
    pub restart_window: Option<i64>,
}

/// The container's settings.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Container")]
pub(super) struct TaskFlags {
    #[command(flatten)]
    common: ContainerFlags,
    /// Overwrite the image's ENTRYPOINT; the value is split into words as in a shell
    #[arg(long, value_name = "COMMAND", value_parser = words::split_all, allow_hyphen_values = true)]
    pub entrypoint: Option<words::Words>,
    /// Time to wait before force killing a container (default 10s)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub stop_grace_period: Option<i64>,
    /// Credential spec for a Windows service account; not supported for Linux containers
    #[arg(long, value_name = "SPEC")]
    pub credential_spec: Option<String>,
}

/// All flags that both commands have.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct SharedFlags {
    /// Exit immediately instead of waiting for the service to converge
    #[arg(short = 'd', long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_parser = flag)]
    pub detach: Option<bool>,
    /// Suppress progress output
    #[arg(short = 'q', long)]
    pub quiet: bool,
    /// Number of tasks
    #[arg(long, value_name = "N", value_parser = unsigned)]
    pub replicas: Option<u64>,
    /// Number of job tasks to run concurrently (default: equal to --replicas)
    #[arg(long, value_name = "N", value_parser = unsigned)]
    pub max_concurrent: Option<u64>,
    /// Maximum number of tasks per node, 0 for unlimited
    #[arg(long, value_name = "N", value_parser = unsigned)]
    pub replicas_max_per_node: Option<u64>,
    /// Endpoint mode: vip or dnsrr (default vip)
    #[arg(long, value_name = "MODE")]
    pub endpoint_mode: Option<String>,
    /// Logging driver: json-file, local, syslog, journald, fluentd, gelf or none
    #[arg(long, value_name = "DRIVER")]
    pub log_driver: Option<String>,
    /// Logging driver options, e.g. max-size=10m and max-file=3 to limit a container's log files
    #[arg(long, value_name = "OPTION", value_parser = crate::parse::lists::key_value)]
    pub log_opt: Vec<(String, String)>,
    /// Do not query the registry to resolve the image digest and supported platforms
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Send registry authentication details to swarm agents
    #[arg(long)]
    pub with_registry_auth: bool,
    #[command(flatten)]
    pub(super) container: TaskFlags,
    #[command(flatten)]
    pub(super) resources: ResourceFlags,
    #[command(flatten)]
    pub(super) restart: RestartFlags,
    #[command(flatten)]
    pub(super) update: UpdateFlags,
    #[command(flatten)]
    pub(super) health: HealthFlags,
    #[command(flatten)]
    pub(super) own: OwnFlags,
}

impl SharedFlags {
    /// Applies only the flags that were given. The caller handles replicas.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<()> {
        self.container.apply(spec::container(spec))?;
        self.resources.apply(spec);
        self.restart.apply(spec);
        self.update.apply(spec);
        self.health.apply(&mut spec::container(spec).healthcheck)?;
        self.own.apply(spec);
        if let Some(most) = self.replicas_max_per_node {
            spec.task_template
                .placement
                .get_or_insert_default()
                .max_replicas = most;
        }
        if let Some(mode) = &self.endpoint_mode {
            spec.endpoint_spec.get_or_insert_default().mode = mode.to_ascii_lowercase();
        }
        self.apply_log_driver(spec)
    }

    fn apply_log_driver(&self, spec: &mut ServiceSpec) -> Result<()> {
        match &self.log_driver {
            Some(name) if name.is_empty() => spec.task_template.log_driver = None,
            Some(name) => {
                spec.task_template.log_driver = Some(api_types::Driver {
                    name: name.clone(),
                    options: crate::parse::lists::map(&self.log_opt),
                })
            }
            None if !self.log_opt.is_empty() => {
                return Err(Error::usage(
                    "--log-opt needs --log-driver: name the driver that the options are for",
                ));
            }
            None => {}
        }
        Ok(())
    }
}

impl TaskFlags {
    fn apply(&self, container: &mut ContainerSpec) -> Result<()> {
        set(&mut container.dir, &self.common.workdir);
        set(&mut container.user, &self.common.user);
        set(&mut container.hostname, &self.common.hostname);
        set(
            &mut container.command,
            &self.entrypoint.as_ref().map(|words| words.0.clone()),
        );
        set(&mut container.tty, &self.common.tty);
        set(&mut container.read_only, &self.common.read_only);
        set(&mut container.stop_signal, &self.common.stop_signal);
        set(&mut container.oom_score_adj, &self.common.oom_score_adj);
        set(&mut container.isolation, &self.common.isolation);
        container.init = self.common.init.or(container.init);
        container.stop_grace_period = self.stop_grace_period.or(container.stop_grace_period);
        if let Some(text) = &self.credential_spec {
            self.apply_credentials(container, text)?;
        }
        if !self.common.cap_add.is_empty() || !self.common.cap_drop.is_empty() {
            crate::parse::lists::change_capabilities(
                &mut container.capability_add,
                &mut container.capability_drop,
                &self.common.cap_add,
                &self.common.cap_drop,
            );
        }
        Ok(())
    }

    fn apply_credentials(&self, container: &mut ContainerSpec, text: &str) -> Result<()> {
        match text.split_once("://") {
            Some(("config" | "file" | "registry", _)) => Err(Error::usage(
                "--credential-spec is for Windows accounts and is not supported for Linux containers: remove the flag",
            )),
            // An empty value clears a spec that another client set.
            _ if text.is_empty() => {
                if let Some(privileges) = &mut container.privileges {
                    privileges.credential_spec = None;
                }
                Ok(())
            }
            _ => Err(Error::usage(
                "invalid credential spec: value must be prefixed with \"config://\", \"file://\", or \"registry://\"",
            )),
        }
    }
}

impl ResourceFlags {
    /// Refuses the flags that the daemon would ignore.
    pub(super) async fn check(&self, client: &client::Client) -> Result<()> {
        match (self.memory_swap, self.memory_swappiness) {
            (Some(_), _) => client.require_version("1.52", "--memory-swap").await,
            (_, Some(_)) => client.require_version("1.52", "--memory-swappiness").await,
            (None, None) => Ok(()),
        }
    }

    fn apply(&self, spec: &mut ServiceSpec) {
        if self.limit_cpu.is_some() || self.limit_memory.is_some() || self.limit_pids.is_some() {
            let limits = spec::resources(spec).limits.get_or_insert_default();
            set(&mut limits.nano_cpus, &self.limit_cpu);
            set(&mut limits.memory_bytes, &self.limit_memory);
            set(&mut limits.pids, &self.limit_pids);
        }
        // A swap limit needs a memory limit, so it goes with that.
        if self.memory_swap.is_some() || self.limit_memory == Some(0) {
            spec::resources(spec).swap_bytes = self.memory_swap;
        }
        if let Some(swappiness) = self.memory_swappiness {
            spec::resources(spec).memory_swappiness = Some(swappiness).filter(|it| *it != -1);
        }
        if self.reserve_cpu.is_some() || self.reserve_memory.is_some() {
            let reservations = spec::resources(spec).reservations.get_or_insert_default();
            set(&mut reservations.nano_cpus, &self.reserve_cpu);
            set(&mut reservations.memory_bytes, &self.reserve_memory);
        }
    }
}

impl RestartFlags {
    fn apply(&self, spec: &mut ServiceSpec) {
        if self.restart_condition.is_none()
            && self.restart_delay.is_none()
            && self.restart_max_attempts.is_none()
            && self.restart_window.is_none()
        {
            return;
        }
        let policy = spec
            .task_template
            .restart_policy
            .get_or_insert_with(spec::default_restart_policy);
        set(&mut policy.condition, &self.restart_condition);
        policy.delay = self.restart_delay.or(policy.delay);
        policy.max_attempts = self.restart_max_attempts.or(policy.max_attempts);
        policy.window = self.restart_window.or(policy.window);
    }
}

impl UpdateFlags {
    /// Returns whether any update or rollback flag was given. Jobs do not support them.
    pub(super) fn any(&self) -> bool {
        self.any_update() || self.any_rollback()
    }

    fn any_update(&self) -> bool {
        self.update_parallelism.is_some()
            || self.update_delay.is_some()
            || self.update_monitor.is_some()
            || self.update_failure_action.is_some()
            || self.update_max_failure_ratio.is_some()
            || self.update_order.is_some()
    }

    fn any_rollback(&self) -> bool {
        self.rollback_parallelism.is_some()
            || self.rollback_delay.is_some()
            || self.rollback_monitor.is_some()
            || self.rollback_failure_action.is_some()
            || self.rollback_max_failure_ratio.is_some()
            || self.rollback_order.is_some()
    }

    fn apply(&self, spec: &mut ServiceSpec) {
        if self.any_update() {
            let config = spec
                .update_config
                .get_or_insert_with(spec::default_update_config);
            set(&mut config.parallelism, &self.update_parallelism);
            set(&mut config.delay, &self.update_delay);
            set(&mut config.monitor, &self.update_monitor);
            set(&mut config.failure_action, &self.update_failure_action);
            set(
                &mut config.max_failure_ratio,
                &self.update_max_failure_ratio,
            );
            set(&mut config.order, &self.update_order);
        }
        if self.any_rollback() {
            let config = spec
                .rollback_config
                .get_or_insert_with(spec::default_update_config);
            set(&mut config.parallelism, &self.rollback_parallelism);
            set(&mut config.delay, &self.rollback_delay);
            set(&mut config.monitor, &self.rollback_monitor);
            set(&mut config.failure_action, &self.rollback_failure_action);
            set(
                &mut config.max_failure_ratio,
                &self.rollback_max_failure_ratio,
            );
            set(&mut config.order, &self.rollback_order);
        }
    }
}
