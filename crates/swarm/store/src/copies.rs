//! Reading the copies of volumes that nodes have; see [`model::volume::copies`].

use crate::Store;
use crate::indexes::Indexes;
use crate::since;
use crate::tables::Tables;
use model::volume::copies::{Copies, Doubt, VolumeCopy};
use model::{ClaimState, Node, Task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Indexes {
    pub(crate) fn copies_changed(&mut self, old: Option<&Node>, new: Option<&Node>) {
        if let Some((old, new)) = old.zip(new)
            && Arc::ptr_eq(&old.copies.list, &new.copies.list)
        {
            return;
        }
        if let Some(node) = old {
            for copy in node.copies.list.iter() {
                for index in [&mut self.copies, &mut self.unsettled] {
                    let Some(nodes) = index.get_mut(&copy.volume) else {
                        continue;
                    };
                    nodes.remove(&node.id);
                    if nodes.is_empty() {
                        index.remove(&copy.volume);
                    }
                }
            }
        }
        let Some(node) = new else { return };
        for copy in node.copies.list.iter() {
            let unsettled = (!copy.is_settled).then_some(&mut self.unsettled);
            for index in unsettled.into_iter().chain([&mut self.copies]) {
                let nodes = index.entry(copy.volume.clone()).or_default();
                nodes.insert(node.id.clone());
            }
        }
    }
}

impl Tables {
    fn claims_are_on(&self) -> bool {
        self.cluster().is_some_and(|it| it.spec.volume_claims)
    }

    pub(crate) fn copies_of(&self, volume: &str) -> Vec<(&Node, &VolumeCopy)> {
        let ids = self.indexes.copies.get(volume).into_iter().flatten();
        let mut copies = Vec::new();
        for node in ids.filter_map(|id| self.nodes.get(id)) {
            let own = node.copies.list.iter().filter(|it| it.volume == volume);
            copies.extend(own.map(|copy| (node.as_ref(), copy)));
        }
        copies
    }

    pub(crate) fn is_in_doubt(&self, volume: &str) -> bool {
        self.indexes.unsettled.contains_key(volume) && self.claims_are_on()
    }

    pub(crate) fn mounts_volume_in_doubt(&self, task: &Task) -> bool {
        !self.indexes.unsettled.is_empty()
            && (self.local_volumes(task).iter()).any(|it| self.is_in_doubt(&it.name))
    }

    /// Whether a standby's copy is of a later claim than the swarm's own, replaces one that may be, or is of a volume that
    /// a restored swarm would create empty. After a restore, a standby follows its former orders for a while, so a round
    /// can end after the node's first report.
    fn is_of_late_round(&self, node: &Node, copy: &VolumeCopy, is_restored: bool) -> bool {
        let claim = self.claims.get(&copy.volume);
        let mut known = node.copies.list.iter();
        copy.source().is_some()
            && ((is_restored && claim.is_none_or(|it| it.state == ClaimState::New))
                || claim.is_some_and(|it| copy.follows.iter().any(|mark| mark == it.mark.as_str()))
                || known.any(|it| it.name == copy.name && !it.is_settled))
    }

    pub(crate) fn copies_after(&self, node: &Node, report: &Copies, format: u32) -> Copies {
        let is_first = !node.copies.is_reported;
        let is_restored = (self.cluster()).is_some_and(|it| it.backups.recovery.is_some());
        let known = node.copies.list.iter().map(|it| ((&it.name, &it.mark), it));
        let known = BTreeMap::from_iter(known);
        let unsettled = node.copies.list.iter().filter(|it| !it.is_settled);
        let unsettled = BTreeSet::from_iter(unsettled.map(|it| (&it.volume, &it.mark)));
        let merge = |reported: &VolumeCopy| {
            let mut copy = reported.clone();
            if let Some(known) = known.get(&(&reported.name, &reported.mark)) {
                (copy.is_settled, copy.usage) = (known.is_settled, copy.usage.or(known.usage));
                if known.follows.len() > copy.follows.len() {
                    copy.follows.clone_from(&known.follows);
                }
                return copy;
            }
            let is_claimed = (self.claims.get(&copy.name))
                .is_some_and(|claim| claim.node == node.id && claim.mark.as_str() == copy.mark);
            // Except for late rounds, only a node's first report can reveal a claim that the swarm does not know. An
            // unsettled copy stays so when it is retired under another name.
            let may_be_newer = (is_first && (is_restored || !copy.is_settled))
                || unsettled.contains(&(&reported.volume, &reported.mark))
                || (format >= since::LATE_ROUNDS
                    && self.is_of_late_round(node, reported, is_restored));
            copy.is_settled =
                is_claimed || !may_be_newer || copy.mark.is_empty() || !self.claims_are_on();
            copy
        };
        Copies {
            is_reported: report.is_reported || !is_first,
            list: report.list.iter().map(merge).collect(),
            named: report.named.clone().or_else(|| node.copies.named.clone()),
        }
    }
}

impl Store {
    /// The known copies of a volume, each with its node.
    pub fn copies_of(&self, volume: &str) -> Vec<(&Node, &VolumeCopy)> {
        self.tables.copies_of(volume)
    }

    /// Whether a volume has unsettled copies, so that no task may start with it.
    pub fn is_in_doubt(&self, volume: &str) -> bool {
        self.tables.is_in_doubt(volume)
    }

    /// The names of all volumes that have unsettled copies.
    pub fn volumes_in_doubt(&self) -> impl Iterator<Item = &str> {
        let volumes = self.tables.indexes.unsettled.keys().map(String::as_str);
        volumes.filter(|_| self.claims_are_on())
    }

    /// Describes the doubt about a volume, if there is one.
    pub fn doubt(&self, volume: &str) -> Option<Doubt> {
        if !self.is_in_doubt(volume) {
            return None;
        }
        let copies = self.copies_of(volume).into_iter();
        let unsettled = copies.filter(|(_, copy)| !copy.is_settled);
        let unsettled = Vec::from_iter(unsettled.map(|(node, copy)| (node.hostname(), copy)));
        Doubt::of(self.claim(volume).map(AsRef::as_ref), &unsettled)
    }

    /// What would be known of a node's copies after this report.
    pub fn copies_after(&self, node: &Node, report: &Copies) -> Copies {
        self.tables.copies_after(node, report, self.format)
    }
}
