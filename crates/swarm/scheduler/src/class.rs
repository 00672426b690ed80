//! Node classes. The nodes of a class differ for the filters only in their tasks, and are ordered by load.

use crate::labels::{LabelKey, push_part};
use model::task::Platform;
use model::{Node, Role};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

/// A host's number in the index. It implies no order.
pub(crate) type HostNo = u32;
/// A class's number in the index.
pub(crate) type ClassNo = u32;

/// A node's position within its class: least loaded first, then by ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClassPosition {
    /// The number of active tasks, plus the penalty of an awaited node.
    pub(crate) in_all: u32,
    /// A number that sorts like the node's ID.
    pub(crate) order: u64,
    pub(crate) host: HostNo,
}

/// What the nodes of a class share, besides role, platform and policy.
#[derive(Clone, Debug)]
pub(crate) struct ClassTraits {
    /// The kinds of generic resources.
    pub(crate) kinds: Vec<String>,
    /// The values of the labels that services refer to, in the order of the index's keys.
    pub(crate) labels: Vec<String>,
}

impl ClassTraits {
    fn of(node: &Node, keys: &[LabelKey]) -> ClassTraits {
        ClassTraits {
            kinds: kinds(node).into_iter().map(str::to_owned).collect(),
            labels: keys.iter().map(|key| key.value(node).into()).collect(),
        }
    }
}

/// The node's kinds of generic resources, sorted.
fn kinds(node: &Node) -> Vec<&str> {
    let generic = node.description.iter().flat_map(|d| &d.generic);
    let mut kinds: Vec<&str> = generic.map(|g| g.kind.as_str()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

/// Serializes everything that the nodes of a class share.
pub(crate) fn write_traits(node: &Node, keys: &[LabelKey], text: &mut String) {
    let description = node.description.as_ref();
    let platform = |part: fn(&Platform) -> &String| description.map_or("", |d| part(&d.platform));
    // Writing to a string cannot fail.
    let _ = write!(text, "{:?};", node.features());
    let mut add = |part: &str| push_part(text, part);
    add(match node.role {
        Role::Manager => "m",
        Role::Worker => "w",
    });
    add(platform(|p| &p.os));
    add(platform(|p| &p.architecture));
    add(match description.is_some_and(|d| d.allows_privileged) {
        true => "p",
        false => "",
    });
    for key in keys {
        add(key.value(node));
    }
    kinds(node).into_iter().for_each(add);
}

/// A non-empty class of nodes.
#[derive(Clone, Debug)]
pub(crate) struct Class {
    pub(crate) traits: ClassTraits,
    /// The output of [`write_traits`].
    text: String,
    /// The nodes that accept tasks.
    pub(crate) open: BTreeSet<ClassPosition>,
    /// The nodes that currently accept no tasks.
    closed: BTreeSet<HostNo>,
}

impl Class {
    /// Any of its nodes.
    pub(crate) fn sample(&self) -> Option<HostNo> {
        let open = self.open.first().map(|position| position.host);
        open.or_else(|| self.closed.first().copied())
    }
}

/// All classes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Classes {
    all: Vec<Option<Class>>,
    /// The least loaded open node of each class, stored contiguously.
    firsts: Vec<Option<ClassPosition>>,
    by_traits: BTreeMap<String, ClassNo>,
    /// The classes by label position and lower-case label value.
    by_value: BTreeMap<(usize, String), BTreeSet<ClassNo>>,
    free: Vec<ClassNo>,
    /// Incremented whenever a class is created or removed.
    generation: u64,
}

impl Classes {
    pub(crate) fn get(&self, no: ClassNo) -> Option<&Class> {
        self.all.get(no as usize)?.as_ref()
    }

    /// The least loaded node of a class that accepts tasks.
    pub(crate) fn first_of(&self, no: ClassNo) -> Option<ClassPosition> {
        *self.firsts.get(no as usize)?
    }

    /// The numbers of all classes, in ascending order.
    pub(crate) fn numbers(&self) -> impl Iterator<Item = ClassNo> {
        let numbered = (0..).zip(&self.all);
        numbered.filter_map(|(no, class)| class.as_ref().map(|_| no))
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// The classes in which the label at this position has this value, ignoring case.
    pub(crate) fn with_value(&self, label: usize, value: String) -> Option<&BTreeSet<ClassNo>> {
        self.by_value.get(&(label, value))
    }

    /// The class of a node, created if necessary. `text` has its serialized traits.
    pub(crate) fn class_for(&mut self, node: &Node, keys: &[LabelKey], text: &str) -> ClassNo {
        match self.by_traits.get(text) {
            Some(no) => *no,
            None => self.begin(ClassTraits::of(node, keys), text),
        }
    }

    pub(crate) fn add_to(&mut self, no: ClassNo, position: ClassPosition, is_open: bool) {
        let Some(class) = &mut self.all[no as usize] else {
            return;
        };
        if !is_open {
            class.closed.insert(position.host);
            return;
        }
        class.open.insert(position);
        let first = &mut self.firsts[no as usize];
        if first.is_none_or(|first| position < first) {
            *first = Some(position);
        }
    }

    /// Removes a node from its class. The class is kept even if it becomes empty.
    pub(crate) fn take_from(&mut self, no: ClassNo, position: ClassPosition, is_open: bool) {
        let Some(class) = &mut self.all[no as usize] else {
            return;
        };
        if !is_open {
            class.closed.remove(&position.host);
            return;
        }
        class.open.remove(&position);
        let first = &mut self.firsts[no as usize];
        if *first == Some(position) {
            *first = class.open.first().copied();
        }
    }

    /// Removes a class if it has no members.
    pub(crate) fn end_if_empty(&mut self, no: ClassNo) {
        let slot = &mut self.all[no as usize];
        let Some(class) = slot.take_if(|c| c.open.is_empty() && c.closed.is_empty()) else {
            return;
        };
        for (label, value) in class.traits.labels.iter().enumerate() {
            let key = (label, value.to_ascii_lowercase());
            if let Some(classes) = self.by_value.get_mut(&key) {
                classes.remove(&no);
                if classes.is_empty() {
                    self.by_value.remove(&key);
                }
            }
        }
        self.by_traits.remove(&class.text);
        self.free.push(no);
        self.generation += 1;
    }

    fn begin(&mut self, traits: ClassTraits, text: &str) -> ClassNo {
        let no = self.free.pop().unwrap_or_else(|| {
            self.all.push(None);
            self.firsts.push(None);
            ClassNo::try_from(self.all.len() - 1).expect("fewer classes than nodes")
        });
        for (label, value) in traits.labels.iter().enumerate() {
            let key = (label, value.to_ascii_lowercase());
            self.by_value.entry(key).or_default().insert(no);
        }
        self.by_traits.insert(text.into(), no);
        self.all[no as usize] = Some(Class {
            traits,
            text: text.into(),
            open: BTreeSet::new(),
            closed: BTreeSet::new(),
        });
        self.generation += 1;
        no
    }
}
