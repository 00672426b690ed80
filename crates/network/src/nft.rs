//! Rules for packets, given to the kernel's nftables by netlink.
//!
//! Each network namespace has one table of ours, for IPv4 and IPv6. `container` and `host` say what is in it, [`batch`] puts what
//! is new into one message, and the kernel takes all of that at one moment, or nothing. Connections that exist keep their way,
//! since conntrack remembers it, also to members that the table does not have any more.
//!
//! Replacing a whole table would lose connections: one that begins at that moment meets the new table before it is valid, and
//! the old one when it is not any more. So that happens only when nobody knows what is in it.

mod batch;
mod container;
mod exchange;
mod expressions;
mod flows;
mod foreign;
mod host;
mod isolation;
mod local;
mod published;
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
pub(crate) use foreign::{Flow, forward_chains};
use ipnet::{IpNet, Ipv4Net};
pub(crate) use local::{Bridge, Forward, LocalRules};
use model::network::Protocol;
use nix::errno::Errno;
use published::Ports;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::{fmt, io};
use table::Table;

/// The name of our table.
pub(crate) const TABLE: &str = "starling";
/// That of the networks of one host, which come and go without the cluster's.
pub(crate) const LOCAL_TABLE: &str = "starling-local";

/// Where destinations are changed: behind conntrack, before filters.
const DESTINATION_NAT: i32 = -100;
/// Priorities of two chains that choose a member, the second one for connections that have none yet. The kernel reads the rules
/// of a chain as they were when a packet came to it, and sets as they are: one that comes in the moment of a change may find
/// nothing the first time.
const ONCE_AND_AGAIN: [i32; 2] = [DESTINATION_NAT, DESTINATION_NAT + 1];

const TCP: u8 = 6;
const UDP: u8 = 17;
const SCTP: u8 = 132;

/// What a container's own table does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerRules {
    /// Services that the container can reach.
    pub services: Services,
    /// How clients of published ports come that are to be answered by the host that sent them.
    pub mesh: Option<Mesh>,
    /// The resolver's port on 127.0.0.11, for UDP and TCP; port 53 leads there.
    pub resolver: Option<u16>,
    /// What it takes from the ingress network, if it is on that.
    pub ingress: Option<Ingress>,
    /// How it answers clients of published ports whose address is in one of its own subnets.
    pub overlap: Option<Overlap>,
}

/// A container's device on the ingress network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ingress {
    /// Its name.
    pub device: String,
    /// The only ports that are reached by it: those that published ones lead to.
    pub targets: BTreeSet<(Protocol, u16)>,
}

/// The way back by a container's gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The device to the gateway.
    pub device: String,
    /// Packets with this mark are routed there.
    pub mark: u32,
    /// The container's addresses on overlay networks.
    pub addresses: Vec<Ipv4Net>,
}

/// A container's place on the network of published ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mesh {
    /// Its device there.
    pub device: String,
    /// The address that it answers datagrams with when it does not choose one: that of its way outside.
    pub datagrams: Option<Ipv4Addr>,
}

/// Whose clients members see: those that they can answer by the host that was asked. A server of datagrams over IPv6 has no
/// route to them, and so no answer.
const SEEN: [(Family, u8); 3] = [(Family::V4, TCP), (Family::V4, UDP), (Family::V6, TCP)];

/// Virtual addresses. Each new connection goes to one of their members; when there are none it is refused at once.
pub type Balanced = Shards<IpAddr, Bag<IpAddr>>;

/// What the host's table does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostRules {
    /// Bridges with their subnets: what comes from there gets the host's address when it leaves by another device, and
    /// what comes in by another device reaches published ports only.
    pub outside: Vec<(String, IpNet)>,
    /// This host's own devices on networks over hosts. Only what comes to a published port leaves by them.
    pub legs: Vec<Leg>,
    /// Ports of this host that lead to members.
    pub published: Vec<Published>,
    /// A UDP port between hosts, and the only device by which its packets come and go.
    pub sealed: Option<(u16, String)>,
    /// The host has overlay networks, and needs its table for that alone.
    pub has_overlays: bool,
    /// Who may send packets of overlay networks; anybody when this is not known.
    pub senders: Option<Senders>,
    /// Published ports whose members never see the client's address.
    pub hidden: BTreeSet<(Protocol, u16)>,
    /// Published ports that another program has at some IPv4 addresses, each with the addresses that are ours.
    pub shared: BTreeMap<(Protocol, u16), Vec<Ipv4Addr>>,
}

/// From whom a host takes VXLAN packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Senders {
    /// Their UDP port.
    pub port: u16,
    /// The ids of our networks on that port.
    pub vnis: BTreeSet<u32>,
    /// The addresses of the nodes.
    pub nodes: BTreeSet<IpAddr>,
}

/// This host's own device on a network over hosts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leg {
    /// Its name.
    pub device: String,
    /// Members there answer by the host that their client had asked, so that they may see the client.
    pub shows_clients: bool,
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// The protocol.
    pub protocol: Protocol,
    /// The port on each address of this host.
    pub port: u16,
    /// The only address of this host that has it, if it is one alone.
    pub address: Option<IpAddr>,
    /// Each new connection goes to one of them. When there are none, the port is the host's as if it were not published.
    pub members: Bag<SocketAddr>,
    /// The bridge to them. Unless it is one of [`HostRules::outside`], this host has to have an address on it, which members
    /// may see as their client's.
    pub device: String,
}

impl Published {
    /// What nobody else on the host may take.
    pub(crate) fn place(&self) -> (Protocol, SocketAddr) {
        let address = self.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        (self.protocol, SocketAddr::new(address, self.port))
    }
}

/// The rules are as they were.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    /// There is no way to the kernel's nftables.
    #[error("cannot talk to the kernel's nftables: {0}{hint}", hint = hint(.0))]
    Socket(#[from] io::Error),
    /// The kernel does not take a part, and so nothing.
    #[error("the kernel refuses the {what}: {error}{words}{hint}", hint = hint(.error))]
    Refused {
        /// The first part that it refuses.
        what: String,
        /// Why.
        error: io::Error,
        /// What else it says.
        words: String,
    },
    /// The kernel did not say whether it took the rules.
    #[error("the kernel's nftables did not answer: try again")]
    Silent,
    /// No device can have this name.
    #[error("{0:?} is no name of a network device: it has to have 1 to 15 bytes")]
    Device(String),
}

impl From<Errno> for NftError {
    fn from(error: Errno) -> NftError {
        NftError::Socket(error.into())
    }
}

fn hint(error: &io::Error) -> &'static str {
    match error.raw_os_error().map(Errno::from_raw) {
        Some(Errno::EPERM | Errno::EACCES) => "; this takes root with CAP_NET_ADMIN",
        Some(Errno::ENOENT | Errno::EOPNOTSUPP | Errno::EPROTONOSUPPORT | Errno::EAFNOSUPPORT) => {
            "; is a part of nftables missing in the kernel? It needs nf_tables, nft_ct, nft_nat, nft_masq, nft_numgen, \
             nft_fib_inet and nft_reject_inet"
        }
        _ => "",
    }
}

/// Our table of one network namespace.
#[derive(Debug, Default)]
pub struct Filter {
    /// What is in it, as far as that is known.
    table: Option<Table>,
    /// Kept, since closing it takes the kernel longer than a change does.
    socket: Option<Socket>,
    /// For a container, instead of `table`: the rules that are in it, as far as that is known.
    container: Option<ContainerRules>,
    /// Of the host's table.
    ports: Option<Ports>,
}

impl Filter {
    /// Makes it a container's table. To be called in the network namespace that it is of.
    pub fn follow_container(&mut self, rules: &ContainerRules) -> Result<(), NftError> {
        let new = container::table(rules)?;
        let old = self.container.take();
        self.table = old.as_ref().map(container::table).transpose()?;
        self.follow(TABLE, new)?;
        (self.table, self.container) = (None, Some(rules.clone()));
        Ok(())
    }

    /// Gives a container's table other services, by the batch that was prepared for all containers. Any thread may call it.
    /// False when that was not possible: then it takes [`Filter::follow_container`].
    pub(crate) fn update_services(&mut self, new: &Services) -> bool {
        let (Some(socket), Some(rules)) = (&self.socket, &mut self.container) else {
            return false;
        };
        let is_done = new.update_from(&rules.services).is_some_and(|update| {
            // The kernel takes all of a batch or nothing.
            update.is_empty() || exchange(socket, update).is_ok()
        });
        if is_done {
            rules.services = new.clone();
        }
        is_done
    }

    /// Makes it the host's table. To be called in the network namespace that it is of.
    pub fn follow_host(&mut self, rules: &HostRules) -> Result<(), NftError> {
        let ports = self.ports.get_or_insert_default();
        ports.follow(&rules.published);
        let table = host::table(rules, ports)?;
        self.follow(TABLE, table)
    }

    /// Makes it the table of a host's own networks. To be called in the network namespace that it is of.
    pub(crate) fn follow_local(&mut self, rules: &LocalRules) -> Result<(), NftError> {
        if rules.bridges.is_empty() {
            self.table = None;
            return exchange(&exchange::open()?, &batch::remove(LOCAL_TABLE));
        }
        self.follow(LOCAL_TABLE, local::table(rules)?)
    }

    /// Whether a program in the container has flushed the table that was written. May be called in any namespace.
    pub(crate) fn was_flushed(&self) -> bool {
        let (Some(_), Some(socket)) = (&self.container, &self.socket) else {
            return false;
        };
        let rules = foreign::rules(socket, batch::INET, TABLE, "output");
        rules.is_ok_and(|rules| rules.is_empty())
    }

    /// Its content is not what it was.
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
                    tracing::debug!(%error, "somebody else has changed the packet filter: it is written anew");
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

/// Makes datagrams that went to these members take part in the choice again, in the network namespace of the calling thread, and
/// clients whose connection was never answered. To be called when members are gone for good: a client that never changes its
/// port would send to them for ever, while open connections end by themselves.
pub fn forget(members: &[IpAddr]) -> Result<(), NftError> {
    flows::forget(members)
}

/// Lets datagrams to these ports of the calling thread's network namespace meet the rules again: they lead elsewhere now.
pub(crate) fn forget_ports(ports: &[u16]) -> Result<(), NftError> {
    flows::forget_ports(ports)
}

/// The same for datagrams that came while the ports led nowhere. Flows that have a member keep it.
pub(crate) fn forget_untranslated(ports: &[u16]) -> Result<(), NftError> {
    flows::forget_untranslated(ports)
}

/// Conntrack works in a namespace as long as a rule needs it. This one is always there, since without conntrack all
/// connections that were redirected would hang.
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

fn octets(address: &IpAddr) -> Vec<u8> {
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
