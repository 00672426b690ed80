//! The hosts that would have more tasks after a loss than fit into their memory.
//!
//! A task with a volume takes its place even then, and the kernel kills the others first.

use super::effects::of_service;
use super::loss::Loss;
use model::usage::size;
use model::what_if::{Effect, EffectKind};
use model::{Node, NodeState};
use std::collections::BTreeSet;

pub(super) const ADD_MEMORY: &str =
    "add memory or a host, or stop what you do not need: see 'starling node ls --usage'";

impl Loss<'_> {
    /// One effect for each such host, about the service that the kernel would kill first.
    pub(super) fn of_memory(&self) -> Vec<Effect> {
        if !self.after.has_weights() {
            return Vec::new();
        }
        let nodes = self
            .after
            .nodes()
            .filter(|it| it.status.state == NodeState::Ready);
        let (mut all, mut named) = (
            Vec::from_iter(nodes.filter_map(|it| self.of_full_host(it))),
            BTreeSet::new(),
        );
        all.retain(|it| named.insert(it.name.clone()));
        all
    }

    fn of_full_host(&self, node: &Node) -> Option<Effect> {
        let (view, memory) = (&self.after, self.after.memory(&node.id));
        let has_grown = memory.capacity > 0 && memory.load > self.before.view.memory(&node.id).load;
        let missing =
            Some(memory.load.saturating_sub(memory.usable())).filter(|it| has_grown && *it > 0)?;
        let tasks = view
            .tasks_on_node(&node.id)
            .filter(|it| it.is_wanted() && it.holds_resources() && view.weight(&it.service) > 0);
        let victim = tasks
            .max_by_key(|it| (view.claims_held_by(it).is_empty(), view.weight(&it.service)))?;
        let reason = format!(
            "{} would lack {} of memory, so the kernel may kill its task",
            node.hostname(),
            size(missing)
        );
        let effect = Effect::new(
            EffectKind::Service,
            &victim.service_name,
            None,
            reason,
            ADD_MEMORY,
        );
        Some(of_service(view.service(&victim.service)?, effect))
    }
}
