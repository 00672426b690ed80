//! The result of a dry run. The leader runs its real control loops on a copy of the state.

use crate::{NodeId, ServiceId, SlotKey, TaskId};

/// The changes that a write would cause.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WritePlan {
    /// The service version that the plan is based on. An update with this version applies only if nothing has changed
    /// since. It is 0 for a service that does not exist yet.
    pub version: u64,
    /// Tasks that would start in slots that have none.
    pub start: Vec<PlannedTask>,
    /// Tasks that would stop without a successor.
    pub stop: Vec<PlannedTask>,
    /// Slots whose task would be replaced.
    pub replace: Vec<PlannedReplacement>,
    /// Tasks that would find no node: the service's own, and others that the change displaces.
    pub unplaced: Vec<Unplaced>,
    /// Tasks that would stay as they are.
    pub unchanged: u64,
    /// The update's final status messages, such as that it pauses; empty if there are none.
    pub notes: Vec<String>,
    /// Whether tasks would be left without a node, or an update would not complete.
    pub fails: bool,
    /// For a deploy, the part of each service that it writes, in the order of the request. The notes about a service are
    /// only there. What the deploy does to other services counts for the first.
    pub parts: Vec<WritePlan>,
    /// In such a part, the name of its service.
    pub service: String,
    /// For a deploy, why the stack would not have output commit, or an empty text. A leader of 0.7.0 does not say.
    pub open_exit: Option<String>,
    /// For a deploy, why it would get no revision. The plan is then that of writing its services one by one.
    pub unrecorded: Option<String>,
}

/// A task that would start or stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedTask {
    /// Its service.
    pub service: ServiceId,
    /// The service's name.
    pub service_name: String,
    /// Its slot.
    pub slot: SlotKey,
    /// The task; absent for one that does not exist yet.
    pub task: Option<TaskId>,
    /// Its node.
    pub node: Option<NodeId>,
}

/// The planned replacement of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedReplacement {
    /// The task that would stop.
    pub old: PlannedTask,
    /// Where its successor would run; absent when there is no node for it.
    pub new_node: Option<NodeId>,
}

/// A task without a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unplaced {
    /// Its service's name.
    pub service_name: String,
    /// Its slot.
    pub slot: SlotKey,
    /// The scheduler's explanation.
    pub reason: String,
}
