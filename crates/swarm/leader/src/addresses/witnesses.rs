//! Two other nodes request each floating address as clients do, and they and the holder connect to the routed tasks.
//!
//! An address moves only on evidence that another node would do better. One node that gets no answer may itself be cut
//! off, so both must agree. And if a move for that cause brings no answer either, the cause is not the holder.

use super::rank::{self, Grade};
use super::serving::{Fault, checked_holder};
use super::{all, handover};
use crate::{Leader, Step, liveness};
use model::address::{FloatingAddress, TaskChecks};
use model::{Node, NodeId, Timestamp};
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// The number of witnesses of an address.
const COUNT: usize = 2;
/// How often better witnesses are looked for, which visits all nodes.
const CHOICE_PERIOD: Duration = Duration::from_secs(5);
/// How long the witnesses must report a fault before it counts, unless nodes may be silent for longer. A fault has
/// already lasted [`REPORT_DELAY`] when it is first reported.
const PATIENCE: Duration = Duration::from_secs(1);
const REPORT_DELAY: Duration = Duration::from_secs(2);
/// Replaces [`PATIENCE`] until a new holder in a cloud has first answered, because the cloud's routing may lag behind
/// its API.
const CLOUD_PATIENCE: Duration = Duration::from_secs(12);

/// What other nodes have found out about an address.
#[derive(Default)]
pub(super) struct Witnesses {
    generation: u64,
    nodes: Vec<NodeId>,
    chooses_at: Timestamp,
    /// The witnesses that have had an answer from any holder. Only their failures count, because a firewall or the
    /// cloud may block the requests of the others.
    proven: BTreeSet<NodeId>,
    /// Whether a witness gets an answer now. `was_reached` tells whether one has had any answer from this holder.
    pub(super) is_reached: bool,
    was_reached: bool,
    /// The fault that the reports show, and since when.
    reported: Option<ReportedFault>,
    /// The reported fault, once it has lasted long enough to count.
    fault: Option<Fault>,
    /// Whether both witnesses get no answer.
    agree: bool,
    /// Whether the address has left a holder because witnesses got no answer, and they have had none since.
    has_moved_in_vain: bool,
    /// The witnesses that reach tasks which the holder does not.
    pub(super) better: Vec<NodeId>,
}

/// A fault that the reports have shown without interruption.
#[derive(Clone, Copy)]
struct ReportedFault {
    fault: Fault,
    since: Timestamp,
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
            let mut witnesses =
                std::mem::take(&mut self.addresses.memory.entry(ip).or_default().witnesses);
            let (old_generation, old_nodes) = (witnesses.generation, witnesses.nodes.clone());
            if witnesses.generation != address.generation {
                witnesses = Witnesses {
                    generation: address.generation,
                    has_moved_in_vain: witnesses.has_moved_in_vain
                        || witnesses
                            .reported
                            .is_some_and(|it| it.fault == Fault::Unseen),
                    proven: witnesses.proven,
                    ..Witnesses::default()
                };
            }
            self.choose_witnesses(step, address, &mut witnesses);
            self.judge(step, address, &mut witnesses);
            if old_generation != witnesses.generation || old_nodes != witnesses.nodes {
                (self.addresses.concerned)
                    .extend(old_nodes.into_iter().chain(witnesses.nodes.clone()));
            }
            self.addresses.memory.entry(ip).or_default().witnesses = witnesses;
        }
        self.send_addresses(step);
    }

    /// Whether clients should get answers at the address by now.
    fn is_in_place(&self, view: &Store, address: &FloatingAddress) -> bool {
        checked_holder(view, address).is_some_and(|it| crate::routing::runs_router(view, it))
            && address.former_holders.is_empty()
            && self.addresses.handover(address).is_none()
            && !handover::job_is_pending(view, address)
    }

    /// Chooses the witnesses. It prefers nodes that could take the address, because which tasks they reach is
    /// compared with the holder.
    fn choose_witnesses(
        &self,
        step: &Step<'_>,
        address: &FloatingAddress,
        witnesses: &mut Witnesses,
    ) {
        let view = step.view;
        if !self.is_in_place(view, address) {
            return witnesses.nodes.clear();
        }
        let can_check = |id: &NodeId| {
            self.sessions.contains_key(id) && self.hears(id) && address.holder.as_ref() != Some(id)
        };
        if step.now < witnesses.chooses_at && witnesses.nodes.iter().all(can_check) {
            return;
        }
        let rank = |node: &Node| {
            let grade = rank::grade(view, address, node, self.said(address, &node.id)?);
            let is_unfit = !address.admits(node) || grade > Grade::Paused;
            Some((
                is_unfit,
                !witnesses.nodes.contains(&node.id),
                node.id.clone(),
            ))
        };
        let nodes = view.nodes().filter(|it| can_check(&it.id));
        let ranked = BTreeSet::from_iter(nodes.filter_map(|it| rank(it)));
        witnesses.nodes = ranked.into_iter().take(COUNT).map(|(.., id)| id).collect();
        witnesses.chooses_at = step.now + CHOICE_PERIOD;
        witnesses.proven.retain(|id| view.node(id).is_some());
    }

    fn judge(&self, step: &Step<'_>, address: &FloatingAddress, witnesses: &mut Witnesses) {
        let (ip, now) = (address.spec.address.addr(), step.now);
        let status = |id: &NodeId| self.sessions.get(id)?.router_status.as_ref();
        let saying = |is_reached: bool| {
            let says = |id: &&NodeId| {
                let mut checked = status(id).into_iter().flat_map(|it| &it.checked);
                checked.any(|check| {
                    (check.address, check.generation, check.is_reached)
                        == (ip, address.generation, is_reached)
                })
            };
            Vec::from_iter(witnesses.nodes.iter().filter(says).cloned())
        };
        let (answered, unanswered) = (saying(true), saying(false));
        witnesses.is_reached = !answered.is_empty();
        witnesses.was_reached |= witnesses.is_reached;
        witnesses.has_moved_in_vain &= !witnesses.is_reached;
        witnesses.proven.extend(answered);
        witnesses.agree = unanswered.len() == COUNT;
        let is_unseen =
            !witnesses.is_reached && unanswered.iter().any(|id| witnesses.proven.contains(id));

        // A holder that is not heard is judged by the leader's own checks.
        let holder = address.holder.as_ref().filter(|id| self.hears(id));
        let tasks = |id: &NodeId| status(id)?.tasks.as_ref();
        let both = |id: &NodeId| tasks(id).zip(holder.and_then(tasks));
        let better = witnesses
            .nodes
            .iter()
            .filter(|id| both(id).is_some_and(|(own, of_holder)| reaches_more(own, of_holder)));
        witnesses.better = better.cloned().collect();

        let fault = match (is_unseen && holder.is_some(), witnesses.better.is_empty()) {
            (true, _) => Some(Fault::Unseen),
            (false, false) => Some(Fault::NoTask),
            (false, true) => None,
        };
        let known = witnesses.reported.filter(|it| Some(it.fault) == fault);
        witnesses.reported = known.or(fault.map(|fault| ReportedFault { fault, since: now }));
        let least = match witnesses.was_reached || address.spec.is_on_link() {
            true => PATIENCE,
            false => CLOUD_PATIENCE,
        };
        let patience =
            least.max(liveness::silence(step.view, &self.limits).saturating_sub(REPORT_DELAY));
        witnesses.fault = witnesses
            .reported
            .filter(|it| it.since + patience <= now)
            .map(|it| it.fault);
    }
}

/// Whether a node reaches all services that the holder does, and at least one more. The comparison is strict, so that
/// an address does not move back and forth.
fn reaches_more(node: &TaskChecks, holder: &TaskChecks) -> bool {
    node.missed.iter().all(|it| holder.unreached.contains(it))
        && holder.unreached.iter().any(|it| !node.missed.contains(it))
}
