//! The whole replicated state at one log index: what `store` hands out and `wire` writes down.

use crate::change::RequestId;
use crate::control::Written;
use crate::{
    Claim, Cluster, Network, Node, NodeId, SecretOrConfig, Service, ServiceId, Task, Timestamp,
};
use std::sync::Arc;

/// The whole state. Objects are shared with the store, not copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// Log index of the last applied entry.
    pub index: u64,
    /// The cluster, once there is one.
    pub cluster: Option<Arc<Cluster>>,
    /// By id.
    pub services: Vec<Arc<Service>>,
    /// By id. Tasks of one spec version share one spec.
    pub tasks: Vec<Arc<Task>>,
    /// By id.
    pub nodes: Vec<Arc<Node>>,
    /// Secrets and configs, by id.
    pub secrets_and_configs: Vec<Arc<SecretOrConfig>>,
    /// By id.
    pub networks: Vec<Arc<Network>>,
    /// By volume.
    pub claims: Vec<Arc<Claim>>,
    /// Requests that were applied lately, oldest first: the same request is not applied again.
    pub requests: Vec<AppliedRequest>,
    /// Where tasks failed lately.
    pub failures: Vec<NodeFailures>,
    /// Nodes that were removed while their certificates may still be valid, by id.
    pub removed: Vec<RemovedNode>,
    /// When the last change was decided (leader's clock).
    pub time: Timestamp,
    /// The newest format that all managers read; it never goes down. 0 as long as it was never raised.
    pub format: u32,
}

/// A node that was removed: its certificate opens nothing any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedNode {
    /// Which.
    pub node: NodeId,
    /// No certificate of it is valid from then on (leader's clock).
    pub until: Timestamp,
}

/// A request that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedRequest {
    /// The client's id of it.
    pub id: RequestId,
    /// What it was answered with, and a repeated request is answered with.
    pub written: Written,
}

/// Failures of a service's tasks on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailures {
    /// The service.
    pub service: ServiceId,
    /// The spec version of the tasks.
    pub spec_version: u64,
    /// Where they ran.
    pub node: NodeId,
    /// When they were seen to have failed (leader's clock), oldest first.
    pub at: Vec<Timestamp>,
}
