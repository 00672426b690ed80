//! Requests and responses of the control interface. The HTTP API uses it, and followers forward it to the leader.

use crate::audit::AuditRecord;
use crate::change::RequestId;
use crate::doctor::Diagnosis;
use crate::plan::WritePlan;
use crate::replicas::Replicas;
use crate::trust::CaChange;
use crate::{
    Actor, Claim, Cluster, ClusterSpec, Labels, Network, NetworkId, NetworkSpec, Node, NodeId,
    NodeSpec, Role, SecretOrConfig, SecretOrConfigId, SecretOrConfigKind, SecretOrConfigSpec,
    Service, ServiceId, ServiceSpec, Task, TaskId,
};
use notation::reason::{Code, Field, Reason, released};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A change that a client requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteRequest {
    /// The same for each retry of one request.
    pub id: RequestId,
    /// Who requests it.
    pub actor: Arc<Actor>,
    /// The requested change.
    pub write: Write,
    /// Set if an earlier attempt may have been applied: a request that was applied before the first attempt. While the
    /// leader remembers that one, it would remember this one too.
    pub retry_after: Option<RequestId>,
}

/// The changes that a client can request. Objects are referenced by ID; names are resolved beforehand.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "only the cluster's spec is large, and values live for one request"
)]
pub enum Write {
    /// Answers [`Written::Service`].
    CreateService(Arc<ServiceSpec>),
    /// Answers [`Written::Done`].
    UpdateService {
        /// The service's ID.
        id: ServiceId,
        /// The version that the client read.
        version: u64,
        /// The whole new spec.
        spec: Arc<ServiceSpec>,
    },
    /// Rolls back to the previous spec or to an older revision. Answers [`Written::Done`].
    RollbackService {
        /// The service's ID.
        id: ServiceId,
        /// The version that the client read.
        version: u64,
        /// The revision number; the complete previous spec when absent.
        to: Option<u64>,
    },
    /// Rolls back only the [code](ServiceSpec::with_code_of). Answers [`Written::Done`].
    RollbackCode {
        /// The service's ID.
        id: ServiceId,
        /// The version that the client read.
        version: u64,
        /// The revision number; the previous spec when absent.
        to: Option<u64>,
    },
    /// Lets an update continue beyond its canaries. Answers [`Written::Done`].
    PromoteService {
        /// The service's ID.
        id: ServiceId,
        /// The version that the client read.
        version: u64,
    },
    /// Creates the job of a one-off task. Answers [`Written::Service`].
    RunOneOff {
        /// The ID of the service whose spec it gets.
        id: ServiceId,
        /// What it runs.
        asked: crate::one_off::OneOff,
    },
    /// Answers [`Written::Done`].
    RemoveService(ServiceId),
    /// Changes the services of a stack together. Answers [`Written::Done`].
    Stack(crate::stack::StackWrite),
    /// Replaces these tasks according to their services' update configuration. Answers [`Written::Done`].
    RestartTasks(Vec<TaskId>),
    /// Moves tasks to better-suited nodes according to their services' update configuration. An empty list means all
    /// replicated services. Answers [`Written::Done`].
    Rebalance(Vec<ServiceId>),
    /// Answers [`Written::SecretOrConfig`].
    CreateSecretOrConfig {
        /// Whether it is a secret or a config.
        kind: SecretOrConfigKind,
        /// Its spec.
        spec: Arc<SecretOrConfigSpec>,
    },
    /// Only adds a record to the audit log, for something that changes no object. Answers [`Written::Done`].
    Record {
        /// What the caller is about to do.
        action: String,
        /// The name of its object.
        object: String,
    },
    /// Changes the schedule of backups or its progress. Answers [`Written::Done`].
    Backup(crate::backup::BackupChange),
    /// Answers [`Written::Network`].
    CreateNetwork(Arc<NetworkSpec>),
    /// Answers [`Written::Done`].
    RemoveNetwork(NetworkId),
    /// Only labels may change. Answers [`Written::Done`].
    UpdateSecretOrConfig {
        /// The ID of the secret or config.
        id: SecretOrConfigId,
        /// Whether it is a secret or a config.
        kind: SecretOrConfigKind,
        /// The version that the client read.
        version: u64,
        /// The whole spec as the client sent it. Absent data means that the data is unchanged.
        spec: Arc<SecretOrConfigSpec>,
    },
    /// Answers [`Written::Done`].
    RemoveSecretOrConfig {
        /// The ID of the secret or config.
        id: SecretOrConfigId,
        /// Whether it is a secret or a config.
        kind: SecretOrConfigKind,
    },
    /// Answers [`Written::Done`].
    UpdateNode {
        /// The node's ID.
        id: NodeId,
        /// The version that the client read.
        version: u64,
        /// The whole new spec.
        spec: NodeSpec,
    },
    /// Answers [`Written::Done`].
    RemoveNode {
        /// The node's ID.
        id: NodeId,
        /// Remove the node even if it is not down.
        force: bool,
    },
    /// Answers [`Written::Done`].
    UpdateCluster {
        /// The version that the client read.
        version: u64,
        /// The whole new spec.
        spec: ClusterSpec,
        /// Generates a new join token for workers.
        rotate_worker_token: bool,
        /// Generates a new join token for managers.
        rotate_manager_token: bool,
    },
    /// Creates a labelled join token and stores it in the cluster object. Answers [`Written::Done`].
    CreateToken {
        /// Its name.
        name: String,
        /// Role of the nodes that join with it.
        role: Role,
        /// The labels that those nodes get.
        labels: Labels,
    },
    /// Creates, changes or removes a user. Answers [`Written::Done`].
    User(Box<crate::user::UserWrite>),
    /// Starts or changes a rotation of the CA. Answers [`Written::Done`].
    RotateCa {
        /// The version of the cluster that the client read.
        version: u64,
        /// What to do.
        change: CaChange,
        /// Whether the rotation stops waiting for absent nodes.
        skip_absent: bool,
    },
    /// Removes a labelled join token. Nodes that joined with it stay. Answers [`Written::Done`].
    RemoveToken {
        /// Its name.
        name: String,
    },
    /// Gives up the claim of the volume with this name, and settles its copies. Answers [`Written::Done`].
    GiveUpClaim(String),
    /// Gives up a claim that no service needs, so that its node can remove the volume. Answers [`Written::Done`].
    GiveUpUnused {
        /// The volume's name.
        volume: String,
        /// The node that is to remove it.
        node: NodeId,
        /// Whether services may name it, as long as they have no tasks.
        force: bool,
    },
    /// Claims the volume that a node has, and settles all other copies. Answers [`Written::Done`].
    ClaimVolume {
        /// The volume's name.
        volume: String,
        /// The node that has it.
        node: NodeId,
        /// A random ID, for [`crate::Claim::mark`].
        mark: crate::Mark,
        /// Whether a claim with another mark gives way.
        replace: bool,
    },
    /// Begins to move a claimed volume, with those that share a task with it. Answers [`Written::Done`].
    MoveVolume {
        /// Its name.
        volume: String,
        /// The node that gets it; the scheduler chooses one when absent.
        receiver: Option<NodeId>,
        /// The nodes that the scheduler must not choose.
        avoid: Vec<NodeId>,
    },
    /// Cancels the move of the volume with this name. Answers [`Written::Done`].
    CancelMove(String),
    /// Changes the receivers of notifications. Answers [`Written::Done`].
    Receivers(Box<crate::notify::ReceiverChange>),
    /// Begins or ends reboots of hosts, or sets their window. Answers [`Written::Done`].
    Reboots(crate::reboot::RebootWrite),
    /// Begins a failover to a standby of a claimed volume, with the rest of its group. Answers [`Written::Done`].
    FailOver {
        /// Its name.
        volume: String,
        /// The standby's node.
        to: NodeId,
        /// Whether the operator says that the primary has stopped.
        force: bool,
        /// Whether the leader's status says that the primary cannot serve the volume, or sends no rounds.
        is_impaired: bool,
    },
    /// Changes the destination of the backups of volumes, or requests or cancels one. Answers [`Written::Done`].
    VolumeBackups(crate::volume::backup::VolumeBackupChange),
    /// Changes floating addresses or certificates. Answers [`Written::Done`].
    Routing(Box<crate::routing::RoutingWrite>),
}

/// The answer to a [`Write`] that was committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// The write has no result.
    Done,
    /// The new service.
    Service(ServiceId),
    /// The new secret or config.
    SecretOrConfig(SecretOrConfigId),
    /// The new network.
    Network(NetworkId),
}

/// A read of the current state. It sees every write that was acknowledged before the query was sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// The cluster; answers one [`Found::Cluster`].
    Cluster,
    /// Nodes.
    Nodes(Selector<NodeId>),
    /// Services.
    Services(Selector<ServiceId>),
    /// The services that are [held back](crate::held_back).
    HeldBack,
    /// The history and the services of the stack with this name.
    Stack(String),
    /// The audit log; answers [`Found::audit`].
    Audit,
    /// Tasks.
    Tasks(TaskSelector),
    /// The counts of these services' tasks; answers [`Found::replicas`].
    Replicas(Vec<ServiceId>),
    /// Secrets or configs.
    SecretsAndConfigs(SecretOrConfigKind, Selector<SecretOrConfigId>),
    /// Networks.
    Networks(Selector<NetworkId>),
    /// All volume claims, with those of their nodes that exist and the nodes that have copies.
    Claims,
    /// The images that services name, or only the pinned one with this ID.
    Images(Option<String>),
    /// Sends a test to the receiver with this name, and fails unless it is accepted. Answers nothing.
    TestReceiver(String),
    /// Rehearses the calls to the provider with this name; answers [`Found::tested`].
    TestProvider(String),
    /// A dry run of reboots, for which the hosts are asked; answers [`Found::reboots`].
    Reboots(crate::reboot::Selection),
    /// The hosts that ask for a reboot at this moment; answers [`Found::reboot_requests`].
    RebootRequests,
    /// What the loss of this host would do, or that of each; answers [`Found::what_if`].
    WhatIf(Option<NodeId>),
    /// The effects of losing a host that this write would add or worsen; answers [`Found::what_if`].
    WorseAfter(Arc<crate::Actor>, Box<Write>),
    /// A dry run of a write; answers [`Found::plan`]. Only [`Write::CreateService`],
    /// [`Write::UpdateService`], [`Write::RollbackService`], [`Write::Rebalance`] and [`Write::UpdateNode`] can be
    /// planned.
    Plan(Arc<Actor>, Box<Write>),
    /// Diagnoses problems between hosts, which takes a few seconds; answers [`Found::diagnosis`].
    Diagnosis,
    /// All problems, or those of these stacks; answers [`Found::problems`].
    Problems(Option<Vec<String>>),
    /// All routes; answers [`Found::routes`].
    Routes,
    /// The memory and disk of the nodes that have reported to this leader; answers [`Found::usage`].
    Usage,
    /// The history of failovers and moves; answers [`Found::relocations`].
    Relocations,
    /// The moves of volumes that would even out the hosts, after a rebalance of these services' tasks or of all;
    /// answers [`Found::suggested_moves`].
    Balance(Vec<ServiceId>),
}

/// Selects objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector<Id> {
    /// All.
    All,
    /// The object with this ID, if it exists.
    Id(Id),
    /// A reference as Docker resolves it: a full ID, then a full name, then an ID prefix.
    Reference(String),
}

/// Selects tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskSelector {
    /// All.
    All,
    /// As in [`Selector::Reference`].
    Reference(String),
    /// The task with this ID.
    Id(TaskId),
    /// The tasks of these services.
    Services(Vec<ServiceId>),
    /// The tasks on these nodes.
    Nodes(Vec<NodeId>),
    /// The tasks that hold an address on this network.
    OnNetwork(NetworkId),
    /// The tasks whose service had this label and value.
    Labelled(String, String),
}

/// The answer to a [`Query`]. Objects are shared with the store, not copied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The cluster.
    pub cluster: Option<Arc<Cluster>>,
    /// Nodes, by id.
    pub nodes: Vec<FoundNode>,
    /// Services, by id.
    pub services: Vec<Arc<Service>>,
    /// The history of a stack.
    pub stack: Option<Arc<crate::stack::Stack>>,
    /// Tasks, by ID, each with whether it matches its service's current spec (Docker's `_up-to-date`).
    pub tasks: Vec<FoundTask>,
    /// The counts of services' tasks.
    pub replicas: BTreeMap<ServiceId, Replicas>,
    /// Secrets or configs, by id.
    pub secrets_and_configs: Vec<Arc<SecretOrConfig>>,
    /// Audit records, oldest first.
    pub audit: Vec<Arc<AuditRecord>>,
    /// Networks, by id.
    pub networks: Vec<Arc<Network>>,
    /// Claims, by volume.
    pub claims: Vec<Arc<Claim>>,
    /// With the claims: what the leader has heard about their standbys.
    pub standbys: Vec<crate::volume::standby::Status>,
    /// With the claims: what their requested backups and checks wait for.
    pub backup_waits: Vec<crate::volume::backup::Wait>,
    /// Images, with their holders.
    pub images: Vec<crate::image::HeldImage>,
    /// The results of a provider's test.
    pub tested: Vec<crate::provider::Finding>,
    /// The result of a dry run.
    pub plan: Option<WritePlan>,
    /// The hosts to reboot, in the best order.
    pub reboots: Vec<crate::reboot::Forecast>,
    /// The hosts that ask for a reboot, by name.
    pub reboot_requests: Vec<crate::reboot::Request>,
    /// What the loss of hosts would do.
    pub what_if: Option<crate::what_if::WhatIf>,
    /// The problems found between hosts.
    pub diagnosis: Option<Diagnosis>,
    /// What needs a person.
    pub problems: Option<crate::problem::ProblemList>,
    /// Routes, by host and path.
    pub routes: Vec<crate::routing::RouteStatus>,
    /// The memory and disk of nodes, by id.
    pub usage: Vec<crate::usage::NodeUsage>,
    /// Failovers and moves, oldest first.
    pub relocations: Vec<Arc<crate::volume::relocation::Relocation>>,
    /// The moves that would even out the hosts, in their order.
    pub suggested_moves: Vec<crate::volume::relocation::SuggestedMove>,
}

/// A node, with information that only the leader has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundNode {
    /// The node.
    pub node: Arc<Node>,
    /// Whether the node is the Raft leader.
    pub leader: bool,
    /// Whether the leader can reach the node (managers only).
    pub reachable: bool,
}

/// A task, with information derived from its service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundTask {
    /// The task.
    pub task: Arc<Task>,
    /// Whether the task needs no replacement; see `orchestrator`'s dirty rule.
    pub up_to_date: bool,
    /// Whether it is up to date, but has so much of its trial ahead that a client must not count it as running yet.
    pub is_on_trial: bool,
    /// Why the task waits. It is derived from the state.
    pub reason: Option<Reason>,
}

/// Why a request failed. The texts are for the user, and are Docker's where tools match them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ControlError {
    /// The request itself is wrong.
    #[error("{0}")]
    InvalidArgument(String),
    /// An invalid argument that clients tell from the others.
    #[error("{text}")]
    InvalidValue {
        /// What is wrong.
        code: Code,
        /// The field that is wrong.
        field: Option<Field>,
        /// The message for the user.
        text: String,
    },
    /// An object that the request names does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The object to create already exists.
    #[error("{0}")]
    AlreadyExists(String),
    /// The state does not allow it.
    #[error("{0}")]
    FailedPrecondition(String),
    /// The caller's rights do not allow it.
    #[error("{0}")]
    PermissionDenied(String),
    /// The feature is not implemented.
    #[error("{0}")]
    Unimplemented(String),
    /// The object was changed concurrently. Docker answers this with status 500 and this text.
    #[error("update out of sequence")]
    OutOfSequence,
    /// There is no leader, or it was lost while the request was in flight. The request may have been applied.
    #[error("{0}")]
    Unavailable(Outage),
    /// This node is not a manager of a swarm.
    #[error("{0}")]
    NotManager(String),
    /// A bug ended the request before it changed anything. It is not retried.
    #[error("{0}")]
    Internal(String),
}

/// Why the managers did not answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Outage {
    /// Tells whether the request may have been applied.
    pub code: Code,
    /// The message for the user.
    pub text: String,
}

impl Outage {
    /// An outage that another node has reported. Some calls send only a status, without a `code`.
    pub fn received(code: &str, text: String) -> Outage {
        let code = match code {
            "" => released::unavailable_code(&text),
            name => Code::named(name).unwrap_or(Code::Unavailable),
        };
        Outage { code, text }
    }
}

impl From<String> for Outage {
    fn from(text: String) -> Outage {
        let code = Code::Unavailable;
        Outage { code, text }
    }
}

impl From<&str> for Outage {
    fn from(text: &str) -> Outage {
        text.to_owned().into()
    }
}

impl ControlError {
    /// Docker's message when the managers have no quorum.
    pub const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";

    /// An [`Outage`] with this code. Some calls send only the text, so it must stay as `released` knows it.
    pub fn unavailable(code: Code, text: impl Into<String>) -> ControlError {
        let text = text.into();
        ControlError::Unavailable(Outage { code, text })
    }

    /// An invalid argument with a code of its own.
    pub fn invalid(code: Code, text: impl Into<String>) -> ControlError {
        let (field, text) = (None, text.into());
        ControlError::InvalidValue { code, field, text }
    }

    /// An invalid argument that another manager has reported.
    pub fn invalid_received(code: &str, field: &str, text: String) -> ControlError {
        let code = Code::named(code);
        match (code.unwrap_or(Code::InvalidArgument), Field::named(field)) {
            (Code::InvalidArgument, None) => ControlError::InvalidArgument(text),
            (code, field) => ControlError::InvalidValue { code, field, text },
        }
    }

    /// The field of the request that is wrong.
    pub fn field(&self) -> Option<Field> {
        match self {
            ControlError::InvalidValue { field, .. } => *field,
            _ => None,
        }
    }

    /// The managers have no quorum, and the request had no effect.
    pub fn no_leader() -> ControlError {
        ControlError::unavailable(Code::NoLeader, ControlError::NO_LEADER)
    }

    /// A follower's answer to a request that only the leader handles. The request had no effect.
    pub fn not_leader() -> ControlError {
        ControlError::unavailable(Code::NotLeader, "this manager does not lead")
    }

    /// The answer to a retry that comes after the leader may have forgotten the request. It is not retried.
    pub fn forgotten() -> ControlError {
        let text = "The leader's answer was lost, and too many writes have followed to tell whether the request was applied. Look before you try again.";
        ControlError::unavailable(Code::Forgotten, text)
    }

    /// The value by which callers decide.
    pub fn code(&self) -> Code {
        match self {
            ControlError::InvalidArgument(_) => Code::InvalidArgument,
            ControlError::InvalidValue { code, .. } => *code,
            ControlError::NotFound(_) => Code::NotFound,
            ControlError::AlreadyExists(_) => Code::AlreadyExists,
            ControlError::FailedPrecondition(_) => Code::FailedPrecondition,
            ControlError::PermissionDenied(_) => Code::PermissionDenied,
            ControlError::Unimplemented(_) => Code::Unimplemented,
            ControlError::OutOfSequence => Code::OutOfSequence,
            ControlError::Unavailable(outage) => outage.code,
            ControlError::NotManager(_) => Code::NotManager,
            ControlError::Internal(_) => Code::Internal,
        }
    }
}
