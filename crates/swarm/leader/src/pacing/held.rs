//! Merges the assignments to each agent while the leader sends more than it should. A message costs the leader and the
//! agent several times as much as one more task in it, and each causes a report, which causes another message.

use model::assignment::{AssignmentChange, Assignments};
use std::time::Duration;

/// The time that one message uses up: 500 a second in the long run, as for facts.
const TIME_PER_MESSAGE: Duration = Duration::from_millis(2);
/// The messages that may be sent at once after a quiet time, besides two for each session. So a single change never
/// waits, even one that concerns all nodes.
const BURST: usize = 1000;
/// The most changes, and bytes of secrets and configs, that are held back for one agent. This keeps a merged message far
/// below the size limit.
const MAX_CHANGES: usize = 1000;
const MAX_SECRET_OR_CONFIG_BYTES: usize = 1 << 20;

/// A token bucket for the messages to all agents.
#[derive(Default)]
pub(super) struct Budget {
    /// When the messages so far will have been paid for.
    paid_at: Duration,
}

impl Budget {
    /// Pays for one message, if the budget allows it.
    pub(super) fn take(&mut self, now: Duration, sessions: usize) -> bool {
        let burst = u32::try_from(BURST + 2 * sessions).unwrap_or(u32::MAX);
        let paid_at = self.paid_at.max(now);
        let is_allowed = paid_at < now + TIME_PER_MESSAGE * burst;
        if is_allowed {
            self.paid_at = paid_at + TIME_PER_MESSAGE;
        }
        is_allowed
    }
}

/// Appends changes, which must not be a complete set. The agent applies them in order, and then checks the digest.
pub(super) fn append(held: &mut Assignments, later: Assignments) {
    held.changes.extend(later.changes);
    held.index = held.index.max(later.index);
    held.digest = later.digest;
}

/// Whether these changes must be sent now, whatever the budget is.
pub(super) fn is_full(held: &Assignments) -> bool {
    let bytes = held.changes.iter().map(|change| match change {
        AssignmentChange::PutSecretOrConfig(it) => it.spec.data.0.len(),
        _ => 0,
    });
    held.changes.len() > MAX_CHANGES || bytes.sum::<usize>() > MAX_SECRET_OR_CONFIG_BYTES
}
