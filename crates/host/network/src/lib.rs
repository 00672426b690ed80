//! Host networking.
//!
//! This crate lists interfaces and addresses through netlink, and chooses the addresses that a node listens on and
//! advertises, with Docker's rules and messages. It also contains the data plane, which configures the kernel as the
//! managers decide, and the networks that exist only on this host ([`local`]).

mod address;
mod bag;
pub mod dns;
pub mod doctor;
mod firewall;
mod holder;
mod interfaces;
mod kernel;
pub mod local;
mod names;
mod netlink;
pub mod nft;
mod plane;
mod secure;
mod shards;

pub use address::{
    AddressError, DEFAULT_SWARM_PORT, is_local, resolve_advertise, resolve_listen, resolve_remote,
    system_address,
};
pub use bag::Bag;
pub use holder::Holder;
pub use interfaces::{Interface, NetlinkError, interfaces};
pub use kernel::KernelError;
pub use kernel::sysctl::has_v6 as has_ipv6;
pub use names::use_linked_services_only;
pub use plane::{DataPlane, Diagnostics, HostAccess, Joining, PlaneError, Settings};
pub use shards::Shards;
