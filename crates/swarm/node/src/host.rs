//! What a node needs to know about its daemon.

use model::NodeDescription;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

/// The daemon that runs a node.
pub trait Host: Send + Sync {
    /// The current settings. A reload may change them.
    fn settings(&self) -> HostSettings;
    /// The size in bytes above which unused images are removed, if there is one.
    fn unused_images_limit(&self, in_swarm: bool) -> Option<u64>;
    /// The description that this node sends to the managers.
    fn describe(&self) -> NodeDescription;
    /// The free space of the data root.
    fn disk_space(&self) -> &crate::DiskSpace;
    /// This node's router and floating addresses.
    fn routing(&self) -> &crate::Routing;
    /// This host's own backups of volumes.
    fn local_backups(&self) -> &crate::LocalBackups;
    /// Replaces the network warnings that `info` shows.
    fn set_network_warnings(&self, warnings: Vec<String>);
}

/// The part of a daemon's configuration that concerns its node.
pub struct HostSettings {
    /// The directory for state that survives a reboot.
    pub data_root: PathBuf,
    /// The directory for runtime state.
    pub exec_root: PathBuf,
    /// The default advertise address; may be empty.
    pub advertise_addr: String,
    /// Where this node serves images to other nodes.
    pub peer_addr: SocketAddr,
    /// The default DNS servers of containers.
    pub nameservers: Vec<String>,
    /// Whether services may request host devices and privileges.
    pub allow_privileged_services: bool,
    /// The shell command that reboots this host, if the swarm may do that.
    pub reboot_command: Option<String>,
    /// Whether a locked manager has a source for its unlock key.
    pub unlocks_itself: bool,
}

/// The current time in nanoseconds since 1970.
pub fn unix_nanos() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}
