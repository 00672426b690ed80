//! A task's container: its namespace and veth pairs.

use super::access::{Access, Exposure};
use super::outside::{self, Outside};
use super::parts::{self, Names};
use super::plan;
use super::record::Record;
use super::view::View;
use super::{Joining, PlaneError};
use crate::dns::{Exception, Exceptions, SocketStore, Sockets, Upstreams};
use crate::kernel::{KernelError, Kind, Link, Links, Mac, Namespace, ReturnRoute, Veth, sysctl};
use crate::nft::gate::GateTable;
use crate::nft::{ContainerRules, Filter, Ingress, Mesh, Overlap};
use crate::queue::Queue;
use ipnet::IpNet;
use model::{NetworkId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, OnceLock};

/// The name prefix of the host's ends of the veth pairs.
pub(crate) const VETH_PREFIX: &str = "sc";

const DNS_PORT: u16 = 53;

/// An attached container.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) record: Record,
    namespace: Namespace,
    /// Whether its devices have their addresses. False after a restart: the previous daemon may not have got that far.
    configured: bool,
    /// The resolver sockets inherited from an earlier daemon.
    sockets: Option<Sockets>,
    names: Option<Names>,
    /// The view last applied to its rules and resolver.
    view: Option<Arc<View>>,
    filter: Filter,
    queue: Queue,
    /// What it accepts from the ingress network, if it is on that network.
    exposure: Option<Exposure>,
}

/// A veth pair between the container and a bridge on the host.
struct ContainerVeth<'a> {
    bridge: &'a Link,
    /// The host's end.
    end: String,
    /// The container's end.
    inside: String,
    mac: Mac,
    addresses: Vec<IpNet>,
    gateway: Option<Outside>,
    /// Whether its bridge port is isolated from those of other containers.
    isolated: bool,
}

impl Container {
    /// Creates an empty namespace.
    pub(crate) async fn make(record: Record, path: &Path) -> Result<Container, PlaneError> {
        let namespace = Namespace::make(path).await?;
        namespace.run(settings).await??;
        if record.joining.gate.is_some() {
            namespace.run(|| GateTable::open()?.create()).await??;
        }
        Ok(Container::adopt(record, namespace, None))
    }

    /// Adopts an existing container, and its resolver's sockets if they were kept.
    pub(crate) fn adopt(
        record: Record,
        namespace: Namespace,
        sockets: Option<Sockets>,
    ) -> Container {
        Container {
            record,
            namespace,
            sockets,
            configured: false,
            names: None,
            view: None,
            filter: Filter::default(),
            queue: Queue::default(),
            exposure: None,
        }
    }

    /// The networks that it is on.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &NetworkId> {
        let attachments = self.record.joining.attachments.iter();
        attachments.map(|attachment| &attachment.network)
    }

    /// Its MAC addresses on those networks.
    pub(crate) fn macs(&self) -> impl Iterator<Item = Mac> {
        let attachments = self.record.joining.attachments.iter();
        attachments.filter_map(|attachment| {
            let addresses: Vec<IpAddr> = attachment.addresses.iter().map(IpNet::addr).collect();
            Mac::of_endpoint(&addresses)
        })
    }

    pub(crate) fn namespace(&self) -> Namespace {
        self.namespace.clone()
    }

    /// The names of all devices on the host that it needs.
    pub(crate) fn devices(&self) -> Vec<String> {
        let mut names: Vec<String> = self.networks().map(plan::bridge).collect();
        names.extend(self.record.outside.map(|_| outside::BRIDGE.to_owned()));
        let prefix = veth_prefix(&self.record.joining.task);
        let ends = (0..names.len()).map(|number| format!("{prefix}{number}"));
        names.extend(ends.collect::<Vec<_>>());
        names
    }

    /// Records the container's published ports for the next [`Container::follow`].
    pub(super) fn expose(&mut self, access: &Access) {
        // The ingress network may be gone from the facts before the container is.
        let known = self.exposure.as_ref().map(|exposure| &exposure.network);
        let ingress = known.or_else(|| access.ingress().map(|network| &network.id));
        let ingress = ingress.filter(|ingress| self.networks().any(|own| own == *ingress));
        let new = ingress.map(|ingress| access.exposure(ingress, &self.record.joining.task));
        if self.exposure != new {
            (self.exposure, self.view) = (new, None);
        }
    }

    /// Gives its resolver these exceptions, if it has one.
    pub(super) fn except(&self, all: &Arc<OnceLock<Box<dyn Exceptions>>>) {
        if let Some(names) = &self.names {
            names.resolver.except(|| Exception {
                task: self.record.joining.task.clone(),
                all: Arc::clone(all),
            });
        }
    }

    /// Whether its processes have flushed its rules. If so, the next [`Container::follow`] rewrites them.
    pub(super) fn notice_flush(&mut self) -> bool {
        let was_flushed = self.filter.was_flushed();
        if was_flushed {
            self.filter.distrust();
            self.view = None;
        }
        was_flushed
    }

    fn publishes(&self) -> bool {
        self.exposure.is_some() || !self.record.joining.ports.is_empty()
    }

    fn ingress(&self) -> Option<Ingress> {
        let exposure = self.exposure.as_ref()?;
        Some(Ingress {
            device: inside(self.networks().position(|own| *own == exposure.network)?),
            targets: exposure.ports.targets.clone(),
            routed: exposure.ports.routed.clone(),
            hosts: Arc::clone(&exposure.hosts),
        })
    }

    /// The return route through its gateway, if it has published ports and other routes could capture the replies.
    fn overlap(&self) -> Option<(Overlap, ReturnRoute)> {
        let attachments = &self.record.joining.attachments;
        let addresses = attachments.iter().flat_map(|on| &on.addresses);
        let addresses = addresses.filter_map(|address| match address {
            IpNet::V4(address) => Some(*address),
            IpNet::V6(_) => None,
        });
        let gateway = Outside::of(self.record.outside?).gateway();
        let route = ReturnRoute::by(&[gateway.into()]).next()?;
        let overlap = Overlap {
            device: inside(attachments.len()),
            mark: route.mark,
            addresses: addresses.collect(),
        };
        (self.publishes() && !overlap.addresses.is_empty()).then_some((overlap, route))
    }

    async fn answer_by_gateway(
        &self,
        device: String,
        route: ReturnRoute,
    ) -> Result<(), KernelError> {
        let links = Links::open(&self.namespace).await?;
        links
            .add_return_route_by_gateway(&links.named(&device).await?, route)
            .await?;
        self.namespace
            .run(move || sysctl::loosen_rp_filter(&device))
            .await?
    }

    /// Creates whatever the container is missing. `all` has the host's devices, or at least those that it needs.
    pub(crate) async fn follow(
        &mut self,
        links: &Links,
        all: &BTreeMap<String, Link>,
        view: &Arc<View>,
        outside: Option<&Outside>,
        host: &Upstreams,
        socket_store: &SocketStore,
    ) -> Result<(), PlaneError> {
        let veths = self.veths(all, outside);
        for veth in &veths {
            let ready = plug(links, all.get(&veth.end), veth, &self.namespace).await;
            self.configured &= matches!(ready, Ok(true));
            ready?;
        }
        if !self.configured {
            configure(&self.namespace, &veths).await?;
            for veth in &veths {
                links.wait_until_running(&veth.end).await?;
            }
            self.configured = true;
            // The routes were removed with the old devices.
            self.view = None;
        }
        if self.update(view).await {
            return Ok(());
        }
        if self.names.is_none() {
            let sockets = match self.sockets.take() {
                Some(sockets) => sockets,
                None => {
                    let sockets = Names::open(&self.namespace).await?;
                    socket_store.keep(&self.record.joining.task, &sockets).await;
                    sockets
                }
            };
            self.names = Some(Names::start(sockets, &view.zone, self.upstreams(host))?);
        }
        let resolver = self.names.as_ref().map(|names| {
            names.follow(&view.zone);
            names.port
        });
        // If this is interrupted, the next call repeats all of it.
        let applied = self.view.take();
        let mesh = match &view.mesh {
            Some((network, return_routes)) => {
                let applied = applied.as_ref().and_then(|applied| applied.mesh.as_ref());
                self.answer_by(network, return_routes, applied.map(|(_, made)| made))
                    .await?
            }
            None => None,
        };
        let overlap = self.overlap();
        if let (Some((overlap, route)), None) = (&overlap, &applied) {
            self.answer_by_gateway(overlap.device.clone(), *route)
                .await?;
        }
        let rules = ContainerRules {
            services: view.services.clone(),
            mesh,
            resolver,
            ingress: self.ingress(),
            overlap: overlap.map(|(overlap, _)| overlap),
        };
        self.queue.begin(&self.namespace, &view.gaps).await;
        parts::filter(&self.namespace, &mut self.filter, rules).await?;
        self.queue.settle(&view.gaps);
        self.view = Some(Arc::clone(view));
        Ok(())
    }

    /// Applies a view that differs from the last only in names and services, without entering the namespace. Returns
    /// false if [`Container::follow`] is needed.
    pub(crate) async fn update(&mut self, view: &Arc<View>) -> bool {
        if self.record.joining.is_alone() {
            return self.configured;
        }
        let (Some(applied), Some(names)) = (&self.view, &self.names) else {
            return false;
        };
        if Arc::ptr_eq(applied, view) {
            return true;
        }
        self.queue.begin(&self.namespace, &view.gaps).await;
        if applied.mesh != view.mesh || !self.filter.update_services(&view.services) {
            return false;
        }
        self.queue.settle(&view.gaps);
        names.follow(&view.zone);
        self.view = Some(Arc::clone(view));
        true
    }

    /// Sets up a return route through each host, for replies to clients of published ports.
    async fn answer_by(
        &self,
        mesh: &NetworkId,
        return_routes: &BTreeSet<ReturnRoute>,
        made: Option<&BTreeSet<ReturnRoute>>,
    ) -> Result<Option<Mesh>, KernelError> {
        let Some(number) = self.networks().position(|network| network == mesh) else {
            return Ok(None);
        };
        let device = inside(number);
        let links = Links::open(&self.namespace).await?;
        let link = links.named(&device).await?;
        let none = BTreeSet::new();
        let made = made.unwrap_or(&none);
        links
            .follow_return_routes(&link, return_routes, made)
            .await?;
        let name = device.clone();
        let allow = move || {
            sysctl::loosen_rp_filter(&name)?;
            sysctl::answer_with_marks()
        };
        self.namespace.run(allow).await??;
        Ok(Some(Mesh {
            device,
            datagrams: self.record.outside.map(|address| address.addr()),
        }))
    }

    /// The addresses in `gone` that were on this container's networks.
    pub(crate) fn neighbours_among(
        &self,
        gone: &BTreeMap<NetworkId, BTreeSet<IpAddr>>,
    ) -> Vec<IpAddr> {
        let gone = self.networks().filter_map(|network| gone.get(network));
        gone.flatten().copied().collect()
    }

    /// The servers for names outside its networks.
    pub(super) fn upstreams(&self, host: &Upstreams) -> Upstreams {
        let Joining {
            nameservers,
            outside,
            gate,
            ..
        } = &self.record.joining;
        // A container without external access must not use the host's servers either: queries can leak secrets.
        if nameservers.is_empty() && *outside {
            return host.clone().behind(gate.as_deref());
        }
        let servers = nameservers.iter();
        let servers = servers.map(|server| SocketAddr::new(*server, DNS_PORT));
        // A server may be a container, too.
        Upstreams::given(servers).in_namespace(self.namespace.clone())
    }

    /// The veth pairs to all existing bridges. A missing bridge means its network is gone; the container is next.
    fn veths<'a>(
        &self,
        all: &'a BTreeMap<String, Link>,
        outside: Option<&Outside>,
    ) -> Vec<ContainerVeth<'a>> {
        let task = &self.record.joining.task;
        let attachments = self.record.joining.attachments.iter();
        let networks = attachments.map(|attachment| {
            let bridge = plan::bridge(&attachment.network);
            (bridge, attachment.addresses.clone(), None)
        });
        let outside = self.record.outside.zip(outside).map(|(address, outside)| {
            let addresses = [address.into()]
                .into_iter()
                .chain(outside.v6(address.addr()));
            (
                outside::BRIDGE.to_owned(),
                addresses.collect(),
                Some(*outside),
            )
        });
        let veths = networks.chain(outside).enumerate();
        let veths = veths.filter_map(|(number, (bridge, addresses, gateway))| {
            let ips: Vec<IpAddr> = addresses.iter().map(IpNet::addr).collect();
            let bridge = all.get(&bridge)?;
            Some(ContainerVeth {
                bridge,
                // Containers must not reach one another over the gateway bridge.
                isolated: gateway.is_some() && !(bridge.filtered && self.publishes()),
                end: format!("{}{number}", veth_prefix(task)),
                inside: inside(number),
                mac: Mac::of_endpoint(&ips)?,
                addresses,
                gateway,
            })
        });
        veths.collect()
    }
}

/// The name of a device inside the container.
fn inside(number: usize) -> String {
    format!("eth{number}")
}

/// The name prefix of a container's veth devices on the host.
fn veth_prefix(task: &TaskId) -> String {
    format!("{VETH_PREFIX}{}-", plan::short(task.as_str()))
}

/// The host's ends of a container's veth pairs. `all` may contain other devices too.
fn ends<'a>(all: &'a BTreeMap<String, Link>, task: &TaskId) -> impl Iterator<Item = &'a Link> {
    let prefix = veth_prefix(task);
    let veths = all.values().filter(|link| link.kind == Kind::Veth);
    veths.filter(move |link| link.name.starts_with(&prefix))
}

/// Disables the bridge ports of a container.
pub(crate) async fn close(
    links: &Links,
    all: &BTreeMap<String, Link>,
    task: &TaskId,
) -> Result<(), KernelError> {
    for link in ends(all, task) {
        links.close_port(link).await?;
    }
    Ok(())
}

/// Removes all veth pairs of a container.
pub(crate) async fn unplug(
    links: &Links,
    all: &BTreeMap<String, Link>,
    task: &TaskId,
) -> Result<(), KernelError> {
    for link in ends(all, task) {
        links.delete(link).await?;
    }
    Ok(())
}

/// Applies the sysctls for all of a container's devices, before any device exists.
fn settings() -> Result<(), KernelError> {
    // As in Docker: a container's user may listen on port 80 and use ping.
    sysctl::set("ipv4/ip_unprivileged_port_start", "0")?;
    sysctl::set("ipv4/ping_group_range", "0 2147483647")?;
    // This also covers addresses that the container adds itself: duplicate address detection delays them by a second.
    sysctl::set_if_exists("ipv6/conf/all/accept_dad", "0")?;
    sysctl::set_if_exists("ipv6/conf/default/accept_dad", "0")
}

/// Connects a container to a bridge. Returns false if the container's end also needs to be configured.
async fn plug(
    links: &Links,
    there: Option<&Link>,
    veth: &ContainerVeth<'_>,
    inside: &Namespace,
) -> Result<bool, KernelError> {
    let bridge = veth.bridge;
    let Some(link) = there else {
        let pair = Veth {
            name: &veth.end,
            peer: &veth.inside,
            mac: veth.mac,
            mtu: bridge.mtu,
            bridge: bridge.index,
        };
        links.make_veth(&pair, inside).await?;
        let link = links.named(&veth.end).await?;
        if veth.gateway.is_some() {
            isolate(links, &link, veth).await?;
        }
        links.bring_up_silently(&link).await?;
        return Ok(false);
    };
    if link.bridge != Some(bridge.index) {
        links.set_bridge(link, bridge.index).await?;
    }
    if veth.gateway.is_some()
        && (link.bridge != Some(bridge.index) || link.isolated != veth.isolated)
    {
        isolate(links, link, veth).await?;
    }
    if !link.up {
        links.bring_up_silently(link).await?;
    }
    let fits = link.mtu == bridge.mtu;
    if !fits {
        links.set_mtu(link, bridge.mtu).await?;
    }
    Ok(fits)
}

async fn isolate(links: &Links, port: &Link, veth: &ContainerVeth<'_>) -> Result<(), KernelError> {
    match veth.isolated {
        true => links.isolate_port(port).await,
        false => links.allow_hairpin(port).await,
    }
}

/// Assigns addresses to the container's ends of its veth pairs and brings them up, keeping what already exists.
async fn configure(namespace: &Namespace, veths: &[ContainerVeth<'_>]) -> Result<(), KernelError> {
    // Each device has its own setting, because those that the container creates, such as a VPN's, may need IPv6.
    let settings = Vec::from_iter(veths.iter().map(|veth| {
        let has_v6 = veth.addresses.iter().any(|it| it.addr().is_ipv6());
        let name = format!("ipv6/conf/{}/disable_ipv6", veth.inside);
        (name, if has_v6 { "0" } else { "1" })
    }));
    let set = |(name, value): &(String, &str)| sysctl::set_if_exists(name, value);
    namespace
        .run(move || settings.iter().try_for_each(set))
        .await??;
    let links = Links::open(namespace).await?;
    links.bring_up(&links.named("lo").await?).await?;
    // Replies to external clients may leave through a different device than the one in their route.
    let smallest = veths.iter().map(|veth| veth.bridge.mtu).min();
    for veth in veths {
        let link = links.named(&veth.inside).await?;
        if link.mtu != veth.bridge.mtu {
            links.set_mtu(&link, veth.bridge.mtu).await?;
        }
        for address in &veth.addresses {
            links.add_address(&link, *address).await?;
        }
        links.bring_up(&link).await?;
        if let Some(outside) = veth.gateway {
            let gateway = outside.gateway();
            if let Some(gateway) = outside.v6(gateway) {
                links.route_all(&link, gateway.addr()).await?;
            }
            let mtu = smallest.unwrap_or(veth.bridge.mtu);
            links.add_default_route(&link, gateway, mtu).await?;
        }
    }
    Ok(())
}
