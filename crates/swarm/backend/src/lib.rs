//! The HTTP API's backends: the cluster, this host's volumes, information about this host, and events.
//!
//! `node` implements what `api` calls. Neither depends on the other, so they compile in parallel.
#![forbid(unsafe_code)]

mod error;
pub mod events;
mod volume_backups;

pub use error::Error;
pub use volume_backups::{Findings, NewKeys, OnProgress, StoredBackups, VolumeBackups};

use api_types::starling::AddressRequest;
use api_types::swarm::TlsInfo;
use api_types::system;
use api_types::volume::{Volume, VolumeCreateRequest, VolumePruneResponse};
use async_trait::async_trait;
use futures_util::stream::BoxStream;
use model::change::RequestId;
use model::cluster::{Cluster, ClusterSpec, LabelledToken, RootCa, UnlockKey};
use model::control::{ControlError, Found, Query, Write, WriteRequest, Written};
use model::logs::{LogMessage, LogOptions, LogSelector};
use model::node::Availability;
use model::routing::RouteCounters;
use model::task::GenericResource;
use model::{Actor, NodeId};
use std::sync::Arc;
use tokio::io::DuplexStream;

/// Starling's own version: that of the engine component in `/version`, and of the `Server` header.
pub const ENGINE_VERSION: &str = env!("CARGO_PKG_VERSION");

/// This host's access to a swarm, whether or not it is a member of one.
#[async_trait]
pub trait Swarm: Send + Sync + 'static {
    /// Applies a change on the leader and returns once it is committed.
    async fn write(&self, actor: Arc<Actor>, write: Write) -> Result<Written, ControlError>;
    /// As [`Swarm::write`], but a request whose ID has been applied only returns its first result.
    async fn write_once(&self, request: WriteRequest) -> Result<Written, ControlError>;
    /// The result of a request, if it was applied before this call and is still remembered.
    async fn applied(&self, id: RequestId) -> Result<Option<Written>, ControlError>;
    /// The last request that this manager has applied.
    fn last_request(&self) -> Option<RequestId>;
    /// Reads the current state. Works on any manager.
    async fn query(&self, query: Query) -> Result<Found, ControlError>;
    /// Creates a cluster with this host as its first manager. With [`Init::force_new_cluster`], reuses the host's
    /// state.
    async fn init(&self, request: Init) -> Result<NodeId, ControlError>;
    /// Joins a cluster. The token determines the role.
    async fn join(&self, request: Join) -> Result<(), ControlError>;
    /// Changes this host's addresses in the cluster.
    async fn change_address(&self, request: AddressRequest) -> Result<(), ControlError>;
    /// Ends this host's hold at an earlier release, if it has one.
    async fn end_hold(&self) -> Result<(), ControlError>;
    /// Leaves the cluster.
    async fn leave(&self, force: bool) -> Result<(), ControlError>;
    /// Starts this manager, if it is locked and this is its key.
    async fn unlock(&self, key: &str) -> Result<(), Error>;
    /// Generates an unlock key for the cluster's spec.
    fn new_unlock_key(&self) -> UnlockKey;
    /// Notes that a client is being sent the unlock key, and returns its fingerprint.
    fn reveal_unlock_key(&self, key: &UnlockKey) -> String;
    /// This host's swarm membership, from local memory.
    fn local(&self) -> Local;
    /// The cluster's state as an unencrypted archive. With `stale` it is this manager's copy, which needs no quorum.
    async fn backup(&self, stale: bool) -> Result<Vec<u8>, ControlError>;
    /// Checks a schedule's recipients, and that this manager can use its destination.
    async fn check_schedule(&self, schedule: &model::backup::Schedule) -> Result<(), ControlError>;
    /// Creates a cluster from a backup, with this host as its only manager.
    async fn restore(&self, request: Restore) -> Result<api_types::backup::Restored, ControlError>;
    /// Streams task logs from all hosts. An `Err` item reports logs that were unavailable, and comes last.
    async fn logs(
        &self,
        selector: LogSelector,
        options: LogOptions,
    ) -> Result<BoxStream<'static, Result<LogMessage, String>>, ControlError>;
    /// Connects to the API of a node, which treats this host as a manager.
    async fn tunnel(&self, node: &NodeId) -> Result<DuplexStream, ControlError>;
    /// The join tokens of workers and of managers.
    fn join_tokens(&self, cluster: &Cluster) -> (String, String);
    /// Signs the certificate of the user with this ID. Without `ca`, it creates one. Nothing is stored.
    fn certify_user(
        &self,
        ca: Option<&model::cluster::RootCa>,
        csr: &str,
        user: &str,
        validity: std::time::Duration,
    ) -> Result<SignedUser, ControlError>;
    /// The text of a labelled join token, as a joining host presents it.
    fn labelled_token(&self, cluster: &Cluster, token: &LabelledToken) -> String;
    /// The root and the issuer of a node, or those of the cluster, as clients see them.
    fn tls_info(&self, cluster: &Cluster, node: Option<&model::Node>) -> TlsInfo;
    /// Checks the operator's root or generates one, and has the cluster's root endorse it.
    fn next_root(
        &self,
        cluster: &Cluster,
        own: Option<&RootCa>,
    ) -> Result<(RootCa, model::trust::Endorsement), ControlError>;
}

/// The options of `swarm init`. The backend chooses addresses that are empty.
#[derive(Clone, Debug)]
pub struct Init {
    /// Whether all overlays are encrypted. When absent, they are if the address is public.
    pub encrypt: Option<bool>,
    /// Whether a manager continues as the only manager of its cluster. A host outside a cluster creates a new one.
    pub force_new_cluster: bool,
    /// `host:port`, an address, or an interface with a port.
    pub listen_addr: String,
    /// Like `listen_addr`, but the port is optional.
    pub advertise_addr: String,
    /// An address or an interface for overlay traffic. If empty, the address that reaches the managers is used.
    pub data_path_addr: String,
    /// The desired settings of the cluster.
    pub spec: ClusterSpec,
    /// The operator's own root, not checked yet.
    pub root: Option<RootCa>,
    /// The first value of `ForceRotate`.
    pub force_rotate: u64,
    /// This node's availability.
    pub availability: Availability,
}

/// A user's new certificate.
#[derive(Clone, Debug)]
pub struct SignedUser {
    /// The CA that signed it.
    pub ca: model::cluster::RootCa,
    /// The certificate.
    pub pem: String,
    /// Its fingerprint.
    pub fingerprint: model::user::Fingerprint,
}

/// The options of `swarm restore`.
pub struct Restore {
    /// The decrypted backup.
    pub archive: Vec<u8>,
    /// Whether to make a separate cluster, rather than to recover the one that was lost.
    pub clone: bool,
    /// Whether to stop before anything changes.
    pub dry_run: bool,
    /// As in [`Init`].
    pub listen_addr: String,
    /// As in [`Init`].
    pub advertise_addr: String,
    /// As in [`Init`].
    pub data_path_addr: String,
    /// This node's availability.
    pub availability: Availability,
    /// How long a recovery waits for its nodes before it replaces their tasks.
    pub node_wait: std::time::Duration,
    /// Whether to do without the former hosts: their tasks end, pinned images come from their backups, and claimed
    /// volumes wait for their restore. If this host has restored the swarm already, only what is left is returned.
    pub hosts_lost: bool,
    /// Volumes get their newest backups up to this time, instead of the newest of all.
    pub until: Option<model::Timestamp>,
    /// Where the client has found the backup, if that is a destination of volumes' backups.
    pub found_at: Option<model::volume::backup::Location>,
}

/// The options of `swarm join`.
#[derive(Clone, Debug)]
pub struct Join {
    /// As in [`Init`].
    pub listen_addr: String,
    /// As in [`Init`].
    pub advertise_addr: String,
    /// As in [`Init`].
    pub data_path_addr: String,
    /// The managers to contact, as `host:port`.
    pub remote_addrs: Vec<String>,
    /// The join token.
    pub token: String,
    /// This node's availability.
    pub availability: Availability,
}

/// This host's swarm membership.
#[derive(Clone, Debug, Default)]
pub struct Local {
    /// `inactive`, `pending`, `active`, `locked` or `error`.
    pub state: LocalState,
    /// Why the state is `locked` or `error`.
    pub error: String,
    /// This node's id; empty outside of a swarm.
    pub node_id: String,
    /// The advertised address without its port.
    pub node_addr: String,
    /// Whether this node is a manager that is serving requests.
    pub control_available: bool,
    /// The managers known to this node: ID and `host:port`.
    pub managers: Vec<(String, String)>,
    /// Warnings for the operator about this node's addresses.
    pub warnings: Vec<String>,
    /// What this host has found out about its tunnels, if it has an ingress network.
    pub reach: Option<model::encryption::Reach>,
}

/// States of a host's membership, as `/info` names them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalState {
    /// Not in a swarm.
    #[default]
    Inactive,
    /// Joining or starting.
    Pending,
    /// In a swarm.
    Active,
    /// A manager that waits for its unlock key.
    Locked,
    /// The membership has failed.
    Error,
}

impl LocalState {
    /// The name in Docker's API.
    pub fn name(self) -> &'static str {
        match self {
            LocalState::Inactive => "inactive",
            LocalState::Pending => "pending",
            LocalState::Active => "active",
            LocalState::Locked => "locked",
            LocalState::Error => "error",
        }
    }
}

/// This host's volumes.
#[async_trait]
pub trait Volumes: Send + Sync + 'static {
    /// All volumes, by name.
    async fn list(&self) -> Result<Vec<ListedVolume>, Error>;
    /// The volume of this name; 404 with Docker's `get NAME: no such volume`.
    async fn inspect(&self, name: &str) -> Result<Volume, Error>;
    /// Creates a volume, or returns the existing one of that name. A volume without a name gets a generated one and
    /// Docker's label for anonymous volumes. Fails with 400 for an invalid name or option.
    async fn create(&self, request: VolumeCreateRequest) -> Result<Volume, Error>;
    /// Fails with 409 if a new volume or container would be an empty twin of a protected volume, or its second writer.
    /// `writes_with` lists the services and stacks beside which the container may write.
    async fn check_uses(
        &self,
        _: Vec<VolumeUse>,
        _writes_with: Option<String>,
    ) -> Result<(), Error> {
        Ok(())
    }
    /// Removes a volume and its files. Fails with 404 if it is missing, and 409 if it is in use.
    async fn remove(&self, name: &str, how: VolumeRemoval) -> Result<(), Error>;
    /// Removes the unused volumes that `wanted` selects.
    async fn prune(&self, wanted: WantedVolume) -> Result<VolumePruneResponse, Error>;
}

/// A named volume that a client creates, or that its new container mounts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeUse {
    /// Its name.
    pub name: String,
    /// Whether the container may write to it.
    pub writes: bool,
}

/// What the removal of a volume overlooks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VolumeRemoval {
    /// That the volume does not exist.
    pub may_be_missing: bool,
    /// That a service without tasks mounts it.
    pub may_be_mounted: bool,
}

/// A volume in a list.
#[derive(Clone, Debug)]
pub struct ListedVolume {
    /// The volume as the API returns it.
    pub volume: Volume,
    /// Whether a container uses the volume.
    pub in_use: bool,
}

/// Whether a volume is to be pruned.
pub type WantedVolume = Box<dyn Fn(&Volume) -> bool + Send>;

/// Whether a line of the access log is to be returned.
pub type WantedLine = Box<dyn Fn(&str) -> bool + Send>;

/// Information about this host.
#[async_trait]
pub trait Host: Send + Sync + 'static {
    /// `/info` without the parts that the API fills in (the swarm, image and container counts, generic resources).
    fn info(&self) -> system::Info;
    /// The generic resources configured for this host.
    fn generic_resources(&self) -> Vec<GenericResource> {
        Vec::new()
    }
    /// A warning about a bind mount of this path of the host.
    fn bind_warning(&self, _source: &std::path::Path) -> Option<String> {
        None
    }
    /// What this node's router has counted for each route since it started; empty if none runs.
    async fn route_counters(&self) -> Vec<RouteCounters> {
        Vec::new()
    }
    /// The last `count` lines of this node's access log that `wanted` selects, oldest first and without their line ends.
    async fn access_log(&self, _count: usize, _wanted: WantedLine) -> Result<Vec<String>, Error> {
        Ok(Vec::new())
    }
    /// `/version`.
    fn version(&self) -> system::VersionInfo;
    /// Random bits for request IDs and names.
    fn random(&self) -> u128;
    /// Nanoseconds since the Unix epoch.
    fn now(&self) -> i64;
}
