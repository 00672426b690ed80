//! The spec of a service, with the table of Starling's own settings and their limits.

use super::{DEFAULT_REPLICAS, EndpointSpec, Mode, RegistryAuth, UpdateConfig};
use crate::dependency::Dependency;
use crate::route::Route;
use crate::schedule::JobSchedule;
use crate::validate::{
    Invalid, MAX_DEPENDENCIES, MAX_REPLICAS, invalid, invalid_field, service_name,
};
use crate::{ServiceLabels, TaskSpec};
use notation::reason::Field;
use std::sync::Arc;
use std::time::Duration;

/// The minimum progress deadline. No container starts within a shorter one.
const MIN_PROGRESS_DEADLINE: Duration = Duration::from_secs(1);

/// The service that the user requested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServiceSpec {
    /// A DNS name component that is unique in the cluster; case-insensitive.
    pub name: String,
    /// Labels of the service (not of its containers).
    pub labels: ServiceLabels,
    /// Template of its tasks.
    pub task: Arc<TaskSpec>,
    /// How many tasks.
    pub mode: Mode,
    /// When a job runs; with each update when absent. A Starling extension.
    pub schedule: Option<JobSchedule>,
    /// How tasks are replaced; defaults when absent.
    pub update: Option<UpdateConfig>,
    /// How tasks are replaced during a rollback; defaults when absent.
    pub rollback: Option<UpdateConfig>,
    /// How the service is reached.
    pub endpoint: Option<EndpointSpec>,
    /// Credentials for the image's registry. Not part of any comparison, and never returned.
    pub registry_auth: Option<RegistryAuth>,
    /// An update fails if it makes no progress for this long. A Starling extension; Docker waits forever.
    pub progress_deadline: Option<Duration>,
    /// An update replaces this many tasks and then waits to be promoted; 0 for no wait. A Starling extension.
    pub update_canary: u64,
    /// Set by `service stop`: the replicas to restore (0 for a global service). A Starling extension.
    pub stopped: Option<u64>,
    /// Whether tasks may be moved, slowly, to nodes that joined later. A Starling extension.
    pub auto_rebalance: bool,
    /// The services that its first start and its updates wait for. A Starling extension.
    pub depends_on: Vec<Dependency>,
    /// How long tasks wait for a down node before they are replaced; no wait when absent. A Starling extension.
    pub host_wait: Option<HostWait>,
    /// How long a task keeps running after it is no longer wanted, from [`STOP_DELAY_LABEL`]. A Starling extension.
    pub stop_delay: Option<Duration>,
    /// Its routes, from the labels that begin with [`ROUTE_LABEL`](crate::route::ROUTE_LABEL). A Starling extension.
    pub routes: Vec<Route>,
    /// The stack whose deployer has set a label of volumes. Unlike the template's mark, it stays through a rollback.
    pub labels_of: Option<String>,
}

/// Calls the macro `$then` with the table of Starling's plain settings: each field of [`ServiceSpec`], its name in the
/// API, and the role that may set it. Write `Deployer` only if no value reaches outside the service's stack, else `Admin`.
/// The conversions to protobuf and JSON, the check of the role, and the random specs of tests are generated from it.
#[macro_export]
macro_rules! service_settings {
    ($then:ident) => {
        $then! {
            progress_deadline = "Starling.ProgressDeadline", Deployer;
            update_canary = "Starling.UpdateCanary", Deployer;
            auto_rebalance = "Starling.AutoRebalance", Deployer;
            host_wait = "Starling.HostWait", Deployer;
        }
    };
}

/// The service label that sets [`ServiceSpec::stop_delay`]. Docker's client keeps labels, and drops unknown fields.
pub const STOP_DELAY_LABEL: &str = "starling.stop-delay";

/// How long tasks wait for a node that is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HostWait {
    /// For this long after the node is declared down.
    For(Duration),
    /// Until the node is back or removed.
    Forever,
}

impl ServiceSpec {
    /// The requested number of replicas; 0 unless the mode is replicated.
    pub fn replicas(&self) -> u64 {
        match self.mode {
            Mode::Replicated { replicas } => replicas.unwrap_or(DEFAULT_REPLICAS),
            _ => 0,
        }
    }
    /// The maximum concurrency and the total completions of a replicated job.
    pub fn completions(&self) -> Option<(u64, u64)> {
        match self.mode {
            Mode::ReplicatedJob {
                max_concurrent,
                total_completions,
            } => {
                let concurrent = max_concurrent.unwrap_or(1);
                Some((concurrent, total_completions.unwrap_or(concurrent)))
            }
            _ => None,
        }
    }
    /// The update configuration with defaults filled in.
    pub fn update_config(&self) -> UpdateConfig {
        self.update.clone().unwrap_or_default()
    }
    /// The rollback configuration with defaults filled in.
    pub fn rollback_config(&self) -> UpdateConfig {
        self.rollback.clone().unwrap_or_default()
    }
    /// Whether a change from `old` to this spec makes its tasks outdated. A route does if they lack the ingress network.
    pub fn replaces_tasks_of(&self, old: &ServiceSpec) -> bool {
        self.task != old.task
            || self.endpoint != old.endpoint
            || (self.is_routed() && !old.joins_ingress())
    }
    /// Whether a change from `old` to this spec starts a new [`Revision`](super::Revision).
    pub fn begins_revision(&self, old: &ServiceSpec) -> bool {
        self.replaces_tasks_of(old)
            || self.update != old.update
            || self.rollback != old.rollback
            || self.progress_deadline != old.progress_deadline
            || self.update_canary != old.update_canary
            || !self.mode.is_same_kind(&old.mode)
    }
    /// This spec after a rollback to the revision with the spec `old`. Everything that defines a revision comes from
    /// `old`; replicas, labels and other fields that change within a revision are kept.
    #[must_use]
    pub fn back_to(&self, old: &ServiceSpec) -> ServiceSpec {
        ServiceSpec {
            labels: self.labels.clone(),
            labels_of: self.labels_of.clone(),
            mode: self.mode.clone(),
            schedule: self.schedule.clone(),
            registry_auth: self.registry_auth.clone(),
            stopped: self.stopped,
            auto_rebalance: self.auto_rebalance,
            depends_on: self.depends_on.clone(),
            host_wait: self.host_wait,
            stop_delay: self.stop_delay,
            routes: self.routes.clone(),
            ..old.clone()
        }
    }
}

/// Validates Starling's extensions to Docker's service spec.
pub(crate) fn validate_additions(spec: &ServiceSpec) -> Result<(), Invalid> {
    if let Some(deadline) = spec.progress_deadline {
        if deadline < MIN_PROGRESS_DEADLINE {
            return invalid_field(
                Field::ProgressDeadline,
                "Starling.ProgressDeadline must be at least 1s, or null for no deadline",
            );
        }
        if spec.mode.is_job() {
            return invalid_field(
                Field::ProgressDeadline,
                "Starling.ProgressDeadline: jobs have no rolling updates, so they cannot have a deadline",
            );
        }
    }
    if spec.update_canary > MAX_REPLICAS {
        return invalid_field(
            Field::UpdateCanary,
            format!("Starling.UpdateCanary must be at most {MAX_REPLICAS}"),
        );
    }
    if spec.update_canary > 0 && spec.mode.is_job() {
        return invalid_field(
            Field::UpdateCanary,
            "Starling.UpdateCanary: jobs have no rolling updates, so they cannot have canaries",
        );
    }
    if spec.stop_delay.is_some() && spec.mode.is_job() {
        return invalid(format!(
            "jobs have no rolling updates, so they cannot have a stop delay: remove --stop-delay or the label {STOP_DELAY_LABEL}"
        ));
    }
    if spec.auto_rebalance && !matches!(spec.mode, Mode::Replicated { .. }) {
        return invalid_field(
            Field::AutoRebalance,
            "Starling.AutoRebalance can only be used with replicated mode",
        );
    }
    if spec.depends_on.len() > MAX_DEPENDENCIES {
        return invalid_field(
            Field::DependsOn,
            format!("Starling.DependsOn may name at most {MAX_DEPENDENCIES} services"),
        );
    }
    let mut names = spec.depends_on.iter().map(|on| &on.service);
    if let Some(bad) = names.find(|other| service_name(other).is_err()) {
        return invalid_field(
            Field::DependsOn,
            format!("Starling.DependsOn: {bad:?} is not a valid service name"),
        );
    }
    let Some(replicas) = spec.stopped else {
        return Ok(());
    };
    if replicas > MAX_REPLICAS {
        return invalid(format!(
            "Starling.Stopped.Replicas must be at most {MAX_REPLICAS}"
        ));
    }
    if spec.replicas() > 0 {
        return invalid(
            "Starling.Stopped: a stopped service must have 0 replicas; send Stopped null to start it",
        );
    }
    Ok(())
}
