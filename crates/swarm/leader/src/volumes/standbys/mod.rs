//! The leader's decisions about standby copies: their nodes, leases and failovers; see [`model::volume::standby`].
//!
//! Times are durations since this manager took office, on a monotonic clock. So whatever is not known, such as the last
//! grant of an earlier leader, counts as having happened then.

mod departure;
mod disposal;
mod failover;
mod groups;
mod in_step;
mod left_behind;
mod members;
mod orders;
mod output_commit;
mod primary;
mod room;
mod size;
mod spread;
mod stacks;
mod stale;

pub(crate) use departure::leaves_with_drain;
pub use in_step::empty_lists;
pub(crate) use in_step::is_listed;
pub(crate) use members::{misfit, unsuited, verdict};
pub(crate) use orders::versions;
pub(crate) use size::group_size;
pub use size::{MAX_GROUP, in_large_groups};

use groups::Group;
use model::volume::moves::Image;
use model::volume::standby::{CopyReport, CopyStatus, InStep, Member, Report, Status};
use model::{Change, IdSource, MoveId, NodeId, NodeState, StandbyId, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// How long a report counts as current. Nodes report five times as often.
const REPORT_LIFE: Duration = Duration::from_secs(10);
/// The time between decisions without an event, since reports and time limits cause none.
const DECIDE_AGAIN: Duration = Duration::from_secs(5);
/// Replaces [`DECIDE_AGAIN`] while a failover is under way or may begin, because this time adds to the outage.
const DECIDE_SOON: Duration = Duration::from_millis(200);

const REGROUPED: &str = "the services have changed since the last copy";

/// What one leader has heard and granted.
#[derive(Debug, Default)]
pub(crate) struct Coordinator {
    /// The notes about each group, by its term.
    groups: BTreeMap<String, Notes>,
    /// The last report of each member, with its time.
    copies: BTreeMap<StandbyId, TimedReport>,
    /// The members that are in [`model::volume::standby::Report::unconfirmed`].
    unconfirmed: BTreeSet<StandbyId>,
    /// The dropped members whose nodes no longer have their copies.
    deleted: BTreeSet<StandbyId>,
    /// The lists that servers have asked for since the last decision, by volume.
    requests: BTreeMap<String, InStep>,
    /// The old primaries that have not reported since their failovers.
    missed: BTreeMap<NodeId, stale::Missed>,
    reception: primary::Reception,
    spreading: spread::Spreading,
}

#[derive(Debug, Default)]
struct Notes {
    granted: Duration,
    primary: primary::Heard,
    /// Since when an automatic failover is due.
    due_since: Option<Duration>,
    /// Since when the primary's disk is nearly full.
    full_since: Option<Duration>,
    /// Whether a move has begun since the primary's node was drained.
    has_tried_to_leave: bool,
    /// When the primary reported that it has the volumes, if its last report says so.
    intact: Option<Duration>,
    /// The dropped members at the primary's last report.
    dropped: Vec<Member>,
    /// The dropped members at the primary's report before the last. A node makes one call at a time, so its last
    /// report has checked the volumes after these were dropped.
    outlived: Vec<Member>,
    /// The failover during which each member has last reported.
    reported_in: BTreeMap<StandbyId, MoveId>,
    /// The primary's last [`model::volume::standby::Served::wait_reason`] for each volume.
    wait_reasons: BTreeMap<String, String>,
    /// The last failover.
    failover: Option<SeenFailover>,
    /// Whether a standby has taken too long to reserve its copy. The others have as many files, so they get a longer limit.
    was_too_slow: bool,
    images: Vec<Image>,
    /// See [`Status::shortage`].
    shortage: Option<String>,
    /// See [`Status::obstacle`].
    obstacle: Option<String>,
}

/// A member's report, and when it arrived.
#[derive(Clone, Debug)]
struct TimedReport {
    at: Duration,
    report: CopyReport,
}

/// A failover that this leader has seen.
#[derive(Debug)]
struct SeenFailover {
    id: MoveId,
    /// When it was first seen, or when it failed if it has.
    at: Duration,
}

/// The result of [`Planner::decide_standbys`](super::orders::Planner::decide_standbys).
#[derive(Debug, Default)]
pub struct Decided {
    /// Each is applied or refused on its own. Their outcomes must be known before the next decision.
    pub proposals: Vec<Vec<Change>>,
    /// How soon to decide again without an event; absent in a swarm without standbys.
    pub again_in: Option<Duration>,
}

fn is_down(view: &Store, node: &NodeId) -> bool {
    view.node(node)
        .is_none_or(|it| it.status.state == NodeState::Down)
}

/// A restored swarm may have the wrong primary until its nodes have reported.
fn is_recovering(view: &Store) -> bool {
    crate::recovery::wait_until(view).is_some()
}

impl Coordinator {
    /// Decides about members and failovers. `wall` is comparable with the times in the state.
    pub(crate) fn decide(
        &mut self,
        view: &Store,
        now: Duration,
        wall: Timestamp,
        ids: &mut dyn IdSource,
    ) -> Decided {
        let (mut decided, groups) = (Decided::default(), groups::recorded(view));
        decided.proposals = self.requested_lists();
        self.keep_only(&groups);
        let has_label = view
            .services()
            .any(|it| it.spec.labels.volumes().has_standby);
        if groups.is_empty() && !has_label {
            return decided;
        }
        decided.again_in = Some(DECIDE_AGAIN);
        if is_recovering(view) {
            return decided;
        }
        for group in &groups {
            // `begin_failover` replaces this obstacle below, unless the group no longer matches what the services ask for.
            let is_waiting = group.state.needs_lease() && is_down(view, group.node());
            self.notes(group).obstacle = is_waiting.then(|| REGROUPED.into());
        }
        (decided.proposals).extend(self.replace_stale(view, now, wall));
        let mounters = scheduler::all_mounters(view);
        (decided.proposals).extend(left_behind::decide(view, &mounters, wall, ids));
        let mut pass = members::Pass::new(view, &groups, now, wall, ids);
        let mut of_parts = BTreeSet::new();
        let wanted = self.join_stacks(view, groups::wanted(view, &mounters), now);
        pass.count_shares(wanted.iter().filter_map(|parts| parts.first()));
        self.spread(&mut pass, &wanted);
        for parts in wanted {
            let recorded = Vec::from_iter(parts.iter().filter_map(groups::Wanted::recorded));
            let members = recorded.iter().flat_map(|it| &it.state.members);
            pass.preferred = members.map(|it| it.node.clone()).collect();
            let mut has_begun = false;
            for mut wanted in parts.into_iter().filter(|it| !it.is_too_large()) {
                self.defer_sync(view, &mut wanted);
                let mut changes = self.adjust(&mut pass, &wanted);
                if changes.is_empty()
                    && let Some(group) = wanted.recorded()
                {
                    changes.extend(self.begin_failover(&mut pass, &group, &wanted));
                    if changes.is_empty() {
                        changes = self.leave_full_disk(&mut pass, &group);
                    }
                    if changes.is_empty() {
                        changes = self.leave_drained_node(&mut pass, &group, &wanted);
                    }
                    has_begun |= !changes.is_empty();
                }
                decided.proposals.push(changes);
            }
            if recorded.len() > 1 {
                of_parts.extend(recorded.iter().map(|it| &it.state.term));
                let ended = (!has_begun).then(|| self.end_failovers(view, &recorded, now, wall));
                decided.proposals.extend(ended);
            }
        }
        for group in &groups {
            if !of_parts.contains(&group.state.term) {
                (decided.proposals).push(self.end_failover(view, group, now, wall));
            }
            let has_lost_stream = self.has_lost_stream(view, group, now);
            let notes = self.notes(group);
            let may_begin = group.state.needs_lease()
                && (!primary::is_ready(view, group)
                    || notes.primary.has_fault()
                    || has_lost_stream)
                && notes.obstacle.is_none();
            if may_begin || group.failing_over().is_some() {
                decided.again_in = Some(DECIDE_SOON);
            }
        }
        if !self.missed.is_empty() {
            decided.again_in = Some(DECIDE_SOON);
        }
        decided.proposals.retain(|it| !it.is_empty());
        decided
    }

    /// The status of all groups.
    pub(crate) fn status(&self, view: &Store, now: Duration) -> Vec<Status> {
        let status = |group: Group<'_>| {
            let state = group.state;
            let copy = |member: &Member| {
                let report = self.report_of(member, now);
                let (snapshot, error) =
                    report.map(|it| (it.snapshot, it.error)).unwrap_or_default();
                let is_in_step = self.is_in_step(view, state, member, now);
                let age = snapshot
                    .as_ref()
                    .map(|it| if is_in_step { Duration::ZERO } else { it.age });
                CopyStatus {
                    member: member.clone(),
                    is_in_step,
                    is_reachable: self.current_report(view, member, now).is_some(),
                    age,
                    bytes: snapshot.map_or(0, |it| it.bytes),
                    is_overdue: is_down(view, &member.node)
                        || age.map_or(!error.is_empty(), |it| it > state.policy.max_loss),
                    error,
                }
            };
            let notes = self.groups.get(&state.term);
            let wait_reason = self.wait_reason(view, &group, now);
            Status {
                has_gate: state.policy.each_write && wait_reason.is_none(),
                wait_reason: wait_reason
                    .filter(|_| state.policy.each_write)
                    .unwrap_or_default(),
                volumes: state.volumes.clone(),
                copies: state.members.iter().map(copy).collect(),
                shortage: notes.and_then(|it| it.shortage.clone()).unwrap_or_default(),
                obstacle: notes.and_then(|it| it.obstacle.clone()).unwrap_or_default(),
            }
        };
        groups::recorded(view).into_iter().map(status).collect()
    }

    /// The reports of the standbys that still count, as if one node had sent them now.
    pub(crate) fn current_reports(&self, view: &Store, now: Duration) -> Report {
        let members = groups::recorded(view)
            .into_iter()
            .flat_map(|group| &group.state.members);
        Report {
            copies: members
                .filter_map(|member| self.current_report(view, member, now))
                .collect(),
            unconfirmed: self.unconfirmed.iter().cloned().collect(),
            ..Report::default()
        }
    }

    /// Assumes that reports have arrived without a gap until `now`. For simulations that skip time.
    pub(crate) fn skip_to(&mut self, now: Duration) {
        self.reception.assume_until(now);
    }

    fn keep_only(&mut self, groups: &[Group<'_>]) {
        let mut old = std::mem::take(self);
        (self.reception, self.spreading, self.missed) = (old.reception, old.spreading, old.missed);
        for Group { state, .. } in groups {
            self.groups.extend(old.groups.remove_entry(&state.term));
            self.deleted.extend(
                state
                    .dropped
                    .iter()
                    .filter_map(|it| old.deleted.take(&it.id)),
            );
            let members = state.members.iter();
            self.unconfirmed
                .extend(members.filter_map(|it| old.unconfirmed.take(&it.id)));
            self.copies.extend(
                state
                    .members
                    .iter()
                    .filter_map(|it| old.copies.remove_entry(&it.id)),
            );
        }
    }

    fn notes(&mut self, group: &Group<'_>) -> &mut Notes {
        self.groups.entry(group.state.term.clone()).or_default()
    }

    /// Whether the primary has just confirmed that it has the volumes, so that no standby is the last copy.
    fn is_intact(&self, view: &Store, node: &NodeId, term: &str, now: Duration) -> bool {
        let at = self.groups.get(term).and_then(|it| it.intact);
        !is_down(view, node) && at.is_some_and(|at| now < at + REPORT_LIFE)
    }

    /// The last report of a member, with its durations as they are now if nothing has happened since.
    fn report_of(&self, member: &Member, now: Duration) -> Option<CopyReport> {
        let TimedReport { at, mut report } = self.copies.get(&member.id)?.clone();
        let passed = now.saturating_sub(at);
        report.since_grant += passed;
        if let Some(snapshot) = &mut report.snapshot {
            snapshot.age += passed;
        }
        Some(report)
    }

    fn has_copy(&self, view: &Store, member: &Member, now: Duration) -> bool {
        self.current_report(view, member, now)
            .is_some_and(|it| it.snapshot.is_some())
    }

    fn current_report(&self, view: &Store, member: &Member, now: Duration) -> Option<CopyReport> {
        let is_current =
            now < self.copies.get(&member.id)?.at + REPORT_LIFE && !is_down(view, &member.node);
        self.report_of(member, now).filter(|_| is_current)
    }
}
