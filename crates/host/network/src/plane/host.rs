//! Reconciles the host's devices with the plan.

use super::PlaneError;
use super::host_endpoint;
use super::outside;
use super::plan::{self, HostPlan, Remote, Segment};
use super::problems::Failed;
use crate::kernel::{
    Forwarding, KernelError, Kind, LAYER2_GROUP, Link, Links, Mac, Namespace, Neighbour, Vxlan,
    sysctl,
};
use crate::{Bag, Shards};
use futures_util::future::try_join_all;
use model::NetworkId;
use model::encryption::Encryption;
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;

/// What VXLAN adds to a packet: Ethernet 14, VXLAN 8, UDP 8, and the outer IP header.
const OVERHEAD_V4: u32 = 50;
const OVERHEAD_V6: u32 = 70;
/// The loopback device has an MTU of 65,536 bytes, one more than the largest IP packet.
const LARGEST_PACKET: u32 = 65_535;

/// The kernel assigns no IPv6 address to a device with a smaller MTU.
const LEAST_OF_V6: u32 = 1280;
/// The minimum MTU of encrypted tunnels: the IPv6 minimum plus the VXLAN overhead.
pub(crate) const LEAST_OF_TUNNELS: u32 = LEAST_OF_V6 + OVERHEAD_V6;

/// The maximum number of concurrent netlink requests. Their replies, at about 1 KiB each, must fit in a socket buffer
/// of 200 KiB.
const AT_ONCE: usize = 64;

/// Our end of all tunnels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tunnels {
    pub(crate) address: IpAddr,
}

/// The neighbour table's garbage collection thresholds, shared by all containers: start, soft limit and hard limit. A
/// few hundred containers reach the kernel's default limit of 1,024. These values are Docker's.
const NEIGHBOURS: [(&str, u32); 3] = [
    ("gc_thresh1", 8_192),
    ("gc_thresh2", 49_152),
    ("gc_thresh3", 65_536),
];

/// Applies the host-wide settings that must precede the first bridge. `all` has the host's devices.
pub(crate) async fn prepare(
    host: &Namespace,
    all: &BTreeMap<String, Link>,
    plan: Option<&HostPlan>,
) -> Result<(), KernelError> {
    let segments = plan.iter().flat_map(|plan| plan.networks.values());
    let mut own = segments.flat_map(|segment| &segment.host_endpoint);
    let passes_v6 = own.any(|address| address.addr().is_ipv6());
    let is_others = |link: &Link| link.kind == Kind::Bridge && !is_ours(link);
    let has_others = all.values().any(is_others);
    let set = move || {
        // Bridged frames would pass the hooks for routed packets, which know nothing of container networks and would
        // apply NAT a second time. But other software may rely on this for its own bridges.
        for family in ["iptables", "ip6tables", "arptables"] {
            if !has_others {
                sysctl::set_if_exists(&format!("bridge/bridge-nf-call-{family}"), "0")?;
            }
        }
        for (limit, least) in NEIGHBOURS {
            sysctl::raise_if_exists(&format!("ipv4/neigh/default/{limit}"), least)?;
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

/// Gives existing devices the protection that new ones get when they are created. Versions up to 0.2 gave none.
pub(crate) async fn protect_devices(links: &Links) -> Result<(), KernelError> {
    let all = links.all().await?;
    let bridges = all
        .values()
        .filter(|link| is_overlay(link) || link.name == outside::BRIDGE);
    let bridges: BTreeSet<u32> = bridges.map(|bridge| bridge.index).collect();
    for link in all.values().filter(|link| link.group != LAYER2_GROUP) {
        let is_layer2 =
            is_overlay(link) || link.bridge.is_some_and(|bridge| bridges.contains(&bridge));
        let is_host_endpoint =
            link.name.starts_with(plan::HOST_ENDPOINT) && link.mac.is_some_and(Mac::is_endpoint);
        if is_layer2
            || is_host_endpoint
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

/// The MTU of the device that has the local tunnel address.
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

/// The MTU between containers.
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
    /// These networks are kept even if they are no longer in the plan.
    pub(crate) networks: BTreeSet<&'a NetworkId>,
    /// These endpoints are local, even if the plan still has them on another host.
    pub(crate) macs: BTreeSet<Mac>,
}

/// Creates missing devices, updates those that differ and removes unused ones. A failing network does not block the
/// others; the first failure is returned. `ends` returns the plain or the encrypted tunnels. `written` has the task
/// locations last written, unless something else may have changed them.
pub(crate) async fn follow(
    links: &Links,
    host: &Namespace,
    plan: &HostPlan,
    mut ends: impl FnMut(bool) -> Result<Tunnels, PlaneError>,
    attached: &Attached<'_>,
    written: &mut Option<Tables>,
    failed: &mut Failed,
) -> Result<(), PlaneError> {
    let last = written.take();
    let all = links.known().await?;
    let mut failure = None;
    let mut note = |error: PlaneError| {
        tracing::warn!(error = &error as &dyn Error, "cannot configure a network");
        failure.get_or_insert(error);
    };
    remove_unused(links, &all, plan, &attached.networks, &mut note).await;
    let mut want = Tables::default();
    // Packets must fit both kinds of tunnels from the first stage on, and without fragments.
    let mut encrypted_mtu = None;
    if plan.secure.is_some()
        && let Ok(plain) = ends(false)
        && let Ok(underlay) = underlay_mtu(links, &all, plain).await
    {
        encrypted_mtu = Some(underlay.saturating_sub(crate::secure::OVERHEAD + OVERHEAD_V6));
    }
    for encrypted in [false, true] {
        let networks = plan.networks.iter();
        let networks = networks.filter(|(_, segment)| segment.encrypted == encrypted);
        let networks: Vec<(&NetworkId, &Arc<Segment>)> = networks.collect();
        if networks.is_empty() {
            continue;
        }
        let found = match ends(encrypted) {
            Ok(tunnels) => underlay_mtu(links, &all, tunnels)
                .await
                .map(|mtu| (tunnels, mtu)),
            Err(error) => Err(error),
        };
        let (tunnels, underlay) = match found {
            Ok(found) => found,
            Err(error) => {
                networks.iter().for_each(|(id, _)| failed.note(id, &error));
                note(error);
                continue;
            }
        };
        for (network, segment) in networks {
            let mtu = match segment.stage {
                Encryption::Off => None,
                _ => encrypted_mtu,
            }
            .unwrap_or(inner_mtu(underlay, tunnels));
            // Packets larger than the tunnel's MTU would be lost.
            let mut mtu = segment.mtu.map_or(mtu, |asked| asked.min(mtu));
            // The kernel fragments packets that are too large for the underlay, but not over IPv6.
            if segment.has_v6
                && (tunnels.address.is_ipv4() || encrypted || segment.stage.is_switching())
            {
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
            let host_endpoint =
                host_endpoint::follow(links, host, &all, network, segment, &devices.bridge);
            let host_endpoint = host_endpoint.await.unwrap_or_else(|error| {
                let error = PlaneError::from(error);
                failed.note(network, &error);
                note(error);
                None
            });
            let spare = async {
                let Some((name, port)) = segment.spare(network) else {
                    return Ok(None);
                };
                let wanted = Vxlan {
                    name: &name,
                    vni: segment.vni,
                    local: ends(!encrypted)?.address,
                    port,
                    mtu,
                };
                Ok(Some(
                    vxlan(links, &all, &wanted, &devices.bridge, true).await?,
                ))
            };
            let spare = spare.await.map_err(&mut note).ok().flatten();
            let table = Table::new(
                (devices.bridge.index, devices.tunnel, spare),
                host_endpoint,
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
    // A network that was skipped may still have entries.
    *written = failure.is_none().then_some(want);
    failure.map_or(Ok(()), Err)
}

async fn remove_unused(
    links: &Links,
    all: &BTreeMap<String, Link>,
    plan: &HostPlan,
    keep: &BTreeSet<&NetworkId>,
    note: &mut impl FnMut(PlaneError),
) {
    let wanted = plan.networks.keys().chain(keep.iter().copied());
    let wanted: BTreeSet<String> = wanted
        .map(|network| plan::short(network.as_str()))
        .collect();
    let planned = BTreeMap::from_iter(
        plan.networks
            .iter()
            .map(|it| (plan::short(it.0.as_str()), it)),
    );
    let stray = |link: &&Link| {
        let of = match &link.kind {
            Kind::Bridge if link.mac.is_some_and(Mac::is_bridge) => {
                link.name.strip_prefix(plan::BRIDGE)
            }
            Kind::Vxlan { .. } => {
                let of = [plan::TUNNEL, plan::ENCRYPTED_TUNNEL]
                    .into_iter()
                    .find_map(|it| link.name.strip_prefix(it));
                if let Some((id, segment)) = of.and_then(|it| planned.get(it)) {
                    return link.name != segment.tunnel(id)
                        && segment.spare(id).is_none_or(|it| it.0 != link.name);
                }
                of
            }
            // Host endpoints have MAC addresses like containers do; third-party devices do not.
            Kind::Veth if link.mac.is_some_and(Mac::is_endpoint) => {
                link.name.strip_prefix(plan::HOST_ENDPOINT)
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

/// The bridge and the VXLAN device of a network.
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
    let wanted = Vxlan {
        name: &segment.tunnel(network),
        vni: segment.vni,
        local: tunnels.address,
        port: segment.port,
        mtu,
    };
    let tunnel = vxlan(links, all, &wanted, &bridge, segment.spare_port.is_some()).await?;
    if bridge.mtu != mtu {
        links.set_mtu(&bridge, mtu).await?;
    }
    if !bridge.up {
        links.bring_up_silently(&bridge).await?;
    }
    Ok(Devices {
        bridge: Link { mtu, ..bridge },
        tunnel,
    })
}

/// Makes a VXLAN device a port of `bridge`, and returns its index.
async fn vxlan(
    links: &Links,
    all: &BTreeMap<String, Link>,
    wanted: &Vxlan<'_>,
    bridge: &Link,
    is_one_of_two: bool,
) -> Result<u32, KernelError> {
    let kind = Kind::Vxlan {
        vni: wanted.vni,
        local: Some(wanted.local),
        port: wanted.port,
    };
    let tunnel = match all.get(wanted.name) {
        Some(tunnel) if tunnel.kind == kind => tunnel.clone(),
        other => {
            if let Some(other) = other {
                links.delete(other).await?;
            }
            links.make_vxlan(wanted, bridge.index).await?;
            links.named(wanted.name).await?
        }
    };
    if tunnel.bridge != Some(bridge.index) {
        links.set_bridge(&tunnel, bridge.index).await?;
    }
    if tunnel.mtu != wanted.mtu {
        links.set_mtu(&tunnel, wanted.mtu).await?;
    }
    // A frame for a task that has moved would otherwise circle between two hosts.
    if is_one_of_two && !tunnel.isolated {
        links.isolate_port(&tunnel).await?;
    }
    if !tunnel.up || tunnel.bridge != Some(bridge.index) {
        links.disable_flooding(&tunnel).await?;
        links.bring_up_silently(&tunnel).await?;
    }
    Ok(tunnel.index)
}

/// The locations of remote tasks, for all networks.
#[derive(Default)]
pub(crate) struct Tables(BTreeMap<NetworkId, Table>);

struct Table {
    bridge: u32,
    tunnel: u32,
    spare: Option<u32>,
    remote: Shards<Mac, Remote>,
    /// The host endpoint's device, and the tasks to which the host has routes through it.
    host_endpoint: Option<Link>,
    targets: Bag<IpAddr>,
}

impl Table {
    fn new(
        (bridge, tunnel, spare): (u32, u32, Option<u32>),
        host_endpoint: Option<Link>,
        segment: &Segment,
        attached: &BTreeSet<Mac>,
    ) -> Table {
        let mut remote = segment.remote.clone();
        attached.iter().for_each(|here| remote.remove(here));
        Table {
            bridge,
            tunnel,
            spare,
            remote,
            host_endpoint,
            targets: segment.targets.clone(),
        }
    }

    /// Adds host routes to the target tasks, and removes all other routes on the host endpoint.
    async fn route(&self, links: &Links, last: Option<&Table>) -> Result<(), KernelError> {
        let Some(host_endpoint) = &self.host_endpoint else {
            return Ok(());
        };
        let last = last.filter(|last| {
            last.host_endpoint
                .as_ref()
                .is_some_and(|l| l.index == host_endpoint.index)
        });
        let there = match last {
            Some(last) => last.targets.clone(),
            None => links
                .host_routes(host_endpoint)
                .await?
                .into_iter()
                .collect(),
        };
        let (new, old) = self.targets.since(&there);
        let new: Vec<_> = new
            .into_iter()
            .map(|new| links.add_host_route(host_endpoint, *new))
            .collect();
        together(new.into_iter()).await?;
        for old in old {
            links.remove_host_route(host_endpoint, *old).await?;
        }
        Ok(())
    }
}

/// The kernel's neighbour and forwarding entries for some tasks.
#[derive(Default)]
struct Entries {
    neighbours: BTreeSet<Neighbour>,
    forwarding: BTreeSet<Forwarding>,
}

impl Tables {
    /// Writes the differences for a plan that needs the same devices, without reading the kernel's state.
    pub(crate) async fn update(
        self,
        links: &Links,
        plan: &HostPlan,
        attached: &BTreeSet<Mac>,
    ) -> Result<Tables, KernelError> {
        let new = self.0.iter().filter_map(|(network, old)| {
            let segment = plan.networks.get(network)?;
            let new = Table::new(
                (old.bridge, old.tunnel, old.spare),
                old.host_endpoint.clone(),
                segment,
                attached,
            );
            Some((network.clone(), new))
        });
        let new = Tables(new.collect());
        new.write(links, Some(self)).await?;
        Ok(new)
    }

    /// Writes the differences from `last`, or else from the kernel's state. New entries are written first, because each
    /// replaces the one that it conflicts with.
    async fn write(&self, links: &Links, last: Option<Tables>) -> Result<(), KernelError> {
        for (network, table) in &self.0 {
            let last = last.as_ref().and_then(|last| last.0.get(network));
            table.route(links, last).await?;
        }
        let (mut old, mut new) = (Entries::default(), Entries::default());
        // The devices of a switch keep their entries while they change their roles.
        let has_spares = |last: &Tables| {
            self.0
                .iter()
                .all(|(id, it)| last.0.get(id).is_none_or(|last| last.spare == it.spare))
        };
        match last.filter(has_spares) {
            Some(last) => {
                let none = Shards::default();
                for (network, table) in &self.0 {
                    let last = last.0.get(network);
                    // New devices have no entries.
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
                let devices = self
                    .0
                    .values()
                    .flat_map(|t| [t.bridge, t.tunnel].into_iter().chain(t.spare));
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
        // The bridge needs an entry for the port, and the port needs one for the host.
        let device = table.tunnel;
        let forwarding = [None, Some(remote.host)].map(|host| Forwarding { device, mac, host });
        self.forwarding.extend(forwarding);
        if let (Some(device), host @ Some(_)) = (table.spare, remote.spare_host) {
            self.forwarding.insert(Forwarding { device, mac, host });
        }
    }
}

/// Pipelines the requests instead of waiting for each reply.
async fn together(
    writes: impl Iterator<Item = impl Future<Output = Result<(), KernelError>>>,
) -> Result<(), KernelError> {
    let mut writes = writes.peekable();
    while writes.peek().is_some() {
        try_join_all(writes.by_ref().take(AT_ONCE)).await?;
    }
    Ok(())
}

/// Ignores "not found", because an entry that was replaced no longer exists.
fn gone(removed: Result<(), KernelError>) -> Result<(), KernelError> {
    match removed {
        Err(error) if error.is(libc::ENOENT) => Ok(()),
        removed => removed,
    }
}
