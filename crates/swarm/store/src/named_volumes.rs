//! Where the data of a volume without a claim is, and which stack owns a volume; see [`model::volume::named`].

use crate::Store;
use model::{Claim, ClaimState, Node, ServiceId, Task, stack};
use std::collections::BTreeSet;

impl Store {
    /// The nodes that may have data of `service` in a volume with this name, each once. Those of its tasks come first.
    pub fn hosts_of_volume<'a>(
        &'a self,
        service: &ServiceId,
        volume: &str,
    ) -> impl Iterator<Item = &'a Node> {
        let of_task = move |task: &Task| {
            let node = self.node(task.placed_on()?)?;
            // A node's own report is better than history, since it also tells that the volume was removed.
            let has_run = task.running_at.is_some() || task.status.had_process();
            let counts = task.holds_resources() || (has_run && node.copies.named.is_none());
            let writes =
                || (task.local_volumes().iter()).any(|it| it.writable && it.name == volume);
            (counts && writes()).then_some(node)
        };
        let of_tasks = self
            .tasks_of_service(service)
            .filter_map(move |task| of_task(task));
        let reported = self.nodes().filter(move |node| {
            // A release has given up the copies that earlier claims have left.
            (node.copies.named.iter()).any(|named| named.has_data(volume))
                && node.copies.list.iter().all(|copy| copy.name != volume)
        });
        let mut seen = BTreeSet::new();
        let all = of_tasks.chain(reported).map(AsRef::as_ref);
        all.filter(move |node: &&'a Node| seen.insert(&node.id))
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
        // A volume keeps its labels through moves and failovers, whose target may not have reported yet.
        let mut copies = self.copies_of(&claim.volume);
        copies.retain(|(_, it)| {
            it.mark == claim.mark.as_str() || claim.follows.first() == Some(&it.mark)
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
