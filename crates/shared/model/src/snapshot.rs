//! The whole replicated state at one log index. `store` produces it and `wire` encodes it.

use crate::audit::AuditRecord;
use crate::change::RequestId;
use crate::control::Written;
use crate::site_certificate::SiteCertificate;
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
    /// By name.
    pub stacks: Vec<Arc<crate::stack::Stack>>,
    /// By volume.
    pub claims: Vec<Arc<Claim>>,
    /// By host name.
    pub site_certificates: Vec<Arc<SiteCertificate>>,
    /// Recently applied requests, oldest first, so that a retry is not applied again.
    pub requests: Vec<AppliedRequest>,
    /// The audit log, oldest first.
    pub audit: Vec<Arc<AuditRecord>>,
    /// Recent task failures.
    pub failures: Vec<NodeFailures>,
    /// The memory that services need, and that nodes have for them.
    pub weights: crate::usage::Weights,
    /// The history of failovers and moves, oldest first.
    pub relocations: Vec<Arc<crate::volume::relocation::Relocation>>,
    /// Nodes that were removed while their certificates may still be valid, by id.
    pub removed: Vec<RemovedNode>,
    /// When the last change was decided (leader's clock).
    pub time: Timestamp,
    /// The newest format that all managers can read. It never decreases, and is 0 until it is first raised.
    pub format: u32,
}

/// A removed node. Its certificate is no longer accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedNode {
    /// The node's ID.
    pub node: NodeId,
    /// The time by which all of its certificates have expired (leader's clock).
    pub until: Timestamp,
}

/// A request that was applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedRequest {
    /// The ID that the client gave it.
    pub id: RequestId,
    /// The response, which is also returned for a retry.
    pub written: Written,
}

/// Failures of a service's tasks on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFailures {
    /// The service.
    pub service: ServiceId,
    /// The spec version of the tasks.
    pub spec_version: u64,
    /// The node that the tasks ran on.
    pub node: NodeId,
    /// When they were seen to have failed (leader's clock), oldest first.
    pub at: Vec<Timestamp>,
}
