//! Services: what should run, and how it is replaced.

mod phases;
mod replaced;
mod spec;

pub use phases::{RECOVERY_LIMIT, SAVING_LIMIT};
pub use replaced::Replaced;
pub(crate) use spec::validate_additions;
pub use spec::{HostWait, STOP_DELAY_LABEL, ServiceSpec};

use crate::canary::Canary;
use crate::dependency::DependencyWait;
use crate::handover::Handover;
use crate::network::{Endpoint, Port, PublishMode};
use crate::schedule::ScheduleStatus;
use crate::{Meta, ServiceId, Timestamp};
use notation::reason::{Reason, released};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The number of replicas when a service does not specify one.
pub const DEFAULT_REPLICAS: u64 = 1;
/// The label of a task's container that has the ID of its service.
pub const SERVICE_ID_LABEL: &str = "com.docker.swarm.service.id";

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
    pub dependency_wait: Option<DependencyWait>,
    /// Set from an update with canaries until its promotion or rollback. Written by the store.
    pub canary: Option<Canary>,
    /// The default unless its stack replaces it, or moves a route from or to it. Written by the leader and the store.
    pub handover: Handover,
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
    /// Who created it. Empty for an automatic rollback, and in a revision from before 0.3.0.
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
    /// Whether the run counts as completed without tasks, because the rollback of a stack wrote the spec.
    pub is_skipped: bool,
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
    /// Which comes first, the stop of the old task or the start of the new one. If it is unset, the orchestrator chooses.
    pub order: Option<UpdateOrder>,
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
            order: None,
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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum UpdateOrder {
    /// The old task stops before the new one starts.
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
    /// Whether the update or its rollback has failed, and waits for an operator.
    pub fn is_paused(self) -> bool {
        matches!(self, UpdateState::Paused | UpdateState::RollbackPaused)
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
