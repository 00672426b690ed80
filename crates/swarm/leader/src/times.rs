//! Stored times that are in the future, because a clock was ahead.

use super::{Leader, Step};
use model::backup::BackupChange;
use model::{Change, Timestamp};

impl Leader {
    /// The wall-clock time at the leader's time `now`.
    pub(super) fn wall(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_add(self.wall_ahead))
    }

    /// Proposes a correction if one is needed. Returns whether it did: the loops must see the result.
    pub(super) fn corrects_times(&mut self, step: &mut Step<'_>) -> bool {
        let (view, now) = (step.view, step.now);
        // Once is enough, because this leader's clock never goes back.
        let is_first = !std::mem::replace(&mut self.loop_state.has_checked_times, true);
        // The schedule follows the wall clock. While that is still ahead, each new backup would be misdated again, and
        // would displace a good one.
        let latest = now.max(self.wall(now));
        let change = if is_first && view.has_future_times(now) {
            Change::ClampTimes
        } else if (view.cluster()).is_some_and(|it| it.backups.is_misdated(latest)) {
            Change::Backup(BackupChange::RunNow)
        } else {
            return false;
        };
        self.propose_decision(step, vec![change]);
        true
    }
}
