//! One container: its namespace and the cables into it.

use super::access::{Access, Exposure};
use super::outside::{self, Outside};
use super::parts::{self, Names};
use super::plan;
use super::record::Record;
use super::view::View;
use super::{Joining, PlaneError};
use crate::dns::{Keeping, Sockets, Upstreams};
use crate::kernel::{KernelError, Kind, Link, Links, Mac, Namespace, Veth, WayBack, sysctl};
use crate::nft::{ContainerRules, Filter, Ingress, Mesh, Overlap};
use ipnet::IpNet;
use model::{NetworkId, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;

/// How names of the hosts' ends of cables begin.
pub(crate) const CABLE: &str = "sc";

const DNS_PORT: u16 = 53;

/// A container that is attached.
#[derive(Debug)]
pub(crate) struct Container {
    pub(crate) record: Record,
    namespace: Namespace,
    /// Its devices have their addresses. False after a restart, for the last daemon may not have got that far.
    furnished: bool,
    /// Those of its resolver, as an earlier daemon left them.
    sockets: Option<Sockets>,
    names: Option<Names>,
    /// What its rules and its resolver were told last.
    view: Option<Arc<View>>,
    filter: Filter,
    /// What it takes from the ingress network, if it is on that.
    exposure: Option<Exposure>,
}

/// A connection to a bridge of the host.
struct Cable<'a> {
    bridge: &'a Link,
    /// The host's end.
    end: String,
    /// The container's end.
    inside: String,
    mac: Mac,
    addresses: Vec<IpNet>,
    gateway: Option<Ipv4Addr>,
    /// Its port exchanges no frames with those of other containers.
    isolated: bool,
}

impl Container {
    /// Makes the namespace, with nothing in it.
    pub(crate) async fn make(record: Record, place: &Path) -> Result<Container, KernelError> {
        let namespace = Namespace::make(place).await?;
        namespace.run(settings).await??;
        Ok(Container::adopt(record, namespace, None))
    }

    /// Goes on with one that is there, and with its resolver's sockets if they are.
    pub(crate) fn adopt(
        record: Record,
        namespace: Namespace,
        sockets: Option<Sockets>,
    ) -> Container {
        Container {
            record,
            namespace,
            sockets,
            furnished: false,
            names: None,
            view: None,
            filter: Filter::default(),
            exposure: None,
        }
    }

    /// The networks that it is on.
    pub(crate) fn networks(&self) -> impl Iterator<Item = &NetworkId> {
        let attachments = self.record.joining.attachments.iter();
        attachments.map(|attachment| &attachment.network)
    }

    /// Its hardware addresses there.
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
        let cables = cables_of(&self.record.joining.task);
        let ends = (0..names.len()).map(|number| format!("{cables}{number}"));
        names.extend(ends.collect::<Vec<_>>());
        names
    }

    /// Takes note of the ports that are published for it, for the next [`Container::follow`].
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

    /// Whether its own programs have flushed its rules. The next [`Container::follow`] writes them again then.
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
        let Exposure { network, targets } = self.exposure.as_ref()?;
        Some(Ingress {
            device: inside(self.networks().position(|own| own == network)?),
            targets: targets.clone(),
        })
    }

    /// The way back by its gateway, if it has published ports and other routes that could take answers to their clients.
    fn overlap(&self) -> Option<(Overlap, WayBack)> {
        let attachments = &self.record.joining.attachments;
        let addresses = attachments.iter().flat_map(|on| &on.addresses);
        let addresses = addresses.filter_map(|address| match address {
            IpNet::V4(address) => Some(*address),
            IpNet::V6(_) => None,
        });
        let gateway = Outside::of(self.record.outside?).gateway();
        let way = WayBack::by(&[gateway.into()]).next()?;
        let overlap = Overlap {
            device: inside(attachments.len()),
            mark: way.mark,
            addresses: addresses.collect(),
        };
        (self.publishes() && !overlap.addresses.is_empty()).then_some((overlap, way))
    }

    async fn answer_by_gateway(&self, device: String, way: WayBack) -> Result<(), KernelError> {
        let links = Links::open(&self.namespace).await?;
        links
            .add_way_back_by_gateway(&links.named(&device).await?, way)
            .await?;
        self.namespace
            .run(move || sysctl::let_anyone_in(&device))
            .await?
    }

    /// Makes what is missing of it. `all` are the host's devices, or those that it needs.
    pub(crate) async fn follow(
        &mut self,
        links: &Links,
        all: &BTreeMap<String, Link>,
        view: &Arc<View>,
        outside: Option<&Outside>,
        host: &Upstreams,
        keeping: &Keeping,
    ) -> Result<(), PlaneError> {
        let cables = self.cables(all, outside);
        for cable in &cables {
            let ready = plug(links, all.get(&cable.end), cable, &self.namespace).await;
            self.furnished &= matches!(ready, Ok(true));
            ready?;
        }
        if !self.furnished {
            furnish(&self.namespace, &cables).await?;
            self.furnished = true;
            // Routes have gone with the old devices.
            self.view = None;
        }
        if self.update(view) {
            return Ok(());
        }
        if self.names.is_none() {
            let sockets = match self.sockets.take() {
                Some(sockets) => sockets,
                None => {
                    let sockets = Names::open(&self.namespace).await?;
                    keeping.keep(&self.record.joining.task, &sockets).await;
                    sockets
                }
            };
            self.names = Some(Names::start(sockets, self.upstreams(host))?);
        }
        let resolver = self.names.as_ref().map(|names| {
            names.follow(&view.zone);
            names.port
        });
        // If this does not get to its end, all of it is done again.
        let told = self.view.take();
        let mesh = match &view.mesh {
            Some((network, gates)) => {
                let told = told.as_ref().and_then(|told| told.mesh.as_ref());
                self.answer_by(network, gates, told.map(|(_, made)| made))
                    .await?
            }
            None => None,
        };
        let overlap = self.overlap();
        if let (Some((overlap, way)), None) = (&overlap, &told) {
            self.answer_by_gateway(overlap.device.clone(), *way).await?;
        }
        let rules = ContainerRules {
            services: view.services.clone(),
            mesh,
            resolver,
            ingress: self.ingress(),
            overlap: overlap.map(|(overlap, _)| overlap),
        };
        parts::filter(&self.namespace, &mut self.filter, rules).await?;
        self.view = Some(Arc::clone(view));
        Ok(())
    }

    /// Takes a view in which only names and services differ from the last one, without entering its namespace. False when it
    /// takes [`Container::follow`].
    pub(crate) fn update(&mut self, view: &Arc<View>) -> bool {
        if self.record.joining.is_alone() {
            return self.furnished;
        }
        let (Some(told), Some(names)) = (&self.view, &self.names) else {
            return false;
        };
        if Arc::ptr_eq(told, view) {
            return true;
        }
        if told.mesh != view.mesh || !self.filter.update_services(&view.services) {
            return false;
        }
        names.follow(&view.zone);
        self.view = Some(Arc::clone(view));
        true
    }

    /// Makes the ways by which it answers clients of published ports: by each host.
    async fn answer_by(
        &self,
        mesh: &NetworkId,
        gates: &BTreeSet<WayBack>,
        made: Option<&BTreeSet<WayBack>>,
    ) -> Result<Option<Mesh>, KernelError> {
        let Some(number) = self.networks().position(|network| network == mesh) else {
            return Ok(None);
        };
        let device = inside(number);
        let links = Links::open(&self.namespace).await?;
        let link = links.named(&device).await?;
        let none = BTreeSet::new();
        let made = made.unwrap_or(&none);
        links.follow_ways_back(&link, gates, made).await?;
        let name = device.clone();
        let allow = move || {
            sysctl::let_anyone_in(&name)?;
            sysctl::answer_with_marks()
        };
        self.namespace.run(allow).await??;
        Ok(Some(Mesh {
            device,
            datagrams: self.record.outside.map(|address| address.addr()),
        }))
    }

    /// Those that were on its networks.
    pub(crate) fn neighbours_among(
        &self,
        gone: &BTreeMap<NetworkId, BTreeSet<IpAddr>>,
    ) -> Vec<IpAddr> {
        let gone = self.networks().filter_map(|network| gone.get(network));
        gone.flatten().copied().collect()
    }

    /// Who knows the names that are on none of its networks.
    fn upstreams(&self, host: &Upstreams) -> Upstreams {
        let Joining {
            nameservers,
            outside,
            ..
        } = &self.record.joining;
        // Whoever may not reach the outside may not have it asked either: questions can carry secrets away.
        if nameservers.is_empty() && *outside {
            return host.clone();
        }
        let servers = nameservers.iter();
        let servers = servers.map(|server| SocketAddr::new(*server, DNS_PORT));
        // A server may be a container, too.
        Upstreams::given(servers).asked_from(self.namespace.clone())
    }

    /// To all bridges that there are: when one is missing, its network is gone, and its container will be.
    fn cables<'a>(
        &self,
        all: &'a BTreeMap<String, Link>,
        outside: Option<&Outside>,
    ) -> Vec<Cable<'a>> {
        let task = &self.record.joining.task;
        let attachments = self.record.joining.attachments.iter();
        let networks = attachments.map(|attachment| {
            let bridge = plan::bridge(&attachment.network);
            (bridge, attachment.addresses.clone(), None)
        });
        let outside = self.record.outside.zip(outside).map(|(address, outside)| {
            let gateway = Some(outside.gateway());
            (outside::BRIDGE.to_owned(), vec![address.into()], gateway)
        });
        let cables = networks.chain(outside).enumerate();
        let cables = cables.filter_map(|(number, (bridge, addresses, gateway))| {
            let ips: Vec<IpAddr> = addresses.iter().map(IpNet::addr).collect();
            let bridge = all.get(&bridge)?;
            Some(Cable {
                bridge,
                // On the way outside containers have nothing to do with one another.
                isolated: gateway.is_some() && !(bridge.filtered && self.publishes()),
                end: format!("{}{number}", cables_of(task)),
                inside: inside(number),
                mac: Mac::of_endpoint(&ips)?,
                addresses,
                gateway,
            })
        });
        cables.collect()
    }
}

/// The container's own name of a device.
fn inside(number: usize) -> String {
    format!("eth{number}")
}

/// How the names of a container's cables begin on the host.
fn cables_of(task: &TaskId) -> String {
    format!("{CABLE}{}-", plan::short(task.as_str()))
}

/// The hosts' ends of a container's cables. `all` may have other devices, too.
fn ends<'a>(all: &'a BTreeMap<String, Link>, task: &TaskId) -> impl Iterator<Item = &'a Link> {
    let cables = cables_of(task);
    let veths = all.values().filter(|link| link.kind == Kind::Veth);
    veths.filter(move |link| link.name.starts_with(&cables))
}

/// Lets nothing pass by the cables of a container.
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

/// Pulls all cables of a container.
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

/// For all devices of a container, before it has one.
fn settings() -> Result<(), KernelError> {
    // As in Docker: a container's user may listen on port 80 and use ping.
    sysctl::set("ipv4/ip_unprivileged_port_start", "0")?;
    sysctl::set("ipv4/ping_group_range", "0 2147483647")?;
    // Also for addresses that a container gives itself: with the check they are of no use for a second.
    sysctl::set_if_there("ipv6/conf/all/accept_dad", "0")?;
    sysctl::set_if_there("ipv6/conf/default/accept_dad", "0")?;
    // Devices without an IPv6 address that was given to them have none.
    sysctl::set_if_there("ipv6/conf/default/disable_ipv6", "1")
}

/// Connects a container to a bridge. False when the container's end has to be looked after, too.
async fn plug(
    links: &Links,
    there: Option<&Link>,
    cable: &Cable<'_>,
    inside: &Namespace,
) -> Result<bool, KernelError> {
    let bridge = cable.bridge;
    let Some(link) = there else {
        let veth = Veth {
            name: &cable.end,
            peer: &cable.inside,
            mac: cable.mac,
            mtu: bridge.mtu,
            bridge: bridge.index,
        };
        links.make_veth(&veth, inside).await?;
        let link = links.named(&cable.end).await?;
        if cable.gateway.is_some() {
            isolate(links, &link, cable).await?;
        }
        links.switch_on_silently(&link).await?;
        return Ok(false);
    };
    if link.bridge != Some(bridge.index) {
        links.set_bridge(link, bridge.index).await?;
    }
    if cable.gateway.is_some()
        && (link.bridge != Some(bridge.index) || link.isolated != cable.isolated)
    {
        isolate(links, link, cable).await?;
    }
    if !link.up {
        links.switch_on_silently(link).await?;
    }
    let fits = link.mtu == bridge.mtu;
    if !fits {
        links.set_mtu(link, bridge.mtu).await?;
    }
    Ok(fits)
}

async fn isolate(links: &Links, port: &Link, cable: &Cable<'_>) -> Result<(), KernelError> {
    match cable.isolated {
        true => links.keep_apart(port).await,
        false => links.allow_hairpin(port).await,
    }
}

/// Gives the container's ends of its cables their addresses, and switches them on. What is there already stays.
async fn furnish(namespace: &Namespace, cables: &[Cable<'_>]) -> Result<(), KernelError> {
    let with_v6 = cables.iter().filter(|cable| {
        let mut addresses = cable.addresses.iter();
        addresses.any(|address| address.addr().is_ipv6())
    });
    let with_v6: Vec<String> = with_v6.map(|cable| cable.inside.clone()).collect();
    if !with_v6.is_empty() {
        let allow = move || {
            let mut devices = with_v6.iter();
            devices.try_for_each(|device| sysctl::allow_v6(device))
        };
        namespace.run(allow).await??;
    }
    let links = Links::open(namespace).await?;
    links.switch_on(&links.named("lo").await?).await?;
    // Answers to clients from outside may leave by another cable than the one by which their route leads.
    let smallest = cables.iter().map(|cable| cable.bridge.mtu).min();
    for cable in cables {
        let link = links.named(&cable.inside).await?;
        if link.mtu != cable.bridge.mtu {
            links.set_mtu(&link, cable.bridge.mtu).await?;
        }
        for address in &cable.addresses {
            links.add_address(&link, *address).await?;
        }
        links.switch_on(&link).await?;
        if let Some(gateway) = cable.gateway {
            let mtu = smallest.unwrap_or(cable.bridge.mtu);
            links.add_default_route(&link, gateway, mtu).await?;
        }
    }
    Ok(())
}
