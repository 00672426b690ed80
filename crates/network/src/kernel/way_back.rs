//! Ways back: what answers a client of a published port goes by the host that the client had asked, wherever the client is.

use super::{KernelError, Link, Links, Mac, Tried};
use futures_util::TryStreamExt;
use netlink_packet_route::AddressFamily;
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{IpVersion, RouteMessageBuilder};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Behind the kernel's own rule for local addresses, before its routes.
const PRIORITY: u32 = 100;
/// That of the way back by the container's gateway, which stays while hosts come and go.
const GATEWAY_PRIORITY: u32 = PRIORITY + 1;

/// A way back by a host, for the packets of one family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WayBack {
    /// What its packets are marked with, and the number of its routing table: the end of the host's hardware address, as it is
    /// in memory.
    pub(crate) mark: u32,
    /// The host's own address, a neighbour of the container.
    pub(crate) host: IpAddr,
}

/// By what the kernel tells them apart: the family, and the mark.
type Key = (u8, u32);

impl WayBack {
    /// Those by a host that has these addresses.
    pub(crate) fn by(addresses: &[IpAddr]) -> impl Iterator<Item = WayBack> {
        let mac = Mac::of_endpoint(addresses).into_iter();
        mac.flat_map(|Mac([_, _, end @ ..])| {
            let mark = u32::from_ne_bytes(end);
            let addresses = addresses.iter();
            addresses.map(move |host| WayBack { mark, host: *host })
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
    /// Leaves these ways back by a device, and no others. Those in `made` are there already.
    pub(crate) async fn follow_ways_back(
        &self,
        link: &Link,
        wanted: &BTreeSet<WayBack>,
        made: &BTreeSet<WayBack>,
    ) -> Result<(), KernelError> {
        for new in wanted.difference(made) {
            self.add_way_back(link, *new, PRIORITY).await?;
        }
        let wanted: BTreeSet<Key> = wanted.iter().map(WayBack::key).collect();
        for old in self.ways_back().await?.difference(&wanted) {
            self.remove_way_back(*old).await?;
        }
        Ok(())
    }

    /// Adds the way back by the container's own host.
    pub(crate) async fn add_way_back_by_gateway(
        &self,
        link: &Link,
        gateway: WayBack,
    ) -> Result<(), KernelError> {
        self.add_way_back(link, gateway, GATEWAY_PRIORITY).await
    }

    async fn ways_back(&self) -> Result<BTreeSet<Key>, KernelError> {
        let mut ways = BTreeSet::new();
        for family in [IpVersion::V4, IpVersion::V6] {
            let rules = self.handle.rule().get(family).execute();
            let rules: Result<Vec<RuleMessage>, _> = rules.try_collect().await;
            let rules = rules.tried(|| "list the rules for routes".to_owned())?;
            ways.extend(rules.iter().filter_map(way));
        }
        Ok(ways)
    }

    async fn add_way_back(
        &self,
        link: &Link,
        new: WayBack,
        priority: u32,
    ) -> Result<(), KernelError> {
        let tried = || format!("route answers by {}", new.host);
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

    async fn remove_way_back(&self, old: Key) -> Result<(), KernelError> {
        let tried = || "remove a way of answers".to_owned();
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

/// What a rule is for, if it is one of ours.
fn way(rule: &RuleMessage) -> Option<Key> {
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
