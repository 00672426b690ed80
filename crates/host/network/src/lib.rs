//! Host networking.
//!
//! This crate lists interfaces and addresses through netlink, and chooses the addresses that a node listens on and
//! advertises, with Docker's rules and messages. It also contains the data plane, which configures the kernel as the
//! managers decide, and the networks that exist only on this host ([`local`]).
//!
//! # Invariants
//!
//! A host's networks are derived from facts: the networks, and the services and tasks on them. The leader sends facts
//! before the tasks that need them. The cost of a message is proportional to what it changes, because derived state is
//! kept in persistent maps whose versions share unchanged data (`Shards`). The leader builds a network's facts once for
//! all hosts, and sends them at a limited rate. Otherwise it would be too busy to answer heartbeats, and the agents
//! would reconnect and add to its load.
//!
//! When a task starts or stops, each host on its networks updates a few kernel entries, and each container on them
//! updates one element of an nftables map, whatever the size of the service. A new container receives the whole map
//! once. Changing a service's names or ports costs time in proportion to its tasks.
//!
//! nftables tables are changed incrementally, not replaced. A connection that starts while a table is being replaced
//! may pass neither the old table nor the new one.
//!
//! Tasks see their clients' addresses. A host that forwards a connection to a task on another host rewrites only the
//! destination. The container remembers which host endpoint the connection came from, and replies through that host.
//!
//! While a service waits for a successor, the kernel keeps the first packets of TCP connections to it (`queue`).
//!
//! The host is not on any overlay network. Overlay bridges and the ports of Starling's bridges are in one device group.
//! The host's nftables table lets no traffic from that group into the host's own stack.
//!
//! The router reaches tasks through the host endpoint on the ingress network, and nothing else ([`RouterRules`]). A task
//! accepts connections to its routed ports only from host endpoints.

mod address;
mod bag;
pub mod dns;
pub mod doctor;
mod firewall;
pub mod floating;
pub mod gate;
mod host_routes;
mod interfaces;
mod kernel;
pub mod local;
mod names;
mod netlink;
pub mod nft;
mod plane;
mod queue;
mod router_rules;
mod secure;
mod shards;
mod socket_keeper;

pub use address::{
    AddressError, DEFAULT_SWARM_PORT, is_local, resolve_advertise, resolve_listen, resolve_remote,
    system_address,
};
pub use bag::Bag;
pub use host_routes::HostRoutes;
pub use interfaces::{Interface, NetlinkError, interfaces};
pub use kernel::KernelError;
pub use kernel::sysctl::has_v6 as has_ipv6;
pub use names::use_linked_services_only;
pub use plane::{
    DataPlane, Diagnostics, HostAccess, Joining, PlaneError, REQUEST_LIMIT, RunningRequests,
    Settings, TaskSockets, resolve_without_daemon,
};
pub use router_rules::RouterRules;
pub use secure::can_encrypt;
pub use shards::Shards;
pub use socket_keeper::SocketKeeper;
