//! Services: what should run, and how it is replaced.

use crate::canary::Canary;
use crate::dependency::{Dependency, Hold};
use crate::network::{Endpoint, Port, PublishMode};
use crate::schedule::{JobSchedule, ScheduleStatus};
use crate::{Labels, Meta, ServiceId, TaskSpec, Timestamp};
use notation::reason::{Reason, released};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The number of replicas when a service does not specify one.
pub const DEFAULT_REPLICAS: u64 = 1;

/// A service in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    /// Written once at creation.
    pub id: ServiceId,
    /// Written by the store.
    pub meta: Meta,
    /// Written by the API.
    pub spec: Arc<ServiceSpec>,
    /// The specification before the last update. Written by the API.
    pub previous_spec: Option<Arc<ServiceSpec>>,
    /// The log index at which `spec` was written. Tasks carry it, so equal numbers mean an equal spec.
    /// Written by the store.
    pub spec_version: u64,
    /// Progress of the running or last update. Written by the orchestrator; an update by the API resets it.
    pub update_status: Option<UpdateStatus>,
    /// Revisions, oldest first, at most [`MAX_REVISIONS`]; the last one is the current one and its spec is `spec`.
    /// Written by the store.
    pub history: Vec<Revision>,
    /// The job's current run; absent for other services. Written by the store at creation and when a run starts.
    pub job: Option<JobStatus>,
    /// The default unless the spec has a schedule. Written by the orchestrator; an update by the API adapts it.
    pub schedule_status: ScheduleStatus,
    /// The allocated ports and addresses. Written by the allocator, which follows the spec.
    pub endpoint: Endpoint,
    /// Set while it waits for its dependencies. Set by the store with the spec, and cleared by the orchestrator.
    pub hold: Option<Hold>,
    /// Set from an update with canaries until its promotion or rollback. Written by the store.
    pub canary: Option<Canary>,
}

impl Service {
    /// The current spec, and the previous one if there is one.
    pub fn last_specs(&self) -> Vec<&ServiceSpec> {
        let specs = [&self.spec].into_iter().chain(&self.previous_spec);
        specs.map(AsRef::as_ref).collect()
    }
}

/// The number of revisions kept, including the current one: enough to roll back past a few bad deployments, and few
/// enough that a service stays small.
pub const MAX_REVISIONS: usize = 10;

/// A current or past spec of a service. A new revision starts when something that tasks or updates depend on changes:
/// the template, the endpoint, the kind of mode, or the update and rollback configuration. Replicas and labels change
/// within a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revision {
    /// From 1, never used twice.
    pub number: u64,
    /// The last spec within this revision.
    pub spec: Arc<ServiceSpec>,
    /// When it was created (leader's clock).
    pub created_at: Timestamp,
    /// Why it was created.
    pub cause: RevisionCause,
    /// Who created it. Empty for an automatic rollback, and if older managers were present.
    pub user: String,
    /// Whether it was meant for canaries and has not been promoted. No automatic rollback goes to it.
    pub is_unpromoted: bool,
}

/// Why a revision was created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionCause {
    /// The service was created.
    Create,
    /// A client's update.
    Update,
    /// A client requested a rollback to the revision with this number; 0 means the previous one.
    Rollback(u64),
    /// An update failed, and its failure action was to roll back.
    FailedUpdate,
}

/// The run of a job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobStatus {
    /// The log index at which the run started. Tasks carry it.
    pub iteration: u64,
    /// When the run started (leader's clock).
    pub last_execution: Timestamp,
}

/// The service that the user requested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ServiceSpec {
    /// A DNS name component that is unique in the cluster; case-insensitive.
    pub name: String,
    /// Labels of the service (not of its containers).
    pub labels: Labels,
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
}

/// Calls the macro `$then` with the table of Starling's plain settings: each field of [`ServiceSpec`] and its name in the
/// API. The conversions to protobuf and JSON, and the random specs of tests, are generated from it.
#[macro_export]
macro_rules! service_settings {
    ($then:ident) => {
        $then! {
            progress_deadline = "Starling.ProgressDeadline",
            update_canary = "Starling.UpdateCanary",
            auto_rebalance = "Starling.AutoRebalance",
            host_wait = "Starling.HostWait",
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

/// The value of Docker's `X-Registry-Auth` header: base64 of JSON. Never printed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RegistryAuth(pub String);

impl fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistryAuth(…)")
    }
}

/// How many tasks a service has.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Mode {
    /// A number of equal tasks, in slots from 1.
    Replicated {
        /// As sent; [`DEFAULT_REPLICAS`] when absent.
        replicas: Option<u64>,
    },
    /// One task on each node that satisfies the constraints.
    Global,
    /// Tasks that run to completion, until the requested number has completed.
    ReplicatedJob {
        /// The maximum number of concurrent tasks; 1 when absent.
        max_concurrent: Option<u64>,
        /// The number of tasks that must succeed; `max_concurrent` when absent.
        total_completions: Option<u64>,
    },
    /// One task on each node that runs to completion.
    GlobalJob,
}

impl Default for Mode {
    fn default() -> Self {
        Mode::Replicated { replicas: None }
    }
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
    /// Whether a change from `old` to this spec makes its tasks outdated.
    pub fn replaces_tasks_of(&self, old: &ServiceSpec) -> bool {
        self.task != old.task || self.endpoint != old.endpoint
    }
    /// Whether a change from `old` to this spec starts a new [`Revision`].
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
            mode: self.mode.clone(),
            schedule: self.schedule.clone(),
            registry_auth: self.registry_auth.clone(),
            stopped: self.stopped,
            auto_rebalance: self.auto_rebalance,
            depends_on: self.depends_on.clone(),
            host_wait: self.host_wait,
            stop_delay: self.stop_delay,
            ..old.clone()
        }
    }
}

impl Mode {
    /// Whether this is a job mode.
    pub fn is_job(&self) -> bool {
        matches!(self, Mode::ReplicatedJob { .. } | Mode::GlobalJob)
    }
    /// Whether its slots are nodes.
    pub fn is_global(&self) -> bool {
        matches!(self, Mode::Global | Mode::GlobalJob)
    }
    /// Whether the modes are equal, ignoring their counts.
    pub fn is_same_kind(&self, other: &Mode) -> bool {
        std::mem::discriminant(self) == std::mem::discriminant(other)
    }
    /// The name in Docker's API and command line.
    pub fn name(&self) -> &'static str {
        match self {
            Mode::Replicated { .. } => "replicated",
            Mode::Global => "global",
            Mode::ReplicatedJob { .. } => "replicated-job",
            Mode::GlobalJob => "global-job",
        }
    }
}

/// How tasks are replaced.
#[derive(Clone, Debug, PartialEq)]
pub struct UpdateConfig {
    /// How many slots are replaced at the same time; 0 means all.
    pub parallelism: u64,
    /// Pause after each slot.
    pub delay: Duration,
    /// The action to take when the update fails.
    pub failure_action: FailureAction,
    /// How long after a task starts its failure counts against the update; `None` is [`UpdateConfig::DEFAULT_MONITOR`].
    pub monitor: Option<Duration>,
    /// The ratio of failed tasks to slots to replace above which the update fails; 0 to 1.
    pub max_failure_ratio: f32,
    /// Which comes first, the stop of the old task or the start of the new one.
    pub order: UpdateOrder,
}

/// Validation rejects a NaN ratio. With `Eq`, shared values are compared by pointer first.
impl Eq for UpdateConfig {}

/// Omits the ratio, because a float has no hash.
impl std::hash::Hash for UpdateConfig {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        let UpdateConfig {
            parallelism,
            delay,
            failure_action,
            monitor,
            max_failure_ratio: _,
            order,
        } = self;
        (parallelism, delay, failure_action, monitor, order).hash(state);
    }
}

impl UpdateConfig {
    /// swarmkit's default monitoring time.
    pub const DEFAULT_MONITOR: Duration = Duration::from_secs(5);

    /// The monitoring time, or the default.
    pub fn monitor(&self) -> Duration {
        self.monitor.unwrap_or(Self::DEFAULT_MONITOR)
    }
}

impl Default for UpdateConfig {
    fn default() -> Self {
        UpdateConfig {
            parallelism: 1,
            delay: Duration::ZERO,
            failure_action: FailureAction::Pause,
            monitor: None,
            max_failure_ratio: 0.0,
            order: UpdateOrder::StopFirst,
        }
    }
}

/// The action to take when an update fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum FailureAction {
    /// Stop replacing, keep what runs, wait for the operator.
    #[default]
    Pause,
    /// Continue the update.
    Continue,
    /// Roll back to the previous spec. During a rollback it means [`FailureAction::Pause`].
    Rollback,
}

/// Order within one slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum UpdateOrder {
    /// The old task stops before the new one starts.
    #[default]
    StopFirst,
    /// The new task runs before the old one is asked to stop.
    StartFirst,
}

/// How a service is to be reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct EndpointSpec {
    /// Virtual address or DNS round robin.
    pub mode: Option<EndpointMode>,
    /// Ports that hosts publish.
    pub ports: Vec<Port>,
}

impl EndpointSpec {
    /// Whether any port is published in ingress mode.
    pub fn publishes_everywhere(&self) -> bool {
        let mut ports = self.ports.iter();
        ports.any(|port| port.mode == PublishMode::Ingress)
    }
}

/// How names of services resolve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum EndpointMode {
    /// One virtual address.
    #[default]
    Vip,
    /// All addresses of tasks.
    DnsRr,
}

/// The progress of an update. A new leader can resume from this and the tasks alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UpdateStatus {
    /// The current state.
    pub state: UpdateState,
    /// When the first slot was examined.
    pub started_at: Option<Timestamp>,
    /// When it ended.
    pub completed_at: Option<Timestamp>,
    /// A message for the user.
    pub message: String,
    /// Why it waits. Log formats below 5 lack it, so read [`UpdateStatus::waits_for`].
    pub reason: Option<Reason>,
    /// The number of slots to replace when the update started: the denominator of the failure ratio.
    pub total_slots: u64,
    /// Tasks of this update that failed before they ran or within the monitoring time.
    pub failures: u64,
    /// When the last slot was replaced. Monitoring continues from then until the update completes.
    pub replaced_at: Option<Timestamp>,
    /// When the update started or another slot last began to run the new spec. The progress deadline counts from then.
    pub progressed_at: Option<Timestamp>,
}

impl UpdateStatus {
    /// Why the update waits, if it does.
    pub fn waits_for(&self) -> Option<Reason> {
        self.reason
            .or_else(|| released::update_reason(&self.message))
    }

    /// Whether it waits for the promotion of a dependency's canaries.
    pub fn is_behind_promotion(&self) -> bool {
        self.waits_for() == Some(Reason::DependencyPromotion)
    }
}

/// States of an update, as Docker's API names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateState {
    /// Slots are being replaced or monitored.
    Updating,
    /// Too many failures; waits for another update of the service.
    Paused,
    /// The canaries are healthy and still monitored. Docker has no such state, so its API says `paused`.
    AwaitingPromotion,
    /// All slots run the new spec and stayed up for the monitoring time.
    Completed,
    /// As `Updating`, back to the previous spec, under the rollback configuration.
    RollbackStarted,
    /// As `Paused`, during a rollback.
    RollbackPaused,
    /// As `Completed`, for a rollback.
    RollbackCompleted,
}

impl UpdateState {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            UpdateState::Updating => "updating",
            UpdateState::Paused | UpdateState::AwaitingPromotion => "paused",
            UpdateState::Completed => "completed",
            UpdateState::RollbackStarted => "rollback_started",
            UpdateState::RollbackPaused => "rollback_paused",
            UpdateState::RollbackCompleted => "rollback_completed",
        }
    }
    /// Slots are being replaced or monitored.
    pub fn is_under_way(self) -> bool {
        matches!(self, UpdateState::Updating | UpdateState::RollbackStarted)
    }
    /// Whether this is one of the rollback states.
    pub fn is_rollback(self) -> bool {
        matches!(
            self,
            UpdateState::RollbackStarted
                | UpdateState::RollbackPaused
                | UpdateState::RollbackCompleted
        )
    }
}
