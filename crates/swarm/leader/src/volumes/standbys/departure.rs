//! Moves a group whose failover is automatic to its standby, if its own host is up but cannot serve it: the disk stays
//! full, or the host of a protected stack is drained.

use super::Coordinator;
use super::groups::{Group, Wanted};
use super::members::Pass;
use super::primary::is_ready;
use crate::requests::decide_own;
use model::control::Write;
use model::volume::moves::Phase;
use model::volume::standby::Member;
use model::{Availability, Change, Claim, Intent, NodeState};
use scheduler::Mounter;
use std::time::Duration;
use store::Store;

/// How long the disk must be full. Meanwhile its host removes what it can.
const PATIENCE: Duration = Duration::from_secs(30);
/// The least time between two such moves. A stack that fills each disk itself would otherwise keep moving.
const MOVE_AGAIN: Duration = Duration::from_secs(3600);

/// Whether the claim is to move to a standby because its node is drained. `mounters` are those of its group.
pub(crate) fn leaves_with_drain(view: &Store, claim: &Claim, mounters: &[&Mounter<'_>]) -> bool {
    let is_drained = view.node(&claim.node).is_some_and(|node| {
        node.spec.availability == Availability::Drain && node.status.state == NodeState::Ready
    });
    is_drained
        && claim.standbys.as_ref().is_some_and(|it| it.needs_lease())
        && !view.is_being_rebooted(&claim.node)
        && (mounters.iter()).any(|it| model::stack::is_protected(&it.spec.labels))
}

impl Coordinator {
    /// A standby that is current, and whose host has the memory and the disk.
    fn receiver<'a>(&self, pass: &Pass<'_>, group: &Group<'a>) -> Option<&'a Member> {
        let (view, now) = (pass.view, pass.now);
        let weight = crate::reboots::weight(view, group.claims[0]);
        group.state.members.iter().find(|member| {
            let is_current = match group.state.policy.is_sync {
                true => self.is_in_step(view, group.state, member, now),
                false => self.has_copy(view, member, now),
            };
            is_current
                && (view.node(&member.node)).is_some_and(|it| !it.disk_nearly_full())
                && view.memory(&member.node).shortfall(weight) == 0
        })
    }

    /// Makes one move for each drain, so that one that fails or is undone does not repeat. A reboot makes its own.
    pub(super) fn leave_drained_node(
        &mut self,
        pass: &mut Pass<'_>,
        group: &Group<'_>,
        wanted: &Wanted<'_>,
    ) -> Vec<Change> {
        let (view, node) = (pass.view, group.node());
        let is_drained =
            (view.node(node)).is_some_and(|it| it.spec.availability == Availability::Drain);
        let notes = self.notes(group);
        notes.has_tried_to_leave &= is_drained;
        let is_due = !notes.has_tried_to_leave
            && leaves_with_drain(view, group.claims[0], &wanted.mounters)
            && group.claims.iter().all(|it| it.allows(Intent::Change));
        let Some(member) = is_due.then(|| self.receiver(pass, group)).flatten() else {
            return Vec::new();
        };
        let write = Write::MoveVolume {
            volume: group.claims[0].volume.clone(),
            receiver: Some(member.node.clone()),
            avoid: Vec::new(),
        };
        let changes = decide_own(view, pass.wall, pass.ids, write).unwrap_or_default();
        self.notes(group).has_tried_to_leave = !changes.is_empty();
        changes
    }

    pub(super) fn leave_full_disk(
        &mut self,
        pass: &mut Pass<'_>,
        group: &Group<'_>,
    ) -> Vec<Change> {
        let (view, now, wall) = (pass.view, pass.now, pass.wall);
        let is_full = group.state.needs_lease()
            && is_ready(view, group)
            && view
                .node(group.node())
                .is_some_and(|it| it.disk_nearly_full());
        let notes = self.notes(group);
        notes.full_since = is_full.then(|| notes.full_since.unwrap_or(now));
        let is_due = notes
            .full_since
            .is_some_and(|since| now >= since + PATIENCE);
        if !is_due || !group.claims.iter().all(|it| it.allows(Intent::Change)) {
            return Vec::new();
        }
        let claim = group.claims[0];
        let Some(member) = self.receiver(pass, group) else {
            return Vec::new();
        };
        let is_recent = |at| wall.since(at) < MOVE_AGAIN;
        let mut history = view.relocations().rev().take_while(|it| is_recent(it.at));
        let has_moved = history.any(|it| {
            it.volume == claim.volume && it.cause == model::volume::relocation::Cause::FullDisk
        });
        let has_failed_over = (group.state.failover.as_ref())
            .is_some_and(|it| it.age.is_none() && is_recent(it.since));
        let failed = (claim.moved.as_ref())
            .filter(|it| (it.phase == Phase::Failed || it.undoes.is_some()) && is_recent(it.since));
        let (volume, to) = (claim.volume.clone(), member.node.clone());
        let write = match failed {
            _ if has_moved || has_failed_over => return Vec::new(),
            None => Write::MoveVolume {
                volume,
                receiver: Some(to),
                avoid: Vec::new(),
            },
            // A move writes to the source's disk too. A standby that has every write needs nothing from there.
            Some(moved)
                if moved.fault == Some(model::volume::moves::Fault::Source)
                    && group.state.policy.each_write =>
            {
                Write::FailOver {
                    volume,
                    to,
                    force: true,
                    is_impaired: true,
                }
            }
            Some(_) => return Vec::new(),
        };
        decide_own(view, wall, pass.ids, write).unwrap_or_default()
    }
}
