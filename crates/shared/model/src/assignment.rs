//! The assignments that the leader sends to a node: a snapshot, then changes, each with a digest of the full set.

use crate::listening::AwaitedPorts;
use crate::network::{Attachment, Port};
use crate::service::RegistryAuth;
use crate::task::{DesiredState, GenericResource, TaskSpec};
use crate::{
    Claim, Driver, Labels, SecretOrConfig, SecretOrConfigId, ServiceId, TaskId, TaskStatus,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The parts of a task that its node needs to run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignedTask {
    /// Its id.
    pub id: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// The service's name.
    pub service_name: Arc<str>,
    /// Labels of the service, for templates and filters.
    pub service_labels: Arc<Labels>,
    /// The replica; 0 in a global service.
    pub slot: u64,
    /// What to run.
    pub spec: Arc<TaskSpec>,
    /// The desired state.
    pub desired: DesiredState,
    /// The node's generic resources that are reserved for this task.
    pub generic: Vec<GenericResource>,
    /// The service's current credentials for the image's registry.
    pub registry_auth: Option<RegistryAuth>,
    /// The task's network attachments.
    pub attachments: Vec<Attachment>,
    /// Host-mode ports that forward to this task only.
    pub ports: Vec<Port>,
    /// Claims of its volumes on this node.
    pub claims: Vec<Arc<Claim>>,
    /// The swarm's log driver, if the spec names none. It is not part of the spec, so a change replaces no task.
    pub default_log_driver: Option<Box<Driver>>,
    /// The stamp of its stack, if that is [disposable](crate::stack::disposable); otherwise empty.
    pub stamp: String,
    /// Whether it may be [initializing its data](crate::Task::initializes), which its health check must not interrupt.
    pub initializes: bool,
    /// The ports on which it must listen before it counts as running.
    pub awaited: AwaitedPorts,
    /// Whether it belongs to a [closed](crate::closed) clone, and so gets no way out of its networks.
    pub is_closed: bool,
    /// Whether it is to run behind its stack's gate, for output commit.
    pub is_gated: bool,
}

/// One change of a node's assignments.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "the most frequent change is the large one"
)]
pub enum AssignmentChange {
    /// A new task, or a full replacement of a known one.
    Put(AssignedTask),
    /// Only the desired state of a known task.
    SetDesired(TaskId, DesiredState),
    /// The manager has deleted the task: stop it if it is running, and remove its remains.
    Remove(TaskId),
    /// A secret or a config that a task of the node uses. It comes before that task, and is kept in memory only.
    PutSecretOrConfig(Arc<SecretOrConfig>),
    /// No task of the node uses it any more.
    RemoveSecretOrConfig(SecretOrConfigId),
}

/// A message of the assignment stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignments {
    /// The log index of the state that this message reflects. A node never applies an older one after a newer one.
    pub index: u64,
    /// Whether this is a full snapshot: tasks that the changes do not name are removed.
    pub complete: bool,
    /// The changes.
    pub changes: Vec<AssignmentChange>,
    /// The [`digest`] of all of the node's assignments after the changes. A node that computes a different digest
    /// requests the complete set.
    pub digest: u64,
}

/// The assignments that a node has in memory when it opens a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldAssignments {
    /// The node's tasks, each with the desired state that it last received.
    pub tasks: BTreeMap<TaskId, DesiredState>,
    /// Its secrets and configs.
    pub secrets_and_configs: BTreeSet<SecretOrConfigId>,
}

/// The tasks that a node has, in full. It tells them once to a cluster that was restored from a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Each task with its status.
    pub tasks: BTreeMap<TaskId, (AssignedTask, TaskStatus)>,
}

/// Digest of a set of assignments: FNV-1a over the tasks' ids and desired states in the order of the ids, then
/// over the ids of the secrets and configs in their order.
pub fn digest<'a>(
    tasks: impl Iterator<Item = (&'a TaskId, DesiredState)>,
    secrets_and_configs: impl Iterator<Item = &'a SecretOrConfigId>,
) -> u64 {
    let ordered: BTreeMap<&TaskId, DesiredState> = tasks.collect();
    let secrets_and_configs: BTreeSet<&SecretOrConfigId> = secrets_and_configs.collect();
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    let mut eat = |byte: u8| hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    for (id, desired) in ordered {
        id.as_str().bytes().for_each(&mut eat);
        eat(desired as u8);
    }
    for id in secrets_and_configs {
        id.as_str().bytes().for_each(&mut eat);
    }
    hash
}
