//! Return routes: replies to a client of a published port go through the host that the client connected to.

use super::{KernelContext, KernelError, Link, Links, Mac};
use futures_util::TryStreamExt;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{IpVersion, RouteMessageBuilder};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The rule priority: after the kernel's rule for local addresses, and before its main table.
const PRIORITY: u32 = 100;
/// The priority of the return route through the container's gateway, which stays when hosts are added and removed.
const GATEWAY_PRIORITY: u32 = PRIORITY + 1;

/// A return route through one host, for one address family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ReturnRoute {
    /// The packet mark, which is also the ID of the routing table: the last four bytes of the host's MAC address, in
    /// native byte order.
    pub(crate) mark: u32,
    /// The address of the host endpoint, which is a neighbour of the container.
    pub(crate) host: IpAddr,
}

/// What identifies a return route in the kernel: the family and the mark.
type Key = (u8, u32);

impl ReturnRoute {
    /// The return routes through a host with these addresses.
    pub(crate) fn by(addresses: &[IpAddr]) -> impl Iterator<Item = ReturnRoute> {
        let mac = Mac::of_endpoint(addresses).into_iter();
        mac.flat_map(|Mac([_, _, end @ ..])| {
            let mark = u32::from_ne_bytes(end);
            let addresses = addresses.iter();
            addresses.map(move |host| ReturnRoute { mark, host: *host })
        })
    }

    fn key(&self) -> Key {
        let family = match self.host {
            IpAddr::V4(_) => AddressFamily::Inet,
            IpAddr::V6(_) => AddressFamily::Inet6,
        };
        (family.into(), self.mark)
    }
}

impl Links {
    /// Adds the `wanted` return routes on a device and removes all others. Those in `made` already exist.
    pub(crate) async fn follow_return_routes(
        &self,
        link: &Link,
        wanted: &BTreeSet<ReturnRoute>,
        made: &BTreeSet<ReturnRoute>,
    ) -> Result<(), KernelError> {
        for new in wanted.difference(made) {
            self.add_return_route(link, *new, PRIORITY).await?;
        }
        let wanted: BTreeSet<Key> = wanted.iter().map(ReturnRoute::key).collect();
        for old in self.return_route_keys().await?.difference(&wanted) {
            self.remove_return_route(*old).await?;
        }
        Ok(())
    }

    /// Adds the return route through the container's own host.
    pub(crate) async fn add_return_route_by_gateway(
        &self,
        link: &Link,
        gateway: ReturnRoute,
    ) -> Result<(), KernelError> {
        self.add_return_route(link, gateway, GATEWAY_PRIORITY).await
    }

    async fn return_route_keys(&self) -> Result<BTreeSet<Key>, KernelError> {
        let mut keys = BTreeSet::new();
        for family in [IpVersion::V4, IpVersion::V6] {
            let rules = self.handle.rule().get(family).execute();
            let rules: Result<Vec<RuleMessage>, _> = rules.try_collect().await;
            let rules = rules.tried(|| "list the routing rules".to_owned())?;
            keys.extend(rules.iter().filter_map(key_of));
        }
        Ok(keys)
    }

    async fn add_return_route(
        &self,
        link: &Link,
        new: ReturnRoute,
        priority: u32,
    ) -> Result<(), KernelError> {
        let tried = || format!("add a return route via {}", new.host);
        let route = match new.host {
            IpAddr::V4(host) => {
                let route = RouteMessageBuilder::<Ipv4Addr>::new().gateway(host);
                route
                    .table_id(new.mark)
                    .output_interface(link.index)
                    .build()
            }
            IpAddr::V6(host) => {
                let route = RouteMessageBuilder::<Ipv6Addr>::new().gateway(host);
                route
                    .table_id(new.mark)
                    .output_interface(link.index)
                    .build()
            }
        };
        let request = self.handle.route().add(route);
        request.replace().execute().await.tried(tried)?;
        let mut request = self.handle.rule().add();
        *request.message_mut() = rule(new.key(), priority);
        match request.execute().await.tried(tried) {
            Err(error) if error.is(libc::EEXIST) => Ok(()),
            done => done,
        }
    }

    async fn remove_return_route(&self, old: Key) -> Result<(), KernelError> {
        let tried = || "remove a return route".to_owned();
        let removed = self.handle.rule().del(rule(old, PRIORITY));
        removed.execute().await.tried(tried)?;
        let (family, mark) = old;
        let mut route = RouteMessageBuilder::<IpAddr>::new().table_id(mark).build();
        route.header.address_family = family.into();
        let removed = self.handle.route().del(route).execute().await;
        removed.tried(tried)
    }
}

fn rule((family, mark): Key, priority: u32) -> RuleMessage {
    let mut rule = RuleMessage::default();
    rule.header.family = family.into();
    rule.header.action = RuleAction::ToTable;
    rule.attributes = vec![
        RuleAttribute::FwMark(mark),
        RuleAttribute::Table(mark),
        RuleAttribute::Priority(priority),
    ];
    rule
}

/// The key of a rule, if it is one of ours.
fn key_of(rule: &RuleMessage) -> Option<Key> {
    let (mut marked, mut is_ours) = (None, false);
    for attribute in &rule.attributes {
        match attribute {
            RuleAttribute::FwMark(mark) => marked = Some(*mark),
            RuleAttribute::Priority(priority) => is_ours = *priority == PRIORITY,
            _ => {}
        }
    }
    marked
        .filter(|_| is_ours)
        .map(|mark| (rule.header.family.into(), mark))
}
