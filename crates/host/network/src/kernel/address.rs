//! Addresses of devices, and routes.

use super::{KernelContext, KernelError, Link, Links};
use futures_util::TryStreamExt;
use ipnet::IpNet;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteMetric, RouteProtocol,
    RouteScope, RouteType,
};
use rtnetlink::RouteMessageBuilder;
use std::collections::BTreeSet;
use std::future::ready;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The ID of the kernel's `local` routing table.
const LOCAL_TABLE: u8 = 255;

/// An address assigned to a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AssignedAddress {
    pub(crate) device: u32,
    /// The address, with its prefix length.
    pub(crate) address: IpNet,
}

impl Links {
    /// All addresses of all devices.
    pub(crate) async fn addresses(&self) -> Result<Vec<AssignedAddress>, KernelError> {
        let all: Result<Vec<AddressMessage>, _> =
            self.handle.address().get().execute().try_collect().await;
        let all = all.tried(|| "list the addresses of this host".to_owned())?;
        Ok(all.iter().filter_map(owned).collect())
    }

    /// Adds an address to a device.
    pub(crate) async fn add_address(&self, link: &Link, address: IpNet) -> Result<(), KernelError> {
        self.count_change();
        let request = self.handle.address();
        let mut request = request.add(link.index, address.addr(), address.prefix_len());
        // Addresses are allocated uniquely. Duplicate address detection would only make them unusable for a second.
        request.message_mut().header.flags |= AddressHeaderFlags::Nodad;
        let done = request.replace().execute().await;
        done.tried(|| format!("add the address {address} to {}", link.name))
    }

    /// The destinations of all IPv4 routes except the default route.
    pub(crate) async fn routed(&self) -> Result<Vec<IpNet>, KernelError> {
        let routes = self.routes_v4().await?;
        Ok(routes.iter().filter_map(destination).collect())
    }

    /// Those of them that lead somewhere, except by one of these devices.
    pub(crate) async fn routed_without(
        &self,
        devices: &BTreeSet<u32>,
    ) -> Result<Vec<IpNet>, KernelError> {
        let is_excluded = |it: &RouteAttribute| matches!(it, RouteAttribute::Oif(index) if devices.contains(index));
        let mut routes = self.routes_v4().await?;
        routes.retain(|it| {
            it.header.kind == RouteType::Unicast && !it.attributes.iter().any(is_excluded)
        });
        Ok(routes.iter().filter_map(destination).collect())
    }

    async fn routes_v4(&self) -> Result<Vec<RouteMessage>, KernelError> {
        let question = RouteMessageBuilder::<Ipv4Addr>::new().build();
        let routes: Result<Vec<RouteMessage>, _> = {
            let request = self.handle.route().get(question);
            request.execute().try_collect().await
        };
        routes.tried(|| "list the routes of this host".to_owned())
    }

    /// The index of the device by which packets to an address would leave, if there is a route.
    pub(crate) async fn device_towards(&self, to: IpAddr) -> Option<u32> {
        let length = IpNet::from(to).prefix_len();
        let question = RouteMessageBuilder::<IpAddr>::new().destination_prefix(to, length);
        let mut routes = self.handle.route().get(question.ok()?.build()).execute();
        let route = routes.try_next().await.ok()??;
        route
            .attributes
            .iter()
            .find_map(|attribute| match attribute {
                RouteAttribute::Oif(index) => Some(*index),
                _ => None,
            })
    }

    /// The index of the device of the main table's preferred default route in one family, if there is one.
    pub(crate) async fn default_device(&self, is_v4: bool) -> Result<Option<u32>, KernelError> {
        let question = match is_v4 {
            true => RouteMessageBuilder::<Ipv4Addr>::new().build(),
            false => RouteMessageBuilder::<Ipv6Addr>::new().build(),
        };
        let routes = self.handle.route().get(question).execute();
        let defaults = routes.try_filter_map(|route| ready(Ok(default_route(&route))));
        let defaults: Result<Vec<(u32, u32)>, _> = defaults.try_collect().await;
        let defaults = defaults.tried(|| "list the routes of this host".to_owned())?;
        Ok(defaults.into_iter().min().map(|(_, device)| device))
    }

    /// The destinations of the host routes on a device.
    pub(crate) async fn host_routes(&self, link: &Link) -> Result<BTreeSet<IpAddr>, KernelError> {
        let questions = [
            RouteMessageBuilder::<Ipv4Addr>::new().build(),
            RouteMessageBuilder::<Ipv6Addr>::new().build(),
        ];
        let mut targets = BTreeSet::new();
        for question in questions {
            let routes: Result<Vec<RouteMessage>, _> = {
                let request = self.handle.route().get(question);
                request.execute().try_collect().await
            };
            let routes = routes.tried(|| format!("list the routes on {}", link.name))?;
            targets.extend(
                routes
                    .iter()
                    .filter_map(|route| host_route_target(route, link.index)),
            );
        }
        Ok(targets)
    }

    /// Adds a host route to an address on a device.
    pub(crate) async fn add_host_route(&self, link: &Link, to: IpAddr) -> Result<(), KernelError> {
        self.count_change();
        let request = self.handle.route().add(host_route(link, to));
        let done = request.replace().execute().await;
        done.tried(|| format!("add a route to {to} on {}", link.name))
    }

    /// The opposite of [`Links::add_host_route`].
    pub(crate) async fn remove_host_route(
        &self,
        link: &Link,
        to: IpAddr,
    ) -> Result<(), KernelError> {
        let done = self
            .handle
            .route()
            .del(host_route(link, to))
            .execute()
            .await;
        done.tried(|| format!("remove the route to {to} on {}", link.name))
    }

    /// Sets the default route via `gateway`, or directly on the device if `gateway` is the unspecified address.
    pub(crate) async fn route_all(&self, link: &Link, gateway: IpAddr) -> Result<(), KernelError> {
        let (mut route, by) = match gateway {
            IpAddr::V4(by) => (
                RouteMessageBuilder::<Ipv4Addr>::new().build(),
                RouteAddress::Inet(by),
            ),
            IpAddr::V6(by) => (
                RouteMessageBuilder::<Ipv6Addr>::new().build(),
                RouteAddress::Inet6(by),
            ),
        };
        route.attributes.push(RouteAttribute::Oif(link.index));
        if !gateway.is_unspecified() {
            route.attributes.push(RouteAttribute::Gateway(by));
        }
        let done = self.handle.route().add(route).replace().execute().await;
        done.tried(|| format!("set the default route via {gateway} on {}", link.name))
    }

    /// Sets the default route via `gateway`, with an MTU of `mtu` bytes.
    pub(crate) async fn add_default_route(
        &self,
        link: &Link,
        gateway: Ipv4Addr,
        mtu: u32,
    ) -> Result<(), KernelError> {
        let route = RouteMessageBuilder::<Ipv4Addr>::new()
            .gateway(gateway)
            .output_interface(link.index);
        let mut route = route.build();
        let metrics = vec![RouteMetric::Mtu(mtu)];
        route.attributes.push(RouteAttribute::Metrics(metrics));
        let request = self.handle.route().add(route);
        let done = request.replace().execute().await;
        done.tried(|| format!("set the default route via {gateway} on {}", link.name))
    }
}

/// The metric and the device of a route, if it is a default route in the main table.
fn default_route(message: &RouteMessage) -> Option<(u32, u32)> {
    let header = &message.header;
    let is_default = header.destination_prefix_length == 0
        && header.table == RouteHeader::RT_TABLE_MAIN
        && header.kind == RouteType::Unicast;
    let (mut metric, mut device) = (0, None);
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Priority(priority) => metric = *priority,
            RouteAttribute::Oif(index) => device = Some(*index),
            RouteAttribute::MultiPath(hops) => device = hops.first().map(|hop| hop.interface_index),
            _ => {}
        }
    }
    Some((metric, device.filter(|_| is_default)?))
}

fn host_route(link: &Link, to: IpAddr) -> RouteMessage {
    match to {
        IpAddr::V4(to) => RouteMessageBuilder::<Ipv4Addr>::new()
            .destination_prefix(to, 32)
            .scope(RouteScope::Link)
            .output_interface(link.index)
            .build(),
        IpAddr::V6(to) => RouteMessageBuilder::<Ipv6Addr>::new()
            .destination_prefix(to, 128)
            .output_interface(link.index)
            .build(),
    }
}

/// The destination of a route, if it is a host route on this device. The kernel's routes to a device's own addresses
/// are in another table.
fn host_route_target(message: &RouteMessage, device: u32) -> Option<IpAddr> {
    let mut to = None;
    let mut by = None;
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(address)) => {
                to = Some((*address).into())
            }
            RouteAttribute::Destination(RouteAddress::Inet6(address)) => {
                to = Some((*address).into())
            }
            RouteAttribute::Oif(index) => by = Some(*index),
            _ => {}
        }
    }
    let to: IpAddr = to.filter(|_| by == Some(device) && message.header.table != LOCAL_TABLE)?;
    let is_single = IpNet::from(to).prefix_len() == message.header.destination_prefix_length;
    // The kernel adds such a route for each IPv6 address of a device.
    let by_kernel = message.header.protocol == RouteProtocol::Kernel;
    (is_single && !by_kernel).then_some(to)
}

pub(super) fn owned(message: &AddressMessage) -> Option<AssignedAddress> {
    let find = |local: bool| {
        message
            .attributes
            .iter()
            .find_map(|attribute| match attribute {
                AddressAttribute::Local(address) if local => Some(*address),
                AddressAttribute::Address(address) if !local => Some(*address),
                _ => None,
            })
    };
    // On a point-to-point link `Address` is the other end.
    let address: IpAddr = find(true).or_else(|| find(false))?;
    Some(AssignedAddress {
        device: message.header.index,
        address: IpNet::new(address, message.header.prefix_len).ok()?,
    })
}

fn destination(message: &RouteMessage) -> Option<IpNet> {
    let header = &message.header;
    // The `local` table only repeats the devices' addresses.
    if header.address_family != AddressFamily::Inet || header.table == LOCAL_TABLE {
        return None;
    }
    message
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(address)) => {
                IpNet::new((*address).into(), header.destination_prefix_length).ok()
            }
            _ => None,
        })
}
