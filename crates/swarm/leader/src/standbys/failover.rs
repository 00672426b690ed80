//! Begins automatic failovers, and ends all failovers.
//!
//! None begins while the leader's own grant lasts, so a primary that is back by then loses nothing. The standby's grant
//! and the detection of the failure run out during that wait, not after it.

use super::groups::{Group, Wanted};
use super::members::Round;
use super::{Coordinator, is_down};
use crate::recovery::dismiss;
use model::moves::Move;
use model::standby::lease::EXPIRY;
use model::standby::{Failover, Member, StandbyChange};
use model::{Change, MoveId};
use std::collections::BTreeMap;
use std::time::Duration;
use store::Store;

/// How long a standby has to reserve its copy, for which it may have to finish applying a round.
const RESERVE_LIMIT: Duration = Duration::from_secs(60);
/// The least time from the failure of one failover to the next automatic one. A client that waits sees the failure.
const BEGIN_AGAIN: Duration = Duration::from_secs(5);

impl Coordinator {
    pub(super) fn begin_failover(
        &mut self,
        round: &mut Round<'_>,
        group: &Group<'_>,
        wanted: &Wanted<'_>,
    ) -> Option<Change> {
        let (notes, now) = (self.notes(group), round.now);
        notes.obstacle.clear();
        let since_grant = now.saturating_sub(notes.granted);
        let is_due = group.state.needs_lease()
            && is_down(round.view, group.node())
            && since_grant >= EXPIRY
            && notes
                .failover
                .as_ref()
                .is_none_or(|it| now >= it.1 + BEGIN_AGAIN)
            && group
                .claims
                .iter()
                .all(|it| it.objection_of_move().is_none());
        if !is_due {
            return None;
        }
        let has_failed = |member: &Member| {
            group
                .state
                .failover
                .as_ref()
                .is_some_and(|it| it.to == *member)
        };
        let (mut ranked, mut reasons) = (Vec::new(), Vec::new());
        for member in &group.state.members {
            let misfit = round
                .view
                .node(&member.node)
                .and_then(|it| round.misfit(wanted, it));
            match misfit.map_or_else(|| self.eligible_age(round, group, member, since_grant), Err) {
                Ok(age) => ranked.push((has_failed(member), age, &member.id)),
                Err(why) => reasons.push(why),
            }
        }
        let Some((.., standby)) = ranked.into_iter().min() else {
            self.notes(group).obstacle = reasons.join("; ");
            return None;
        };
        let (id, standby) = (MoveId::generate(round.ids), standby.clone());
        Some(Change::Standbys(StandbyChange::Begin {
            id,
            standby,
            is_forced: false,
        }))
    }

    /// The age of a member's copy, or why it may not be promoted without an operator.
    fn eligible_age(
        &self,
        round: &Round<'_>,
        group: &Group<'_>,
        member: &Member,
        since_grant: Duration,
    ) -> Result<Duration, String> {
        if let Some(doubt) = group
            .claims
            .iter()
            .find_map(|it| round.view.doubt(&it.volume))
        {
            return Err(doubt.problem);
        }
        let (host, report) = (
            &member.host,
            self.current_report(round.view, member, round.now),
        );
        let report = report.ok_or_else(|| format!("{host} does not report its copy"))?;
        if report.is_blocked {
            return Err(Move::error_on(host, &report.error));
        }
        let snapshot = (report.snapshot).ok_or_else(|| format!("{host} has no complete copy"))?;
        if !group.state.is_fenced_by(&snapshot) {
            return Err(unfenced(group, member));
        }
        // The primary was last known to be alive at the later of the two grants.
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
    ) -> Vec<Change> {
        let Some(it) = group.failing_over() else {
            return Vec::new();
        };
        let id = it.id.clone();
        match self.promotable_age(view, group, it, now) {
            Ok(None) => Vec::new(),
            Err(error) => {
                self.notes(group).failover = Some((id.clone(), now));
                vec![Change::Standbys(StandbyChange::Fail { id, error })]
            }
            Ok(Some(age)) => {
                // If the primary returned before the orchestrator's next pass, that would let them run on.
                let tasks = group
                    .claims
                    .iter()
                    .flat_map(|claim| view.tasks_using(claim));
                let tasks =
                    BTreeMap::from_iter(tasks.filter(|it| it.is_wanted()).map(|it| (&it.id, it)));
                let promote = Change::Standbys(StandbyChange::Promote { id, age });
                [promote]
                    .into_iter()
                    .chain(tasks.into_values().map(dismiss))
                    .collect()
            }
        }
    }

    /// The age of the copy once it can be promoted, or why it cannot be.
    fn promotable_age(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        it: &Failover,
        now: Duration,
    ) -> Result<Option<Duration>, String> {
        let (notes, host) = (self.notes(group), &it.to.host);
        notes.failover.take_if(|(id, _)| *id != it.id);
        let began = notes.failover.get_or_insert((it.id.clone(), now)).1;
        let since_grant = now.saturating_sub(notes.granted);
        let is_in_use = group
            .claims
            .iter()
            .any(|claim| view.tasks_using(claim).next().is_some());
        if !is_down(view, group.node()) && (is_in_use || !it.is_forced) {
            return Err(format!("{} is up, and keeps the volume", it.from));
        }
        if is_down(view, &it.to.node) {
            return Err(format!("node {host} is down"));
        }
        let report = self.current_report(view, &it.to, now);
        let reserved = report
            .as_ref()
            .filter(|report| report.reserved_for.as_ref() == Some(&it.id));
        let Some((report, snapshot)) = reserved.and_then(|it| Some((it, it.snapshot.as_ref()?)))
        else {
            if now < began + RESERVE_LIMIT {
                return Ok(None);
            }
            let error = report.map(|it| it.error).filter(|it| !it.is_empty());
            return Err(format!(
                "{host} could not prepare its copy: {}",
                error.as_deref().unwrap_or("it took too long")
            ));
        };
        if !it.is_forced && !group.state.is_fenced_by(snapshot) {
            return Err(unfenced(group, &it.to));
        }
        let may_run = group.state.needs_lease() && since_grant.min(report.since_grant) < EXPIRY;
        Ok((!may_run).then_some(snapshot.age))
    }
}

fn unfenced(group: &Group<'_>, member: &Member) -> String {
    let (primary, host) = (&group.claims[0].host, &member.host);
    format!(
        "{primary} has sent {host} no copy under its present lease, so it may still be writing: make sure that it is off, and use --force"
    )
}
