//! Distinguishes a slow node from a dead one. Replacing the tasks of a node that is only overloaded adds load and
//! brings the next node down.
//!
//! The kernel of a busy host still accepts connections on the presence port, so that port is probed when a heartbeat is
//! overdue. If the port is unreachable, a node that was repeatedly declared down gets more time. A leader that is
//! running late reads pending messages before it declares any node down.

use super::{Cause, Liveness, QUIET};
use model::{Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A daemon that has been silent for this long is considered hung, even if its host responds.
const LONGEST_SILENCE: Duration = Duration::from_secs(30);
/// The delay before a slow node is checked again. It leaves time for another probe and its response.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// A leader that checks a deadline this late has not been reading its sessions either.
pub(super) const LATE: Duration = Duration::from_millis(250);
/// From the second verdict on, each one multiplies the node's timeout by this factor.
const BACKOFF: u32 = 4;
/// Verdicts are forgotten when a node has been punctual for this long.
const MEMORY: Duration = Duration::from_secs(300);

/// How often nodes were declared down for their silence, and when they were last too slow.
#[derive(Default)]
pub(super) struct SilenceHistory {
    nodes: BTreeMap<NodeId, (u32, Timestamp)>,
    /// The silence timeout under which the verdicts were reached. Changing the setting clears them.
    silence: Duration,
}

impl SilenceHistory {
    pub(super) fn note(&mut self, node: &NodeId, now: Timestamp) {
        self.nodes.retain(|_, (_, at)| now.since(*at) < MEMORY);
        let count = self.nodes.get(node).map_or(0, |(count, _)| *count);
        self.nodes.insert(node.clone(), (count + 1, now));
    }

    /// Records a message from a node whose previous one came at `last`. Returns the node's new silence timeout.
    pub(super) fn heard(
        &mut self,
        node: &NodeId,
        last: Option<Timestamp>,
        now: Timestamp,
        silence: Duration,
    ) -> Duration {
        if std::mem::replace(&mut self.silence, silence) != silence {
            self.nodes.clear();
        }
        let recent = self.nodes.get_mut(node);
        let Some((count, at)) = recent.filter(|(_, at)| now.since(*at) < MEMORY) else {
            return silence;
        };
        if last.is_some_and(|last| now.since(last) > silence) {
            *at = now;
        }
        let longer = silence.saturating_mul(BACKOFF.saturating_pow(*count - 1));
        longer.min(LONGEST_SILENCE).max(silence)
    }
}

impl Liveness {
    /// Schedules a probe for when the next heartbeat is overdue, early enough to finish before the node counts as
    /// quiet. Only the presence port counts, because a refusal may come from a router in front of a dead host.
    pub(super) fn probe_when_overdue(&mut self, node: &Node, quiet: Duration) {
        if node.status.presence_port.is_none() {
            return;
        }
        self.deadlines.change(&node.id, |deadline| {
            let from = deadline.since + quiet * 7 / 10;
            deadline.asked_from = Some(from);
            self.hosts.start_probing_at(&node.id, from);
        });
    }

    /// The leader's own host is alive without a probe, so only a hung agent is left to detect. That agent may therefore
    /// send heartbeats rarely.
    pub(super) fn expect_own(&mut self, node: &NodeId) {
        self.deadlines.change(node, |deadline| {
            deadline.at = deadline.at.max(deadline.since + LONGEST_SILENCE);
            deadline.quiet_at = None;
        });
    }

    /// Extends the deadlines of nodes whose hosts respond, so that they keep their tasks and connections.
    pub(super) fn extend_slow_deadlines(&mut self, now: Timestamp, silence: Duration) {
        for id in &Vec::from_iter(self.deadlines.due_by(now)) {
            self.deadlines.change(id, |deadline| {
                let Some(from) = deadline.asked_from else {
                    return;
                };
                let answered = |within| {
                    self.hosts
                        .may_have_answered_since(id, from.max(now - within))
                };
                if deadline.quiet_at.is_some_and(|at| at <= now) && answered(QUIET) {
                    deadline.quiet_at = Some(now + LOOK_AGAIN);
                }
                let may_be_slow =
                    deadline.cause == Cause::Silence && now.since(deadline.since) < LONGEST_SILENCE;
                let may_be_there = answered(silence) || !self.hosts.is_unreachable(id);
                if deadline.at <= now && may_be_slow && may_be_there {
                    deadline.at = now + LOOK_AGAIN;
                }
            });
        }
    }

    /// Postpones deadlines if the leader is late, but only once each, so that it still detects dead nodes.
    pub(super) fn postpone_if_late(&mut self, now: Timestamp) {
        if self.due().is_none_or(|due| now.since(due) < LATE) {
            return;
        }
        let earliest = now + LOOK_AGAIN;
        for id in &Vec::from_iter(self.deadlines.due_by(earliest)) {
            self.deadlines.change(id, |deadline| {
                let waits = matches!(deadline.cause, Cause::Silence | Cause::NewLeader);
                if waits && !deadline.is_postponed {
                    deadline.is_postponed = deadline.at < earliest;
                    deadline.at = deadline.at.max(earliest);
                    deadline.quiet_at = deadline.quiet_at.map(|at| at.max(earliest));
                }
            });
        }
    }
}
