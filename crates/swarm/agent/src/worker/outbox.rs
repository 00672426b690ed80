//! Reports in flight to the manager.

use model::{TaskId, Timestamp};
use std::collections::VecDeque;
use std::time::Duration;

/// A report that was not acknowledged for this long is sent again: its proposal may have been lost with a leader.
/// Ten times what a commit takes on a slow network.
pub(super) const REPORT_RETRY: Duration = Duration::from_secs(2);
/// After each report that was overdue, the next waits four times as long, this many times at most. An acknowledgement of
/// a report that was sent again no longer counts, so a busy leader would otherwise get all statuses again and again.
const MAX_BACKOFFS: u32 = 2;

/// Reports that are sent and not acknowledged, oldest first.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    last_sequence: u64,
    sent: VecDeque<Sent>,
    /// How often reports were overdue since one was last acknowledged promptly.
    backoffs: u32,
}

#[derive(Debug)]
struct Sent {
    sequence: u64,
    at: Timestamp,
    tasks: Vec<TaskId>,
}

impl Outbox {
    /// Allocates the sequence number for a report about `tasks`.
    pub(super) fn send(&mut self, now: Timestamp, tasks: Vec<TaskId>) -> u64 {
        self.last_sequence += 1;
        self.sent.push_back(Sent {
            sequence: self.last_sequence,
            at: now,
            tasks,
        });
        self.last_sequence
    }

    /// The tasks of all reports up to `sequence`, with the report of each.
    pub(super) fn acknowledge(&mut self, now: Timestamp, sequence: u64) -> Vec<(TaskId, u64)> {
        let is_prompt = |sent: &Sent| sent.sequence == sequence && now < sent.at + REPORT_RETRY;
        if self.sent.iter().any(is_prompt) {
            self.backoffs = 0;
        }
        self.take_while(|sent| sent.sequence <= sequence)
    }

    /// The tasks of all reports that have waited too long.
    pub(super) fn overdue(&mut self, now: Timestamp) -> Vec<(TaskId, u64)> {
        let timeout = self.timeout();
        let overdue = self.take_while(|sent| sent.at + timeout <= now);
        if !overdue.is_empty() {
            self.backoffs = MAX_BACKOFFS.min(self.backoffs + 1);
        }
        overdue
    }

    /// Shifts the send times after the clock was set back.
    pub(super) fn shift_deadlines(&mut self, by: Duration) {
        self.sent.iter_mut().for_each(|sent| sent.at = sent.at - by);
    }

    /// Drops all reports in flight.
    pub(super) fn clear(&mut self) {
        self.sent.clear();
    }

    /// The next report has all tasks, and waits in a new leader's queue among those of all other nodes. So it gets the
    /// longest timeout.
    pub(super) fn lose_session(&mut self) {
        self.clear();
        self.backoffs = MAX_BACKOFFS;
    }

    /// When the oldest report is overdue.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.sent.front().map(|sent| sent.at + self.timeout())
    }

    fn timeout(&self) -> Duration {
        REPORT_RETRY * 4_u32.pow(self.backoffs)
    }

    fn take_while(&mut self, done: impl Fn(&Sent) -> bool) -> Vec<(TaskId, u64)> {
        let mut tasks = Vec::new();
        while let Some(sent) = self.sent.pop_front() {
            if !done(&sent) {
                self.sent.push_front(sent);
                break;
            }
            tasks.extend(sent.tasks.into_iter().map(|task| (task, sent.sequence)));
        }
        tasks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_leader_gets_time_to_acknowledge_a_report() {
        let at = |seconds| Timestamp(0) + Duration::from_secs(seconds);
        let mut outbox = Outbox::default();
        outbox.send(at(0), vec!["t".into()]);
        assert_eq!(outbox.overdue(at(2)).len(), 1);
        let again = outbox.send(at(2), vec!["t".into()]);
        assert!(outbox.overdue(at(7)).is_empty());
        assert_eq!(outbox.acknowledge(at(7), again).len(), 1);
        let next = outbox.send(at(10), vec!["t".into()]);
        assert_eq!(outbox.deadline(), Some(at(18)));
        outbox.acknowledge(at(11), next);
        outbox.send(at(20), vec!["t".into()]);
        assert_eq!(outbox.deadline(), Some(at(22)));
    }
}
