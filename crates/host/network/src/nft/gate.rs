//! The table that puts the packets which leave a stack into the queue of its [gate](crate::gate).
//!
//! It is in the member's namespace, where no flush of the host's rules reaches it. It is never replaced, because a packet
//! could then pass neither table. Without a reader of the queue, the kernel drops the packets.

use super::exchange::{exchange, open};
use super::expressions::{
    Family, QueueRule, Verdict, decide, has_packet_mark, is_family, is_in, is_out_by_loopback,
    load_destination, load_protocol,
};
use super::queued::with_enqueue;
use super::spread::address_kind;
use super::table::{DisplayType, Hook, Kind, Table, Value};
use super::{NftError, TCP, UDP, batch, family_of, octets};
use crate::netlink::Socket;
use std::collections::BTreeSet;
use std::net::IpAddr;

const NAME: &str = "starling-gate";
const CHAIN: &str = "leaving";
const LIFTED: &str = "lifted";
/// After source NAT. A virtual IP has been translated long before.
const PRIORITY: i32 = 200;
/// The number of the gate's netfilter queue.
pub(crate) const QUEUE: u16 = 47891;

fn members_set(family: Family) -> String {
    format!("members{family}")
}

fn with_members(members: &BTreeSet<IpAddr>) -> Table {
    let mut table = Table::default();
    for family in Family::BOTH {
        table.set(&members_set(family), address_kind(family, false), None);
    }
    for address in members {
        let set = members_set(family_of(address));
        table.element(&set, octets(address), Some(Value::Nothing));
    }
    table
}

fn with_lifted(is_lifted: bool) -> Table {
    let mut table = Table::default();
    table.set(LIFTED, Kind(1, DisplayType::NUMBER), None);
    for protocol in [TCP, UDP].into_iter().filter(|_| is_lifted) {
        table.element(LIFTED, vec![protocol, 0, 0, 0], Some(Value::Nothing));
    }
    table
}

/// The gate's table in one namespace.
#[derive(Debug)]
pub(crate) struct GateTable(Socket);

impl GateTable {
    /// That of the calling thread's namespace, which need not exist yet.
    pub(crate) fn open() -> Result<GateTable, NftError> {
        Ok(GateTable(open()?))
    }

    /// Creates it without other members. No process may run in the namespace yet.
    pub(crate) fn create(&self) -> Result<(), NftError> {
        let rule = QueueRule {
            number: QUEUE,
            bypasses: false,
        };
        with_enqueue(rule, |enqueue| {
            let (mut table, pass) = (with_members(&BTreeSet::new()), || decide(&Verdict::Accept));
            table.include(&with_lifted(false));
            table.base_chain(CHAIN, "filter", Hook::Postrouting, PRIORITY);
            table.rule(CHAIN, "inside", [is_out_by_loopback(), pass()]);
            let is_lifted = load_protocol(0).and(is_in(LIFTED, 0));
            table.rule(CHAIN, "while writers wait", [is_lifted, pass()]);
            for family in Family::BOTH {
                let is_member = load_destination(family, 0).and(is_in(&members_set(family), 0));
                // A marked packet answers a client outside, which may have a member's address.
                let does = [is_family(family), has_packet_mark(0), is_member, pass()];
                table.rule(CHAIN, "to other members", does);
            }
            table.rule(CHAIN, "until the standby has all earlier writes", [enqueue]);
            exchange(&self.0, &batch::replace(NAME, &table))
        })
    }

    /// Replaces the addresses to which packets go at once.
    pub(crate) fn set_members(&self, members: &BTreeSet<IpAddr>) -> Result<(), NftError> {
        exchange(&self.0, &batch::refill(NAME, &with_members(members)))
    }

    /// Sets whether TCP and UDP bypass the queue.
    pub(crate) fn set_lifted(&self, is_lifted: bool) -> Result<(), NftError> {
        exchange(&self.0, &batch::refill(NAME, &with_lifted(is_lifted)))
    }
}
