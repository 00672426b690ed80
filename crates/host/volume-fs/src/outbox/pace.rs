//! Finds standbys that answer, but stay far slower than the primary's own disk.
//!
//! The mean delays within a window of time are compared. So neither one checkpoint among quick commits nor a single stall makes
//! a standby slow. Repeated stalls do, because each makes the writers wait until the standby is removed from the list.

use super::{Order, Outbox};
use std::time::Duration;

/// The time over which delays are averaged.
const WINDOW: Duration = Duration::from_secs(5);
/// The slow windows in a row that make a standby slow.
const SLOW_WINDOWS: u32 = 3;
/// The number of stalls that make a standby slow, if each is within [`PROBATION`] of the previous one.
const STALLS: u32 = 3;
/// A window is slow if the standby's mean delay exceeds `TOLERANCE` plus `OWN_FACTOR` times the primary's own. No distance
/// between hosts explains a delay of `TOLERANCE`.
const TOLERANCE: Duration = Duration::from_secs(1);
const OWN_FACTOR: u32 = 4;
/// How long a standby counts as slow after its last slow window. The time doubles each time that the standby becomes slow
/// again, so that it does not keep joining and leaving the list.
const PROBATION: Duration = Duration::from_secs(60);
const MAX_DOUBLINGS: u32 = 4;
/// After this long without a slow window, the doubling of [`PROBATION`] starts over.
const FORGOTTEN: Duration = Duration::from_secs(3600);

/// The delays in one window.
#[derive(Default)]
pub(super) struct Mean {
    sum: Duration,
    count: u32,
}

impl Mean {
    pub(super) fn add(&mut self, delay: Duration) {
        self.sum = self.sum.saturating_add(delay);
        self.count = self.count.saturating_add(1);
    }

    pub(super) fn take(&mut self) -> Option<Duration> {
        let Mean { sum, count } = std::mem::take(self);
        sum.checked_div(count)
    }
}

/// The primary's own syncs.
#[derive(Default)]
pub(super) struct OwnPace {
    window_began: Duration,
    syncs: Mean,
    /// The mean delays of the last two windows that had syncs. Two are kept, because a standby may finish a sync one window
    /// later than the primary.
    recent: [Duration; 2],
}

/// The record of one standby's slow windows and stalls. It outlasts the standby's sessions.
#[derive(Default)]
pub(super) struct Pace {
    /// Until when the standby's delays count. They still count for a while after it has left the list, because a standby that
    /// keeps stalling is often not listed.
    watched_until: Duration,
    in_a_row: u32,
    last: Duration,
    stalls: u32,
    last_stall: Duration,
    /// How often the standby has become slow.
    times: u32,
    slow_until: Duration,
}

impl Pace {
    fn note_stall(&mut self, now: Duration) {
        if now > std::mem::replace(&mut self.last_stall, now) + PROBATION {
            self.stalls = 0;
        }
        self.stalls = self.stalls.saturating_add(1);
        if self.stalls >= STALLS {
            self.note_slow(SLOW_WINDOWS, now);
        }
    }

    fn note_slow(&mut self, windows: u32, now: Duration) {
        let (pause, was_slow) = (now.saturating_sub(self.last), now < self.slow_until);
        self.last = now;
        if pause > FORGOTTEN {
            self.times = 0;
        }
        if pause > PROBATION {
            self.in_a_row = 0;
        }
        self.in_a_row = self.in_a_row.saturating_add(windows);
        if was_slow || self.in_a_row >= SLOW_WINDOWS {
            self.times += u32::from(!was_slow);
            self.slow_until = now + PROBATION * (1 << (self.times - 1).min(MAX_DOUBLINGS));
        }
    }
}

impl Outbox {
    /// Records how long a sync took on the primary's disk.
    pub(crate) fn note_own_sync(&mut self, took: Duration) {
        self.own.syncs.add(took);
    }

    /// Makes the next [`Outbox::request`] leave out slow standbys, unless writers need one. Returns whether any is slow.
    pub(crate) fn judge_paces(&mut self, now: Duration) -> bool {
        let Some(Order::Replicate(order)) = &self.order else {
            self.paces.clear();
            return false;
        };
        self.paces.retain(|it, _| order.members.contains(it));
        let own = &mut self.own;
        let window_ends = now >= own.window_began + WINDOW;
        if window_ends {
            own.window_began = now;
            if let Some(mean) = own.syncs.take() {
                own.recent = [own.recent[1], mean];
            }
        }
        let limit = TOLERANCE + own.recent[0].max(own.recent[1]) * OWN_FACTOR;
        for (standby, queue) in &mut self.queues {
            let pace = self.paces.entry(standby.clone()).or_default();
            let delay = window_ends.then(|| queue.take_delay()).flatten();
            let has_stalled = std::mem::take(&mut queue.has_stalled);
            if order.list.standbys.contains(standby) {
                pace.watched_until = now + PROBATION;
            }
            // Only a standby that was listed recently, or is slow, is judged. Any other has delays because it is working off
            // what it has missed.
            if now < pace.watched_until.max(pace.slow_until) {
                if has_stalled {
                    pace.note_stall(now);
                }
                match delay {
                    _ if queue.has_overdue_commit(now) => pace.note_slow(SLOW_WINDOWS, now),
                    Some(delay) if delay > limit => pace.note_slow(1, now),
                    Some(_) => pace.in_a_row = 0,
                    None => {}
                }
            }
            queue.is_too_slow = now < pace.slow_until && !order.needs_standby;
        }
        self.paces.values().any(|it| now < it.slow_until)
    }
}
