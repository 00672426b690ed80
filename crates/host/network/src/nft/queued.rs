//! The table that puts the first packets of TCP connections into a netfilter queue.
//!
//! Its chains precede conntrack, so a packet that leaves the queue is balanced and filtered like a new one. The table ends
//! with this process, because nothing else would empty the queue.

use super::exchange::{exchange, open};
use super::expressions::{
    Family, QueueRule, Verdict, decide, enqueue, enqueue_as_iptables, is_family, is_in,
    is_not_by_loopback, is_opening, is_to_local, load_destination, load_port,
};
use super::host::RAW;
use super::spread::address_kind;
use super::table::{DisplayType, Hook, Kind, Table, Value};
use super::{NftError, batch, family_of, octets};
use crate::netlink::{Attributes, Socket};
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

const NAME: &str = "starling-queue";
const PORTS: &str = "ports";
/// How long a kernel without either expression is not asked again. An operator may install a module meanwhile.
const RETRY_AFTER: Duration = Duration::from_secs(5 * 60);

/// It is shared by all namespaces, because each failing transaction is slow and makes the kernel look for a module.
static SUPPORT: Mutex<Support> = Mutex::new(Support::Native);

/// The expression with which the kernel can queue a packet, as far as is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Support {
    Native,
    Iptables,
    Neither { since: Instant },
}

impl Support {
    fn is_ruled_out(self, now: Instant) -> bool {
        matches!(self, Support::Neither { since } if now < since + RETRY_AFTER)
    }

    /// Calls `create` with the expressions that may work. Only the lack of one is remembered, since other errors may be
    /// those of one namespace.
    fn attempt<T>(
        &mut self,
        queue: QueueRule,
        mut create: impl FnMut(Attributes) -> Result<T, NftError>,
    ) -> Result<T, NftError> {
        let mut first = None;
        if *self != Support::Iptables {
            *self = Support::Native;
            match create(enqueue(queue)) {
                Ok(created) => return Ok(created),
                Err(error) => first = Some(error),
            }
        }
        let second = create(enqueue_as_iptables(queue));
        if first.as_ref().is_none_or(is_lack) {
            *self = match &second {
                Err(error) if is_lack(error) => Support::Neither {
                    since: Instant::now(),
                },
                _ => Support::Iptables,
            };
        }
        second.map_err(|error| first.unwrap_or(error))
    }
}

/// Calls `create` with each expression for this rule that the kernel may have, until it succeeds.
pub(super) fn with_enqueue<T>(
    rule: QueueRule,
    create: impl FnMut(Attributes) -> Result<T, NftError>,
) -> Result<T, NftError> {
    // The lock is not held during the transactions, because asynchronous code takes it.
    let mut support = *isolation::lock(&SUPPORT);
    let created = support.attempt(rule, create);
    *isolation::lock(&SUPPORT) = support;
    created
}

fn is_lack(error: &NftError) -> bool {
    matches!(error, NftError::Refused { error, .. }
        if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EOPNOTSUPP)))
}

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
    /// Whether the kernel has lately lacked what such a table needs.
    pub(crate) fn is_ruled_out() -> bool {
        isolation::lock(&SUPPORT).is_ruled_out(Instant::now())
    }

    /// Creates it without destinations, in the calling thread's network namespace.
    pub(crate) fn create(queue: u16) -> Result<QueueTable, NftError> {
        let socket = open()?;
        let create = |enqueue| {
            let table = table(enqueue);
            exchange(&socket, &batch::create_owned(NAME, &table)).map(|()| table)
        };
        let rule = QueueRule {
            number: queue,
            bypasses: true,
        };
        let empty = with_enqueue(rule, create)?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    /// Makes an attempt whose transactions end with these error numbers, or with 0, and returns whether it succeeds.
    fn attempt(support: &mut Support, answers: &[i32]) -> bool {
        let mut answers = answers.iter();
        let created = support.attempt(QueueRule::default(), |_| {
            match *answers.next().expect("no more") {
                0 => Ok(()),
                number => Err(NftError::Refused {
                    what: String::new(),
                    error: io::Error::from_raw_os_error(number),
                    words: String::new(),
                }),
            }
        });
        assert_eq!(answers.next(), None);
        created.is_ok()
    }

    #[test]
    fn an_expression_that_the_kernel_lacks_is_not_tried_again() {
        let mut support = Support::Native;
        assert!(!attempt(&mut support, &[libc::ENOMEM, libc::ENOENT]));
        assert_eq!(support, Support::Native);
        assert!(attempt(&mut support, &[libc::ENOENT, 0]));
        assert!(attempt(&mut support, &[0]));
        assert_eq!(support, Support::Iptables);
    }

    #[test]
    fn a_kernel_without_either_expression_is_asked_again_later() {
        let mut support = Support::Native;
        assert!(!attempt(&mut support, &[libc::ENOENT, libc::ENOENT]));
        assert!(support.is_ruled_out(Instant::now()));
        assert!(!support.is_ruled_out(Instant::now() + RETRY_AFTER));
        assert!(attempt(&mut support, &[0]));
        assert_eq!(support, Support::Native);
    }
}
