//! The contents of a log entry: changes, grouped in proposals that are each applied atomically or refused.
//!
//! A change carries everything that was decided (IDs, times), so applying it needs no clock and gives the same result
//! on every manager. It omits data that can be looked up in the store at that index, such as a task's spec.

use crate::audit::AuditRecord;
use crate::cluster::{JoinSecret, LabelledToken, RootCa};
use crate::network::{Attachment, Endpoint, HostEndpoint, StandaloneContainer};
use crate::node::{ManagerStatus, Role};
use crate::service::{RevisionCause, ServiceSpec, UpdateStatus};
use crate::task::{DesiredState, GenericResource, ReplaceReason, TaskStatus};
use crate::trust::{CertificateRecord, JoinSecrets, Trust};
use crate::{
    Claim, Cluster, ClusterSpec, Labels, Network, NetworkId, Node, NodeDescription, NodeId,
    NodeSpec, NodeStatus, SecretOrConfig, SecretOrConfigId, ServiceId, TaskId, Timestamp,
};
use std::sync::Arc;

/// Changes that belong together: all of them are applied, or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Set for a client's request. An ID is applied only once, however often it is proposed.
    pub request: Option<RequestId>,
    /// When it was decided (leader's clock); objects written by it carry this time.
    pub at: Timestamp,
    /// The changes, in the order in which they are applied.
    pub changes: Vec<Change>,
}

/// Identifies a client's request across retries: 128 random bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u128);

/// One decided change of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "only the cluster's spec is large, and values live for one log entry"
)]
pub enum Change {
    /// Creates the cluster. This is always the first change.
    CreateCluster(Box<Cluster>),
    /// Replaces the cluster's spec and, where given, its join secrets.
    UpdateCluster {
        /// Refused unless the cluster has this version.
        if_version: u64,
        /// The new spec.
        spec: ClusterSpec,
        /// New secret for workers.
        worker_token: Option<JoinSecret>,
        /// New secret for managers.
        manager_token: Option<JoinSecret>,
    },
    /// Creates a service.
    CreateService {
        /// Its id.
        id: ServiceId,
        /// Its spec.
        spec: Arc<ServiceSpec>,
    },
    /// Replaces the labelled join tokens.
    SetTokens {
        /// Refused unless the cluster has this version.
        if_version: u64,
        /// The complete new list.
        tokens: Vec<LabelledToken>,
    },
    /// Replaces the users.
    SetUsers {
        /// Refused unless the cluster has this version.
        if_version: u64,
        /// The complete new list, with its CA.
        users: Box<crate::user::Users>,
    },
    /// Starts, advances or ends a rotation of the CA.
    SetTrust {
        /// Refused unless its serial number is the next one.
        trust: Box<Trust>,
        /// The new root, at the end of a rotation.
        ca: Option<RootCa>,
        /// New join secrets, at the start of a rotation. Only they change the cluster's version.
        secrets: Option<Box<JoinSecrets>>,
    },
    /// Replaces a service's spec. The old spec becomes the previous one, and stays in the history if a new revision
    /// starts. A job without a schedule starts a new run.
    UpdateService {
        /// The service's ID.
        id: ServiceId,
        /// Refused unless the service has this version.
        if_version: u64,
        /// The new spec.
        spec: Arc<ServiceSpec>,
        /// The cause that is recorded in the new revision.
        cause: RevisionCause,
        /// The update status that goes with it: none for a plain update, ROLLBACK_STARTED for a rollback.
        status: Option<UpdateStatus>,
    },
    /// Records the updater's progress.
    SetUpdateStatus {
        /// Which service.
        id: ServiceId,
        /// Refused unless the service still has this spec version.
        if_spec_version: u64,
        /// The progress.
        status: Option<UpdateStatus>,
    },
    /// Releases a waiting service whose dependencies are met, and clears its update status.
    ReleaseService {
        /// Which service.
        id: ServiceId,
        /// Refused unless the service still has this spec version.
        if_spec_version: u64,
    },
    /// Lets an update continue beyond its canaries. Refused unless they are healthy.
    PromoteService {
        /// Which service.
        id: ServiceId,
        /// Refused unless the service has this version.
        if_version: u64,
    },
    /// Records the progress of a job's schedule.
    SetScheduleStatus {
        /// Which service.
        id: ServiceId,
        /// Refused unless the service still has this spec version.
        if_spec_version: u64,
        /// Refused if its next time is earlier than the stored one.
        status: crate::schedule::ScheduleStatus,
        /// Whether the status's last run starts now. Refused if the schedule has already passed its time.
        starts_run: bool,
    },
    /// Sets a service's virtual IPs and published ports.
    SetEndpoint {
        /// Which service.
        id: ServiceId,
        /// Refused unless the service still has this spec version.
        if_spec_version: u64,
        /// Refused if one of the addresses or ports is already in use.
        endpoint: Endpoint,
    },
    /// Removes a service. The orchestrator removes its tasks afterwards.
    RemoveService {
        /// The service's ID.
        id: ServiceId,
    },
    /// Changes the history of a stack.
    Stack(Box<crate::stack::StackChange>),
    /// Creates a task from a service's current spec.
    CreateTask(NewTask),
    /// Raises the desired state. Lowering is refused.
    SetDesired {
        /// Which task.
        id: TaskId,
        /// The new desired state; not lower than the current one.
        desired: DesiredState,
    },
    /// Begins or ends the time in which a task that is no longer wanted keeps running.
    SetStopDelayed {
        /// Which task. Refused if it is still wanted.
        id: TaskId,
        /// When the delay began; `None` ends it.
        at: Option<Timestamp>,
    },
    /// Marks a task for replacement. Refused if the task is no longer wanted.
    SetReplace {
        /// Which task.
        id: TaskId,
        /// The reason; `None` clears the mark.
        reason: Option<ReplaceReason>,
    },
    /// Lets a new task be prepared while the task that it replaces keeps running.
    SetPredecessor {
        /// The new task. Refused if it already has a node or is desired to run.
        id: TaskId,
        /// A task of the same slot.
        predecessor: TaskId,
    },
    /// Moves a task from NEW to PENDING, with its network addresses.
    AttachTask {
        /// Which task.
        id: TaskId,
        /// Refused if one of the addresses is already in use.
        attachments: Vec<Attachment>,
        /// The new status, state PENDING.
        status: TaskStatus,
    },
    /// Moves a task from PENDING to ASSIGNED.
    AssignTask {
        /// Which task.
        id: TaskId,
        /// The node. Refused if it does not exist, is not active or is not ready, or if the task is bound to another.
        node: NodeId,
        /// Generic resources of the node that the task gets: refused when another task has them.
        generic: Vec<GenericResource>,
        /// The new status, state ASSIGNED.
        status: TaskStatus,
    },
    /// Sets a task's status. An earlier state is refused; the same state may get a new message or error.
    SetTaskStatus {
        /// Which task.
        id: TaskId,
        /// The new status.
        status: TaskStatus,
    },
    /// Records that the updater has counted this task's failure.
    SetFailureCounted {
        /// Which task.
        id: TaskId,
    },
    /// Deletes a task.
    RemoveTask {
        /// The task. Refused while it may have a running process and its node is not gone.
        id: TaskId,
    },
    /// Creates a node.
    CreateNode(Box<Node>),
    /// Replaces a node's spec.
    UpdateNodeSpec {
        /// Which node.
        id: NodeId,
        /// Refused unless the node has this version.
        if_version: u64,
        /// The new spec.
        spec: NodeSpec,
    },
    /// Stores the description that a node reported.
    SetNodeDescription {
        /// Which node.
        id: NodeId,
        /// The description.
        description: Box<NodeDescription>,
    },
    /// Sets a node's liveness status.
    SetNodeStatus {
        /// Which node.
        id: NodeId,
        /// The new status.
        status: NodeStatus,
    },
    /// Sets the role that a node's certificates carry.
    SetNodeRole {
        /// Which node.
        id: NodeId,
        /// The role.
        role: Role,
    },
    /// Records a node's key and certificate.
    SetNodeCertificate {
        /// Which node.
        id: NodeId,
        /// The record.
        record: CertificateRecord,
    },
    /// Sets a node's membership in the Raft group.
    SetNodeManager {
        /// Which node.
        id: NodeId,
        /// The membership, or none.
        manager: Option<ManagerStatus>,
    },
    /// Deletes a node. Its non-terminal tasks become ORPHANED in the same proposal.
    RemoveNode {
        /// Which node.
        id: NodeId,
    },
    /// Creates a secret or a config. Refused if another of the same kind has its name.
    CreateSecretOrConfig(Box<SecretOrConfig>),
    /// Replaces the labels of a secret or a config.
    UpdateSecretOrConfig {
        /// The ID of the secret or config.
        id: SecretOrConfigId,
        /// Refused unless it has this version.
        if_version: u64,
        /// The new labels.
        labels: Labels,
    },
    /// Deletes a secret or a config. Refused while a service uses it.
    RemoveSecretOrConfig {
        /// The ID of the secret or config.
        id: SecretOrConfigId,
    },
    /// Creates a network. Refused if its name, its VNI or any of its addresses is in use.
    CreateNetwork(Box<Network>),
    /// Replaces the addresses of hosts on a network.
    SetNetworkHosts {
        /// Which network.
        id: NetworkId,
        /// The complete new list. Refused if one of the addresses is already in use.
        hosts: Vec<HostEndpoint>,
    },
    /// Attaches a standalone container to a network, or changes its names on that network.
    PutStandaloneContainer {
        /// The network. Refused unless it is attachable.
        network: NetworkId,
        /// Refused if one of its addresses is in use, or another node has a container with the same ID.
        standalone_container: Arc<StandaloneContainer>,
    },
    /// Detaches a standalone container from a network, if it is attached.
    RemoveStandaloneContainer {
        /// Which network.
        network: NetworkId,
        /// The container's ID.
        container: String,
    },
    /// Deletes a network. Refused while a service or a task uses it.
    RemoveNetwork {
        /// The network's ID.
        id: NetworkId,
    },
    /// Records who requested this proposal. The revisions that it creates name that user.
    Audit(Arc<AuditRecord>),
    /// Changes the schedule of backups or its progress.
    Backup(crate::backup::BackupChange),
    /// A step of a recovery from a backup.
    Recovery(crate::backup::RecoveryChange),
    /// Creates a claim. Refused if claims are disabled or its node does not exist.
    CreateClaim(Box<Claim>),
    /// Records that a claimed volume exists and carries the claim's mark.
    MarkClaim {
        /// The volume.
        volume: String,
        /// Refused unless the claim has this mark.
        mark: crate::Mark,
    },
    /// A step of a move of claimed volumes.
    Move(crate::volume::moves::MoveChange),
    /// Changes the destination, a policy or a run of the backups of volumes.
    VolumeBackups(crate::volume::backup::VolumeBackupChange),
    /// Changes the receivers of notifications.
    Receivers(Box<crate::notify::ReceiverChange>),
    /// Replaces the state of reboots. Refused unless it has the next revision.
    SetReboots(Box<crate::reboot::Reboots>),
    /// Takes the next stage of encryption. Refused if that is another one.
    SetEncryption(crate::encryption::Encryption),
    /// A change of the standbys of volumes, or a step of a failover.
    Standbys(crate::volume::standby::StandbyChange),
    /// Replaces the list of a node's copies of volumes. What was decided about a copy stays.
    SetNodeCopies {
        /// Which node.
        id: NodeId,
        /// Its report.
        copies: crate::volume::copies::Copies,
    },
    /// Records that copies no longer keep tasks from starting.
    SettleCopies {
        /// The volume.
        volume: String,
        /// The copies that the decision has considered, each as its node and its name there.
        copies: Vec<(NodeId, String)>,
    },
    /// Changes floating addresses or certificates.
    Routing(Box<crate::routing::RoutingChange>),
    /// Gives up a claim. The volume stays, as a settled copy.
    RemoveClaim {
        /// The volume.
        volume: String,
    },
    /// Replaces the weights of some services, and the capacities of some nodes. Unknown ones are ignored.
    SetWeights(crate::usage::Weights),
    /// Explains the failover that this proposal ends, for the history.
    ExplainFailover(crate::volume::relocation::FailoverCause),
    /// Sets the stored times from which waits and deadlines count to the proposal's, where they are in its future.
    ClampTimes,
    /// Permanently enables a newer format of entries and snapshots, once all managers can read it.
    RaiseFormat {
        /// The format number.
        format: u32,
    },
}

/// A task to be created. Its spec is the one that its service has for `spec_version`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTask {
    /// Its id.
    pub id: TaskId,
    /// Its service.
    pub service: ServiceId,
    /// Refused unless the service has this spec version: a decision based on another spec is stale.
    pub spec_version: u64,
    /// Its slot, from 1; 0 in a global service.
    pub slot: u64,
    /// The node that it must run on, in a global service; otherwise `None`.
    pub node: Option<NodeId>,
    /// READY for a replacement that waits for its turn, else RUNNING, or COMPLETE for a job.
    pub desired: DesiredState,
    /// The end of the restart delay.
    pub start_after: Option<Timestamp>,
    /// Restarts of the slot so far.
    pub restarts: Vec<Timestamp>,
}

/// Why a proposal was refused. None of its changes were applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The object changed since the client read it. The text is Docker's.
    #[error("update out of sequence")]
    OutOfSequence,
    /// The name is taken.
    #[error("name conflicts with an existing object: {kind} {name} already exists")]
    NameTaken {
        /// `service`.
        kind: &'static str,
        /// The name.
        name: String,
    },
    /// There is no such object.
    #[error("{kind} {id} not found")]
    NotFound {
        /// `service`, `task`, `node`, `cluster`.
        kind: &'static str,
        /// Its id.
        id: String,
    },
    /// The object already exists.
    #[error("{kind} {id} already exists")]
    Exists {
        /// `service`, `task`, `node`, `cluster`.
        kind: &'static str,
        /// Its id.
        id: String,
    },
    /// The change would break an invariant, because it was decided on a stale view.
    #[error("{0}")]
    Invariant(&'static str),
    /// The cluster's current state does not allow the change. The text explains what to do.
    #[error("{0}")]
    NotNow(String),
}
