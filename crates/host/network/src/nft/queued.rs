//! The table that puts the first packets of TCP connections into a netfilter queue.
//!
//! Its chains precede conntrack, so a packet that leaves the queue is balanced and filtered like a new one. The table ends
//! with this process, because nothing else would empty the queue.

use super::exchange::{exchange, open};
use super::expressions::{
    Family, Verdict, decide, enqueue, enqueue_as_iptables, is_family, is_in, is_not_by_loopback,
    is_opening, is_to_local, load_destination, load_port,
};
use super::host::RAW;
use super::spread::address_kind;
use super::table::{DisplayType, Hook, Kind, Table, Value};
use super::{NftError, batch, family_of, octets};
use crate::netlink::{Attributes, Socket};
use std::net::IpAddr;

const NAME: &str = "starling-queue";
const PORTS: &str = "ports";

/// What a client connects to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Destination {
    /// A TCP port on any address of the namespace.
    Port(u16),
    /// Any TCP port of a virtual IP.
    Address(IpAddr),
}

/// The table of one namespace.
#[derive(Debug)]
pub(crate) struct QueueTable {
    socket: Socket,
    empty: Table,
    written: Table,
}

impl QueueTable {
    /// Creates it without destinations, in the calling thread's network namespace.
    pub(crate) fn create(queue: u16) -> Result<QueueTable, NftError> {
        let socket = open()?;
        let create = |enqueue| {
            let table = table(enqueue);
            exchange(&socket, &batch::create_owned(NAME, &table)).map(|()| table)
        };
        let empty = create(enqueue(queue))
            .or_else(|error| create(enqueue_as_iptables(queue)).map_err(|_| error))?;
        Ok(QueueTable {
            socket,
            written: empty.clone(),
            empty,
        })
    }

    /// Replaces the destinations. Any thread may call it.
    pub(crate) fn follow(
        &mut self,
        destinations: impl Iterator<Item = Destination>,
    ) -> Result<(), NftError> {
        let mut new = self.empty.clone();
        for destination in destinations {
            let (set, key) = match destination {
                Destination::Port(port) => {
                    (PORTS.to_owned(), [port.to_be_bytes(), [0; 2]].concat())
                }
                Destination::Address(address) => (addresses(family_of(&address)), octets(&address)),
            };
            new.element(&set, key, Some(Value::Nothing));
        }
        if let Some(change) = batch::change(NAME, &self.written, &new).filter(|it| !it.is_empty()) {
            exchange(&self.socket, &change)?;
        }
        self.written = new;
        Ok(())
    }
}

fn addresses(family: Family) -> String {
    format!("addresses{family}")
}

fn table(enqueue: Attributes) -> Table {
    let mut table = Table::default();
    let check = || is_opening().and(decide(&Verdict::Jump("opening")));
    // After the chains that drop what must not come in at all.
    table.base_chain("output", "filter", Hook::Output, RAW + 1);
    table.rule("output", "new connections", [check()]);
    table.base_chain("prerouting", "filter", Hook::Prerouting, RAW + 1);
    // A packet on the loopback device has already waited at the other hook.
    table.rule(
        "prerouting",
        "new connections",
        [is_not_by_loopback(), check()],
    );
    table.set(PORTS, Kind(1, DisplayType::PORT), None);
    table.rule(
        "opening",
        "published ports that wait for a task",
        [
            load_port(0),
            is_in(PORTS, 0),
            is_to_local(),
            enqueue.clone(),
        ],
    );
    for family in Family::BOTH {
        let name = addresses(family);
        table.set(&name, address_kind(family, false), None);
        table.rule(
            "opening",
            "services that wait for a task",
            [
                is_family(family),
                load_destination(family, 0),
                is_in(&name, 0),
                enqueue.clone(),
            ],
        );
    }
    table
}
