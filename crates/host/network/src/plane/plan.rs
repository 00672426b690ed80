//! The desired state of this host's overlay networks.

use super::ports::PublishedPort;
use crate::dns::Names;
use crate::kernel::{Mac, ReturnRoute};
use crate::local::Overlay;
use crate::nft::Balanced;
use crate::queue::{Destination, Gaps};
use crate::secure::Peers;
use crate::{Bag, Shards};
use ipnet::IpNet;
use model::encryption::Encryption;
use model::{NetworkId, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// The number of ID characters in a device name, which is limited to 15 characters.
const ID_IN_NAMES: usize = 10;
/// The desired state of all overlay networks on this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HostPlan {
    /// Each `Arc` stays the same as long as nothing on its network changes.
    pub(crate) networks: BTreeMap<NetworkId, Arc<Segment>>,
    /// What encrypted networks need, if there are any.
    pub(crate) secure: Option<SecurePlan>,
}

/// The desired state of this host's encrypted tunnels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SecurePlan {
    /// The UDP port of the tunnels on all hosts.
    pub(crate) port: u16,
    /// The VXLAN port of encrypted networks inside the tunnels. It must not accept packets from any other device.
    pub(crate) inside: u16,
    pub(crate) peers: Peers,
}

/// One network as this host sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Segment {
    pub(crate) vni: u32,
    /// Whether its packets use the encrypted tunnels.
    pub(crate) encrypted: bool,
    /// How far the swarm's encryption has changed it.
    pub(crate) stage: Encryption,
    /// The UDP port of its spare VXLAN device, which only receives, while the encryption is switched.
    pub(crate) spare_port: Option<u16>,
    /// The UDP port on which other hosts receive its packets.
    pub(crate) port: u16,
    /// The configured MTU, if any.
    pub(crate) mtu: Option<u32>,
    /// Whether it has an IPv6 subnet.
    pub(crate) has_v6: bool,
    /// All addresses of tasks.
    pub(crate) members: Bag<IpAddr>,
    /// Tasks on other hosts.
    pub(crate) remote: Shards<Mac, Remote>,
    /// Tasks that the host has to reach for published ports and routes.
    pub(crate) targets: Bag<IpAddr>,
    /// The host endpoint's addresses.
    pub(crate) host_endpoint: Vec<IpNet>,
    /// The return routes by which tasks reply to clients of published ports, through the forwarding host.
    pub(crate) return_routes: BTreeSet<ReturnRoute>,
    pub(crate) services: Balanced,
    /// The virtual IPs whose service expects a task, and has none that serves.
    pub(crate) awaited: BTreeSet<IpAddr>,
    pub(crate) names: Arc<Names>,
    /// Ports that hosts publish, by service.
    pub(crate) openings: BTreeMap<ServiceId, Vec<PublishedPort>>,
    pub(super) secure: Option<SecurePlan>,
}

/// A task on another host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) host: IpAddr,
    /// Its host in the spare tunnels.
    pub(crate) spare_host: Option<IpAddr>,
}

/// The bridge of a network.
pub(crate) fn bridge(network: &NetworkId) -> String {
    format!("{BRIDGE}{}", short(network.as_str()))
}

/// The name of a network's VXLAN device.
pub(crate) fn tunnel(network: &NetworkId) -> String {
    format!("{TUNNEL}{}", short(network.as_str()))
}

/// The name of the host's end of the host endpoint's veth pair.
pub(crate) fn host_endpoint(network: &NetworkId) -> String {
    format!("{HOST_ENDPOINT}{}", short(network.as_str()))
}

/// The name of the other end, which is a port of the bridge.
pub(crate) fn host_endpoint_port(network: &NetworkId) -> String {
    format!("{HOST_ENDPOINT_PORT}{}", short(network.as_str()))
}

/// The name prefixes of the host endpoint's devices.
pub(crate) const HOST_ENDPOINT: &str = "sh";
const HOST_ENDPOINT_PORT: &str = "sp";
/// The name prefix of bridges.
pub(crate) const BRIDGE: &str = "sb";
/// The name prefix of VXLAN devices.
pub(crate) const TUNNEL: &str = "sv";
/// That of those which the swarm encrypts. Both exist during a switch.
pub(crate) const ENCRYPTED_TUNNEL: &str = "sw";

/// The part of an ID that is used in device names.
pub(crate) fn short(id: &str) -> String {
    id.chars().take(ID_IN_NAMES).collect()
}

impl Segment {
    fn device(&self, network: &NetworkId, encrypted: bool) -> String {
        match encrypted && self.stage != Encryption::Off {
            true => format!("{ENCRYPTED_TUNNEL}{}", short(network.as_str())),
            false => tunnel(network),
        }
    }

    /// The name of the VXLAN device that sends.
    pub(crate) fn tunnel(&self, network: &NetworkId) -> String {
        self.device(network, self.encrypted)
    }

    /// The name and the port of the spare one.
    pub(crate) fn spare(&self, network: &NetworkId) -> Option<(String, u16)> {
        Some((self.device(network, !self.encrypted), self.spare_port?))
    }

    /// The virtual IPs whose connections wait.
    pub(crate) fn gaps(&self) -> Gaps {
        let gap = |address: &IpAddr| {
            let starting = self.services.get(address).into_iter().flat_map(Bag::iter);
            (Destination::Address(*address), starting.copied().collect())
        };
        self.awaited.iter().map(gap).collect()
    }

    /// What standalone containers see of it.
    pub(crate) fn overlay(&self) -> Overlay {
        Overlay {
            names: Arc::clone(&self.names),
            services: self.services.clone(),
            gaps: self.gaps(),
            stage: self.stage,
        }
    }

    /// Whether tasks on this network see the addresses of the clients that this host forwards.
    pub(crate) fn shows_clients(&self) -> bool {
        let mut own = self.host_endpoint.iter().map(IpNet::addr);
        own.any(|own| self.return_routes.iter().any(|route| route.host == own))
    }
}

impl HostPlan {
    /// Ports that hosts publish.
    pub(crate) fn openings(&self) -> impl Iterator<Item = &PublishedPort> {
        let networks = self.networks.values();
        networks.flat_map(|segment| segment.openings.values().flatten())
    }

    /// Whether both plans need the same devices and tunnels, so that at most members and services differ.
    pub(crate) fn has_devices_of(&self, other: &HostPlan) -> bool {
        let devices = |s: &Segment| {
            (
                s.vni,
                s.encrypted,
                s.stage,
                s.port,
                s.mtu,
                s.has_v6,
                s.host_endpoint.clone(),
            )
        };
        let mut both = self.networks.values().zip(other.networks.values());
        self.secure == other.secure
            && self.networks.keys().eq(other.networks.keys())
            && both.all(|(a, b)| Arc::ptr_eq(a, b) || devices(a) == devices(b))
    }

    /// The members that are in this plan but not in `new`, by network.
    pub(crate) fn gone(&self, new: &HostPlan) -> BTreeMap<NetworkId, Vec<IpAddr>> {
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
