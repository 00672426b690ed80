//! Chooses the standbys of a group. One is dropped only while the primary is intact, and after its replacement has a copy.

use super::groups::{Group, Wanted, active};
use super::spread::Share;
use super::{Coordinator, disposal};
use crate::volumes::moves::{absence, images, unavailability};
use model::start::Verdict;
use model::volume::standby::{Member, Policy, StandbyChange, Standbys};
use model::{Change, Claim, IdSource, Intent, Node, NodeId, NodeState, StandbyId, Timestamp};
use scheduler::{Mounter, SyncVolumes};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// How long a standby may be away before another node gets a copy. It outlasts a reboot.
const REPLACE_AFTER: Duration = Duration::from_secs(300);
/// Replaces [`REPLACE_AFTER`] for a standby whose return is not worth waiting for. It outlasts a daemon's restart.
/// Such a standby is replaced even sooner if its node is declared down.
const REPLACE_SOON: Duration = Duration::from_secs(10);
/// The most members of a group, including those that are being replaced: twice the most that a policy asks for.
const MAX_MEMBERS: usize = 8;
/// The most dropped members that are remembered. The copy of an earlier one is retired instead of deleted.
const MAX_DROPPED: usize = 16;

/// The context of one decision about all groups.
pub(super) struct Pass<'a> {
    pub(super) view: &'a Store,
    pub(super) now: Duration,
    pub(super) ids: &'a mut dyn IdSource,
    /// The nodes that have standbys of the present group, or of the other [parts of its stack](super::stacks).
    pub(super) preferred: BTreeSet<NodeId>,
    pub(super) wall: Timestamp,
    /// What each node would take over from each primary, by the primary and that node.
    pub(super) shares: BTreeMap<(NodeId, NodeId), Share>,
    /// The standby copies on each node.
    load: BTreeMap<&'a NodeId, usize>,
    /// Counted when the first group needs it.
    sync_volumes: Option<SyncVolumes>,
}

/// Why a node can neither get a standby copy nor take over now, whatever the services need.
pub(crate) fn unsuited(node: &Node) -> Option<String> {
    let is_away = node.status.state != NodeState::Ready;
    let away = || is_away.then(|| format!("node {} is not ready", node.hostname()));
    absence(node).or_else(|| unavailability(node)).or_else(away)
}

/// Why `node` could not run those of `mounters` that ask for standbys. Others, such as old jobs, must not stop a failover.
pub(crate) fn misfit<'a>(
    view: &Store,
    mounters: impl Iterator<Item = &'a Mounter<'a>>,
    node: &Node,
) -> Option<String> {
    let labelled = mounters.filter(|it| it.protection.standby.is_some());
    scheduler::misfit_of(view, &Vec::from_iter(labelled), node)
}

/// What `node` has answered about starting those of `mounters` that ask for standbys.
pub(crate) fn verdict<'a>(
    view: &Store,
    mounters: impl Iterator<Item = &'a Mounter<'a>>,
    node: &Node,
) -> Verdict {
    crate::starts::of_mounters(
        view,
        mounters.filter(|it| it.protection.standby.is_some()),
        node,
    )
}

impl<'a> Pass<'a> {
    pub(super) fn new(
        view: &'a Store,
        groups: &[Group<'a>],
        now: Duration,
        wall: Timestamp,
        ids: &'a mut dyn IdSource,
    ) -> Pass<'a> {
        let mut load = BTreeMap::new();
        for member in groups.iter().flat_map(|it| &it.state.members) {
            *load.entry(&member.node).or_default() += 1;
        }
        Pass {
            view,
            now,
            ids,
            preferred: BTreeSet::new(),
            wall,
            shares: BTreeMap::new(),
            load,
            sync_volumes: None,
        }
    }

    /// Why `node` could not run the group's services now, if so.
    pub(super) fn misfit(&self, wanted: &Wanted<'_>, node: &Node) -> Option<String> {
        unsuited(node).or_else(|| misfit(self.view, wanted.mounters.iter().copied(), node))
    }

    pub(super) fn verdict(&self, wanted: &Wanted<'_>, node: &Node) -> Verdict {
        verdict(self.view, wanted.mounters.iter().copied(), node)
    }

    /// Whether the services cannot start on `node`, but can on enough other nodes to replace it. Without those, a
    /// copy on `node` is better than none.
    fn is_outdone(&self, wanted: &Wanted<'_>, node: &Node) -> bool {
        let is_able = |other: &Node| {
            other.id != wanted.claims[0].node
                && self.verdict(wanted, other) == Verdict::Yes
                && self.misfit(wanted, other).is_none()
        };
        let copies = wanted.policy.map_or(0, |it| it.copies as usize);
        self.verdict(wanted, node).refusal().is_some()
            && self
                .view
                .nodes()
                .filter(|it| is_able(it))
                .take(copies)
                .count()
                == copies
    }

    /// Counts a new standby against the node's limit, or says why it has no room. A group that has had synchronous
    /// standbys always gets the next one, and so does one whose commits wait for it.
    fn take_room(&mut self, wanted: &Wanted<'_>, node: &Node) -> Option<String> {
        if !wanted.is_sync() {
            return None;
        }
        let (view, volumes) = (self.view, wanted.claims.len());
        let has_had_one = |claim: &&Claim| {
            let mut state = claim.standbys.iter().filter(|it| it.policy.is_sync);
            state.any(|it| !it.members.is_empty() || it.failover.is_some() || claim.moved.is_some())
        };
        // A group above the limit is exempt, because only an earlier release can have accepted it.
        let is_exempt = wanted.claims.iter().any(has_had_one)
            || wanted.policy.is_some_and(|it| it.needs_standby)
            || volumes > model::volume::standby::MAX_SYNC_VOLUMES;
        let counts = self
            .sync_volumes
            .get_or_insert_with(|| SyncVolumes::of(view));
        let lack = counts.lack(node, volumes).filter(|_| !is_exempt);
        if lack.is_none() {
            counts.add(&node.id, volumes);
        }
        lack
    }

    /// Whether another node should take the member's place. `is_urgent` says that writers wait for the member, or
    /// that it has no copy which would make its return useful.
    fn needs_replacing(&self, wanted: &Wanted<'_>, member: &Member, is_urgent: bool) -> bool {
        let Some(node) = self.view.node(&member.node) else {
            return true;
        };
        let away = self.wall.since(node.status.since);
        // The drain for a reboot ends soon, and a new member would need a whole copy.
        let may_stay = self.view.is_being_rebooted(&node.id);
        match node.status.state {
            // After all hosts were upgraded together, it is about to report its new version. Otherwise it will soon be down.
            NodeState::Ready if node.features().is_below_floor() => false,
            NodeState::Ready => {
                !may_stay
                    && (self.misfit(wanted, node).is_some()
                        || self.is_outdone(wanted, node)
                        || crate::reboots::is_in_the_way(
                            self.view,
                            wanted.claims[0],
                            member,
                            self.wall,
                        ))
            }
            state if !may_stay && (is_urgent || unavailability(node).is_some()) => {
                state == NodeState::Down || away >= REPLACE_SOON
            }
            _ => away >= REPLACE_AFTER,
        }
    }

    pub(super) fn copies_on(&self, node: &NodeId) -> usize {
        self.load.get(node).copied().unwrap_or(0)
    }

    /// The nodes that could get a new member, the best first. The criteria, most important first:
    ///
    /// 1. The services can start on the node.
    /// 2. In a run of reboots, the node has the memory for them, and is not rebooted after the primary.
    /// 3. It has a standby of another part of the stack.
    /// 4. It is the former primary and is being rebooted, because it then has nearly all of the data.
    /// 5. It is not the primary that a synchronous standby has just replaced, which may be lost although it is not down yet.
    /// 6. It has the memory for all that it would take over from the primary.
    /// 7. It is a worker, because workers still grant leases when the managers are lost.
    /// 8. It would take over least from the primary, has the fewest standby copies, and then the fewest tasks.
    pub(super) fn candidates(&self, wanted: &Wanted<'_>, members: &[Member]) -> Vec<&'a Node> {
        let (view, primary) = (self.view, &wanted.claims[0].node);
        let (own, weight) = (
            Share::of(view, wanted),
            scheduler::weight_of(view, wanted.mounters.iter().copied()),
        );
        let is_free = |id: &NodeId| id != primary && members.iter().all(|it| it.node != *id);
        let mut nodes = Vec::from_iter(
            view.nodes()
                .map(AsRef::as_ref)
                .filter(|it: &&Node| is_free(&it.id)),
        );
        let retired = wanted.claims[0].retired.last();
        let failover = active(wanted.claims[0]).and_then(|it| it.failover.as_ref());
        let recent =
            failover.filter(|it| wanted.is_sync() && self.wall.since(it.since) < REPLACE_AFTER);
        let failed = retired.filter(|copy| recent.is_some_and(|it| it.id == copy.id));
        let former = retired.map(|copy| &copy.node);
        let former = former.filter(|node| view.is_being_rebooted(node));
        let run = view
            .reboots()
            .current()
            .filter(|(_, host)| host.node == *primary);
        nodes.sort_by_cached_key(|node| {
            (
                self.verdict(wanted, node).refusal().is_some(),
                run.map(|(run, _)| {
                    (
                        view.memory(&node.id).shortfall(weight) > 0,
                        run.is_later(&node.id),
                    )
                }),
                !self.preferred.contains(&node.id),
                former != Some(&node.id),
                failed.is_some_and(|copy| copy.node == node.id),
                self.lacks_memory(wanted, &node.id, own.weight),
                node.manager.is_some(),
                self.share_on(wanted, &node.id).size(),
                self.copies_on(&node.id),
                view.node_usage(&node.id).active,
            )
        });
        nodes
    }

    /// Chooses a new member among the nodes that fit.
    fn choose(&mut self, wanted: &Wanted<'_>, members: &[Member]) -> Result<Member, String> {
        let view = self.view;
        let nodes = self.candidates(wanted, members);
        let mut unfit = members
            .iter()
            .filter_map(|it| self.misfit(wanted, view.node(&it.node)?));
        let mut reason = unfit
            .next()
            .unwrap_or("the swarm has no further node: join one".into());
        for node in nodes {
            let Some(why) = self
                .misfit(wanted, node)
                .or_else(|| self.take_room(wanted, node))
            else {
                *self.load.entry(&node.id).or_default() += 1;
                self.add_share(wanted, &node.id);
                self.preferred.insert(node.id.clone());
                let id = StandbyId::generate(self.ids);
                return Ok(Member {
                    id,
                    node: node.id.clone(),
                    host: node.hostname().into(),
                });
            };
            reason = why;
        }
        Err(reason)
    }
}

impl Coordinator {
    /// Keeps the former policy with rounds for a group that now asks for `sync`, while a task uses one of its volumes
    /// without a server. No stream could begin yet, so the group would otherwise have no standby at all.
    pub(super) fn defer_sync(&self, view: &Store, wanted: &mut Wanted<'_>) {
        let Some(Group { state, claims }) = wanted.recorded() else {
            return;
        };
        let heard = self.groups.get(&state.term).map(|it| &it.primary);
        let is_plain = |claim: &&Claim| {
            view.tasks_using(claim).next().is_some()
                && heard.is_none_or(|it| !it.serves(&claim.volume))
        };
        let has_rounds =
            !state.policy.is_sync && state.policy.copies > 0 && !state.members.is_empty();
        if let Some(policy) = &mut wanted.policy
            && policy.is_sync
            && has_rounds
            && claims.iter().any(is_plain)
        {
            *policy = Policy {
                copies: policy.copies,
                is_automatic: policy.is_automatic && state.policy.is_automatic,
                ..state.policy
            };
        }
    }

    /// The changes that give the claims the policy and the members that they should have.
    pub(super) fn adjust(&mut self, pass: &mut Pass<'_>, wanted: &Wanted<'_>) -> Vec<Change> {
        let claims = &wanted.claims;
        if claims.iter().any(|it| !it.allows(Intent::Change)) {
            return Vec::new();
        }
        let is_unmounted = wanted.policy.is_none() && wanted.mounters.is_empty();
        let is_intact = claims.iter().all(|claim| {
            // The task of a removed service writes until it has ended.
            if is_unmounted && pass.view.tasks_using(claim).next().is_some() {
                return false;
            }
            let state = active(claim).filter(|it| !it.members.is_empty());
            state.is_none_or(|it| self.is_intact(pass.view, &claim.node, &it.term, pass.now))
        });
        // A synchronous copy has another format, to which the members convert theirs.
        let old = wanted.recorded().map(|it| it.state).filter(|state| {
            state.policy.is_sync == wanted.is_sync()
                || (is_intact
                    && !state.members.is_empty()
                    && wanted.policy.is_some()
                    && state
                        .members
                        .iter()
                        .all(|it| pass.view.node(&it.node).is_some()))
        });
        let mut new = match old {
            Some(old) => old.clone(),
            None if is_intact => regrouped(claims),
            None => return Vec::new(),
        };
        // The term changes only with these. Standbys in step need no lease, and a needless new term would empty their list.
        let of_term = |state: &Standbys| {
            (
                state.policy.allows_older_copies(),
                state.policy.is_sync,
                state.members.is_empty(),
            )
        };
        let before = of_term(&new);
        new.policy = wanted.policy.unwrap_or(Policy {
            copies: 0,
            is_automatic: false,
            ..new.policy
        });
        let shortage = self.adjust_members(pass, wanted, &mut new, is_intact);
        // No backup follows the removal of a service, so its last writes would be on one disk. The node retires a copy
        // that is not listed.
        if is_unmounted {
            new.dropped.clear();
        }
        if old.is_none_or(Standbys::is_restored) || before != of_term(&new) {
            new.term = model::id::encode(pass.ids.next_id());
        }
        let notes = self.groups.entry(new.term.clone()).or_default();
        (notes.shortage, notes.images) = (shortage, images(wanted.mounters.iter().copied()));
        if old == Some(&new) {
            return Vec::new();
        }
        // Each further drop needs a report that is later than this decision.
        notes.intact = None;
        let set = |claim: &&Claim| StandbyChange::Set {
            volume: claim.volume.clone(),
            mark: claim.mark.clone(),
            standbys: Box::new(new.clone()),
        };
        claims.iter().map(set).map(Change::Standbys).collect()
    }

    /// Adds, replaces and drops members in `state`. Returns why there are too few, if so.
    fn adjust_members(
        &self,
        pass: &mut Pass<'_>,
        wanted: &Wanted<'_>,
        state: &mut Standbys,
        is_intact: bool,
    ) -> Option<String> {
        let (view, now, copies) = (pass.view, pass.now, state.policy.copies as usize);
        let sync = state.policy.is_sync.then(|| state.clone());
        let has_copy = |member: &Member| match &sync {
            Some(state) => self.is_in_step(view, state, member, now),
            None => self.has_copy(view, member, now),
        };
        state.members.retain(|it| view.node(&it.node).is_some());
        state
            .dropped
            .retain(|it| view.node(&it.node).is_some() && !self.deleted.contains(&it.id));
        (state.members).retain(|it| !disposal::is_ahead(view, &wanted.claims, it));
        let mut kept = state.members.clone();
        // After a failed reboot, its host may have no room for a standby copy beside the retired one. It is replaced
        // if its copy fails.
        let failed = view
            .reboots()
            .run
            .as_ref()
            .filter(|run| run.step == model::reboot::Step::Failed);
        let failed = failed
            .and_then(|run| run.queue.first())
            .map(|host| &host.node);
        let is_blocked = |member: &Member| {
            self.report_of(member, now).is_some_and(|report| {
                report.is_blocked
                    || (failed == Some(&member.node)
                        && report.snapshot.is_none()
                        && !report.error.is_empty())
            })
        };
        // A standby also fails while it or its primary is away, and for a moment afterwards. Another would do no better.
        let has_settled = |node: &NodeId| {
            view.node(node).is_some_and(|it| {
                it.status.state == NodeState::Ready
                    && pass.wall.since(it.status.since) >= REPLACE_SOON
            })
        };
        let is_failing = |member: &Member| {
            is_intact
                && has_settled(&wanted.claims[0].node)
                && has_settled(&member.node)
                && self.report_of(member, now).is_some_and(|it| it.is_failing)
        };
        let is_urgent = |member: &Member| {
            let is_empty = || {
                self.report_of(member, now)
                    .is_none_or(|it| it.snapshot.is_none())
            };
            state.policy.needs_standby || (state.policy.is_sync && is_empty())
        };
        kept.retain(|it| {
            !pass.needs_replacing(wanted, it, is_urgent(it))
                && !is_blocked(it)
                && !self.spreading.is_leaving(it)
        });
        let failing = Vec::from_iter(kept.extract_if(.., |it| is_failing(it)));
        kept.sort_by_key(|it| !has_copy(it));
        kept.truncate(copies);
        let is_complete = kept.len() == copies && kept.iter().all(has_copy);
        if is_intact && (is_complete || state.members.len() >= MAX_MEMBERS) {
            let others = state.members.extract_if(.., |member| {
                !kept.contains(member) && (is_complete || !failing.contains(member))
            });
            state.dropped.splice(..0, others);
            state.dropped.truncate(MAX_DROPPED);
        }
        let room = MAX_MEMBERS.saturating_sub(state.members.len());
        // Each new member reads the whole volume. The attempts are limited, so that a volume that fits nowhere is not
        // sent to every node.
        let attempts = (2 * copies).saturating_sub(kept.len() + failing.len());
        for _ in 0..room.min(attempts).min(copies - kept.len()) {
            match pass.choose(wanted, &state.members) {
                Ok(member) => state.members.push(member),
                Err(why) => return Some(why),
            }
        }
        None
    }
}

/// The new state for claims that were in other groups or in none. All former members are dropped, because their
/// copies have another set of volumes.
fn regrouped(claims: &[&Claim]) -> Standbys {
    let states = claims.iter().filter_map(|it| it.standbys.as_deref());
    let members = states.clone().flat_map(|it| &it.members);
    let mut dropped = Vec::new();
    for member in members.chain(states.flat_map(|it| &it.dropped)) {
        if dropped.len() < MAX_DROPPED && !dropped.contains(member) {
            dropped.push(member.clone());
        }
    }
    let volumes = claims.iter().map(|it| it.volume.clone()).collect();
    Standbys {
        volumes,
        dropped,
        ..Standbys::default()
    }
}
