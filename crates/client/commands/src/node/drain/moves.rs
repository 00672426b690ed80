//! How far the tasks of a drained node have come, judged by the tasks of their slots.

use api_types::task::{Task, ended};
use console::table::ellipsis;
use notation::reason::Reason;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// How long a successor may be without a node. Room that a stopping task frees, or a node that reconnects, takes less.
pub(super) const NO_NODE_LIMIT: Duration = Duration::from_secs(10);
/// The failures of a slot's successors that end the wait. A task often fails once or twice while its database moves.
const MAX_FAILURES: usize = 3;
/// Longer reasons are truncated to fit on one line.
const REASON_WIDTH: usize = 60;

/// A task that a drained node had.
pub(super) struct Move {
    /// As it was first seen.
    pub(super) task: Task,
    /// Whether its slot is a number. A slot that is a node gets no successor elsewhere.
    has_successor: bool,
    /// Since when its successor has had no node.
    pub(super) unplaced_since: Option<Instant>,
    /// Since when it has waited for its turn.
    pub(super) queued_since: Option<Instant>,
    /// The IDs of its failed successors, which a short task history forgets.
    failures: BTreeSet<String>,
    /// How many of them the first look found.
    earlier_failures: Option<usize>,
}

/// The state of a move.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The task has ended, and its successor runs, or it needs none.
    Done,
    /// What it waits for.
    Waits(String),
    /// Why it will not end without a person.
    Stuck(String),
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state.as_str(), "failed" | "rejected")
}

/// A job's task has the desired state complete while it runs.
fn is_wanted(task: &Task) -> bool {
    task.desired_state == "complete" || !ended(&task.desired_state)
}

impl Move {
    pub(super) fn new(task: Task, has_successor: bool) -> Move {
        Move {
            task,
            has_successor,
            unplaced_since: None,
            queued_since: None,
            failures: BTreeSet::new(),
            earlier_failures: None,
        }
    }

    /// Whether `other` has the same slot. Without a slot's number, that is the one on the same node.
    pub(super) fn shares_slot(&self, other: &Task) -> bool {
        let task = &self.task;
        other.service_id == task.service_id
            && other.slot == task.slot
            && other.job_iteration == task.job_iteration
            && (self.has_successor || other.node_id == task.node_id)
    }

    /// `left` are the tasks that have not ended on the drained nodes, and `all` those of its service.
    pub(super) fn look(&mut self, left: &[Task], all: &[Task], now: Instant) -> Progress {
        let here = left.iter().find(|it| self.shares_slot(it));
        let is_later = |it: &&Task| {
            self.shares_slot(it)
                && it.node_id != self.task.node_id
                && (it.created_at >= self.task.created_at || is_wanted(it))
        };
        let later = Vec::from_iter(all.iter().filter(is_later));
        let wanted = later.iter().filter(|it| is_wanted(it) && !has_failed(it));
        let successor = wanted.max_by_key(|it| it.created_at);
        let failed = || later.iter().filter(|it| has_failed(it));
        self.failures.extend(failed().map(|it| it.id.clone()));
        let earlier_failures = *self.earlier_failures.get_or_insert(self.failures.len());
        let unplaced =
            successor.filter(|it| it.status.state == "pending" && !it.status.err.is_empty());
        let has_no_turn = successor.is_none() && here.is_some_and(is_wanted);
        self.queued_since = has_no_turn.then(|| self.queued_since.unwrap_or(now));
        self.unplaced_since = unplaced.map(|_| self.unplaced_since.unwrap_or(now));

        if let Some((other, since)) = unplaced.zip(self.unplaced_since)
            && now.duration_since(since) >= NO_NODE_LIMIT
        {
            return Progress::Stuck(format!("its successor has no node: {}", other.status.err));
        }
        if let Some(other) = successor.filter(|it| it.status.reason == Reason::OutOfReach.name()) {
            return Progress::Stuck(format!(
                "clients cannot reach its successor: {}",
                other.status.err
            ));
        }
        let serves = |it: &&Task| matches!(it.status.state.as_str(), "running" | "complete");
        if let Some(last) = failed().max_by_key(|it| it.created_at)
            && !successor.is_some_and(serves)
        {
            let is_delayed =
                successor.is_some_and(|it| it.status.reason == Reason::RestartDelay.name());
            let goes_on = is_delayed || self.failures.len() > earlier_failures;
            if goes_on && self.failures.len() >= MAX_FAILURES {
                return Progress::Stuck(format!(
                    "its successors keep failing: {}",
                    last.status.err
                ));
            }
            let is_newest = later.iter().all(|it| it.created_at <= last.created_at);
            if here.is_none() && successor.is_none() && is_newest && !is_wanted(last) {
                let why = &last.status.err;
                return Progress::Stuck(format!(
                    "its successor has failed, and is not restarted: {why}"
                ));
            }
        }
        Progress::Waits(match (successor.filter(|it| !serves(it)), here) {
            (Some(other), _) if !other.status.err.is_empty() => {
                let why = ellipsis(&other.status.err, REASON_WIDTH);
                format!("its successor is {}: {why}", other.status.state)
            }
            (Some(other), _) => format!("its successor is {}", other.status.state),
            (None, Some(task)) if is_wanted(task) => "waiting for its turn".to_owned(),
            (None, Some(task)) => format!("stopping ({})", task.status.state),
            // A task that has ended and is still wanted is about to be replaced.
            (None, None) if successor.is_none() && self.awaits_replacement(all) => {
                "waiting for its successor".to_owned()
            }
            (None, None) => return Progress::Done,
        })
    }

    fn awaits_replacement(&self, all: &[Task]) -> bool {
        let mut slot = all
            .iter()
            .filter(|it| self.has_successor && self.shares_slot(it));
        slot.any(|it| is_wanted(it) && ended(&it.status.state) && it.status.state != "complete")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::Timestamp;

    /// A task of one slot from `NUMBER NODE DESIRED STATE [ERROR]`. The number is its ID and its time.
    fn task(text: &str) -> Task {
        let words = Vec::from_iter(text.splitn(5, ' '));
        let mut task = Task {
            id: words[0].into(),
            created_at: Timestamp::new(words[0].parse().unwrap(), 0),
            node_id: words[1].trim_matches('-').into(),
            service_id: "s".into(),
            slot: 1,
            desired_state: words[2].into(),
            ..Task::default()
        };
        task.status.state = words[3].into();
        task.status.err = words.get(4).copied().unwrap_or_default().into();
        task
    }

    fn look(one: &mut Move, tasks: &[&str], now: Instant) -> Progress {
        let all = Vec::from_iter(tasks.iter().map(|it| task(it)));
        let mut left = all.clone();
        left.retain(|it| it.node_id == "w1" && !ended(&it.status.state));
        one.look(&left, &all, now)
    }

    const KEPT: &str = "5 w1 running running";
    const GONE: &str = "5 w1 shutdown shutdown";

    #[test]
    fn a_move_is_done_when_the_task_has_ended_and_its_successor_runs() {
        let waits = |text: &str| Progress::Waits(text.into());
        let gave_up = "its successor has failed, and is not restarted: exit 1";
        for (tasks, expected) in [
            (&[KEPT][..], waits("waiting for its turn")),
            (
                &[KEPT, "6 w2 running starting"],
                waits("its successor is starting"),
            ),
            (
                &["5 w1 shutdown running", "6 w2 running running"],
                waits("stopping (running)"),
            ),
            (
                &[GONE, "6 w2 running starting"],
                waits("its successor is starting"),
            ),
            (
                &[GONE, "6 w2 running failed exit 1"],
                waits("waiting for its successor"),
            ),
            (
                &[GONE, "6 w2 shutdown failed exit 1"],
                Progress::Stuck(gave_up.into()),
            ),
            (&[GONE, "6 w2 running running"], Progress::Done),
            (&[GONE, "6 w2 complete complete"], Progress::Done),
            // The service was scaled down or removed.
            (&["4 w2 shutdown failed exit 1", GONE], Progress::Done),
            (&[], Progress::Done),
        ] {
            let mut one = Move::new(task(KEPT), true);
            assert_eq!(look(&mut one, tasks, Instant::now()), expected, "{tasks:?}");
        }
    }

    #[test]
    fn the_task_of_a_global_service_on_another_node_does_not_count() {
        let mut one = Move::new(task(KEPT), false);
        let tasks = [GONE, "6 w2 running starting"];
        assert_eq!(look(&mut one, &tasks, Instant::now()), Progress::Done);
    }

    #[test]
    fn a_successor_without_a_node_is_stuck_after_a_while() {
        let (mut one, begin) = (Move::new(task(KEPT), true), Instant::now());
        let tasks = [KEPT, "6 - running pending no suitable node"];
        assert_eq!(
            look(&mut one, &tasks, begin),
            Progress::Waits("its successor is pending: no suitable node".into())
        );
        assert_eq!(
            look(&mut one, &tasks, begin + NO_NODE_LIMIT),
            Progress::Stuck("its successor has no node: no suitable node".into())
        );
    }

    #[test]
    fn successors_that_keep_failing_are_stuck_also_with_a_short_history() {
        let mut one = Move::new(task(KEPT), true);
        let states = [6, 7, 8].map(|number| {
            let failed = format!("{number} w2 shutdown failed exit 1");
            let next = format!("{} w2 ready ready", number + 1);
            look(&mut one, &[KEPT, &failed, &next], Instant::now())
        });
        let waits = || Progress::Waits("its successor is ready".into());
        let stuck = Progress::Stuck("its successors keep failing: exit 1".into());
        assert_eq!(states, [waits(), waits(), stuck]);
    }
}
