//! Decides when a standby copy may be deleted or overwritten. A copy that may have the last of some writes is retired
//! instead, which its node does with each copy that no claim knows.

use super::groups::Group;
use super::primary::Condition;
use super::{Coordinator, is_down};
use model::volume::copies::VolumeCopy;
use model::volume::standby::lease::RENEWAL;
use model::volume::standby::{CopyReport, Failover, Member, Orders, StandbyChange};
use model::{Change, Claim, StandbyId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use store::Store;

/// How long a primary's report allows a deletion: until its next one is due.
const CONFIRMATION_LIFE: Duration = RENEWAL;
/// How much the ages that two standbys report for the same snapshot may differ, because of the delays of calls. A
/// primary's snapshots are at least five times as far apart.
const SAME_SNAPSHOT: Duration = Duration::from_millis(100);

/// Whether the member's copy may be newer than the claimed volumes, because those do not succeed it. That happens if
/// a restored swarm does not know the copy's source.
pub(super) fn is_ahead(view: &Store, claims: &[&Claim], member: &Member) -> bool {
    let copies = |node| view.node(node).into_iter().flat_map(|it| &*it.copies.list);
    claims.iter().any(|claim| {
        let claimed = VolumeCopy::of(claim);
        // An adopted volume has another mark until a task uses it.
        let own = copies(&claim.node).find(|it| it.name == claim.volume);
        copies(&member.node)
            .filter(|it| it.volume == claim.volume && it.is_standby(&member.id))
            .any(|it| !claimed.succeeds(it) && own.is_none_or(|own| !own.succeeds(it)))
    })
}

/// Whether the member [is ahead](is_ahead), or its node has not reported its copies since a restore of the swarm.
pub(super) fn may_be_ahead(view: &Store, claims: &[&Claim], member: &Member) -> bool {
    let is_awaited = view.recovery().is_some()
        && (view.node(&member.node)).is_some_and(|it| !it.copies.is_reported);
    is_awaited || is_ahead(view, claims, member)
}

/// Whether a task runs with the claimed copy. Until then, an operator may need the retired ones.
fn is_settled(view: &Store, claim: &Claim) -> bool {
    let mut tasks = view.tasks_using(claim);
    tasks.any(|task| task.status.state == model::TaskState::Running)
        && !view.is_in_doubt(&claim.volume)
}

impl Coordinator {
    /// Decides whether to retire or delete the standby copies that a node has reported, but of whose groups it is not
    /// a member.
    pub(super) fn dispose(
        &self,
        view: &Store,
        groups: &[Group<'_>],
        copies: BTreeMap<StandbyId, CopyReport>,
        now: Duration,
        orders: &mut Orders,
    ) {
        let marks = BTreeSet::from_iter(view.claims().map(|it| it.mark.as_str()));
        // The volumes of one copy may be in several groups by now.
        let mut dropped_by = BTreeMap::<_, Vec<_>>::new();
        for group in groups {
            for member in &group.state.dropped {
                let all = dropped_by.entry(&member.id).or_default();
                all.push((group, member));
            }
        }
        for (id, copy) in copies {
            // The copy that has taken over is about to be installed.
            if (copy.reserved_for.as_ref()).is_some_and(|it| marks.contains(it.as_str())) {
                continue;
            }
            let all = dropped_by.remove(&id).unwrap_or_default();
            let may_be_last = |(group, member): &(&Group<'_>, &Member)| {
                is_down(view, group.node()) || is_ahead(view, &group.claims, member)
            };
            let is_spare = |(group, member): &(&Group<'_>, &Member)| {
                self.is_spare(view, group, member, &copy, now)
            };
            if all.is_empty() || all.iter().any(may_be_last) {
                orders.retire.push(id);
            } else if all.iter().all(is_spare) {
                orders.delete.push(id);
            }
        }
    }

    /// The retired copies that a member has handed over to the present primary, once it has their data back as a standby.
    pub(super) fn superseded(
        &self,
        view: &Store,
        group: &Group<'_>,
        member: &Member,
        now: Duration,
    ) -> Vec<String> {
        let term = &group.state.term;
        let snapshot = self
            .current_report(view, member, now)
            .and_then(|report| report.snapshot);
        if snapshot.is_none_or(|snapshot| snapshot.term != *term)
            || !self.is_intact(view, group.node(), term, now)
        {
            return Vec::new();
        }
        let name = |claim: &&Claim| {
            // After any further change of the claim, such as a failover, the volume may lack this copy's writes.
            let copy = claim
                .retired
                .iter()
                .find(|copy| copy.id.as_str() == claim.mark.as_str())?;
            (copy.is_handed_over && copy.node == member.node && is_settled(view, claim))
                .then(|| copy.name(&claim.volume))
        };
        group.claims.iter().filter_map(name).collect()
    }

    /// The retired copies that a member in step may compare with its standby copy, which has the primary's data. The copy
    /// that the last move has left is excluded unless that move went to a standby, so that an operator can still undo the move.
    pub(super) fn comparable(
        &self,
        view: &Store,
        group: &Group<'_>,
        member: &Member,
        now: Duration,
    ) -> Vec<String> {
        if !self.is_in_step(view, group.state, member, now)
            || !self.is_intact(view, group.node(), &group.state.term, now)
        {
            return Vec::new();
        }
        let mut names = Vec::new();
        for claim in group
            .claims
            .iter()
            .filter(|it| !it.retired.is_empty() && is_settled(view, it))
        {
            let own = claim.retired.iter().filter(|copy| copy.node == member.node);
            let own = own.filter(|copy| {
                copy.is_handed_over || claim.moved.as_ref().is_none_or(|it| it.id != copy.id)
            });
            names.extend(own.map(|copy| copy.name(&claim.volume)));
        }
        names
    }

    /// Whether a dropped copy can be deleted, because the group has all of its writes elsewhere.
    ///
    /// The primary may lose its volumes just after it has confirmed them. So if the group has members, one of them
    /// must also have a copy that is at least as young.
    fn is_spare(
        &self,
        view: &Store,
        group: &Group<'_>,
        member: &Member,
        copy: &CopyReport,
        now: Duration,
    ) -> bool {
        let is_confirmed = self.groups.get(&group.state.term).is_some_and(|notes| {
            notes.outlived.contains(member)
                && notes.intact.is_some_and(|at| now < at + CONFIRMATION_LIFE)
        });
        let age = copy.snapshot.as_ref().map_or(Duration::MAX, |it| it.age);
        let has_all = |other: &Member| {
            let report = self.current_report(view, other, now);
            let snapshot = report.and_then(|it| it.snapshot);
            snapshot.is_some_and(|it| it.age <= age.saturating_add(SAME_SNAPSHOT))
        };
        let members = &group.state.members;
        is_confirmed
            && !may_be_ahead(view, &group.claims, member)
            && (members.is_empty() || members.iter().any(has_all))
    }

    /// The changes that follow the takeover by a copy of this age. They give up the other copies that may be younger,
    /// which the new primary's rounds would overwrite.
    pub(super) fn spare_younger(
        &mut self,
        view: &Store,
        group: &Group<'_>,
        failover: &Failover,
        age: Duration,
        now: Duration,
    ) -> Vec<Change> {
        // A primary that still reports may send another round at any time, so no other copy is then known to be older.
        let condition = self.condition(view, group, now);
        let is_quiet = matches!(condition, Condition::Down | Condition::Silent);
        let reported_in = std::mem::take(&mut self.notes(group).reported_in);
        let is_older = |member: &Member| {
            let report = self.current_report(view, member, now);
            let snapshot = report.and_then(|it| it.snapshot);
            reported_in.get(&member.id) == Some(&failover.id)
                && snapshot.is_some_and(|it| it.age + SAME_SNAPSHOT >= age)
        };
        let mut state = group.state.clone();
        (state.members).retain(|it| *it != failover.to && is_quiet && is_older(it));
        state.dropped.clear();
        state.term = format!("{}{}", failover.id, failover.to.id);
        let set = |claim: &&Claim| StandbyChange::Set {
            volume: claim.volume.clone(),
            mark: failover.id.as_str().into(),
            standbys: Box::new(state.clone()),
        };
        group.claims.iter().map(set).map(Change::Standbys).collect()
    }
}
