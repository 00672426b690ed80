//! The part of the host's table that forwards published ports to their members. It is updated incrementally, because a
//! port may have thousands of members.

use super::expressions::{Family, load_port, load_protocol};
use super::host::{PORT_KIND, member_octets, port_key};
use super::spread::Spread;
use super::table::Table;
use super::{Published, family_of, protocol_number};
use crate::Bag;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// The protocol, port and device, and an index among the entries that share them.
type Key = (u8, u16, String, usize);

/// Ports that are published on all addresses of the host.
#[derive(Debug)]
pub(super) struct Ports {
    pub(super) table: Table,
    spreads: [Spread; 2],
    members: BTreeMap<Key, Bag<SocketAddr>>,
}

impl Default for Ports {
    fn default() -> Ports {
        let mut table = Table::default();
        let spreads = Family::BOTH.map(|family| {
            Spread::new(
                &mut table,
                format!("published{family}"),
                (family, true),
                (PORT_KIND, load_protocol(0).and(load_port(1))),
                (&["published"], "published ports to their members"),
            )
        });
        Ports {
            table,
            spreads,
            members: BTreeMap::new(),
        }
    }
}

impl Ports {
    /// Replaces the published ports.
    pub(super) fn follow(&mut self, published: &[Published]) {
        let mut old = std::mem::take(&mut self.members);
        for entry in published.iter().filter(|entry| entry.address.is_none()) {
            let protocol = protocol_number(entry.protocol);
            let mut key = (protocol, entry.port, entry.device.clone(), 0);
            while self.members.contains_key(&key) {
                key.3 += 1;
            }
            self.change(&key, &old.remove(&key).unwrap_or_default(), &entry.members);
            self.members.insert(key, entry.members.clone());
        }
        for (key, gone) in old {
            self.change(&key, &gone, &Bag::default());
        }
    }

    fn change(&mut self, key: &Key, old: &Bag<SocketAddr>, new: &Bag<SocketAddr>) {
        let (added, removed) = new.since(old);
        for (family, spread) in Family::BOTH.into_iter().zip(&mut self.spreads) {
            let [added, removed] = [&added, &removed].map(|members| {
                let members = members.iter().copied();
                members
                    .filter(|member| family_of(&member.ip()) == family)
                    .map(member_octets)
            });
            spread.change(&mut self.table, &port_key(key.0, key.1), added, removed);
        }
    }
}
