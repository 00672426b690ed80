//! What a table consists of: chains of rules, and the sets and maps that they look into.

use crate::Shards;
use crate::netlink::Attributes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How `nft list` shows a key or a value; the kernel does not care.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shown(pub(super) u32);

impl Shown {
    pub(super) const IPV4: Shown = Shown(7);
    pub(super) const IPV6: Shown = Shown(8);
    pub(super) const PROTOCOL: Shown = Shown(12);
    pub(super) const PORT: Shown = Shown(13);
    /// A number in the host's byte order.
    pub(super) const NUMBER: Shown = Shown(19);
    /// The kernel does care about this one.
    pub(super) const VERDICT: Shown = Shown(0xffff_ff00);

    /// This, and then `next`.
    pub(super) const fn and(self, next: Shown) -> Shown {
        Shown(self.0 << 6 | next.0)
    }
}

/// A key or a value of a set: its length in words, and how it is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind(pub(super) u32, pub(super) Shown);

/// Where a chain meets packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hook {
    Prerouting = 0,
    Input = 1,
    Forward = 2,
    Output = 3,
    Postrouting = 4,
}

/// What makes a chain one that packets meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Base {
    pub(super) kind: &'static str,
    pub(super) hook: Hook,
    pub(super) priority: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    /// What it does, for whoever lists the rules, and for errors.
    pub(super) comment: &'static str,
    pub(super) does: Attributes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Chain {
    /// None for one that others lead to.
    pub(super) base: Option<Base>,
    pub(super) rules: Vec<Rule>,
}

/// What a set has for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// It is there.
    Nothing,
    Bytes(Vec<u8>),
    /// The name of the chain to go on with; one that decides nothing comes back.
    Chain(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Set {
    pub(super) key: Kind,
    /// None for a set of keys.
    pub(super) data: Option<Kind>,
    pub(super) elements: Shards<Vec<u8>, Value>,
}

/// What the others do not have, or have otherwise.
pub(super) fn only_in<'a, K: Ord, V: PartialEq>(
    these: &'a BTreeMap<K, V>,
    others: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    let these = these.iter();
    these.filter(|(key, value)| others.get(*key) != Some(*value))
}

/// A table. What tables of several containers have in common is there once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) chains: BTreeMap<String, Arc<Chain>>,
    pub(super) sets: BTreeMap<String, Arc<Set>>,
}

impl Table {
    /// A chain that others lead to.
    pub(super) fn chain(&mut self, name: &str) {
        self.chains.entry(name.to_owned()).or_default();
    }

    /// A chain that packets meet at a hook. It accepts what it does not decide.
    pub(super) fn base_chain(&mut self, name: &str, kind: &'static str, hook: Hook, priority: i32) {
        let chain = self.chains.entry(name.to_owned()).or_default();
        Arc::make_mut(chain).base = Some(Base {
            kind,
            hook,
            priority,
        });
    }

    /// Adds a rule to a chain.
    pub(super) fn rule<const N: usize>(
        &mut self,
        chain: &str,
        comment: &'static str,
        does: [Attributes; N],
    ) {
        let does = does.into_iter().fold(Attributes::new(), Attributes::and);
        let chain = self.chains.entry(chain.to_owned()).or_default();
        Arc::make_mut(chain).rules.push(Rule { comment, does });
    }

    /// An empty set of keys, or a map.
    pub(super) fn set(&mut self, name: &str, key: Kind, data: Option<Kind>) {
        let elements = Shards::default();
        let set = Set {
            key,
            data,
            elements,
        };
        self.sets.insert(name.to_owned(), Arc::new(set));
    }

    /// Adds the sets and chains of another table. Its rules come behind those that a chain has here.
    pub(super) fn include(&mut self, other: &Table) {
        self.sets.extend(other.sets.clone());
        for (name, chain) in &other.chains {
            self.chains
                .entry(name.clone())
                .and_modify(|own| Arc::make_mut(own).rules.extend_from_slice(&chain.rules))
                .or_insert_with(|| Arc::clone(chain));
        }
    }

    /// Takes an element out of a set, and returns it.
    pub(super) fn take_element(&mut self, set: &str, key: &[u8]) -> Option<Value> {
        Arc::make_mut(self.sets.get_mut(set)?).elements.take(key)
    }

    /// Puts an element into a set, or takes it out.
    pub(super) fn element(&mut self, set: &str, key: Vec<u8>, value: Option<Value>) {
        if let Some(set) = self.sets.get_mut(set) {
            let elements = &mut Arc::make_mut(set).elements;
            match value {
                Some(value) => elements.insert(key, value),
                None => elements.remove(&key),
            }
        }
    }
}
