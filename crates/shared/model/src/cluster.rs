//! The cluster object.

use crate::trust::Trust;
use crate::{ClusterId, Driver, Labels, Meta, Role};
use ipnet::IpNet;
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

/// The only name that a cluster may have in Docker's API.
pub const CLUSTER_NAME: &str = "default";

/// The cluster in the replicated state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cluster {
    /// Written once at `swarm init`.
    pub id: ClusterId,
    /// Written by the store.
    pub meta: Meta,
    /// Written by the API.
    pub spec: ClusterSpec,
    /// Certificate authority. Written at `swarm init`, and by the leader at the end of a rotation.
    pub ca: RootCa,
    /// The users and their CA. Written by the API. A Starling extension.
    pub users: crate::user::Users,
    /// The rotations of the certificate authority. Written by the leader.
    pub trust: Trust,
    /// The schedule of backups, and the state of a recovery.
    pub backups: crate::backup::Backups,
    /// The destination of the backups of volumes, and the images that it has.
    pub volume_backups: crate::volume::backup::VolumeBackups,
    /// Where notifications go, and what has been sent.
    pub receivers: Vec<std::sync::Arc<crate::notify::Receiver>>,
    /// The reboots of hosts.
    pub reboots: crate::reboot::Reboots,
    /// How far the hosts have come towards [`ClusterSpec::encrypt`]. Written by the leader.
    pub encryption: crate::encryption::Encryption,
    /// The floating addresses, and what issues the certificates of routes.
    pub routing: crate::routing::RoutingState,
    /// Secret part of the join token of workers. Written at `swarm init` and on rotation.
    pub worker_token: JoinSecret,
    /// Secret part of the join token of managers. Written at `swarm init` and on rotation.
    pub manager_token: JoinSecret,
    /// Extra join tokens, each with labels for the nodes that join with it. Written by the API. A Starling extension.
    pub tokens: Vec<LabelledToken>,
}

/// The maximum number of labelled join tokens. It guards against leaks and is far above normal use.
pub const MAX_LABELLED_TOKENS: usize = 100;

/// A join token that labels the nodes that join with it. A node cannot choose its own labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabelledToken {
    /// Name, unique among the tokens.
    pub name: String,
    /// Role of the nodes that join with it.
    pub role: Role,
    /// The labels that those nodes get.
    pub labels: Labels,
    /// The secret part.
    pub secret: JoinSecret,
}

/// The cluster settings that the operator requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSpec {
    /// Always [`CLUSTER_NAME`].
    pub name: String,
    /// Labels.
    pub labels: Labels,
    /// Tasks kept per slot, the live one included; negative keeps all.
    pub task_history_limit: i64,
    /// Log entries between two snapshots.
    pub snapshot_interval: u64,
    /// Snapshots to keep besides the newest. Stored but not used: a member keeps only the newest.
    pub keep_old_snapshots: u64,
    /// Log entries kept for members that are behind.
    pub log_entries_for_slow_followers: u64,
    /// Stored and returned as in Docker, but not used: the daemon times elections.
    pub election_tick: u64,
    /// Stored and returned as in Docker, but not used.
    pub heartbeat_tick: u64,
    /// Log driver of tasks whose service names none.
    pub log_driver: Option<Driver>,
    /// The TCP port on which every manager serves users over TLS; 0 for none.
    pub api_port: u16,
    /// Stored and returned, but not used: the leader sets an agent's heartbeat period.
    pub heartbeat_period: Duration,
    /// Autolock: managers wrap the keys on their disks with this key. The API generates it.
    pub unlock_key: Option<UnlockKey>,
    /// Validity of node certificates.
    pub node_cert_expiry: Duration,
    /// Address pools and the tunnel port for networks. Written at `swarm init`, and never changed.
    pub networks: NetworkDefaults,
    /// Whether tasks stay with their local volumes; see [`crate::volume::claim`]. `swarm init` enables it, and disabling it
    /// gives up all claims.
    pub volume_claims: bool,
    /// Whether all overlay networks are to be encrypted.
    pub encrypt: bool,
    /// The settings of routers and of ACME.
    pub routing: crate::routing::RoutingSettings,
}

/// Defaults for networks that do not specify their own values. Empty and 0 mean Docker's defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NetworkDefaults {
    /// The pools from which subnets are allocated.
    pub pools: Vec<IpNet>,
    /// Length of the prefix of a subnet.
    pub subnet_size: u8,
    /// UDP port of the tunnels between hosts.
    pub data_port: u16,
}

/// The IANA port for VXLAN, which is also Docker's default.
pub const DATA_PORT: u16 = 4789;
/// Docker's default length of a subnet's prefix.
pub const SUBNET_SIZE: u8 = 24;

impl NetworkDefaults {
    /// The pools, or the default pool.
    pub fn pools(&self) -> Vec<IpNet> {
        let all = IpNet::new_assert(Ipv4Addr::new(10, 0, 0, 0).into(), 8);
        match self.pools.is_empty() {
            true => vec![all],
            false => self.pools.clone(),
        }
    }

    /// The subnet size, or the default.
    pub fn subnet_size(&self) -> u8 {
        match self.subnet_size {
            0 => SUBNET_SIZE,
            size => size,
        }
    }

    /// The data port, or the default.
    pub fn data_port(&self) -> u16 {
        match self.data_port {
            0 => DATA_PORT,
            port => port,
        }
    }
}

impl Default for ClusterSpec {
    fn default() -> Self {
        ClusterSpec {
            name: CLUSTER_NAME.into(),
            labels: Labels::new(),
            task_history_limit: 5,
            snapshot_interval: 10_000,
            keep_old_snapshots: 0,
            log_entries_for_slow_followers: 500,
            election_tick: 10,
            heartbeat_tick: 1,
            log_driver: None,
            api_port: 0,
            heartbeat_period: Duration::from_secs(5),
            unlock_key: None,
            node_cert_expiry: Duration::from_secs(2160 * 3600),
            networks: NetworkDefaults::default(),
            volume_claims: false,
            encrypt: false,
            routing: crate::routing::RoutingSettings::default(),
        }
    }
}

/// The cluster's certificate authority.
#[derive(Clone, PartialEq, Eq)]
pub struct RootCa {
    /// Certificate in PEM.
    pub cert_pem: String,
    /// The private key in PEM. It is stored only in the Raft log.
    pub key_pem: String,
}

impl fmt::Debug for RootCa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootCa")
            .field("cert_pem", &self.cert_pem)
            .finish_non_exhaustive()
    }
}

/// The text of an unlock key: `SWMKEY-1-…`.
#[derive(Clone, PartialEq, Eq)]
pub struct UnlockKey(pub String);

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey(…)")
    }
}

/// The secret part of a join token: 25 base-36 digits.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinSecret(pub String);

impl fmt::Debug for JoinSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JoinSecret(…)")
    }
}
