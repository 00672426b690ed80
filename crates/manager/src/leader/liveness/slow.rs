//! Tells a slow node from a dead one. To replace the tasks of a node that is only overloaded adds load, and brings the next node
//! down.
//!
//! The kernel of a busy host still accepts connections on the supervisor's port, so that is asked when a heartbeat is overdue.
//! Where the port cannot be reached, a node that was declared down again and again gets more time. And a leader that is late
//! itself reads what is waiting before it judges others.

use super::{Cause, Liveness, QUIET, quiet};
use model::{Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// A daemon that has been silent for this long is taken to hang, whatever its host says.
const LONGEST_SILENCE: Duration = Duration::from_secs(30);
/// Until the next look at a node that was spared: its host has been asked again by then, and had the time to answer.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// A leader that looks at a deadline this much too late has not read its sessions meanwhile either.
const LATE: Duration = Duration::from_millis(250);
/// From the second verdict on, each gives a node so many times as long.
const BACKOFF: u32 = 4;
/// Verdicts are forgotten when a node has been punctual for this long.
const MEMORY: Duration = Duration::from_secs(300);

/// How often nodes were declared down for their silence, and when they were last too slow.
#[derive(Default)]
pub(super) struct Verdicts {
    nodes: BTreeMap<NodeId, (u32, Timestamp)>,
    /// The setting under which they were. An operator who changes it gets what was asked for.
    silence: Duration,
}

impl Verdicts {
    pub(super) fn note(&mut self, node: &NodeId, now: Timestamp) {
        self.nodes.retain(|_, (_, at)| now.since(*at) < MEMORY);
        let count = self.nodes.get(node).map_or(0, |(count, _)| *count);
        self.nodes.insert(node.clone(), (count + 1, now));
    }

    /// A node is heard, as it was at `last`. Returns how long it may be silent from now on.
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
    /// Has the host of a node asked once its next heartbeat is overdue, in time to know before the node counts as quiet. Only the
    /// supervisor's port counts: a refusal may come from a router in front of a dead host.
    pub(super) fn ask_when_overdue(&mut self, node: &Node, silence: Duration) {
        let deadline = self.deadlines.get_mut(&node.id);
        if let (Some(deadline), Some(_)) = (deadline, node.status.presence_port) {
            let from = deadline.since + quiet(silence) * 7 / 10;
            deadline.asked_from = Some(from);
            self.hosts.ask_from(&node.id, from);
        }
    }

    /// Nodes whose hosts answer keep their tasks and their connections.
    pub(super) fn spare_slow(&mut self, now: Timestamp, silence: Duration) {
        for (id, deadline) in &mut self.deadlines {
            let Some(from) = deadline.asked_from else {
                continue;
            };
            let answered = |within| self.hosts.answered_since(id, from.max(now - within));
            if deadline.quiet_at.is_some_and(|at| at <= now) && answered(QUIET) {
                deadline.quiet_at = Some(now + LOOK_AGAIN);
            }
            let may_be_slow =
                deadline.cause == Cause::Silence && now.since(deadline.since) < LONGEST_SILENCE;
            let may_be_there = answered(silence) || !self.hosts.is_unreachable(id);
            if deadline.at <= now && may_be_slow && may_be_there {
                deadline.at = now + LOOK_AGAIN;
            }
        }
    }

    /// Once for each wait, so that a leader that is always late still finds the dead.
    pub(super) fn postpone_if_late(&mut self, now: Timestamp) {
        if self.due().is_none_or(|due| now.since(due) < LATE) {
            return;
        }
        let earliest = now + LOOK_AGAIN;
        for deadline in self.deadlines.values_mut() {
            let waits = matches!(deadline.cause, Cause::Silence | Cause::NewLeader);
            if waits && !deadline.is_postponed {
                deadline.is_postponed = deadline.at < earliest;
                deadline.at = deadline.at.max(earliest);
                deadline.quiet_at = deadline.quiet_at.map(|at| at.max(earliest));
            }
        }
    }
}
