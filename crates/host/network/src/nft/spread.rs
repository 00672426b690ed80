//! Load balancing for both tables: each connection to a key goes to a random member of that key.

use super::expressions::{Family, dispatch, is_family, load_from, load_random, redirect};
use super::table::{DisplayType, Kind, Table, Value};
use crate::Shards;
use crate::netlink::Attributes;
use std::collections::BTreeMap;

/// A map from keys to members.
///
/// There is one chain per member count, not one per key. The chain picks a random number, and a single map gives the
/// member for the key and the number. So a thousand services need three sets and a few chains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Spread {
    /// The name of the map from keys to chains, and the prefix of the other names.
    name: String,
    family: Family,
    key: Kind,
    /// Loads the key into the first registers.
    load_key: Attributes,
    /// Whether members have a port after their address.
    ports: bool,
    /// For each member count, the number of keys that have it.
    counts: BTreeMap<usize, usize>,
    /// How many members each key has.
    sizes: Shards<Vec<u8>, usize>,
    /// By key and member: the member's number, and how often it was added.
    numbers: Shards<Vec<u8>, (usize, u32)>,
}

impl Spread {
    /// Adds an empty load balancer to the table. New connections in any of `chains` then go to a member, if their key
    /// has one.
    pub(super) fn new(
        table: &mut Table,
        name: String,
        (family, ports): (Family, bool),
        (key, load_key): (Kind, Attributes),
        (chains, comment): (&[&str], &'static str),
    ) -> Spread {
        let spread = Spread {
            name,
            family,
            key,
            load_key,
            ports,
            counts: BTreeMap::new(),
            sizes: Shards::default(),
            numbers: Shards::default(),
        };
        let Kind(words, shown) = key;
        let numbered = Kind(words + 1, shown.and(DisplayType::NUMBER));
        let member = address_kind(family, ports);
        table.set(&spread.members(), numbered, Some(member));
        table.set(&spread.name, key, Some(Kind(0, DisplayType::VERDICT)));
        for chain in chains {
            table.rule(
                chain,
                comment,
                [
                    is_family(family),
                    spread.load_key.clone(),
                    dispatch(&spread.name, 0),
                ],
            );
        }
        spread
    }

    /// Adds and removes members of a key. The last members fill the gaps and all others keep their numbers, so a change
    /// is small however many members there are. A member that was added twice must be removed twice.
    pub(super) fn change(
        &mut self,
        table: &mut Table,
        key: &[u8],
        added: impl IntoIterator<Item = Vec<u8>>,
        removed: impl IntoIterator<Item = Vec<u8>>,
    ) {
        let set = self.members();
        let numbered = |number: usize| [key, &(number as u32).to_ne_bytes()].concat();
        let old = self.sizes.get(key).copied().unwrap_or(0);
        let mut size = old;
        for member in added {
            let entry = [key, &member].concat();
            let (number, count) = self.numbers.get(&entry).copied().unwrap_or((size, 0));
            self.numbers.insert(entry, (number, count + 1));
            if count == 0 {
                table.element(&set, numbered(number), Some(Value::Bytes(member)));
                size += 1;
            }
        }
        for member in removed {
            let entry = [key, &member].concat();
            let Some((number, count)) = self.numbers.take(&entry) else {
                continue;
            };
            if count > 1 {
                self.numbers.insert(entry, (number, count - 1));
                continue;
            }
            size -= 1;
            if let Some(Value::Bytes(last)) = table.take_element(&set, &numbered(size)) {
                let entry = [key, &last].concat();
                if let Some((_, count)) = self.numbers.take(&entry) {
                    self.numbers.insert(entry, (number, count));
                    table.element(&set, numbered(number), Some(Value::Bytes(last)));
                }
            }
        }
        if size != old {
            self.resize(table, key, old, size);
        }
    }

    /// Points a key at the chain for its new member count.
    fn resize(&mut self, table: &mut Table, key: &[u8], old: usize, new: usize) {
        if new == 0 {
            self.sizes.remove(key);
        } else {
            self.sizes.insert(key.to_vec(), new);
            let keys = self.counts.entry(new).or_default();
            *keys += 1;
            if *keys == 1 {
                self.add_chain(table, new);
            }
        }
        let chain = (new > 0).then(|| Value::Chain(self.chain(new)));
        table.element(&self.name, key.to_vec(), chain);
        if let Some(keys) = self.counts.get_mut(&old) {
            *keys -= 1;
            if *keys == 0 {
                self.counts.remove(&old);
                table.chains.remove(&self.chain(old));
            }
        }
    }

    /// Whether a key has members.
    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.sizes.get(key).is_some()
    }

    fn members(&self) -> String {
        format!("{}-members", self.name)
    }

    fn chain(&self, count: usize) -> String {
        format!("{}-{count}", self.name)
    }

    fn add_chain(&self, table: &mut Table, count: usize) {
        let port = self.ports.then_some(self.family.words());
        table.rule(
            &self.chain(count),
            "to a random member",
            [
                is_family(self.family),
                self.load_key.clone(),
                load_random(count as u32, self.key.0),
                load_from(&self.members(), 0, 0),
                redirect(self.family, 0, port),
            ],
        );
    }
}

/// The type of an address, with or without a port.
pub(super) fn address_kind(family: Family, port: bool) -> Kind {
    let shown = match family {
        Family::V4 => DisplayType::IPV4,
        Family::V6 => DisplayType::IPV6,
    };
    if port {
        Kind(family.words() + 1, shown.and(DisplayType::PORT))
    } else {
        Kind(family.words(), shown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nft::expressions::load_destination;
    use std::collections::BTreeSet;

    #[test]
    fn every_member_has_a_number_and_a_change_is_small() {
        let mut table = Table::default();
        let family = Family::V4;
        let key = (address_kind(family, false), load_destination(family, 0));
        let chains = (&["redirect"][..], "");
        let mut spread = Spread::new(&mut table, "all".to_owned(), (family, false), key, chains);
        let mut seed = 1_u32;
        let mut all: BTreeMap<Vec<u8>, BTreeSet<Vec<u8>>> = BTreeMap::new();
        for _ in 0..2000 {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let (key, member) = (vec![(seed >> 30) as u8], vec![(seed >> 25 & 31) as u8]);
            let members = all.entry(key.clone()).or_default();
            let before = table.clone();
            match members.remove(&member) {
                true => spread.change(&mut table, &key, [], [member]),
                false => {
                    members.insert(member.clone());
                    spread.change(&mut table, &key, [member], []);
                }
            }
            let set = |table: &Table, name: &str| table.sets[name].elements.clone();
            let now = set(&table, "all-members");
            assert!(now.since(&set(&before, "all-members")).count() <= 2);

            let mut counts = BTreeSet::new();
            for (key, members) in &all {
                let numbers = 0..members.len() as u32;
                let found = numbers.map(|number| {
                    let key = [key.as_slice(), &number.to_ne_bytes()].concat();
                    match now.get(&key) {
                        Some(Value::Bytes(member)) => member.clone(),
                        other => panic!("{other:?}"),
                    }
                });
                assert_eq!(found.collect::<BTreeSet<_>>(), *members);
                let chain = format!("all-{}", members.len());
                let leads = set(&table, "all").get(key).cloned();
                assert_eq!(
                    leads,
                    (!members.is_empty()).then(|| Value::Chain(chain.clone()))
                );
                counts.extend((!members.is_empty()).then_some(chain));
            }
            let total: usize = all.values().map(BTreeSet::len).sum();
            assert_eq!(now.iter().count(), total);
            let chains = table.chains.keys().filter(|name| *name != "redirect");
            assert_eq!(chains.cloned().collect::<BTreeSet<_>>(), counts);
        }
    }
}
