//! Spreads the standbys again, so that the loss of one host does not put all its volumes on one other.
//!
//! One standby is replaced at a time, and only in a calm swarm. It stays until its replacement has a copy.

use super::Coordinator;
use super::groups::{Wanted, active};
use super::members::Pass;
use model::usage::MIN_WEIGHT;
use model::volume::standby::Member;
use model::{Availability, Intent, NodeId, NodeState, StandbyId};
use scheduler::OneHost;
use std::collections::BTreeSet;
use std::time::Duration;
use store::Store;

/// How long all nodes must have been ready. A host that keeps failing gets no copies.
const CALM: Duration = Duration::from_secs(60);
/// How long a replacement may take, and how long none begins after one has failed. Each sends a whole copy.
const GIVE_UP: Duration = Duration::from_secs(24 * 3600);
/// How long the errors of a new standby are tolerated. Its first attempts precede the primary's orders.
const FIRST_ERRORS: Duration = Duration::from_secs(60);
/// The groups that one decision examines, which bounds its work in a large swarm.
const GROUPS_AT_ONCE: usize = 16;

/// The progress of one leader. The next one drops an incomplete replacement.
#[derive(Debug, Default)]
pub(super) struct Spreading {
    /// The standby that is being replaced, and since when.
    leaving: Option<(StandbyId, Duration)>,
    not_before: Duration,
    /// The position of the next group to examine.
    next: usize,
}

impl Spreading {
    pub(super) fn is_leaving(&self, member: &Member) -> bool {
        self.leaving
            .as_ref()
            .is_some_and(|(id, _)| *id == member.id)
    }
}

/// What a group brings to the host that takes it over.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Share {
    /// The memory of its tasks, and of the others of its stack.
    pub(super) weight: u64,
    pub(super) groups: u64,
}

impl Share {
    pub(super) fn of(view: &Store, wanted: &Wanted<'_>) -> Share {
        let mut weight = 0;
        if view.has_weights() {
            let stacks = BTreeSet::from_iter(
                wanted
                    .mounters
                    .iter()
                    .filter_map(|it| view.sharing_host(it.service)),
            );
            let stateless = |stack| {
                OneHost::of(view, stack)
                    .stateless()
                    .iter()
                    .filter(|it| !it.is_idle())
                    .map(|it| view.weight(&it.id))
                    .sum::<u64>()
            };
            weight = scheduler::weight_of(view, wanted.mounters.iter().copied())
                + stacks.into_iter().map(stateless).sum::<u64>();
        }
        Share { weight, groups: 1 }
    }

    pub(super) fn size(self) -> u64 {
        self.weight + self.groups * MIN_WEIGHT
    }
}

impl<'a> Pass<'a> {
    /// Counts what each node would take over from each primary.
    pub(super) fn count_shares<'w>(&mut self, groups: impl Iterator<Item = &'w Wanted<'w>>) {
        for wanted in groups {
            for member in active(wanted.claims[0]).iter().flat_map(|it| &it.members) {
                self.add_share(wanted, &member.node);
            }
        }
    }

    pub(super) fn add_share(&mut self, wanted: &Wanted<'_>, node: &NodeId) {
        let own = Share::of(self.view, wanted);
        let total = self
            .shares
            .entry((wanted.claims[0].node.clone(), node.clone()))
            .or_default();
        (total.weight, total.groups) = (total.weight + own.weight, total.groups + own.groups);
    }

    /// What `node` would take over from the group's primary.
    pub(super) fn share_on(&self, wanted: &Wanted<'_>, node: &NodeId) -> Share {
        let key = (wanted.claims[0].node.clone(), node.clone());
        self.shares.get(&key).copied().unwrap_or_default()
    }

    /// Whether `node` lacks the memory for that, and for `more`.
    pub(super) fn lacks_memory(&self, wanted: &Wanted<'_>, node: &NodeId, more: u64) -> bool {
        self.view
            .memory(node)
            .shortfall(self.share_on(wanted, node).weight + more)
            > 0
    }

    /// The standby of the group whose place is clearly worse than the one that its replacement would get.
    fn misplaced<'m>(&self, wanted: &Wanted<'_>, members: &'m [Member]) -> Option<&'m Member> {
        let mut nodes = self.candidates(wanted, members).into_iter();
        let best = nodes.find(|it| self.misfit(wanted, it).is_none())?;
        let (own, there) = (
            Share::of(self.view, wanted),
            self.share_on(wanted, &best.id),
        );
        let is_able = self.verdict(wanted, best).refusal().is_none()
            && !self.lacks_memory(wanted, &best.id, own.weight);
        let is_worse = |member: &&Member| {
            let (here, after) = (
                self.share_on(wanted, &member.node).size(),
                there.size() + own.size(),
            );
            let is_demoted = best.manager.is_some()
                && self
                    .view
                    .node(&member.node)
                    .is_some_and(|it| it.manager.is_none());
            let has_more_copies = self.copies_on(&member.node) >= self.copies_on(&best.id) + 2;
            self.lacks_memory(wanted, &member.node, 0)
                || (!is_demoted && (after <= here / 8 * 7 || (after <= here && has_more_copies)))
        };
        let is_full = || {
            wanted.is_sync()
                && scheduler::SyncVolumes::of(self.view)
                    .lack(best, wanted.claims.len())
                    .is_some()
        };
        members
            .iter()
            .find(is_worse)
            .filter(|_| is_able && !is_full())
    }

    fn is_calm(&self) -> bool {
        let view = self.view;
        let mut active = view
            .nodes()
            .filter(|it| it.spec.availability == Availability::Active);
        self.now >= CALM
            && view.reboots().current().is_none()
            && active.all(|it| {
                it.status.state == NodeState::Ready && self.wall.since(it.status.since) >= CALM
            })
            && view.claims().all(|it| it.allows(Intent::Change))
    }
}

impl Coordinator {
    /// Begins or ends the replacement of one standby. Each item of `all` is a group, or the parts of a stack.
    pub(super) fn spread(&mut self, pass: &mut Pass<'_>, all: &[Vec<Wanted<'_>>]) {
        let (view, now) = (pass.view, pass.now);
        let recorded = |wanted: &'_ Wanted<'_>| {
            active(wanted.claims[0])
                .map(|it| it.members.clone())
                .unwrap_or_default()
        };
        if let Some((id, since)) = self.spreading.leaving.clone() {
            let members = all
                .iter()
                .flatten()
                .map(recorded)
                .find(|it| it.iter().any(|it| it.id == id));
            let fails = |it: &Member| {
                it.id != id
                    && self
                        .current_report(view, it, now)
                        .is_none_or(|it| !it.error.is_empty())
            };
            let has_failed = now >= since + GIVE_UP
                || (now >= since + FIRST_ERRORS
                    && members
                        .as_ref()
                        .is_some_and(|it| it.len() < 2 || it.iter().any(fails)));
            if has_failed {
                self.spreading.not_before = now + GIVE_UP;
            }
            self.spreading
                .leaving
                .take_if(|_| has_failed || members.is_none() || view.reboots().current().is_some());
            return;
        }
        if all.is_empty() || now < self.spreading.not_before || !pass.is_calm() {
            return;
        }
        let first = self.spreading.next % all.len();
        self.spreading.next = first + GROUPS_AT_ONCE;
        for parts in all
            .iter()
            .cycle()
            .skip(first)
            .take(GROUPS_AT_ONCE.min(all.len()))
        {
            // The parts of a stack must keep their standbys on the same nodes.
            let [wanted] = &parts[..] else { continue };
            let Some(group) = wanted.recorded().filter(|_| !wanted.is_too_large()) else {
                continue;
            };
            let (state, members) = (group.state, &group.state.members);
            let is_complete = |it: &Member| match state.policy.is_sync {
                true => self.is_in_step(view, state, it, now),
                false => self.has_copy(view, it, now),
            };
            pass.preferred.clear();
            if members.len() == state.policy.copies as usize
                && members.iter().all(is_complete)
                && let Some(member) = pass.misplaced(wanted, members)
            {
                self.spreading.leaving = Some((member.id.clone(), now));
                return;
            }
        }
    }
}
