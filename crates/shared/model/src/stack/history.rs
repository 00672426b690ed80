//! The revisions of a stack.
//!
//! A deploy or a rollback is one proposal, which writes all services and records the revision. So no stack is half
//! written, and the leader needs no client to finish or to return it. Only the last revision can be open.

use super::{StackRestore, StackSettings, StackVariable, VariableEdit};
use crate::handover::Handover;
use crate::{Meta, SecretOrConfigId, ServiceId, ServiceSpec, TaskId, Timestamp};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// The time for an atomic deploy that names none: enough to pull large images and to replace some dozen tasks in turn.
pub const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);
/// The times that an atomic deploy may name. Nothing starts in less, and it keeps other deploys out for that long.
pub const TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_secs(24 * 3600);

/// A stack with its history. Written by the store. It lasts while it has services or variables, or one of its volumes has a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stack {
    /// The value of its services' stack label.
    pub name: String,
    /// Its version changes with each revision.
    pub meta: Meta,
    /// Oldest first, at most [`MAX_REVISIONS`](crate::service::MAX_REVISIONS).
    pub revisions: Vec<Arc<StackRevision>>,
    /// Its last restore. While that is open, the stack stays without services and revisions too.
    pub restore: Option<Box<StackRestore>>,
    /// Absent only while the log has a format before [`Feature::StackSettings`](crate::Feature::StackSettings).
    pub settings: Option<Box<StackSettings>>,
    /// By name. Only its deployers may read the values.
    pub variables: Vec<StackVariable>,
}

/// The services of a stack at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackRevision {
    /// From 1.
    pub number: u64,
    /// The log index of its proposal, and so the spec version of the services that it wrote.
    pub index: u64,
    /// When it was recorded (leader's clock).
    pub created_at: Timestamp,
    /// Who requested it; empty if nobody did.
    pub user: String,
    /// Why it was recorded.
    pub cause: StackCause,
    /// The revision to which a rollback or a return went back; 0 is a stack without services.
    pub restores: u64,
    /// Set for an atomic deploy, which returns to the revision before it.
    pub timeout: Option<Duration>,
    /// Set for another deploy that returns after a failure, unless old code could then meet new data. It keeps no later
    /// deploy or restore out.
    pub may_return: bool,
    /// How far it has come.
    pub outcome: StackOutcome,
    /// When it got that outcome (leader's clock).
    pub since: Timestamp,
    /// Why it failed or was returned. A return that is still open has the services that could not return.
    pub failure: Option<StackFailure>,
    /// By name.
    pub services: Vec<StackMember>,
    /// What was deployed. A rollback or a return has that of the revision which it restores.
    pub source: StackSource,
}

/// What a client says about the code that it deploys. Nothing verifies it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackSource {
    /// The Git commit, in hexadecimal; empty if there is none.
    pub commit: String,
    /// Whether the files differed from that commit.
    pub is_dirty: bool,
    /// One line about the release.
    pub message: String,
    /// For a protected stack, the files, variables and uploads that the deploy had, as JSON. Only clients interpret it.
    pub record: String,
    /// The names of the services that have left the files, and that the deploy leaves running.
    pub orphans: Vec<String>,
}

/// A service in a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackMember {
    /// Its spec.
    pub spec: Arc<ServiceSpec>,
    /// The service's own revision.
    pub revision: u64,
    /// Whether this revision created or updated it. Only those decide the outcome.
    pub is_written: bool,
}

/// Why a revision failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackFailure {
    /// The name of the service.
    pub service: String,
    /// Its last task that failed, or else its last one with a container. A return keeps the log of this task.
    pub task: Option<TaskId>,
    /// The reason, for the user.
    pub message: String,
    /// Why the deploy was not returned, although it [might have been](StackRevision::may_return).
    pub obstacle: String,
}

/// Why a revision was recorded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StackCause {
    /// A client deployed it.
    #[default]
    Deploy,
    /// The next revision found this state, which no revision had.
    Found,
    /// A client requested a rollback.
    Rollback,
    /// The leader undid a deploy.
    Return,
}

/// How far a revision has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StackOutcome {
    /// Some services are not ready yet.
    #[default]
    Running,
    /// Only a promotion is missing. The timeout begins again after it.
    AwaitingPromotion,
    /// All services that it wrote became ready.
    Succeeded,
    /// A service failed, and the others went on.
    Failed,
    /// It failed, and the leader undid it.
    Returned,
    /// Another revision, the removal of a service or a restore came before its end.
    Superseded,
    /// It was superseded while it had canaries.
    Unpromoted,
}

/// A client's request about a whole stack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackWrite {
    /// The stack.
    pub name: String,
    /// Refused unless this is the number of the last revision; 0 if there is none.
    pub after: u64,
    /// What to do.
    pub action: StackAction,
}

/// What a [`StackWrite`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StackAction {
    /// Writes services, and records a revision.
    Deploy(StackDeploy),
    /// Returns to the revision with this number.
    Rollback(u64),
    /// Gives the services the [code](StackRevision::code_for) of the revision with this number.
    RollbackCode(u64),
    /// Begins a restore, or records its next step.
    Restore(Box<StackRestore>),
    /// Changes [`Stack::variables`].
    Variables(VariableEdit),
    /// Promotes all canaries.
    Promote,
    /// Removes the revisions of a stack that has no services, and the volumes of a [disposable](super::disposable) one.
    Forget,
}

/// The whole plan of a deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackDeploy {
    /// The names of the services to remove, if possible only once the revision has succeeded.
    pub remove: Vec<String>,
    /// The services to create or update.
    pub services: Vec<DeployedService>,
    /// Makes it atomic.
    pub timeout: Option<Duration>,
    /// See [`StackRevision::may_return`].
    pub may_return: bool,
    /// See [`StackRevision::source`].
    pub source: StackSource,
}

/// A service that a deploy creates or updates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeployedService {
    /// The version that the client read; 0 creates the service.
    pub version: u64,
    /// The whole new spec.
    pub spec: Arc<ServiceSpec>,
}

/// A change of a stack's history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackChange {
    /// The stack.
    pub name: String,
    /// Refused unless this is the number of the last revision; 0 if there is none.
    pub after: u64,
    /// What changes.
    pub step: StackStep,
}

/// What a [`StackChange`] does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StackStep {
    /// Adds a revision with the services that the stack has at this point of the proposal.
    Record {
        /// See [`StackRevision::cause`].
        cause: StackCause,
        /// See [`StackRevision::restores`].
        restores: u64,
        /// See [`StackRevision::timeout`].
        timeout: Option<Duration>,
        /// See [`StackRevision::may_return`].
        may_return: bool,
        /// See [`StackRevision::source`].
        source: StackSource,
    },
    /// Sets the outcome of the last revision. Refused unless that is open.
    Judge {
        /// The outcome.
        outcome: StackOutcome,
        /// Why it failed.
        failure: Option<StackFailure>,
    },
    /// Replaces [`StackSource::record`] of the last revision, after a deploy that has changed no service.
    Amend(String),
    /// Replaces [`Stack::restore`]. Refused unless it has the next [`StackRestore::step`].
    Restore(Box<StackRestore>),
    /// Changes [`Stack::variables`].
    Variables(VariableEdit),
    /// Lets a job that has just got an earlier spec count as completed, without a run.
    SkipRun(ServiceId),
    /// Replaces a service's part in handovers.
    Hand {
        /// The service.
        service: ServiceId,
        /// Refused unless it has this one.
        from: Handover,
        /// The new one.
        to: Handover,
    },
    /// Removes the revisions.
    Forget,
}

impl StackCause {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deploy => "deploy",
            Self::Found => "found",
            Self::Rollback => "rollback",
            Self::Return => "return",
        }
    }
}

impl StackOutcome {
    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::AwaitingPromotion => "awaiting promotion",
            Self::Succeeded => "succeeded",
            Self::Failed => "failed",
            Self::Returned => "returned",
            Self::Superseded => "superseded",
            Self::Unpromoted => "unpromoted",
        }
    }

    /// Whether the leader still watches the revision.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Running | Self::AwaitingPromotion)
    }
}

impl StackRevision {
    /// The service with this name.
    pub fn service(&self, name: &str) -> Option<&StackMember> {
        let at = (self.services).binary_search_by(|it| it.spec.name.as_str().cmp(name));
        self.services.get(at.ok()?)
    }

    /// Whether a failure can lead to a return.
    pub fn can_return(&self) -> bool {
        self.timeout.is_some() || self.may_return
    }

    /// When the leader returns it, if it is atomic and still running.
    pub fn deadline(&self) -> Option<Timestamp> {
        (self.outcome == StackOutcome::Running).then_some(self.since + self.timeout?)
    }

    /// The secrets and configs of its tasks and routes. One may repeat.
    pub fn secrets_and_configs(&self) -> impl Iterator<Item = SecretOrConfigId> {
        self.services.iter().flat_map(|StackMember { spec, .. }| {
            let of_tasks = crate::secret_or_config::used_by(&spec.task.container);
            of_tasks.into_iter().chain(spec.route_secrets().cloned())
        })
    }
}

impl Stack {
    /// The last revision.
    pub fn last(&self) -> Option<&StackRevision> {
        self.revisions.last().map(AsRef::as_ref)
    }

    /// The number of the last revision; 0 if there is none.
    pub fn number(&self) -> u64 {
        self.last().map_or(0, |it| it.number)
    }

    /// The revision with this number, if it is still kept.
    pub fn revision(&self, number: u64) -> Option<&StackRevision> {
        let found = self.revisions.iter().find(|it| it.number == number);
        found.map(AsRef::as_ref)
    }

    /// The [record](StackSource::record) of the present state; empty if there is none. A change by hand or by an older
    /// client leaves the earlier one in force.
    pub fn record(&self) -> &str {
        let mut newest = u64::MAX;
        for revision in self.revisions.iter().rev() {
            if revision.number > newest {
                continue;
            }
            if !revision.source.record.is_empty() {
                return &revision.source.record;
            }
            if matches!(revision.cause, StackCause::Rollback | StackCause::Return) {
                newest = revision.restores;
            }
        }
        ""
    }

    /// The last revision, if it is open.
    pub fn open(&self) -> Option<&StackRevision> {
        self.last().filter(|it| it.outcome.is_open())
    }

    /// Its restore, if that has yet to end.
    pub fn open_restore(&self) -> Option<&StackRestore> {
        self.restore.as_deref().filter(|it| it.is_open())
    }

    /// The revision to which an open deploy would return.
    pub fn fallback(&self) -> Option<&StackRevision> {
        self.revision(self.open().filter(|it| it.can_return())?.number - 1)
    }

    /// The deploy that the leader has undone, until the next deploy or rollback.
    pub fn returned(&self) -> Option<&StackRevision> {
        let last = self.last().filter(|it| it.cause == StackCause::Return)?;
        self.revision(last.restores + 1)
    }

    /// The target of a rollback without a number: the newest earlier revision that did not fail or remain unpromoted.
    pub fn rollback_target(&self) -> Option<&StackRevision> {
        let mut earlier = self.revisions.iter().rev().skip(1).map(AsRef::as_ref);
        // A return only repeats an earlier revision, which may have failed.
        earlier.find(|it: &&StackRevision| {
            matches!(
                it.outcome,
                StackOutcome::Succeeded | StackOutcome::Superseded
            ) && !it.services.is_empty()
                && it.cause != StackCause::Return
        })
    }

    /// The specs of all revisions. One may repeat.
    pub fn specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        let members = self.revisions.iter().flat_map(|it| &it.services);
        members.map(|it| it.spec.as_ref())
    }

    /// Ends the open revision, if there is one, without a verdict on its services.
    pub fn supersede(&mut self, at: Timestamp) {
        if let Some(last) = self.revisions.last_mut().filter(|it| it.outcome.is_open()) {
            let last = Arc::make_mut(last);
            last.since = at;
            last.outcome = match last.outcome {
                StackOutcome::AwaitingPromotion => StackOutcome::Unpromoted,
                _ => StackOutcome::Superseded,
            };
        }
    }
}
