//! Takes the swarm through the stages of [`model::encryption`].

use super::{Leader, Step};
use model::{Change, Feature, Node, NodeState};
use store::Store;

impl Leader {
    /// Proposes the next stage, once no host would lose packets by it.
    pub(super) fn switch_encryption(&mut self, step: &mut Step<'_>) {
        let view = step.view;
        let next = view
            .cluster()
            .and_then(|it| it.encryption.next(it.spec.encrypt));
        let Some(next) = next.filter(|_| !self.awaits_outcome()) else {
            return;
        };
        if view.encryption().is_switching() {
            // Trying that node first keeps the cost of a heartbeat the same in any swarm.
            let last = self.encryption_awaits.take().and_then(|id| view.node(&id));
            let mut nodes = last.into_iter().chain(view.nodes());
            if let Some(node) = nodes.find(|it| self.lags(view, it, next.is_switching())) {
                self.encryption_awaits = Some(node.id.clone());
                return;
            }
        }
        self.propose_decision(step, vec![Change::SetEncryption(next)]);
    }

    /// `needs_spare` says that the next stage moves the traffic to the other tunnels.
    fn lags(&self, view: &Store, node: &Node, needs_spare: bool) -> bool {
        let has_key = node.description.iter().any(|it| it.tunnel_key.is_some());
        if node.status.state == NodeState::Down || !has_key || !node.has(Feature::Encryption) {
            return false;
        }
        let Some(session) = self.sessions.get(&node.id).filter(|it| !it.awaits_facts) else {
            return true;
        };
        let status = session
            .router_status
            .as_ref()
            .filter(|it| it.encryption == view.encryption());
        // Hosts can probe only on the ingress network.
        match view.networks().any(|it| it.spec.ingress) {
            true => status.is_none_or(|it| needs_spare && !it.spare_works),
            false => status.is_none() && !session.networks.is_empty(),
        }
    }
}
