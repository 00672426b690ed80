//! The requests that wait for a task of one service, on one thread. None of them has reached a task.

use crate::catalog::Ready;
use crate::worker::Worker;
use std::cell::Cell;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

/// The pause between two requests that leave a queue, and the longest time over which they are spread. All at once, their
/// connections would overflow the backlog of a task, and each lost SYN costs a second.
const SPACING: Duration = Duration::from_millis(2);
const LONGEST_SPREAD: Duration = Duration::from_millis(500);
/// The pause before a task is tried again whose host has not answered. Some errors, such as a missing route, come at once.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct Queue {
    expects_task: Cell<bool>,
    /// Since when the service has had no task.
    gap_since: Cell<Option<Instant>>,
    length: Cell<usize>,
    /// How many requests have left since the last change.
    released: Cell<u32>,
    changed: Notify,
}

/// Counts a request as waiting. It is dropped also when the client leaves.
struct Counted<'a>([&'a Cell<usize>; 2]);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|it| it.set(it.get() - 1));
    }
}

impl Queue {
    pub(crate) fn expects_task(&self) -> bool {
        self.expects_task.get()
    }

    /// Whether the service has no task, and expects one.
    pub(crate) fn has_gap(&self) -> bool {
        self.gap_since.get().is_some()
    }

    pub(crate) fn follow(&self, new: &Ready) {
        self.expects_task.set(new.expects_task);
        let since = self.gap_since.get().unwrap_or_else(Instant::now);
        let has_gap = new.expects_task && new.tasks.is_empty();
        self.gap_since.set(has_gap.then_some(since));
        self.released.set(0);
        self.changed.notify_waiters();
    }

    /// Waits until another attempt may succeed, and returns false if the request is to fail instead. `is_silent` tells
    /// that the tasks in the table have not answered, as on a host whose loss the leader has yet to notice.
    pub(crate) async fn wait(&self, worker: &Worker, began: Instant, is_silent: bool) -> bool {
        let (limits, now) = (&worker.shared.limits, Instant::now());
        let mut until = began + limits.queue;
        let gap_since = self.gap_since.get();
        let is_worth_it = match gap_since {
            Some(since) => now - since < limits.gap,
            None => is_silent && self.expects_task(),
        };
        let is_full =
            worker.queued.get() >= limits.queued || self.length.get() >= limits.queued / 2;
        if !is_worth_it || is_full || now >= until {
            return false;
        }
        let counted = Counted([&worker.queued, &self.length]);
        counted.0.iter().for_each(|it| it.set(it.get() + 1));
        if gap_since.is_none() {
            until = until.min(now + RETRY_PAUSE);
        }
        if timeout_at(until, self.changed.notified()).await.is_ok() {
            let before = self.released.replace(self.released.get() + 1);
            let spacing = LONGEST_SPREAD / (before + self.length.get() as u32);
            sleep(spacing.min(SPACING) * before).await;
        }
        true
    }
}
