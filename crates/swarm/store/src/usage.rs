//! The resources that tasks use on a node.

use model::task::{GenericResource, GenericValue, Resources};
use model::{Node, Task};
use std::collections::{BTreeMap, BTreeSet};

/// The total usage of the tasks on a node. Generic resources are in [`GenericUse`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The sum of the reservations of all placed, non-terminal tasks.
    pub reserved: Resources,
    /// The number of placed, non-terminal, wanted tasks. The scheduler spreads by it.
    pub active: u64,
}

impl Usage {
    pub(crate) fn add(&mut self, task: &Task) {
        let asked = task.spec.reservations();
        self.reserved.nano_cpus += asked.nano_cpus;
        self.reserved.memory_bytes += asked.memory_bytes;
        self.active += u64::from(task.is_wanted());
    }

    /// Subtracts the usage of `task`.
    pub fn subtract(&mut self, task: &Task) {
        let asked = task.spec.reservations();
        self.reserved.nano_cpus -= asked.nano_cpus;
        self.reserved.memory_bytes -= asked.memory_bytes;
        self.active -= u64::from(task.is_wanted());
    }
}

/// Whether `node` can reserve `asked` in addition to `reserved`. A resource that is not requested always fits, even on
/// a node that has come back with less than is reserved on it.
pub fn fits(node: &Node, reserved: Resources, asked: Resources) -> bool {
    let description = node.description.as_ref();
    let has = description.map(|d| d.resources).unwrap_or_default();
    leaves_room(has, reserved, asked)
}

/// As [`fits`], for a node that has `has`.
pub fn leaves_room(has: Resources, reserved: Resources, asked: Resources) -> bool {
    let one = |has: i64, reserved: i64, asked: i64| asked <= 0 || asked <= has - reserved;
    one(has.nano_cpus, reserved.nano_cpus, asked.nano_cpus)
        && one(has.memory_bytes, reserved.memory_bytes, asked.memory_bytes)
}

/// The generic resources that a node's tasks use: for each kind, the count and the names in use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GenericUse(BTreeMap<String, OfKind>);

/// The usage of one kind. A name has two users for a task and its predecessor, or while a proposal is being undone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct OfKind {
    discrete: i64,
    named: BTreeMap<String, u64>,
}

impl GenericUse {
    /// Whether nothing is in use.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds the resources that a task was given.
    pub fn add(&mut self, given: &[GenericResource]) {
        for resource in given {
            let of_kind = self.0.entry(resource.kind.clone()).or_default();
            match &resource.value {
                GenericValue::Discrete(count) => of_kind.discrete += count,
                GenericValue::Named(name) => *of_kind.named.entry(name.clone()).or_default() += 1,
            }
        }
    }

    /// Reverses [`GenericUse::add`].
    pub fn subtract(&mut self, given: &[GenericResource]) {
        for resource in given {
            let Some(of_kind) = self.0.get_mut(&resource.kind) else {
                continue;
            };
            match &resource.value {
                GenericValue::Discrete(count) => of_kind.discrete -= count,
                GenericValue::Named(name) => {
                    if let Some(count) = of_kind.named.get_mut(name) {
                        *count -= 1;
                    }
                    of_kind.named.retain(|_, count| *count > 0);
                }
            }
            if of_kind.discrete == 0 && of_kind.named.is_empty() {
                self.0.remove(&resource.kind);
            }
        }
    }

    /// Selects resources of `node` for a task that requests `asked`: for each kind, the devices that it names, or else the
    /// first free names, or a count if the node has no names of that kind. Absent if the node does not have enough.
    pub fn claim(&self, node: &Node, asked: &[GenericResource]) -> Option<Vec<GenericResource>> {
        let mut taken = None;
        let mut given = by_name(node, asked)?;
        if !given.is_empty() && !self.is_free(node, &given) {
            return None;
        }
        for (kind, count) in counts(by_count(asked)) {
            let taken = taken.get_or_insert_with(|| self.clone());
            let claimed = taken.claim_kind(node, kind, count)?;
            taken.add(&claimed);
            given.extend(claimed);
        }
        Some(given)
    }

    fn claim_kind(&self, node: &Node, kind: &str, count: i64) -> Option<Vec<GenericResource>> {
        let used = self.0.get(kind);
        let mut names = Vec::new();
        let mut has_names = false;
        let mut number = 0;
        for resource in of_kind(node, kind) {
            match &resource.value {
                GenericValue::Named(name) => {
                    has_names = true;
                    if used.is_none_or(|u| !u.named.contains_key(name)) {
                        names.push(resource.clone());
                    }
                }
                GenericValue::Discrete(n) => number += n,
            }
        }
        if has_names {
            let count = usize::try_from(count).ok()?;
            names.truncate(count);
            return (names.len() == count).then_some(names);
        }
        let free = number - used.map_or(0, |u| u.discrete);
        (count <= free).then(|| {
            vec![GenericResource {
                kind: kind.into(),
                value: GenericValue::Discrete(count),
            }]
        })
    }

    /// Whether `node` has the resources in `given`, and no other task uses them.
    pub(crate) fn is_free(&self, node: &Node, given: &[GenericResource]) -> bool {
        let mut after = self.clone();
        after.add(given);
        given.iter().all(|resource| {
            let Some(used) = after.0.get(&resource.kind) else {
                return false;
            };
            match &resource.value {
                GenericValue::Named(name) => {
                    used.named.get(name) == Some(&1)
                        && of_kind(node, &resource.kind).any(|has| has.value == resource.value)
                }
                GenericValue::Discrete(count) => {
                    let has = of_kind(node, &resource.kind).map(|has| match has.value {
                        GenericValue::Discrete(n) => n,
                        GenericValue::Named(_) => 0,
                    });
                    *count > 0 && used.discrete <= has.sum()
                }
            }
        })
    }
}

fn of_kind<'a>(node: &'a Node, kind: &'a str) -> impl Iterator<Item = &'a GenericResource> {
    let has = node.description.as_ref().map_or(&[][..], |d| &d.generic);
    has.iter().filter(move |resource| resource.kind == kind)
}

/// The count of each kind, without kinds whose count is zero.
fn counts<'a>(resources: impl IntoIterator<Item = &'a GenericResource>) -> BTreeMap<&'a str, i64> {
    let mut counts = BTreeMap::new();
    for resource in resources {
        let count = match resource.value {
            GenericValue::Discrete(count) => count,
            GenericValue::Named(_) => 1,
        };
        if count > 0 {
            *counts.entry(resource.kind.as_str()).or_default() += count;
        }
    }
    counts
}

fn by_count(asked: &[GenericResource]) -> impl Iterator<Item = &GenericResource> {
    asked.iter().filter(|it| it.name().is_none())
}

/// The devices of `node` that `asked` names, each once. Absent if the node lacks one.
fn by_name(node: &Node, asked: &[GenericResource]) -> Option<Vec<GenericResource>> {
    let (mut devices, mut seen) = (Vec::new(), BTreeSet::new());
    for resource in asked {
        let Some(name) = resource.name() else {
            continue;
        };
        let meant = node
            .description
            .as_ref()?
            .devices_named(&resource.kind, name);
        if meant.is_empty() {
            return None;
        }
        for device in meant {
            if seen.insert((&device.kind, device.name())) {
                devices.push(device.clone());
            }
        }
    }
    Some(devices)
}

/// Whether `given` has exactly the devices of `node` that `asked` names, and the counts that it requests.
pub(crate) fn covers(node: &Node, given: &[GenericResource], asked: &[GenericResource]) -> bool {
    by_name(node, asked).is_some_and(|named| {
        named.iter().all(|device| given.contains(device))
            && counts(given) == counts(by_count(asked).chain(&named))
    })
}
