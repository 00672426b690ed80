//! The named volumes of a node, with or without a claim.
//!
//! Only a node sees its volumes. Its report tells the leader which hosts have data under a name that has no claim, and
//! which stack owns a volume.

use crate::validate::is_volume_name;
use crate::volume::copies::{MAX_COPIES, VolumeCopy};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum bytes of a stack's name. No stack has a longer one, because it is a part of its services' names.
const MAX_STACK_BYTES: usize = 63;
/// The maximum bytes of a stamp: twice those of the longest ID.
const MAX_STAMP_BYTES: usize = 64;

/// A volume that is not anonymous.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedVolume {
    /// Its name on the node.
    pub name: String,
    /// The stack that it was created for; empty if none.
    pub stack: String,
    /// Whether it is known to have neither a file nor a container that may write to it.
    pub is_empty: bool,
    /// The stamp of the [disposable](crate::stack::disposable) stack that it was created for; empty if none.
    pub stamp: String,
}

/// The named volumes of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedVolumes {
    /// Sorted by name.
    pub list: Arc<[NamedVolume]>,
}

impl NamedVolumes {
    /// The part of a report that is valid and within [`MAX_COPIES`]. The node's `copies` are the last to be left out.
    pub fn bounded(mut list: Vec<NamedVolume>, copies: &[VolumeCopy]) -> NamedVolumes {
        let copies = BTreeSet::from_iter(copies.iter().map(|copy| &copy.name));
        list.retain(|volume| is_volume_name(&volume.name));
        list.sort_by_key(|volume| (!copies.contains(&volume.name), volume.is_empty));
        list.truncate(MAX_COPIES);
        list.sort_by(|a, b| a.name.cmp(&b.name));
        list.dedup_by(|a, b| a.name == b.name);
        for volume in &mut list {
            if volume.stack.len() > MAX_STACK_BYTES {
                volume.stack.clear();
            }
            if volume.stamp.len() > MAX_STAMP_BYTES {
                volume.stamp.clear();
            }
        }
        NamedVolumes { list: list.into() }
    }

    /// The volume with this name.
    pub fn get(&self, name: &str) -> Option<&NamedVolume> {
        let at = (self.list).binary_search_by(|volume| volume.name.as_str().cmp(name));
        self.list.get(at.ok()?)
    }

    /// Whether the node has a volume with this name that may have data.
    pub fn has_data(&self, name: &str) -> bool {
        self.get(name).is_some_and(|volume| !volume.is_empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_bounded_and_keeps_the_owners_of_copies() {
        let volume = |name: &str, stack: &str| NamedVolume {
            name: name.into(),
            stack: stack.into(),
            ..NamedVolume::default()
        };
        let mut list = vec![volume("../up", ""), volume("long", &"s".repeat(64))];
        list.extend((0..2 * MAX_COPIES).map(|n| volume(&format!("a{n}"), "")));
        list.push(volume("zz", "shop"));
        let copy = VolumeCopy {
            name: "zz".into(),
            ..VolumeCopy::default()
        };
        let named = NamedVolumes::bounded(list, &[copy]);
        assert_eq!(named.list.len(), MAX_COPIES);
        let stacks = ["zz", "long", "../up"].map(|name| Some(&*named.get(name)?.stack));
        assert_eq!(stacks, [Some("shop"), Some(""), None]);
    }
}
