//! The glue between crates. Each file implements one crate's trait on another crate's types.

mod address;
pub(crate) mod claims;
pub(crate) mod events;
pub(crate) mod executor;
mod facts;
pub(crate) mod garbage;
pub(crate) mod host;
pub(crate) mod membership;
pub(crate) mod networks;
mod presence;
mod problems;
mod sockets;
pub(crate) mod standalone_containers;
pub(crate) mod swarm;
pub(crate) mod volumes;
