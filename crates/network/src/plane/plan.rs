//! What should be there.

use super::ports::Opening;
use crate::dns::Names;
use crate::kernel::{Mac, WayBack};
use crate::nft::Balanced;
use crate::secure::Peers;
use crate::{Bag, Shards};
use ipnet::IpNet;
use model::{NetworkId, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// How much of a network's id is in the names of its devices, which have 15 characters.
const ID_IN_NAMES: usize = 10;
/// All networks of this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Each stays the same one as long as nothing on its network changes.
    pub(crate) networks: BTreeMap<NetworkId, Arc<Segment>>,
    /// What encrypted networks need, if there are any.
    pub(crate) secure: Option<SecurePlan>,
}

/// Tunnels of this host in which nobody reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecurePlan {
    /// The UDP port of the tunnels on all hosts.
    pub(crate) port: u16,
    /// The UDP port of encrypted networks inside of the tunnels, at which nothing may come in by another way.
    pub(crate) inside: u16,
    pub(crate) peers: Peers,
}

/// One network as this host sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) vni: u32,
    /// Its packets are in encrypted tunnels.
    pub(crate) encrypted: bool,
    /// Where other hosts take its packets.
    pub(crate) port: u16,
    /// Packets of it are no larger.
    pub(crate) mtu: Option<u32>,
    /// It has a subnet of IPv6.
    pub(crate) has_v6: bool,
    /// All addresses of tasks.
    pub(crate) members: Bag<IpAddr>,
    /// Tasks on other hosts.
    pub(crate) remote: Shards<Mac, Remote>,
    /// Tasks that the host has to reach for published ports.
    pub(crate) targets: Bag<IpAddr>,
    /// The addresses that the host itself has there.
    pub(crate) leg: Vec<IpNet>,
    /// How tasks answer clients of published ports that they see: by the host that was asked.
    pub(crate) gates: BTreeSet<WayBack>,
    pub(crate) services: Balanced,
    pub(crate) names: Arc<Names>,
    /// Ports that hosts publish, by service.
    pub(crate) openings: BTreeMap<ServiceId, Vec<Opening>>,
    pub(super) secure: Option<SecurePlan>,
}

/// A task on another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) host: IpAddr,
}

/// The bridge of a network.
pub(crate) fn bridge(network: &NetworkId) -> String {
    format!("{BRIDGE}{}", short(network.as_str()))
}

/// The device of a network's tunnels.
pub(crate) fn tunnel(network: &NetworkId) -> String {
    format!("{TUNNEL}{}", short(network.as_str()))
}

/// The host's end of its own cable to a network.
pub(crate) fn leg(network: &NetworkId) -> String {
    format!("{LEG}{}", short(network.as_str()))
}

/// The other end of that cable, a port of the bridge.
pub(crate) fn leg_port(network: &NetworkId) -> String {
    format!("{LEG_PORT}{}", short(network.as_str()))
}

/// How names of hosts' own cables begin.
pub(crate) const LEG: &str = "sh";
const LEG_PORT: &str = "sp";
/// How names of bridges begin.
pub(crate) const BRIDGE: &str = "sb";
/// How names of tunnels begin.
pub(crate) const TUNNEL: &str = "sv";

/// What devices carry of an id.
pub(crate) fn short(id: &str) -> String {
    id.chars().take(ID_IN_NAMES).collect()
}

impl Segment {
    /// Tasks there see the clients that this host passes on to them.
    pub(crate) fn shows_clients(&self) -> bool {
        let mut own = self.leg.iter().map(IpNet::addr);
        own.any(|own| self.gates.iter().any(|gate| gate.host == own))
    }
}

impl Plan {
    /// Ports that hosts publish.
    pub(crate) fn openings(&self) -> impl Iterator<Item = &Opening> {
        let networks = self.networks.values();
        networks.flat_map(|segment| segment.openings.values().flatten())
    }

    /// Both need the same devices and tunnels: at most members and services differ.
    pub(crate) fn has_devices_of(&self, other: &Plan) -> bool {
        let devices = |s: &Segment| (s.vni, s.encrypted, s.port, s.mtu, s.has_v6, s.leg.clone());
        let mut both = self.networks.values().zip(other.networks.values());
        self.secure == other.secure
            && self.networks.keys().eq(other.networks.keys())
            && both.all(|(a, b)| Arc::ptr_eq(a, b) || devices(a) == devices(b))
    }

    /// The members that this plan had and `new` has not, by network.
    pub(crate) fn gone(&self, new: &Plan) -> BTreeMap<NetworkId, Vec<IpAddr>> {
        let gone = self.networks.iter().map(|(id, old)| {
            let none = Bag::default();
            let new = new.networks.get(id).map_or(&none, |new| &new.members);
            let (_, gone) = new.since(&old.members);
            (id.clone(), gone.into_iter().copied().collect())
        });
        gone.filter(|(_, gone): &(_, Vec<IpAddr>)| !gone.is_empty())
            .collect()
    }
}
