//! Turns encryption on for a public address, and takes the swarm through the stages of [`model::encryption`].

use super::{Leader, Step};
use crate::requests::RequestContext;
use crate::requests::networks::before_switch;
use model::encryption::{Choice, Encryption, WAITING_LABEL};
use model::{Actor, Availability, Change, Cluster, Feature, Node, NodeState, Timestamp};
use std::time::Duration;
use store::{Event, Store};

/// The pause before another attempt to turn encryption on.
const RETRY: Duration = Duration::from_secs(1);
/// How long after its join a node without tasks counts as new. It connects within seconds.
const NEW_NODE: Duration = Duration::from_secs(300);
/// How long a node that is down holds up a change that nobody has asked for. Its port may be closed, and a reboot must not
/// cut it off.
const DOWN_WAIT: Duration = Duration::from_secs(24 * 3600);

/// Whether a public address must not get plain traffic, and still would.
fn is_exposed(cluster: &Cluster) -> bool {
    let wanted = cluster.spec.encrypt.then_some(Choice::Automatic);
    cluster.encryption < Encryption::Sending && cluster.spec.encryption_choice() == wanted
}

/// Whether an event can change what [`Leader::follow_public_addresses`] does.
pub(crate) fn matters(view: &Store, event: &Event) -> bool {
    match event {
        Event::Cluster(_) => true,
        Event::Node(changed) => {
            view.cluster().is_some_and(|it| is_exposed(it))
                && changed.new.iter().any(|it| it.is_public())
        }
        _ => false,
    }
}

/// Pauses a new node with a public address while traffic is plain, and activates it afterwards. An operator who has
/// activated it before is obeyed.
fn set_waiting(view: &Store, node: &Node, is_plain: bool, now: Timestamp) -> Option<Change> {
    let is_new = || {
        node.is_public()
            && node.spec.availability == Availability::Active
            && now.since(node.meta.created_at) < NEW_NODE
            && view
                .tasks_on_node(&node.id)
                .all(|it| it.placed_on().is_none())
            && view.nodes().len() > 1
    };
    let is_labelled = node.spec.labels.contains_key(WAITING_LABEL);
    if is_labelled == is_plain || (is_plain && !is_new()) {
        return None;
    }
    let mut spec = node.spec.clone();
    if is_plain {
        spec.labels.insert(WAITING_LABEL.into(), "true".into());
        spec.availability = Availability::Pause;
    } else {
        spec.labels.remove(WAITING_LABEL);
        if spec.availability == Availability::Pause {
            spec.availability = Availability::Active;
        }
    }
    Some(Change::UpdateNodeSpec {
        id: node.id.clone(),
        if_version: node.meta.version,
        spec,
    })
}

impl Leader {
    /// Turns encryption on once a node has a public address, unless an operator has turned it off. This precedes the
    /// loops, so that a new node gets no task meanwhile.
    pub(super) fn follow_public_addresses(&mut self, step: &mut Step<'_>) {
        let (view, now) = (step.view, step.now);
        let is_due = self.loop_state.encryption_due.is_some_and(|at| at <= now);
        if !is_due || self.awaits_outcome() || !view.has(Feature::AutoEncryption) {
            return;
        }
        let Some(cluster) = view.cluster() else {
            return;
        };
        let (mut changes, is_plain) = (Vec::new(), is_exposed(cluster));
        let is_public = |it: &Node| it.is_public() && it.status.state == NodeState::Ready;
        let begins = is_plain && !cluster.spec.encrypt && view.nodes().any(|it| is_public(it));
        // The tasks of a host without a daemon would lose large packets. If a node cannot encrypt, new ones stay paused.
        if begins && !view.nodes().any(|it| self.lacks_daemon(it)) {
            changes = self.begin_encryption(step, cluster).unwrap_or_default();
        }
        if begins || cluster.spec.encrypt || !is_plain {
            let nodes = view.nodes();
            changes.extend(nodes.filter_map(|it| set_waiting(view, it, is_plain, now)));
        }
        // A proposal may be refused.
        self.loop_state.encryption_due = (begins || !changes.is_empty()).then(|| now + RETRY);
        if !changes.is_empty() {
            self.propose_decision(step, changes);
        }
    }

    fn lacks_daemon(&self, node: &Node) -> bool {
        node.description.is_some()
            && node.status.state != NodeState::Down
            && !self.sessions.contains_key(&node.id)
    }

    /// The changes of `swarm update --encrypt`, unless that would be refused.
    fn begin_encryption(&self, step: &mut Step<'_>, cluster: &Cluster) -> Option<Vec<Change>> {
        let mut context = RequestContext {
            proposed_networks: self.requests.proposed_networks(),
            now: step.now,
            view: step.view,
            ids: step.ids,
            grant: &Actor::root().grant,
            check_key: self.check_key,
        };
        let ingress = before_switch(&mut context, true).ok()?;
        let mut spec = cluster.spec.clone();
        spec.encrypt = true;
        spec.set_encryption_choice(Some(Choice::Automatic));
        let update = Change::UpdateCluster {
            if_version: cluster.meta.version,
            spec,
            worker_token: None,
            manager_token: None,
        };
        Some([vec![update], ingress].concat())
    }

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
            let is_unasked =
                view.cluster().is_some_and(|it| is_exposed(it)) && next == Encryption::Sending;
            let may_return = |it: &Node| {
                it.status.state == NodeState::Down && step.now.since(it.status.since) < DOWN_WAIT
            };
            let lags = |it: &Node| {
                (is_unasked && may_return(it)) || self.lags(view, it, next.is_switching())
            };
            if let Some(node) = nodes.find(|it| lags(it)) {
                self.encryption_awaits = Some(node.id.clone());
                return;
            }
        }
        self.propose_decision(step, vec![Change::SetEncryption(next)]);
    }

    /// `needs_spare` says that the next stage moves the traffic to the other tunnels.
    fn lags(&self, view: &Store, node: &Node, needs_spare: bool) -> bool {
        let has_key = node.description.iter().any(|it| it.tunnel_key.is_some());
        if node.status.state == NodeState::Down || !has_key {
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
