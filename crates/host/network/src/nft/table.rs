//! The model of a table: chains of rules, and the sets and maps that they use.

use crate::Shards;
use crate::netlink::Attributes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The data type that `nft list` uses to display a key or a value. The kernel ignores it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DisplayType(pub(super) u32);

impl DisplayType {
    pub(super) const IPV4: DisplayType = DisplayType(7);
    pub(super) const IPV6: DisplayType = DisplayType(8);
    pub(super) const PROTOCOL: DisplayType = DisplayType(12);
    pub(super) const PORT: DisplayType = DisplayType(13);
    /// A number in the host's byte order.
    pub(super) const NUMBER: DisplayType = DisplayType(19);
    /// The only type that the kernel interprets.
    pub(super) const VERDICT: DisplayType = DisplayType(0xffff_ff00);

    /// The concatenation of this type and `next`.
    pub(super) const fn and(self, next: DisplayType) -> DisplayType {
        DisplayType(self.0 << 6 | next.0)
    }
}

/// The type of a set's key or value: its length in words, and its display type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind(pub(super) u32, pub(super) DisplayType);

/// A netfilter hook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Hook {
    Prerouting = 0,
    Input = 1,
    Forward = 2,
    Output = 3,
    Postrouting = 4,
}

/// The type, hook and priority of a base chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Base {
    pub(super) kind: &'static str,
    pub(super) hook: Hook,
    pub(super) priority: i32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    /// A description for rule listings and error messages.
    pub(super) comment: &'static str,
    pub(super) does: Attributes,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Chain {
    /// `None` for a regular chain, which is only a jump target.
    pub(super) base: Option<Base>,
    pub(super) rules: Vec<Rule>,
}

/// The value of a set element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    /// No value: the element of a plain set.
    Nothing,
    Bytes(Vec<u8>),
    /// The name of the chain to jump to. Evaluation returns if that chain has no verdict.
    Chain(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Set {
    pub(super) key: Kind,
    /// The value type of a map, or `None` for a plain set.
    pub(super) data: Option<Kind>,
    pub(super) elements: Shards<Vec<u8>, Value>,
}

/// The entries of `these` that are missing or different in `others`.
pub(super) fn only_in<'a, K: Ord, V: PartialEq>(
    these: &'a BTreeMap<K, V>,
    others: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (&'a K, &'a V)> {
    let these = these.iter();
    these.filter(|(key, value)| others.get(*key) != Some(*value))
}

/// A table. The tables of several containers share their common parts in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) chains: BTreeMap<String, Arc<Chain>>,
    pub(super) sets: BTreeMap<String, Arc<Set>>,
}

impl Table {
    /// Adds a regular chain.
    pub(super) fn chain(&mut self, name: &str) {
        self.chains.entry(name.to_owned()).or_default();
    }

    /// Adds a base chain with the policy "accept".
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

    /// Adds an empty set or map.
    pub(super) fn set(&mut self, name: &str, key: Kind, data: Option<Kind>) {
        let elements = Shards::default();
        let set = Set {
            key,
            data,
            elements,
        };
        self.sets.insert(name.to_owned(), Arc::new(set));
    }

    /// Adds the sets and chains of another table. Its rules are appended to those of existing chains.
    pub(super) fn include(&mut self, other: &Table) {
        self.sets.extend(other.sets.clone());
        for (name, chain) in &other.chains {
            self.chains
                .entry(name.clone())
                .and_modify(|own| Arc::make_mut(own).rules.extend_from_slice(&chain.rules))
                .or_insert_with(|| Arc::clone(chain));
        }
    }

    /// Removes an element from a set and returns its value.
    pub(super) fn take_element(&mut self, set: &str, key: &[u8]) -> Option<Value> {
        Arc::make_mut(self.sets.get_mut(set)?).elements.take(key)
    }

    /// Inserts an element into a set, or removes it if `value` is `None`.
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
