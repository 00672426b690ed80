//! Encodes the creation or update of a table as one batch, which the kernel applies atomically.

use super::expressions::{Verdict, value};
use super::table::{Chain, Rule, Set, Table, Value, only_in};
use crate::netlink::Attributes;

/// The table family for both IPv4 and IPv6. It supports NAT since Linux 5.2, and containers need a later kernel anyway.
pub(super) const INET: u8 = 1;

/// The netfilter subsystem ID of nftables.
const SUBSYSTEM: u16 = 10;
const BEGIN: u16 = 0x10;
const END: u16 = 0x11;
const NEW_TABLE: u16 = SUBSYSTEM << 8;
const DELETE_TABLE: u16 = SUBSYSTEM << 8 | 2;
const NEW_CHAIN: u16 = SUBSYSTEM << 8 | 3;
const DELETE_CHAIN: u16 = SUBSYSTEM << 8 | 5;
const NEW_RULE: u16 = SUBSYSTEM << 8 | 6;
const DELETE_RULES: u16 = SUBSYSTEM << 8 | 8;
const NEW_SET: u16 = SUBSYSTEM << 8 | 9;
const DELETE_SET: u16 = SUBSYSTEM << 8 | 11;
const NEW_ELEMENTS: u16 = SUBSYSTEM << 8 | 12;
const DELETE_ELEMENTS: u16 = SUBSYSTEM << 8 | 14;

const REQUEST: u16 = 1;
const ACKNOWLEDGE: u16 = 4;
const CREATE: u16 = 0x400;
const APPEND: u16 = 0x800;

/// The size of a message header, which starts with the length, the type and the flags.
const HEADER: usize = 16;
const FLAGS: usize = 6;

/// The bytes of set elements per message. An attribute holds at most 64 KiB, and the last element may exceed this size.
const ELEMENTS: usize = 32 << 10;

/// An encoded batch.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) bytes: Vec<u8>,
    /// A description of each message, by sequence number.
    pub(super) about: Vec<String>,
}

/// Creates a table, replacing any existing one.
pub(super) fn replace(name: &str, table: &Table) -> Message {
    let mut batch = Batch::without(name);
    batch.new_table();
    batch.change(&Table::default(), table);
    batch.finish()
}

/// Creates a table that only the sending socket can change, and that the kernel removes when that is closed.
pub(super) fn create_owned(name: &str, table: &Table) -> Message {
    const OWNER: u32 = 2;
    let mut batch = Batch::new(name);
    let owned = batch.of_table().number(2, OWNER);
    batch.message(NEW_TABLE, CREATE, &format!("table {name}"), &owned);
    batch.change(&Table::default(), table);
    batch.finish()
}

/// Replaces the elements of the sets that `table` has. Nothing else of the existing table changes.
pub(super) fn refill(name: &str, table: &Table) -> Message {
    let mut batch = Batch::new(name);
    for (name, set) in &table.sets {
        let all = batch.of_table().text(2, name);
        batch.message(DELETE_ELEMENTS, 0, &format!("elements of set {name}"), &all);
        batch.elements(NEW_ELEMENTS, name, set.elements.iter());
    }
    batch.finish()
}

/// Removes the table with this name, if it exists.
pub(super) fn remove(name: &str) -> Message {
    Batch::without(name).finish()
}

/// Changes the existing table `old` into `new`. Returns `None` if the table must be replaced instead.
pub(super) fn change(name: &str, old: &Table, new: &Table) -> Option<Message> {
    let like = |new: &Chain, old: &Chain| new.base == old.base;
    let mut chains = new.chains.iter();
    let chains = chains.all(|(name, new)| old.chains.get(name).is_none_or(|old| like(new, old)));
    let like = |new: &Set, old: &Set| (new.key, new.data) == (old.key, old.data);
    let mut sets = new.sets.iter();
    let sets = sets.all(|(name, new)| old.sets.get(name).is_none_or(|old| like(new, old)));
    (chains && sets).then(|| {
        let mut batch = Batch::new(name);
        batch.change(old, new);
        batch.finish()
    })
}

impl Message {
    /// Whether the batch contains no changes.
    pub(super) fn is_empty(&self) -> bool {
        const BEGIN_AND_END: usize = 2;
        self.about.len() == BEGIN_AND_END
    }
}

struct Batch<'a> {
    table: &'a str,
    bytes: Vec<u8>,
    about: Vec<String>,
    last: usize,
}

impl<'a> Batch<'a> {
    fn new(table: &'a str) -> Batch<'a> {
        let (bytes, about) = (Vec::new(), Vec::new());
        let mut batch = Batch {
            table,
            bytes,
            about,
            last: 0,
        };
        batch.message(BEGIN, 0, &format!("table {table}"), &Attributes::new());
        batch
    }

    fn without(table: &'a str) -> Batch<'a> {
        let mut batch = Batch::new(table);
        // Deleting a missing table is an error, so create it first.
        batch.new_table();
        batch.message(
            DELETE_TABLE,
            0,
            &format!("table {table}"),
            &batch.of_table(),
        );
        batch
    }

    fn new_table(&mut self) {
        let about = format!("table {}", self.table);
        self.message(NEW_TABLE, CREATE, &about, &self.of_table());
    }

    /// Objects are created before their dependents, and deleted after them.
    fn change(&mut self, old: &Table, new: &Table) {
        for (name, chain) in &new.chains {
            if !old.chains.contains_key(name) {
                self.new_chain(name, chain);
            }
        }
        for (name, set) in &new.sets {
            if !old.sets.contains_key(name) {
                self.new_set(name, set);
            }
        }
        for (name, chain) in only_in(&old.chains, &new.chains) {
            if !chain.rules.is_empty() {
                let chain = self.of_table().text(2, name);
                self.message(DELETE_RULES, 0, &format!("rules of chain {name}"), &chain);
            }
        }
        for (name, set) in only_in(&new.sets, &old.sets) {
            match old.sets.get(name) {
                Some(there) => {
                    let changes: Vec<_> = set.elements.since(&there.elements).collect();
                    let gone = changes.iter().filter(|change| change.old.is_some());
                    let gone = gone.map(|change| (change.key, &Value::Nothing));
                    self.elements(DELETE_ELEMENTS, name, gone);
                    let new = changes
                        .iter()
                        .filter_map(|change| Some((change.key, change.new?)));
                    self.elements(NEW_ELEMENTS, name, new);
                }
                None => self.elements(NEW_ELEMENTS, name, set.elements.iter()),
            }
        }
        for (name, chain) in only_in(&new.chains, &old.chains) {
            chain
                .rules
                .iter()
                .for_each(|rule| self.new_rule(name, rule));
        }
        for name in old.sets.keys().filter(|name| !new.sets.contains_key(*name)) {
            let set = self.of_table().text(2, name);
            self.message(DELETE_SET, 0, &format!("set {name}"), &set);
        }
        let chains = old.chains.keys();
        for name in chains.filter(|name| !new.chains.contains_key(*name)) {
            let chain = self.of_table().text(3, name);
            self.message(DELETE_CHAIN, 0, &format!("chain {name}"), &chain);
        }
    }

    fn new_chain(&mut self, name: &str, chain: &Chain) {
        let mut made = self.of_table().text(3, name);
        if let Some(base) = &chain.base {
            const ACCEPT: u32 = 1;
            let hook = Attributes::new()
                .number(1, base.hook as u32)
                .number(2, base.priority as u32);
            made = made.nested(4, hook).number(5, ACCEPT).text(7, base.kind);
        }
        self.message(NEW_CHAIN, CREATE, &format!("chain {name}"), &made);
    }

    fn new_rule(&mut self, chain: &str, rule: &Rule) {
        const COMMENT: u8 = 0;
        let length = rule.comment.len() as u8 + 1;
        let comment = [&[COMMENT, length], rule.comment.as_bytes(), &[0]].concat();
        let made = self.of_table().text(2, chain).nested(4, rule.does.clone());
        let about = format!("rule \"{}\" of chain {chain}", rule.comment);
        self.message(NEW_RULE, CREATE | APPEND, &about, &made.bytes(7, &comment));
    }

    fn new_set(&mut self, name: &str, set: &Set) {
        const MAP: u32 = 8;
        let flags = if set.data.is_some() { MAP } else { 0 };
        let made = self.of_table().text(2, name).number(3, flags);
        let made = made.number(4, set.key.1.0).number(5, 4 * set.key.0);
        let made = match set.data {
            Some(data) => made.number(6, data.1.0).number(7, 4 * data.0),
            None => made,
        };
        // The kernel requires an ID that is unique among the sets in the batch.
        let made = made.number(10, self.about.len() as u32);
        self.message(NEW_SET, CREATE, &format!("set {name}"), &made);
    }

    fn elements<'b>(
        &mut self,
        kind: u16,
        set: &str,
        elements: impl Iterator<Item = (&'b Vec<u8>, &'b Value)>,
    ) {
        let about = format!("elements of set {set}");
        let flags = if kind == NEW_ELEMENTS { CREATE } else { 0 };
        let mut elements = elements.peekable();
        while elements.peek().is_some() {
            let mut some = Attributes::new();
            while some.as_bytes().len() < ELEMENTS {
                let Some((key, data)) = elements.next() else {
                    break;
                };
                let element = Attributes::new().nested(1, value(key));
                some = some.nested(
                    1,
                    match data {
                        Value::Nothing => element,
                        Value::Bytes(bytes) => element.nested(2, value(bytes)),
                        Value::Chain(chain) => element.nested(2, Verdict::Jump(chain).attributes()),
                    },
                );
            }
            let message = self.of_table().text(2, set).nested(3, some);
            self.message(kind, flags, &about, &message);
        }
    }

    fn finish(mut self) -> Message {
        // One acknowledgement shows that the kernel has read everything. Errors are always reported.
        if let Some(flags) = self.bytes.get_mut(self.last + FLAGS) {
            *flags |= ACKNOWLEDGE as u8;
        }
        let whole = format!("table {}", self.table);
        self.message(END, 0, &whole, &Attributes::new());
        Message {
            bytes: self.bytes,
            about: self.about,
        }
    }

    fn of_table(&self) -> Attributes {
        Attributes::new().text(1, self.table)
    }

    fn message(&mut self, kind: u16, flags: u16, about: &str, attributes: &Attributes) {
        let for_batch = kind == BEGIN || kind == END;
        let (family, resource) = if for_batch { (0, SUBSYSTEM) } else { (INET, 0) };
        let length = HEADER + 4 + attributes.as_bytes().len();
        if kind != END {
            self.last = self.bytes.len();
        }
        self.bytes.extend((length as u32).to_ne_bytes());
        self.bytes.extend(kind.to_ne_bytes());
        self.bytes.extend((REQUEST | flags).to_ne_bytes());
        self.bytes.extend((self.about.len() as u32).to_ne_bytes());
        self.bytes.extend(0_u32.to_ne_bytes());
        self.bytes.extend([family, 0]);
        self.bytes.extend(resource.to_be_bytes());
        self.bytes.extend(attributes.as_bytes());
        self.about.push(about.to_owned());
    }
}
