//! Writes nftables rules through netlink.
//!
//! Each network namespace has one table of ours, for both IPv4 and IPv6. `container` and `host` define its contents.
//! [`batch`] encodes the changes as one message, which the kernel applies atomically. Existing connections keep their
//! destination because conntrack remembers it, even if that member is no longer in the table.
//!
//! Replacing a whole table can lose connections: one that starts at that moment may see the new table before it is
//! valid, and the old one after it has become invalid. So a table is replaced only when its contents are unknown.

mod batch;
mod container;
mod exchange;
mod expressions;
mod flows;
mod foreign;
pub(crate) mod gate;
mod host;
mod isolation;
mod local;
mod published;
mod queued;
mod router;
mod spread;
mod table;
#[cfg(test)]
mod tests;

use crate::netlink::Socket;
use crate::{Bag, Shards};
use batch::Message;
pub use container::Services;
use exchange::exchange;
use expressions::{ConnectionState, DeviceName, Family, Verdict, decide, is_in_state};
pub use flows::Severed;
pub(crate) use foreign::{Flow, forward_chains};
use ipnet::{IpNet, Ipv4Net};
pub(crate) use local::{Bridge, Forward, LocalRules};
use model::network::Protocol;
use nix::errno::Errno;
use published::Ports;
pub(crate) use queued::{Destination, QueueTable};
pub(crate) use router::confine_router;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::{fmt, io};
use table::Table;

/// The name of our table.
pub(crate) const TABLE: &str = "starling";
/// The name of the table for local networks, which change independently of the cluster's.
pub(crate) const LOCAL_TABLE: &str = "starling-local";
/// The name of the table that confines the router, which must not depend on the others.
pub(crate) const ROUTER_TABLE: &str = "starling-router";

/// The priority of destination NAT: after conntrack, before filters.
const DESTINATION_NAT: i32 = -100;
/// The priorities of two chains that choose a member; the second handles connections that the first missed. The kernel
/// uses a chain's rules as of when the packet entered it, but the current sets, so a packet that arrives during a
/// change may match nothing in the first chain.
const ONCE_AND_AGAIN: [i32; 2] = [DESTINATION_NAT, DESTINATION_NAT + 1];

const TCP: u8 = 6;
const UDP: u8 = 17;
const SCTP: u8 = 132;

/// The inputs for a container's table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerRules {
    /// Services that the container can reach.
    pub services: Services,
    /// Set if replies to clients of published ports must go through the host that forwarded them.
    pub mesh: Option<Mesh>,
    /// The resolver's UDP and TCP port on 127.0.0.11. Port 53 is redirected to it.
    pub resolver: Option<u16>,
    /// What the container accepts from the ingress network, if it is on that network.
    pub ingress: Option<Ingress>,
    /// How it replies to clients of published ports whose address is in one of its own subnets.
    pub overlap: Option<Overlap>,
}

/// A container's device on the ingress network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ingress {
    /// Its name.
    pub device: String,
    /// The ports that any source can reach through the device: the targets of published ports.
    pub targets: BTreeSet<(Protocol, u16)>,
    /// The TCP ports of routes, which only `hosts` can reach.
    pub routed: BTreeSet<u16>,
    /// The addresses of all host endpoints.
    pub hosts: Arc<BTreeSet<IpAddr>>,
}

/// The return route through a container's gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The device to the gateway.
    pub device: String,
    /// Packets with this mark are routed through the device.
    pub mark: u32,
    /// The container's addresses on overlay networks.
    pub addresses: Vec<Ipv4Net>,
}

/// A container's attachment to the routing mesh.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mesh {
    /// Its device on the ingress network.
    pub device: String,
    /// The default source address of its UDP replies: its address on the gateway bridge.
    pub datagrams: Option<Ipv4Addr>,
}

/// The protocols for which members see the client's address, because they can reply through the forwarding host. A UDP
/// server on IPv6 has no route to its clients, so it could not reply.
const SEEN: [(Family, u8); 3] = [(Family::V4, TCP), (Family::V4, UDP), (Family::V6, TCP)];

/// Virtual IPs and their members. Each new connection goes to one member, or is refused immediately if there are none.
pub type Balanced = Shards<IpAddr, Bag<IpAddr>>;

/// The inputs for the host's table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostRules {
    /// Gateway bridges and their subnets. Traffic from them is masqueraded when it leaves through another device, and
    /// traffic from other devices reaches only published ports.
    pub outside: Vec<(String, IpNet)>,
    /// The host endpoints on overlay networks. Only traffic to published ports leaves through them.
    pub host_endpoints: Vec<HostEndpoint>,
    /// The host ports that are forwarded to members.
    pub published: Vec<Published>,
    /// A UDP port between hosts, and the only device that may carry its packets.
    pub sealed: Option<(u16, String)>,
    /// Whether the host has overlay networks, which by itself requires the table.
    pub has_overlays: bool,
    /// The allowed sources of overlay traffic. `None` if they are unknown, which allows any source.
    pub senders: Option<Senders>,
    /// Published ports whose members never see the client's address.
    pub hidden: BTreeSet<(Protocol, u16)>,
    /// Published ports that another process has bound on some IPv4 addresses, each with the addresses that are ours.
    pub shared: BTreeMap<(Protocol, u16), Vec<Ipv4Addr>>,
}

/// The sources from which a host accepts VXLAN packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Senders {
    /// The VXLAN UDP port.
    pub port: u16,
    /// The VNIs of our networks on that port.
    pub vnis: BTreeSet<u32>,
    /// The addresses of the nodes.
    pub nodes: BTreeSet<IpAddr>,
}

/// A host endpoint: this host's own device on an overlay network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostEndpoint {
    /// Its name.
    pub device: String,
    /// Whether members there reply through the forwarding host, so that they can see the client's address.
    pub shows_clients: bool,
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The protocol.
    pub protocol: Protocol,
    /// The port on each address of this host.
    pub port: u16,
    /// The host address, if the port is published on only one.
    pub address: Option<IpAddr>,
    /// Each new connection goes to one member. With no members, the port behaves as if it were not published.
    pub members: Bag<SocketAddr>,
    /// The bridge to the members. Unless it is in [`HostRules::outside`], this host must have an address on it, which
    /// members may see as the client's address.
    pub device: String,
}

impl Published {
    /// The protocol and socket address to reserve on the host.
    pub(crate) fn socket_addr(&self) -> (Protocol, SocketAddr) {
        let address = self.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        (self.protocol, SocketAddr::new(address, self.port))
    }
}

/// An nftables operation failed. The rules are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    /// The netlink socket to nftables failed.
    #[error("cannot talk to the kernel's nftables: {0}{hint}", hint = hint(.0))]
    Socket(#[from] io::Error),
    /// The kernel rejected one part of the batch, and so all of it.
    #[error("the kernel rejected the {what}: {error}{words}{hint}", hint = hint(.error))]
    Refused {
        /// The first part that was rejected.
        what: String,
        /// The kernel's error.
        error: io::Error,
        /// The kernel's error message, if any.
        words: String,
    },
    /// The kernel did not acknowledge the batch.
    #[error("the kernel's nftables did not answer: try again")]
    Silent,
    /// The device name is invalid.
    #[error("{0:?} is not a valid network device name: it must have 1 to 15 bytes")]
    Device(String),
}

impl From<Errno> for NftError {
    fn from(error: Errno) -> NftError {
        NftError::Socket(error.into())
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::EPERM | Errno::EACCES) => "; this requires root with CAP_NET_ADMIN",
        Some(Errno::ENOENT | Errno::EOPNOTSUPP | Errno::EPROTONOSUPPORT | Errno::EAFNOSUPPORT) => {
            "; is a part of nftables missing in the kernel? It needs nf_tables, nft_ct, nft_nat, nft_masq, nft_numgen, \
             nft_fib_inet and nft_reject_inet"
        }
        _ => "",
    }
}

/// Our nftables table in one network namespace.
#[derive(Debug, Default)]
pub struct Filter {
    /// The table's contents, if known.
    table: Option<Table>,
    /// Kept open, because closing it takes longer than a change does.
    socket: Option<Socket>,
    /// Used instead of `table` for a container: the rules in its table, if known.
    container: Option<ContainerRules>,
    /// The published ports in the host's table.
    ports: Option<Ports>,
}

impl Filter {
    /// Applies a container's rules. Call this in the container's network namespace.
    pub fn follow_container(&mut self, rules: &ContainerRules) -> Result<(), NftError> {
        let new = container::table(rules)?;
        let old = self.container.take();
        self.table = old.as_ref().map(container::table).transpose()?;
        self.follow(TABLE, new)?;
        (self.table, self.container) = (None, Some(rules.clone()));
        Ok(())
    }

    /// Updates the services in a container's table with the batch prepared for all containers. Any thread may call it.
    /// Returns false if that fails, in which case [`Filter::follow_container`] is needed.
    pub(crate) fn update_services(&mut self, new: &Services) -> bool {
        let (Some(socket), Some(rules)) = (&self.socket, &mut self.container) else {
            return false;
        };
        let is_done = new.update_from(&rules.services).is_some_and(|update| {
            // The kernel applies a batch atomically.
            update.is_empty() || exchange(socket, update).is_ok()
        });
        if is_done {
            rules.services = new.clone();
        }
        is_done
    }

    /// Applies the host's rules. Call this in the host's network namespace.
    pub fn follow_host(&mut self, rules: &HostRules) -> Result<(), NftError> {
        let ports = self.ports.get_or_insert_default();
        ports.follow(&rules.published);
        let table = host::table(rules, ports)?;
        self.follow(TABLE, table)
    }

    /// Applies the rules for local networks. Call this in the host's network namespace.
    pub(crate) fn follow_local(&mut self, rules: &LocalRules) -> Result<(), NftError> {
        if rules.bridges.is_empty() {
            self.table = None;
            return exchange(&exchange::open()?, &batch::remove(LOCAL_TABLE));
        }
        self.follow(LOCAL_TABLE, local::table(rules)?)
    }

    /// Whether a process in the container has flushed the table. May be called in any namespace.
    pub(crate) fn was_flushed(&self) -> bool {
        let (Some(_), Some(socket)) = (&self.container, &self.socket) else {
            return false;
        };
        let rules = foreign::rules(socket, batch::INET, TABLE, "output");
        rules.is_ok_and(|rules| rules.is_empty())
    }

    /// Marks the table's contents as unknown, so that the next write replaces it.
    pub(crate) fn distrust(&mut self) {
        (self.table, self.container) = (None, None);
    }

    fn follow(&mut self, name: &str, new: Table) -> Result<(), NftError> {
        let socket = match &mut self.socket {
            Some(socket) => socket,
            none => none.insert(exchange::open()?),
        };
        if let Some(old) = self.table.take()
            && let Some(changes) = batch::change(name, &old, &new)
        {
            let done = match changes.is_empty() {
                true => Ok(()),
                false => exchange(socket, &changes),
            };
            match done {
                Ok(()) => {
                    self.table = Some(new);
                    return Ok(());
                }
                Err(error) => {
                    tracing::debug!(%error, "the nftables table was changed externally: rewriting it");
                }
            }
        }
        exchange(socket, &batch::replace(name, &new))?;
        self.table = Some(new);
        Ok(())
    }
}

/// Removes our table from the network namespace of the calling thread.
pub(crate) fn remove() -> Result<(), NftError> {
    exchange(&exchange::open()?, &batch::remove(TABLE))
}

/// Deletes the conntrack entries that lead to these members, in the calling thread's network namespace, so that their
/// packets are balanced again. Call this when members are permanently removed: a client with a fixed source port would
/// otherwise send to them forever. Returns the connections that the members have left open.
pub fn forget(members: &[IpAddr]) -> Result<Severed, NftError> {
    flows::forget(members)
}

/// Deletes the UDP flows to these ports in the calling thread's network namespace, after their destination has changed.
pub(crate) fn forget_ports(ports: &[u16]) -> Result<(), NftError> {
    flows::forget_ports(ports)
}

/// Like [`forget_ports`], but only for flows that began while the ports had no member. Other flows keep theirs.
pub(crate) fn forget_untranslated(ports: &[u16]) -> Result<(), NftError> {
    flows::forget_untranslated(ports)
}

/// Adds a rule that keeps conntrack enabled. Conntrack runs in a namespace only while a rule needs it, and without it
/// all redirected connections would hang.
fn add_keep(table: &mut Table, chain: &str) {
    table.rule(
        chain,
        "keeps connections",
        [
            is_in_state(ConnectionState::EstablishedOrRelated),
            decide(&Verdict::Accept),
        ],
    );
}

fn device(name: &str) -> Result<DeviceName, NftError> {
    DeviceName::new(name).ok_or_else(|| NftError::Device(name.to_owned()))
}

fn protocol_number(protocol: Protocol) -> u8 {
    match protocol {
        Protocol::Tcp => TCP,
        Protocol::Udp => UDP,
        Protocol::Sctp => SCTP,
    }
}

fn family_of(address: &IpAddr) -> Family {
    match address {
        IpAddr::V4(_) => Family::V4,
        IpAddr::V6(_) => Family::V6,
    }
}

pub(crate) fn octets(address: &IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

impl fmt::Display for Family {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Family::V4 => "4",
            Family::V6 => "6",
        })
    }
}
