//! Finds the holders whose host is lost.
//!
//! An address cannot wait until its node is declared down: after an election, when many nodes are lost at once, and
//! for a node that was slow before, that takes 4 to 30 s. An earlier decision is acceptable, because an address on two
//! hosts does less harm than a task that runs twice: the old holder drops it when it hears the new one.

use model::{Node, NodeId, Timestamp};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a holder's kernel is probed in vain before its host counts as lost. Two probes time out within it.
const UNANSWERED: Duration = Duration::from_secs(1);
/// The probe interval, a little longer than a probe's timeout.
const PERIOD: Duration = Duration::from_millis(500);
/// Probes that must fail in a row. Time alone proves nothing: an overloaded leader sends them late.
const FAILURES: u32 = 2;

/// The holders' hosts. There are few, so each step may look at all.
#[derive(Default)]
pub(crate) struct Watches(BTreeMap<NodeId, Watch>);

struct Watch {
    probe_at: Timestamp,
    /// The host is not lost before this.
    lost_at: Timestamp,
    failures: u32,
    /// Whether probes are known to reach the host. If a firewall blocks them, the address moves only when the node is
    /// declared down.
    is_reachable: bool,
    is_lost: bool,
}

impl Watch {
    fn has_failed(&self) -> bool {
        self.is_reachable && self.failures >= FAILURES && !self.is_lost
    }
}

impl Watches {
    pub(super) fn retain(&mut self, keep: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| keep(node));
    }

    /// Starts watching a holder. `silence` is the timeout of its session. A holder without a session is probed at once.
    pub(super) fn add(&mut self, node: &Node, now: Timestamp, silence: Option<Duration>) {
        let is_reachable = node.manager.is_some() || node.status.presence_port.is_some();
        if let Some(watch) = self.0.get_mut(&node.id) {
            watch.is_reachable |= is_reachable;
            return;
        }
        let watch = Watch {
            probe_at: now,
            lost_at: now + UNANSWERED,
            failures: 0,
            is_reachable,
            is_lost: false,
        };
        self.0.insert(node.id.clone(), watch);
        if let Some(silence) = silence {
            self.heard(&node.id, now, silence);
        }
    }

    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.0.contains_key(node)
    }

    pub(super) fn is_lost(&self, node: &NodeId) -> bool {
        self.0.get(node).is_some_and(|it| it.is_lost)
    }

    /// Records a message from a node's daemon. The next probes are timed so that, if the host is lost, they have
    /// failed by the time `silence` has passed.
    pub(crate) fn heard(&mut self, node: &NodeId, now: Timestamp, silence: Duration) {
        if let Some(watch) = self.0.get_mut(node) {
            watch.probe_at = now + silence.saturating_sub(UNANSWERED).max(silence / 2);
            (watch.lost_at, watch.failures, watch.is_lost) = (now + silence, 0, false);
        }
    }

    pub(crate) fn answers(&mut self, node: &NodeId, now: Timestamp) {
        if let Some(watch) = self.0.get_mut(node) {
            watch.lost_at = watch.lost_at.max(now + UNANSWERED);
            (watch.failures, watch.is_reachable, watch.is_lost) = (0, true, false);
        }
    }

    pub(crate) fn probe_failed(&mut self, node: &NodeId) {
        if let Some(watch) = self.0.get_mut(node) {
            watch.failures = watch.failures.saturating_add(1);
        }
    }

    /// Returns the hosts to probe now.
    pub(super) fn due_probes(&mut self, now: Timestamp) -> Vec<NodeId> {
        let due = self.0.iter_mut().filter(|(_, it)| it.probe_at <= now);
        let due = due.map(|(node, watch)| {
            watch.probe_at = now + PERIOD;
            node.clone()
        });
        due.collect()
    }

    /// Marks the hosts that are lost by now. Returns whether there is a new one.
    pub(super) fn find_lost(&mut self, now: Timestamp) -> bool {
        let mut has_found = false;
        for watch in self.0.values_mut() {
            if watch.has_failed() && watch.lost_at <= now {
                (watch.is_lost, has_found) = (true, true);
            }
        }
        has_found
    }

    pub(crate) fn due(&self) -> Option<Timestamp> {
        let due = self.0.values().map(|watch| match watch.has_failed() {
            true => watch.probe_at.min(watch.lost_at),
            false => watch.probe_at,
        });
        due.min()
    }
}
