//! This host's packets and addresses.
//!
//! Which interfaces and addresses there are (asked by netlink), which of them a node listens on and advertises, with
//! Docker's rules and texts; and the data plane, which makes the kernel carry what the managers decided.
//! Beside it are the networks of this host alone, [`local`].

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
pub use plane::{DataPlane, Diagnostics, Joining, PlaneError, Settings};
pub use shards::Shards;
