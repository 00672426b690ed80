//! Makes the host's own devices follow the plan.

use super::PlaneError;
use super::leg;
use super::outside;
use super::plan::{self, Plan, Remote, Segment};
use super::problems::Failed;
use crate::kernel::{
    Forwarding, KernelError, Kind, LAYER2_GROUP, Link, Links, Mac, Namespace, Neighbour, Vxlan,
    sysctl,
};
use crate::{Bag, Shards};
use futures_util::future::try_join_all;
use model::NetworkId;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;

/// What VXLAN adds to a packet: Ethernet 14, VXLAN 8, UDP 8, and the outer IP header.
const OVERHEAD_V4: u32 = 50;
const OVERHEAD_V6: u32 = 70;
/// The loopback device promises 65,536 bytes, one more than an IP packet can have.
const LARGEST_PACKET: u32 = 65_535;

/// The kernel gives no address of IPv6 to a device with smaller packets.
const LEAST_OF_V6: u32 = 1280;
/// With what VXLAN adds, as encrypted tunnels have to carry them.
pub(crate) const LEAST_OF_TUNNELS: u32 = LEAST_OF_V6 + OVERHEAD_V6;

/// Entries that are on their way to the kernel. The answers to all of them have to fit into a socket's buffer of 200 KiB, at
/// about 1 KiB each.
const AT_ONCE: usize = 64;

/// Our end of all tunnels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tunnels {
    pub(crate) address: IpAddr,
}

/// Neighbours that the kernel remembers, of all containers together: when to begin to forget some, when to hurry, and the
/// most. Its own limit of 1,024 is reached by some hundred containers; these are Docker's.
const NEIGHBOURS: [(&str, u32); 3] = [
    ("gc_thresh1", 8_192),
    ("gc_thresh2", 49_152),
    ("gc_thresh3", 65_536),
];

/// What holds for the whole host before the first bridge. `all` are its devices.
pub(crate) async fn prepare(
    host: &Namespace,
    all: &BTreeMap<String, Link>,
    plan: Option<&Plan>,
) -> Result<(), KernelError> {
    let segments = plan.iter().flat_map(|plan| plan.networks.values());
    let mut own = segments.flat_map(|segment| &segment.leg);
    let passes_v6 = own.any(|address| address.addr().is_ipv6());
    let is_others = |link: &Link| link.kind == Kind::Bridge && !is_ours(link);
    let has_others = all.values().any(is_others);
    let set = move || {
        // Bridged frames would pass the filter for routed packets, which knows nothing of containers' networks and
        // would change addresses a second time. Others may count on just that for bridges of their own.
        for family in ["iptables", "ip6tables", "arptables"] {
            if !has_others {
                sysctl::set_if_there(&format!("bridge/bridge-nf-call-{family}"), "0")?;
            }
        }
        for (limit, least) in NEIGHBOURS {
            sysctl::raise_if_there(&format!("ipv4/neigh/default/{limit}"), least)?;
        }
        if passes_v6 {
            sysctl::forward_v6()?;
        }
        sysctl::set("ipv4/ip_forward", "1")
    };
    host.run(set).await?
}

fn is_overlay(bridge: &Link) -> bool {
    bridge.name.starts_with(plan::BRIDGE) && bridge.mac.is_some_and(Mac::is_bridge)
}

fn is_ours(bridge: &Link) -> bool {
    is_overlay(bridge)
        || bridge.name == outside::BRIDGE
        || bridge.mac.is_some_and(Mac::is_local_bridge)
}

/// Gives the devices that are there the protection which new ones get when they are made: versions up to 0.2 gave none.
pub(crate) async fn protect_devices(links: &Links) -> Result<(), KernelError> {
    let all = links.all().await?;
    let bridges = all
        .values()
        .filter(|link| is_overlay(link) || link.name == outside::BRIDGE);
    let bridges: BTreeSet<u32> = bridges.map(|bridge| bridge.index).collect();
    for link in all.values().filter(|link| link.group != LAYER2_GROUP) {
        let is_layer2 =
            is_overlay(link) || link.bridge.is_some_and(|bridge| bridges.contains(&bridge));
        let is_leg = link.name.starts_with(plan::LEG) && link.mac.is_some_and(Mac::is_endpoint);
        if is_layer2
            || is_leg
            || [outside::BRIDGE, crate::secure::NAME].contains(&link.name.as_str())
        {
            links.ignore_routers(link).await?;
        }
        if is_layer2
            && let Err(error) = links.make_layer2(link).await
            && !error.is(libc::ENODEV)
        {
            return Err(error);
        }
    }
    Ok(())
}

/// The largest packet of the device that has the tunnels' address.
pub(crate) async fn underlay_mtu(
    links: &Links,
    all: &BTreeMap<String, Link>,
    tunnels: Tunnels,
) -> Result<u32, PlaneError> {
    let addresses = links.addresses().await?;
    let mut owners = addresses
        .iter()
        .filter(|owned| owned.address.addr() == tunnels.address);
    let device = owners.next().map(|owned| owned.device);
    let device = all.values().find(|link| Some(link.index) == device);
    let device = device.ok_or(PlaneError::NoTunnelAddress)?;
    Ok(device.mtu.min(LARGEST_PACKET))
}

/// How much fits into a packet between containers.
pub(crate) fn inner_mtu(underlay: u32, tunnels: Tunnels) -> u32 {
    let overhead = if tunnels.address.is_ipv4() {
        OVERHEAD_V4
    } else {
        OVERHEAD_V6
    };
    underlay.saturating_sub(overhead)
}

/// What this host's containers are attached to.
pub(crate) struct Attached<'a> {
    /// They stay though the plan has them no more.
    pub(crate) networks: BTreeSet<&'a NetworkId>,
    /// They are here, even if the plan still has them elsewhere.
    pub(crate) macs: BTreeSet<Mac>,
}

/// Makes what is missing, changes what differs, removes what nobody needs. A network that fails holds up no other one; the
/// first failure is the answer. `tunnels` are the plain ones, or those of encrypted networks; `written` is what this wrote last
/// of where tasks are, if nobody else may have changed it.
pub(crate) async fn follow(
    links: &Links,
    host: &Namespace,
    plan: &Plan,
    mut tunnels: impl FnMut(bool) -> Result<Tunnels, PlaneError>,
    attached: &Attached<'_>,
    written: &mut Option<Tables>,
    failed: &mut Failed,
) -> Result<(), PlaneError> {
    let last = written.take();
    let all = links.known().await?;
    let mut failure = None;
    let mut note = |error: PlaneError| {
        tracing::warn!(
            error = &error as &dyn Error,
            "a network is not as it should be"
        );
        failure.get_or_insert(error);
    };
    remove_strays(links, &all, plan, &attached.networks, &mut note).await;
    let mut want = Tables::default();
    for encrypted in [false, true] {
        let networks = plan.networks.iter();
        let networks = networks.filter(|(_, segment)| segment.encrypted == encrypted);
        let networks: Vec<(&NetworkId, &Arc<Segment>)> = networks.collect();
        if networks.is_empty() {
            continue;
        }
        let way = match tunnels(encrypted) {
            Ok(tunnels) => underlay_mtu(links, &all, tunnels)
                .await
                .map(|mtu| (tunnels, mtu)),
            Err(error) => Err(error),
        };
        let (tunnels, underlay) = match way {
            Ok(way) => way,
            Err(error) => {
                networks.iter().for_each(|(id, _)| failed.note(id, &error));
                note(error);
                continue;
            }
        };
        let mtu = inner_mtu(underlay, tunnels);
        for (network, segment) in networks {
            // More than fits into the tunnels would be lost.
            let mut mtu = segment.mtu.map_or(mtu, |asked| asked.min(mtu));
            // The kernel sends what is too large for the wire in pieces, but not over IPv6.
            if segment.has_v6 && (tunnels.address.is_ipv4() || encrypted) {
                mtu = mtu.max(LEAST_OF_V6);
            }
            let devices = match devices(links, &all, network, segment, tunnels, mtu).await {
                Ok(devices) => devices,
                Err(error) => {
                    let error = match error.is(libc::EEXIST) || error.is(libc::EADDRINUSE) {
                        true => PlaneError::TunnelTaken(error),
                        false => error.into(),
                    };
                    failed.note(network, &error);
                    note(error);
                    continue;
                }
            };
            let leg = leg::follow(links, host, &all, network, segment, &devices.bridge);
            let leg = leg.await.unwrap_or_else(|error| {
                let error = PlaneError::from(error);
                failed.note(network, &error);
                note(error);
                None
            });
            let table = Table::new(
                (devices.bridge.index, devices.tunnel),
                leg,
                segment,
                &attached.macs,
            );
            want.0.insert(network.clone(), table);
        }
    }
    if !want.0.is_empty()
        && let Err(error) = want.write(links, last).await
    {
        note(error.into());
    }
    // What was left out may still have entries.
    *written = failure.is_none().then_some(want);
    failure.map_or(Ok(()), Err)
}

async fn remove_strays(
    links: &Links,
    all: &BTreeMap<String, Link>,
    plan: &Plan,
    keep: &BTreeSet<&NetworkId>,
    note: &mut impl FnMut(PlaneError),
) {
    let wanted = plan.networks.keys().chain(keep.iter().copied());
    let wanted: BTreeSet<String> = wanted
        .map(|network| plan::short(network.as_str()))
        .collect();
    let stray = |link: &&Link| {
        let of = match &link.kind {
            Kind::Bridge if link.mac.is_some_and(Mac::is_bridge) => {
                link.name.strip_prefix(plan::BRIDGE)
            }
            Kind::Vxlan { .. } => link.name.strip_prefix(plan::TUNNEL),
            // Hosts' own cables have addresses like containers; other people's devices have others.
            Kind::Veth if link.mac.is_some_and(Mac::is_endpoint) => {
                link.name.strip_prefix(plan::LEG)
            }
            _ => None,
        };
        of.is_some_and(|network| !wanted.contains(network))
    };
    for link in all.values().filter(stray) {
        if let Err(error) = links.delete(link).await {
            note(error.into());
        }
    }
}

/// The bridge and the tunnels' device of a network.
struct Devices {
    bridge: Link,
    tunnel: u32,
}

async fn devices(
    links: &Links,
    all: &BTreeMap<String, Link>,
    network: &NetworkId,
    segment: &Segment,
    tunnels: Tunnels,
    mtu: u32,
) -> Result<Devices, KernelError> {
    let name = plan::bridge(network);
    let mac = Mac::of_bridge(segment.vni);
    let bridge = match all.get(&name) {
        Some(bridge) if bridge.mac == Some(mac) => bridge.clone(),
        other => {
            if let Some(other) = other {
                links.delete(other).await?;
            }
            links.make_bridge(&name, mac).await?;
            links.named(&name).await?
        }
    };
    if bridge.group != LAYER2_GROUP {
        links.make_layer2(&bridge).await?;
    }
    let name = plan::tunnel(network);
    let kind = Kind::Vxlan {
        vni: segment.vni,
        local: Some(tunnels.address),
        port: segment.port,
    };
    let tunnel = match all.get(&name) {
        Some(tunnel) if tunnel.kind == kind => tunnel.clone(),
        other => {
            if let Some(other) = other {
                links.delete(other).await?;
            }
            let vxlan = Vxlan {
                name: &name,
                vni: segment.vni,
                local: tunnels.address,
                port: segment.port,
                mtu,
            };
            links.make_vxlan(&vxlan, bridge.index).await?;
            links.named(&name).await?
        }
    };
    if tunnel.bridge != Some(bridge.index) {
        links.set_bridge(&tunnel, bridge.index).await?;
    }
    for link in [&tunnel, &bridge] {
        if link.mtu != mtu {
            links.set_mtu(link, mtu).await?;
        }
    }
    if !tunnel.up || tunnel.bridge != Some(bridge.index) {
        links.quieten_tunnel(&tunnel).await?;
        links.switch_on_silently(&tunnel).await?;
    }
    if !bridge.up {
        links.switch_on_silently(&bridge).await?;
    }
    Ok(Devices {
        bridge: Link { mtu, ..bridge },
        tunnel: tunnel.index,
    })
}

/// Where the tasks of other hosts are, for all networks.
#[derive(Default)]
pub(crate) struct Tables(BTreeMap<NetworkId, Table>);

struct Table {
    bridge: u32,
    tunnel: u32,
    remote: Shards<Mac, Remote>,
    /// The host's own device on the network, and the tasks to which it has routes by it.
    leg: Option<Link>,
    targets: Bag<IpAddr>,
}

impl Table {
    fn new(
        (bridge, tunnel): (u32, u32),
        leg: Option<Link>,
        segment: &Segment,
        attached: &BTreeSet<Mac>,
    ) -> Table {
        let mut remote = segment.remote.clone();
        attached.iter().for_each(|here| remote.remove(here));
        Table {
            bridge,
            tunnel,
            remote,
            leg,
            targets: segment.targets.clone(),
        }
    }

    /// Leaves the host routes to the tasks, and to nobody else there.
    async fn route(&self, links: &Links, last: Option<&Table>) -> Result<(), KernelError> {
        let Some(leg) = &self.leg else {
            return Ok(());
        };
        let last = last.filter(|last| last.leg.as_ref().is_some_and(|l| l.index == leg.index));
        let there = match last {
            Some(last) => last.targets.clone(),
            None => links.ways_by(leg).await?.into_iter().collect(),
        };
        let (new, old) = self.targets.since(&there);
        let new: Vec<_> = new
            .into_iter()
            .map(|new| links.add_way(leg, *new))
            .collect();
        together(new.into_iter()).await?;
        for old in old {
            links.remove_way(leg, *old).await?;
        }
        Ok(())
    }
}

/// What the kernel has of some tasks.
#[derive(Default)]
struct Entries {
    neighbours: BTreeSet<Neighbour>,
    forwarding: BTreeSet<Forwarding>,
}

impl Tables {
    /// Writes what differs in a plan that needs the same devices, without a look at the kernel.
    pub(crate) async fn update(
        self,
        links: &Links,
        plan: &Plan,
        attached: &BTreeSet<Mac>,
    ) -> Result<Tables, KernelError> {
        let new = self.0.iter().filter_map(|(network, old)| {
            let segment = plan.networks.get(network)?;
            let new = Table::new((old.bridge, old.tunnel), old.leg.clone(), segment, attached);
            Some((network.clone(), new))
        });
        let new = Tables(new.collect());
        new.write(links, Some(self)).await?;
        Ok(new)
    }

    /// Writes what differs from the last ones, or from what there is. What is new comes first: an entry replaces the one that it
    /// contradicts.
    async fn write(&self, links: &Links, last: Option<Tables>) -> Result<(), KernelError> {
        for (network, table) in &self.0 {
            let last = last.as_ref().and_then(|last| last.0.get(network));
            table.route(links, last).await?;
        }
        let (mut old, mut new) = (Entries::default(), Entries::default());
        match last {
            Some(last) => {
                let none = Shards::default();
                for (network, table) in &self.0 {
                    let last = last.0.get(network);
                    // New devices have nothing.
                    let last = last
                        .filter(|last| (last.bridge, last.tunnel) == (table.bridge, table.tunnel));
                    let last = last.map_or(&none, |last| &last.remote);
                    for change in table.remote.since(last) {
                        old.add(table, *change.key, change.old);
                        new.add(table, *change.key, change.new);
                    }
                }
            }
            None => {
                let devices = self.0.values().flat_map(|t| [t.bridge, t.tunnel]);
                let devices: BTreeSet<u32> = devices.collect();
                let neighbours = links.neighbours().await?.into_iter();
                old.neighbours = neighbours.filter(|n| devices.contains(&n.device)).collect();
                let forwarding = links.forwarding().await?.into_iter();
                old.forwarding = forwarding.filter(|f| devices.contains(&f.device)).collect();
                for table in self.0.values() {
                    for (mac, remote) in table.remote.iter() {
                        new.add(table, *mac, Some(remote));
                    }
                }
            }
        }
        let put = new.forwarding.difference(&old.forwarding).copied();
        together(put.map(|new| links.put_forwarding(new))).await?;
        let put = new.neighbours.difference(&old.neighbours).copied();
        together(put.map(|new| links.put_neighbour(new))).await?;
        for old in old.neighbours.difference(&new.neighbours) {
            gone(links.remove_neighbour(*old).await)?;
        }
        for old in old.forwarding.difference(&new.forwarding) {
            gone(links.remove_forwarding(*old).await)?;
        }
        Ok(())
    }
}

impl Entries {
    fn add(&mut self, table: &Table, mac: Mac, remote: Option<&Remote>) {
        let Some(remote) = remote else {
            return;
        };
        let neighbour = |address: &IpAddr| Neighbour {
            device: table.bridge,
            address: *address,
            mac,
        };
        self.neighbours
            .extend(remote.addresses.iter().map(neighbour));
        // The bridge has to know the port, the port the host.
        let device = table.tunnel;
        let forwarding = [None, Some(remote.host)].map(|host| Forwarding { device, mac, host });
        self.forwarding.extend(forwarding);
    }
}

/// Does not wait for an answer before the next question.
async fn together(
    writes: impl Iterator<Item = impl Future<Output = Result<(), KernelError>>>,
) -> Result<(), KernelError> {
    let mut writes = writes.peekable();
    while writes.peek().is_some() {
        try_join_all(writes.by_ref().take(AT_ONCE)).await?;
    }
    Ok(())
}

/// An entry that was replaced is gone before it is removed.
fn gone(removed: Result<(), KernelError>) -> Result<(), KernelError> {
    match removed {
        Err(error) if error.is(libc::ENOENT) => Ok(()),
        removed => removed,
    }
}
