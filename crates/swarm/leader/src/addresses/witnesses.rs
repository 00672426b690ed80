//! Two other nodes request each floating address as clients do, and they and the holder connect to the routed tasks.
//!
//! An address moves only on evidence that another node would do better. One node that gets no answer may itself be cut
//! off, so both must agree. And if a move for that cause brings no answer either, the cause is not the holder.

use super::rank::{self, Grade};
use super::serving::{Fault, checked_holder};
use super::{all, handover};
use crate::{Leader, Step, liveness};
use model::address::{FloatingAddress, TaskChecks};
use model::{Feature, Node, NodeId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// The witnesses of an address.
const COUNT: usize = 2;
/// How often better witnesses are looked for, which visits all nodes.
const CHOICE_PERIOD: Duration = Duration::from_secs(5);
/// How long a fault must be reported, unless nodes may be silent for longer. It has lasted [`REPORT_DELAY`] by then.
const PATIENCE: Duration = Duration::from_secs(1);
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// The same before the first answer of a new holder in a cloud, whose routes may follow its API with a delay.
const CLOUD_PATIENCE: Duration = Duration::from_secs(12);

/// What other nodes have found out about an address.
#[derive(Default)]
pub(super) struct Witnesses {
    generation: u64,
    nodes: Vec<NodeId>,
    chooses_at: Timestamp,
    /// Those that have had an answer, from any holder. A firewall or the cloud may stop the requests of the others.
    proven: BTreeSet<NodeId>,
    /// Whether one gets an answer now, and whether one has had any from this holder.
    pub(super) is_reached: bool,
    was_reached: bool,
    /// The fault that the reports show, and since when.
    reported: Option<(Fault, Timestamp)>,
    /// That fault, once it has lasted.
    fault: Option<Fault>,
    /// Whether both get no answer.
    agree: bool,
    /// Whether the address has left a holder for that cause, and there has been no answer since.
    has_moved_in_vain: bool,
    /// Those that reach tasks which the holder does not.
    pub(super) better: Vec<NodeId>,
}

impl Witnesses {
    pub(super) fn includes(&self, address: &FloatingAddress, node: &NodeId) -> bool {
        self.generation == address.generation && self.nodes.contains(node)
    }

    pub(super) fn fault(&self, address: &FloatingAddress) -> Option<Fault> {
        self.fault.filter(|_| self.generation == address.generation)
    }

    /// Whether another holder may well be free of this fault.
    pub(super) fn blame_the_holder(&self, fault: Fault) -> bool {
        match fault {
            Fault::Unseen => self.agree && !self.has_moved_in_vain,
            Fault::Unreached => !self.has_moved_in_vain,
            Fault::Dead | Fault::Stale | Fault::NoTask => true,
        }
    }
}

impl Leader {
    /// Chooses the witnesses, and draws the conclusions from their reports.
    pub(super) fn hear_witnesses(&mut self, step: &mut Step<'_>) {
        for address in all(step.view) {
            let ip = address.spec.address.addr();
            let mut it =
                std::mem::take(&mut self.addresses.memory.entry(ip).or_default().witnesses);
            let before = (it.generation, it.nodes.clone());
            if it.generation != address.generation {
                it = Witnesses {
                    generation: address.generation,
                    has_moved_in_vain: it.has_moved_in_vain
                        || matches!(it.reported, Some((Fault::Unseen, _))),
                    proven: it.proven,
                    ..Witnesses::default()
                };
            }
            self.choose_witnesses(step, address, &mut it);
            self.judge(step, address, &mut it);
            if before.0 != it.generation || before.1 != it.nodes {
                (self.addresses.concerned).extend(before.1.into_iter().chain(it.nodes.clone()));
            }
            self.addresses.memory.entry(ip).or_default().witnesses = it;
        }
        self.send_addresses(step);
    }

    /// Whether clients should get answers at the address by now.
    fn is_in_place(&self, view: &Store, address: &FloatingAddress) -> bool {
        view.has(Feature::ProviderChecks)
            && checked_holder(view, address).is_some_and(|it| crate::routing::runs_router(view, it))
            && address.former_holders.is_empty()
            && self.addresses.handover(address).is_none()
            && !handover::job_is_pending(view, address)
    }

    /// Prefers the nodes that would take the address, because their way to the tasks is compared with the holder's.
    fn choose_witnesses(&self, step: &Step<'_>, address: &FloatingAddress, it: &mut Witnesses) {
        let view = step.view;
        if !self.is_in_place(view, address) {
            return it.nodes.clear();
        }
        let can_check = |id: &NodeId| {
            let session = self.sessions.get(id).filter(|_| self.hears(id));
            session.is_some_and(|it| it.description.features.has(Feature::ProviderChecks))
                && address.holder.as_ref() != Some(id)
        };
        if step.now < it.chooses_at && it.nodes.iter().all(can_check) {
            return;
        }
        let rank = |node: &Node| {
            let grade = rank::grade(view, address, node, self.said(address, &node.id)?);
            let is_unfit = !rank::may_hold(address, node) || grade > Grade::Paused;
            Some((is_unfit, !it.nodes.contains(&node.id), node.id.clone()))
        };
        let nodes = view.nodes().filter(|it| can_check(&it.id));
        let ranked = BTreeSet::from_iter(nodes.filter_map(|it| rank(it)));
        it.nodes = ranked.into_iter().take(COUNT).map(|it| it.2).collect();
        it.chooses_at = step.now + CHOICE_PERIOD;
        it.proven.retain(|id| view.node(id).is_some());
    }

    fn judge(&self, step: &Step<'_>, address: &FloatingAddress, it: &mut Witnesses) {
        let (ip, now) = (address.spec.address.addr(), step.now);
        let status = |id: &NodeId| self.sessions.get(id)?.router_status.as_ref();
        let saying = |is_reached: bool| {
            let says = |id: &&NodeId| {
                let mut checked = status(id).into_iter().flat_map(|it| &it.checked);
                checked.any(|it| {
                    (it.address, it.generation, it.is_reached)
                        == (ip, address.generation, is_reached)
                })
            };
            Vec::from_iter(it.nodes.iter().filter(says).cloned())
        };
        let (answered, unanswered) = (saying(true), saying(false));
        it.is_reached = !answered.is_empty();
        it.was_reached |= it.is_reached;
        it.has_moved_in_vain &= !it.is_reached;
        it.proven.extend(answered);
        it.agree = unanswered.len() == COUNT;
        let is_unseen = !it.is_reached && unanswered.iter().any(|id| it.proven.contains(id));

        // A holder that is not heard is judged by the leader's own checks.
        let holder = address.holder.as_ref().filter(|id| self.hears(id));
        let tasks = |id: &NodeId| status(id)?.tasks.as_ref();
        let both = |id: &NodeId| tasks(id).zip(holder.and_then(tasks));
        let better = it
            .nodes
            .iter()
            .filter(|id| both(id).is_some_and(|it| reaches_more(it.0, it.1)));
        it.better = better.cloned().collect();

        let fault = match (is_unseen && holder.is_some(), it.better.is_empty()) {
            (true, _) => Some(Fault::Unseen),
            (false, false) => Some(Fault::NoTask),
            (false, true) => None,
        };
        let known = it.reported.filter(|it| Some(it.0) == fault);
        it.reported = known.or(fault.map(|it| (it, now)));
        let least = match it.was_reached || address.spec.is_on_link() {
            true => PATIENCE,
            false => CLOUD_PATIENCE,
        };
        let patience =
            least.max(liveness::silence(step.view, &self.limits).saturating_sub(REPORT_DELAY));
        it.fault = it
            .reported
            .filter(|it| it.1 + patience <= now)
            .map(|it| it.0);
    }
}

/// Whether a node reaches all services that the holder does, and another one. So no move leads back.
fn reaches_more(node: &TaskChecks, holder: &TaskChecks) -> bool {
    node.missed.iter().all(|it| holder.unreached.contains(it))
        && holder.unreached.iter().any(|it| !node.missed.contains(it))
}
