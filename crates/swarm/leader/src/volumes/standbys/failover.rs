//! Begins automatic failovers, and ends all failovers.
//!
//! For a primary that is down or silent, none begins while the leader's own grant lasts, so a primary that is back by then
//! loses nothing. The standby's grant and the detection of the failure run out during that wait, not after it. A primary
//! that cannot use its volumes keeps its lease until a standby can take over. After a last round, or
//! with a standby in step, no lease is waited for. `failover-after` delays all but the failover after a last round.

use super::groups::{Group, Wanted};
use super::in_step::not_in_step;
use super::members::Pass;
use super::primary::{Condition, is_ready, shuts_down};
use super::room::{in_the_way, lack_of_memory};
use super::{Coordinator, SeenFailover, is_down};
use crate::recovery::dismiss;
use model::node::Away;
use model::start::Verdict;
use model::volume::moves::Move;
use model::volume::relocation::{Cause, FailoverCause};
use model::volume::standby::lease::EXPIRY;
use model::volume::standby::{CopyReport, Failover, Member, SHUTDOWN_WAIT, StandbyChange};
use model::{Change, Claim, Intent, MoveId, NodeState, Task, TaskState, TaskStatus, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// How long a standby has to reserve its copy, for which it may have to finish applying a round.
const RESERVE_LIMIT: Duration = Duration::from_secs(60);
/// Replaces [`RESERVE_LIMIT`] for a standby that reports no error, if no other standby could be faster. Reserving
/// links each file, and a copy may have millions.
const LONG_RESERVE_LIMIT: Duration = Duration::from_secs(15 * 60);
/// The least time from the failure of one failover to the next automatic one, so that a waiting client can see the failure.
const BEGIN_AGAIN: Duration = Duration::from_secs(5);

impl Coordinator {
    pub(super) fn begin_failover(
        &mut self,
        pass: &mut Pass<'_>,
        group: &Group<'_>,
        wanted: &Wanted<'_>,
    ) -> Option<Change> {
        let (view, now) = (pass.view, pass.now);
        let condition = self.condition(view, group, now);
        let is_due = group.state.needs_lease() && self.is_due(view, group, &condition, now);
        let notes = self.notes(group);
        notes.due_since = is_due.then(|| notes.due_since.unwrap_or(now));
        let mut reasons = match condition {
            Condition::Broken(error) if !group.state.members.is_empty() => vec![error],
            _ => Vec::new(),
        };
        notes.obstacle = match reasons.first() {
            Some(error) if !group.state.needs_lease() => {
                Some(format!("{error}; failover is manual"))
            }
            _ => None,
        };
        let is_idle = |claim: &&Claim| claim.allows(Intent::Change);
        let is_too_soon = (notes.failover.as_ref()).is_some_and(|it| now < it.at + BEGIN_AGAIN);
        if !is_due || is_too_soon || !group.claims.iter().all(is_idle) {
            return None;
        }
        let has_failed = |member: &Member| {
            group
                .state
                .failover
                .as_ref()
                .is_some_and(|it| it.to == *member)
        };
        let mut ranked = Vec::new();
        for member in &group.state.members {
            let node = pass.view.node(&member.node);
            let verdict = node.map_or(Verdict::Yes, |it| pass.verdict(wanted, it));
            let rank = verdict.rank();
            let misfit = node
                .and_then(|it| {
                    pass.misfit(wanted, it)
                        .map(|why| why + &in_the_way(view, wanted, it))
                        .or_else(|| lack_of_memory(view, wanted, it))
                })
                .or(verdict.rejection());
            match misfit.map_or_else(|| self.eligible_age(pass, group, member), Err) {
                Ok(age) => ranked.push((
                    has_failed(member),
                    // Having all commits ranks above the verdict on whether the services can start, because lost
                    // writes weigh more.
                    !self.has_all(view, group, member, now),
                    rank,
                    pass.lacks_memory(wanted, &member.node, 0),
                    age,
                    !self.has_last_round(view, group, member, now),
                    &member.id,
                )),
                Err(why) => reasons.push(why),
            }
        }
        let Some((.., standby)) = ranked.into_iter().min() else {
            self.notes(group).obstacle = Some(reasons.join("; ")).filter(|it| !it.is_empty());
            return None;
        };
        let (id, standby) = (MoveId::generate(pass.ids), standby.clone());
        Some(Change::Standbys(StandbyChange::Begin {
            id,
            standby,
            is_forced: false,
        }))
    }

    /// Whether the primary has to be replaced.
    fn is_due(
        &self,
        view: &Store,
        group: &Group<'_>,
        condition: &Condition,
        now: Duration,
    ) -> bool {
        let members = || group.state.members.iter();
        let has_expired = |member| {
            let report = self.current_report(view, member, now);
            report.is_some_and(|it| it.since_grant >= EXPIRY)
        };
        let notes = self.groups.get(&group.state.term);
        let since = notes.map_or(Duration::ZERO, |it| it.primary.unwell_since(condition));
        members().any(|it| self.has_last_round(view, group, it, now))
            || match condition {
                Condition::Up => false,
                _ if now < since + group.state.policy.failover_after => false,
                Condition::Broken(_) => true,
                _ if self.has_lost_stream(view, group, now) => true,
                // A primary that the leader does not hear keeps running as long as all standbys grant it leases.
                Condition::Silent => members().any(has_expired),
                Condition::Down => self.since_grant(group, now) >= EXPIRY,
            }
    }

    /// Whether the member has all commits, and the primary can answer no more without it.
    fn has_all(&self, view: &Store, group: &Group<'_>, member: &Member, now: Duration) -> bool {
        self.is_in_step(view, group.state, member, now)
            || self.has_only_commits(view, group.state, member, now)
            || self.has_last_round(view, group, member, now)
    }

    fn since_grant(&self, group: &Group<'_>, now: Duration) -> Duration {
        let notes = self.groups.get(&group.state.term);
        now.saturating_sub(notes.map_or(Duration::ZERO, |it| it.granted))
    }

    /// Why the failover waits for a host that may only be rebooting, with writes that the member lacks.
    fn awaited_reboot(
        &self,
        pass: &Pass<'_>,
        group: &Group<'_>,
        member: &Member,
    ) -> Option<String> {
        let notes = self.groups.get(&group.state.term)?;
        let is_removed = pass.view.node(group.node()).is_none();
        if is_removed || pass.now >= notes.due_since? + SHUTDOWN_WAIT {
            return None;
        }
        let (primary, host) = (&group.claims[0].host, &member.host);
        let cause = if shuts_down(pass.view, group) {
            format!("{primary} has shut down before {host} had its last writes")
        } else if self.has_only_commits(pass.view, group.state, member, pass.now)
            && !group.state.policy.allows_older_copies()
        {
            format!("{host} has restarted, and may lack writes of {primary} that were not synced")
        } else if !notes.primary.has_reported() && self.unconfirmed.contains(&member.id) {
            format!("{primary} may have shut down while {host} and the managers were away")
        } else {
            return None;
        };
        let minutes = SHUTDOWN_WAIT.as_secs() / 60;
        Some(format!(
            "{cause}, so the failover waits up to {minutes} minutes for it"
        ))
    }

    /// The age of a member's copy, or why it may not take over without an operator.
    fn eligible_age(
        &self,
        pass: &Pass<'_>,
        group: &Group<'_>,
        member: &Member,
    ) -> Result<Duration, String> {
        if let Some(doubt) = group
            .claims
            .iter()
            .find_map(|it| pass.view.doubt(&it.volume))
        {
            return Err(doubt.problem);
        }
        let (host, report) = (
            &member.host,
            self.current_report(pass.view, member, pass.now),
        );
        let report = report.ok_or_else(|| format!("{host} does not report its copy"))?;
        if report.is_blocked {
            return Err(Move::error_on(host, &report.error));
        }
        let snapshot = (report.snapshot).ok_or_else(|| format!("{host} has no complete copy"))?;
        if !group.state.is_fenced_by(&snapshot) {
            return Err(unfenced(group, member));
        }
        if self.has_last_round(pass.view, group, member, pass.now) {
            return Ok(Duration::ZERO);
        }
        let is_in_step = self.has_all(pass.view, group, member, pass.now);
        if !is_in_step && !group.state.policy.allows_older_copies() {
            return Err(not_in_step(member));
        }
        // Even a standby in step waits for a host that shuts down, whose disk also has the writes that were not synced.
        if let Some(why) = self.awaited_reboot(pass, group, member) {
            return Err(why);
        }
        if is_in_step {
            return Ok(Duration::ZERO);
        }
        // The primary was last known to be alive at the later of the two grants.
        let since_grant = self.since_grant(group, pass.now);
        let loss = snapshot
            .age
            .saturating_sub(since_grant.min(report.since_grant));
        if loss > group.state.policy.max_loss {
            return Err(format!(
                "the copy on {host} may lack {} s of writes, which exceeds max-loss",
                loss.as_secs()
            ));
        }
        Ok(snapshot.age)
    }

    pub(super) fn end_failover(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        now: Duration,
        wall: Timestamp,
    ) -> Vec<Change> {
        let Some(failover) = group.failing_over() else {
            return Vec::new();
        };
        let id = failover.id.clone();
        match self.takeover_age(view, group, failover, now) {
            Ok(None) => Vec::new(),
            Err(error) => {
                self.notes(group).failover = Some(SeenFailover {
                    id: id.clone(),
                    at: now,
                });
                vec![Change::Standbys(StandbyChange::Fail { id, error })]
            }
            Ok(Some(age)) => {
                let claims = group.claims.iter();
                let tasks = claims.flat_map(|claim| view.tasks_using(claim));
                let tasks = BTreeMap::from_iter(tasks.map(|it| (&it.id, it)));
                // The tasks are dismissed here. If the primary returned before the orchestrator's next pass, they
                // would otherwise run on.
                let wanted = tasks.values().filter(|it| it.is_wanted());
                let mut changes = Vec::from_iter(wanted.map(|it| dismiss(it)));
                changes.push(Change::ExplainFailover(
                    self.explain(view, group, failover, now, wall),
                ));
                if !is_down(view, group.node()) {
                    let why = "a standby has taken over its volume";
                    changes.extend(tasks.values().map(|it| give_up(it, wall, why)));
                    self.note_moved(view, (group.node(), now), tasks.values().copied());
                }
                let has_each_write = group.state.policy.each_write
                    && self.is_in_step(view, group.state, &failover.to, now);
                let may_lack_writes =
                    !has_each_write && !self.has_last_round(view, group, &failover.to, now);
                changes.push(Change::Standbys(StandbyChange::TakeOver {
                    id,
                    age,
                    may_lack_writes,
                }));
                if !self.has_all(view, group, &failover.to, now) {
                    // A synchronous copy is younger than its last round, by an unknown time.
                    let age = if group.state.policy.is_sync {
                        Duration::MAX
                    } else {
                        age
                    };
                    changes.extend(self.spare_younger(view, group, failover, age, now));
                }
                changes
            }
        }
    }

    fn explain(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        failover: &Failover,
        now: Duration,
        wall: Timestamp,
    ) -> FailoverCause {
        let (condition, node) = (self.condition(view, group, now), view.node(group.node()));
        let mut error = String::new();
        let cause = match (&condition, node.map(|it| it.status.away)) {
            (Condition::Broken(why), _) => {
                error.clone_from(why);
                Cause::Broken
            }
            (Condition::Up, _) if node.is_some_and(|it| it.disk_nearly_full()) => Cause::FullDisk,
            _ if failover.is_forced => Cause::Request,
            (_, Some(Away::Host)) => Cause::Shutdown,
            (_, Some(Away::Daemon)) => Cause::DaemonAway,
            _ => Cause::Silent,
        };
        // A new leader has never heard the primary. The standby knows when its stream ended.
        let heard = &self.notes(group).primary;
        let unwell = (heard.has_reported() && condition != Condition::Up)
            .then(|| now.saturating_sub(heard.unwell_since(&condition)));
        let of_standby = self
            .copies
            .get(&failover.to.id)
            .filter(|_| condition != Condition::Up)
            .map(|it| {
                let reported = if group.state.policy.is_sync {
                    it.report.silence
                } else {
                    Duration::ZERO
                };
                reported + now.saturating_sub(it.at)
            });
        let ago = unwell.or(of_standby).unwrap_or_default();
        let at = Timestamp(
            wall.0
                .saturating_sub(i64::try_from(ago.as_nanos()).unwrap_or(0)),
        );
        let down = node
            .filter(|it| it.status.state == NodeState::Down)
            .map(|it| it.status.since);
        let stopped_at = Some(down.map_or(at, |it| it.min(at)).min(failover.since));
        FailoverCause {
            id: failover.id.clone(),
            cause,
            error,
            stopped_at,
        }
    }

    /// The age of the copy once it can take over, or why it cannot.
    pub(super) fn takeover_age(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        failover: &Failover,
        now: Duration,
    ) -> Result<Option<Duration>, String> {
        let (notes, host) = (self.notes(group), &failover.to.host);
        notes.failover.take_if(|it| it.id != failover.id);
        let seen = SeenFailover {
            id: failover.id.clone(),
            at: now,
        };
        let began = notes.failover.get_or_insert(seen).at;
        if self.keeps_volumes(view, group, failover, now) {
            return Err(format!("{} is up, and keeps the volume", failover.from));
        }
        if is_down(view, &failover.to.node) {
            return Err(format!("node {host} is down"));
        }
        let report = self.current_report(view, &failover.to, now);
        let reserved = report
            .as_ref()
            .filter(|report| report.reserved_for.as_ref() == Some(&failover.id));
        let Some((report, snapshot)) = reserved.and_then(|it| Some((it, it.snapshot.as_ref()?)))
        else {
            // A copy that turns out to be damaged is reported without a snapshot.
            let has_failed = |it: &CopyReport| it.snapshot.is_none() && !it.error.is_empty();
            let is_working = report
                .as_ref()
                .is_some_and(|it| it.snapshot.is_some() && it.error.is_empty());
            let notes = self.notes(group);
            let limit = match is_working && (group.state.members.len() == 1 || notes.was_too_slow) {
                true => LONG_RESERVE_LIMIT,
                false => RESERVE_LIMIT,
            };
            if now < began + limit && !report.as_ref().is_some_and(has_failed) {
                return Ok(None);
            }
            notes.was_too_slow |= is_working;
            let error = report.map(|it| it.error).filter(|it| !it.is_empty());
            return Err(format!(
                "{host} could not prepare its copy: {}",
                error.as_deref().unwrap_or("it took too long")
            ));
        };
        if self.is_in_step(view, group.state, &failover.to, now)
            || self.has_only_commits(view, group.state, &failover.to, now)
        {
            return Ok(Some(Duration::ZERO));
        }
        if !failover.is_forced && !group.state.is_fenced_by(snapshot) {
            return Err(unfenced(group, &failover.to));
        }
        if self.has_last_round(view, group, &failover.to, now) {
            return Ok(Some(Duration::ZERO));
        }
        if !failover.is_forced && !group.state.policy.allows_older_copies() {
            return Err(not_in_step(&failover.to));
        }
        let since_grant = self.since_grant(group, now).min(report.since_grant);
        let may_run = group.state.needs_lease() && since_grant < EXPIRY;
        Ok((!may_run).then_some(snapshot.age))
    }

    /// Whether the primary works, so that a failover would lose writes for nothing.
    fn keeps_volumes(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        failover: &Failover,
        now: Duration,
    ) -> bool {
        let works = self.condition(view, group, now) == Condition::Up && is_ready(view, group);
        let mut claims = group.claims.iter();
        let is_in_use = claims.any(|claim| view.tasks_using(claim).next().is_some());
        // A disk that hangs causes no fault, but it stops the rounds. So an overdue copy counts as a sign of it.
        let snapshot = self.report_of(&failover.to, now).and_then(|it| it.snapshot);
        let is_overdue = snapshot.is_some_and(|it| it.age > group.state.policy.max_loss);
        let loses_no_commit = self.is_in_step(view, group.state, &failover.to, now);
        works && !(failover.is_forced && (!is_in_use || is_overdue || loses_no_commit))
    }
}

/// Ends a task on which its node may never report, although it is not down. Its successor would wait for that.
pub(super) fn give_up(task: &Task, now: Timestamp, why: &str) -> Change {
    let status = TaskStatus {
        error: why.into(),
        container: task.status.container.clone(),
        ..TaskStatus::new(TaskState::Orphaned, now, why)
    };
    let id = task.id.clone();
    Change::SetTaskStatus { id, status }
}

fn unfenced(group: &Group<'_>, member: &Member) -> String {
    let (primary, host) = (&group.claims[0].host, &member.host);
    format!(
        "{primary} has sent {host} no copy under its present lease, so it may still be writing: make sure that it is off, and use --force"
    )
}
