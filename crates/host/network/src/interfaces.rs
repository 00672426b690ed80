//! Queries the kernel for interfaces and addresses.

use crate::kernel::is_leased;
use futures_util::TryStreamExt;
use netlink_packet_route::address::{AddressAttribute, AddressMessage, AddressScope};
use netlink_packet_route::link::{InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage};
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;

/// A network interface of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    /// Its name.
    pub name: String,
    /// Whether the interface is up.
    pub up: bool,
    /// Whether it is a loopback interface.
    pub loopback: bool,
    /// Whether it is a bridge.
    pub bridge: bool,
    /// Its addresses with global scope (neither link-local nor host-local), in the kernel's order.
    pub addresses: Vec<IpAddr>,
    /// Its addresses with a narrower scope, such as 127.0.0.1, except those of IPv6 that need a zone.
    pub scoped_addresses: Vec<IpAddr>,
}

/// A netlink query failed.
#[derive(Debug, thiserror::Error)]
pub enum NetlinkError {
    /// The netlink socket cannot be opened.
    #[error("cannot open a netlink socket")]
    Socket(#[source] io::Error),
    /// The kernel returned an error.
    #[error("cannot list this host's interfaces and addresses")]
    Request(#[source] rtnetlink::Error),
}

/// All interfaces of this network namespace, in the order of their indexes.
///
/// # Errors
/// When netlink cannot be used.
pub async fn interfaces() -> Result<Vec<Interface>, NetlinkError> {
    let (connection, handle, _) = rtnetlink::new_connection().map_err(NetlinkError::Socket)?;
    let connection = isolation::plain::spawn(connection);
    let answers = async {
        let links: Vec<LinkMessage> = handle.link().get().execute().try_collect().await?;
        let addresses = handle.address().get().execute().try_collect().await?;
        Ok((links, addresses))
    };
    let answers: Result<(Vec<LinkMessage>, Vec<AddressMessage>), _> = answers.await;
    connection.abort();
    let (links, addresses) = answers.map_err(NetlinkError::Request)?;
    let mut interfaces: BTreeMap<u32, Interface> = links.into_iter().filter_map(link).collect();
    // A floating address is not this host's for long, so the node must not listen on it or advertise it.
    for message in addresses.into_iter().filter(|message| !is_leased(message)) {
        let Some(interface) = interfaces.get_mut(&message.header.index) else {
            continue;
        };
        match address(&message) {
            found if message.header.scope == AddressScope::Universe => {
                interface.addresses.extend(found);
            }
            Some(IpAddr::V6(found)) if found.is_unicast_link_local() => {}
            found => interface.scoped_addresses.extend(found),
        }
    }
    Ok(interfaces.into_values().collect())
}

fn link(message: LinkMessage) -> Option<(u32, Interface)> {
    let flags = message.header.flags;
    let bridge = message.attributes.iter().any(|attribute| {
        matches!(attribute, LinkAttribute::LinkInfo(info) if info.contains(&LinkInfo::Kind(InfoKind::Bridge)))
    });
    let name = message.attributes.into_iter().find_map(|attribute| {
        if let LinkAttribute::IfName(name) = attribute {
            Some(name)
        } else {
            None
        }
    })?;
    let interface = Interface {
        name,
        up: flags.contains(LinkFlags::Up),
        loopback: flags.contains(LinkFlags::Loopback),
        bridge,
        addresses: Vec::new(),
        scoped_addresses: Vec::new(),
    };
    Some((message.header.index, interface))
}

/// The local address: on a point-to-point link `Address` is the other end.
fn address(message: &AddressMessage) -> Option<IpAddr> {
    let mut far = None;
    for attribute in &message.attributes {
        match attribute {
            AddressAttribute::Local(address) => return Some(*address),
            AddressAttribute::Address(address) => far = Some(*address),
            _ => {}
        }
    }
    far
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_loopback_device_exists() {
        let all = interfaces().await.unwrap();
        let loopback = all
            .iter()
            .find(|i| i.name == "lo")
            .expect("a loopback device");
        assert!(loopback.loopback);
    }
}
