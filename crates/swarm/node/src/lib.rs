//! A daemon as a member of a swarm: it initializes, joins or leaves one, starts its manager and its agent, and connects
//! the agent to this host's engine and networks.
//!
//! With autolock, a manager's stored keys are useless without the unlock key. That key wraps its storage key
//! (`swarm/lock`), which wraps its TLS key and its Raft key. Keys that were once stored unwrapped are replaced. `node`
//! stores identities only through `Paths`.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod address;
mod announce;
mod backup_disk;
mod ca;
mod claims;
mod disk_space;
pub mod events;
mod executor;
mod facts;
pub mod garbage;
mod host;
mod image_copies;
pub mod membership;
pub mod monitor;
mod networks;
mod presence;
mod problems;
mod reboot;
mod resolver;
mod routing;
mod sockets;
mod standalone_containers;
pub mod swarm;
mod swarm_backend;
mod table;
#[cfg(test)]
mod tests;
mod transfers;
mod volumes;

pub use disk_space::DiskSpace;
pub use host::{Host, HostSettings, unix_nanos};
pub use peers::PORT as PEER_PORT;
pub use resolver::resolver_main;
pub use routing::Routing;
pub use swarm::Swarm;
pub use swarm_backend::SwarmBackend;
pub use table::Table;
pub use volume_agent::{Backups, LocalBackups, tend_servers_alone};
pub use volumes::EngineVolumes;
