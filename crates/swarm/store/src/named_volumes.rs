//! Where the data of a volume without a claim is, and which stack owns a volume; see [`model::volume::named`].

use crate::Store;
use crate::indexes::Indexes;
use model::volume::named::NamedVolume;
use model::{Claim, ClaimState, Node, ServiceId, stack};
use std::collections::BTreeSet;
use std::sync::Arc;

fn named(node: Option<&Node>) -> Option<&Arc<[NamedVolume]>> {
    Some(&node?.copies.named.as_ref()?.list)
}

impl Indexes {
    pub(crate) fn named_volumes_changed(&mut self, old: Option<&Node>, new: Option<&Node>) {
        if named(old).map(Arc::as_ptr) == named(new).map(Arc::as_ptr) {
            return;
        }
        if let Some((node, list)) = old.zip(named(old)) {
            for volume in list.iter() {
                if let Some(nodes) = self.data.get_mut(&volume.name) {
                    nodes.remove(&node.id);
                    if nodes.is_empty() {
                        self.data.remove(&volume.name);
                    }
                }
                if let Some(nodes) = self.stamps.get_mut(&volume.name) {
                    nodes.remove(&node.id);
                    if nodes.is_empty() {
                        self.stamps.remove(&volume.name);
                    }
                }
            }
        }
        if let Some((node, list)) = new.zip(named(new)) {
            for volume in list.iter().filter(|it| !it.is_empty) {
                let nodes = self.data.entry(volume.name.clone()).or_default();
                nodes.insert(node.id.clone());
            }
            for volume in list.iter().filter(|it| !it.stamp.is_empty()) {
                let nodes = self.stamps.entry(volume.name.clone()).or_default();
                nodes.insert(node.id.clone(), volume.stamp.clone());
            }
        }
    }
}

impl Store {
    /// The nodes that have reported data under this name in a volume that never had a claim. Copies that earlier
    /// claims have left do not count, because `volume release` has given them up.
    pub fn hosts_with_data<'a>(&'a self, volume: &str) -> impl Iterator<Item = &'a Node> {
        let ids = self.tables.indexes.data.get(volume).into_iter().flatten();
        let nodes = ids.filter_map(|id| self.node(id)).map(AsRef::as_ref);
        nodes.filter(move |node: &&Node| node.copies.list.iter().all(|copy| copy.name != volume))
    }

    /// The nodes that may have data of `service` in a volume with this name, each once. Those of its tasks come first.
    pub fn hosts_of_volume<'a>(
        &'a self,
        service: &ServiceId,
        volume: &str,
    ) -> impl Iterator<Item = &'a Node> {
        let of_tasks = self.tasks_of_service(service).filter_map(|task| {
            let node: &Node = self.node(task.placed_on()?)?;
            // Tasks that have ended count only if their node reports no volumes. A report also shows that a volume was
            // removed.
            let has_run = task.running_at.is_some() || task.status.had_process();
            let counts = task.holds_resources() || (has_run && node.copies.named.is_none());
            counts.then_some((node, Some(task)))
        });
        let reported = self.hosts_with_data(volume).map(|node| (node, None));
        let mut seen = BTreeSet::new();
        of_tasks.chain(reported).filter_map(move |(node, task)| {
            let is_new = !seen.contains(&node.id)
                && task.is_none_or(|task| self.tables.mounts(task, volume, true));
            (is_new && seen.insert(&node.id)).then_some(node)
        })
    }

    /// Whether several nodes have data under this name. Only an operator may then choose the one to claim.
    pub fn is_split(&self, service: &ServiceId, volume: &str) -> bool {
        self.hosts_of_volume(service, volume).nth(1).is_some()
    }

    /// Whether the claimed volume was created for the stack. Sharing it with a stack does not give it away.
    pub fn stack_owns(&self, stack: &str, claim: &Claim) -> bool {
        let owner =
            |node: &Node, name: &str| Some(node.copies.named.as_ref()?.get(name)?.stack == stack);
        let node = self.node(&claim.node);
        // A volume keeps its labels through moves and failovers, whose receiver may not have reported yet.
        let mut copies = self.copies_of(&claim.volume);
        copies.retain(|(_, copy)| {
            copy.mark == claim.mark.as_str() || claim.follows.first() == Some(&copy.mark)
        });
        copies.sort_by_key(|(_, copy)| copy.mark != claim.mark.as_str());
        let unmarked = node.filter(|_| claim.state != ClaimState::Marked);
        let reported = (unmarked.and_then(|node| owner(node, &claim.volume))).or_else(|| {
            copies
                .iter()
                .find_map(|(node, copy)| owner(node, &copy.name))
        });
        reported.unwrap_or_else(|| match self.service_by_name(&claim.service) {
            Some(service) => stack::of(&service.spec.labels) == Some(stack),
            // A node up to 0.4.0 names no owner, and its volumes must not lose their backups when a service is renamed.
            None => node.is_none_or(|node| node.copies.named.is_none()),
        })
    }
}
