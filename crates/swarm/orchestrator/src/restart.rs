//! Decides when a task that ended is replaced. It applies the restart policy of the task's own spec as swarmkit's
//! restart supervisor does, and adds a back-off for crash loops, which swarmkit lacks.

mod peers;

pub(crate) use peers::retry_early;

use crate::words;
use model::task::{RestartCondition, RestartPolicy};
use model::{DesiredState, SlotKey, Task, TaskState, Timestamp};
use std::time::Duration;

/// The number of restarts that use the policy's plain delay, as in Docker, before the delay starts to double. It covers
/// the failures that a wrong start-up order causes.
const RESTARTS_WITHOUT_BACKOFF: usize = 3;
/// The base of the back-off if the policy's delay is shorter, since zero would stay zero. It is also the minimum delay
/// after a successful exit, which has no back-off, so that a service that exits immediately does not spin.
const MIN_BACKOFF: Duration = Duration::from_secs(1);
/// The maximum back-off. An operator who has fixed the cause should not have to wait long.
const MAX_BACKOFF: Duration = Duration::from_secs(5 * 60);
/// A task that ran for this long is not part of a crash loop.
const STABLE_RUN: Duration = Duration::from_secs(10 * 60);
/// The number of restarts that a task records unless its policy needs more. With any delay, the back-off reaches its
/// maximum within this many.
const REMEMBERED_RESTARTS: usize = 16;

/// The maximum number of restarts that a task records: 8 kB per task. Docker accepts any number of attempts. A limit
/// above this is never reached; with the back-off, this many failures take more than three days.
const MAX_REMEMBERED_RESTARTS: usize = 1_000;

/// What to do about a task that ended.
pub(crate) enum RestartDecision {
    /// Do not restart it; the slot stays empty.
    Leave,
    /// A replacement may be tried.
    Replace(Retry),
}

/// The next attempt in a slot whose task ended.
pub(crate) struct Retry {
    /// The earliest start time.
    pub(crate) start_after: Timestamp,
    /// The restart history that it carries.
    pub(crate) restarts: Vec<Timestamp>,
}

/// Decides whether to restart the terminal task `task`.
pub(crate) fn decide_restart(task: &Task) -> RestartDecision {
    let policy = task.spec.restart_policy();
    let completed = task.status.state == TaskState::Complete;
    let wanted = match policy.condition {
        RestartCondition::None => false,
        RestartCondition::OnFailure => !completed,
        // A job that has completed is done.
        RestartCondition::Any => !completed || task.job_iteration.is_none(),
    };
    if !wanted || attempts_used_up(&policy, task) {
        return RestartDecision::Leave;
    }
    RestartDecision::Replace(retry(task))
}

/// Whether the task ended without being stopped, and its policy does not restart it.
pub(crate) fn is_final(task: &Task) -> bool {
    let by_itself = matches!(
        task.status.state,
        TaskState::Complete | TaskState::Failed | TaskState::Rejected
    );
    by_itself && matches!(decide_restart(task), RestartDecision::Leave)
}

/// The next attempt after `task` ended, assuming that there is one.
pub(crate) fn retry(task: &Task) -> Retry {
    let policy = task.spec.restart_policy();
    let ended_at = task.status.applied_at;
    // A task that was rejected while it waited for its own turn does not shorten that wait.
    let since = task.start_after.map_or(ended_at, |turn| turn.max(ended_at));
    let mut restarts = carried(task, ended_at);
    // A successful exit is not a crash: services that do periodic work exit this way.
    let delay = if task.status.state == TaskState::Complete {
        if policy.max_attempts == 0 {
            restarts.clear();
        }
        policy.delay().max(MIN_BACKOFF)
    } else {
        backoff(policy.delay(), failures_in_a_row(task) + 1)
    };
    restarts.push(ended_at);
    let surplus = restarts.len().saturating_sub(remembered(&policy));
    let surplus = surplus.max(outside_the_window(&policy, &restarts, ended_at));
    restarts.drain(..surplus);
    Retry {
        start_after: since + delay,
        restarts,
    }
}

/// The restart history that a successor inherits when `task` is replaced at `now` without having ended.
pub(crate) fn carried(task: &Task, now: Timestamp) -> Vec<Timestamp> {
    // `max_attempts` counts all restarts, even across stable runs.
    if was_stable(task, now) && task.spec.restart_policy().max_attempts == 0 {
        Vec::new()
    } else {
        task.restarts.clone()
    }
}

fn was_stable(task: &Task, now: Timestamp) -> bool {
    let until = if task.status.state.is_terminal() {
        task.status.applied_at
    } else {
        now
    };
    task.running_at
        .is_some_and(|at| until.since(at) >= STABLE_RUN)
}

fn attempts_used_up(policy: &RestartPolicy, task: &Task) -> bool {
    if policy.max_attempts == 0 {
        return false;
    }
    let ended_at = task.status.applied_at;
    let counted = task
        .restarts
        .iter()
        .filter(|at| policy.window.is_zero() || ended_at.since(**at) <= policy.window);
    counted.count() as u64 >= policy.max_attempts
}

/// How many restarts to record: enough for both the policy and the back-off.
fn remembered(policy: &RestartPolicy) -> usize {
    usize::try_from(policy.max_attempts)
        .unwrap_or(usize::MAX)
        .clamp(REMEMBERED_RESTARTS, MAX_REMEMBERED_RESTARTS)
}

/// The number of oldest restarts that neither the policy's window nor the back-off needs any more.
fn outside_the_window(policy: &RestartPolicy, restarts: &[Timestamp], now: Timestamp) -> usize {
    if policy.window.is_zero() {
        return 0;
    }
    let older = restarts
        .iter()
        .take_while(|at| now.since(**at) > policy.window);
    older
        .count()
        .min(restarts.len().saturating_sub(REMEMBERED_RESTARTS))
}

/// The number of consecutive restarts before `task` without a stable run in between.
fn failures_in_a_row(task: &Task) -> usize {
    let policy = task.spec.restart_policy();
    let mut next = task.status.applied_at;
    if was_stable(task, next) {
        return 0;
    }
    let bound = STABLE_RUN + MAX_BACKOFF.max(policy.delay());
    let newest_first = task.restarts.iter().rev();
    newest_first
        .take_while(|at| {
            let close = policy.max_attempts == 0 || next.since(**at) < bound;
            next = **at;
            close
        })
        .count()
}

/// The delay before the restart with this number, counted from 1.
fn backoff(delay: Duration, number: usize) -> Duration {
    let doublings = number.saturating_sub(RESTARTS_WITHOUT_BACKOFF);
    if doublings == 0 {
        return delay;
    }
    let factor = u32::try_from(doublings)
        .ok()
        .and_then(|n| 2u32.checked_pow(n))
        .unwrap_or(u32::MAX);
    let longer = delay.max(MIN_BACKOFF).saturating_mul(factor);
    longer.min(MAX_BACKOFF.max(delay))
}

/// Whether the task follows so many failures that its start is, or was, delayed beyond its policy.
pub fn backs_off(task: &Task) -> bool {
    task.restarts.len() > RESTARTS_WITHOUT_BACKOFF
}

/// Explains to the user why a task waits to start; `None` if it is not waiting.
pub fn waiting_reason(task: &Task, now: Timestamp) -> Option<String> {
    if task.desired != DesiredState::Ready || task.status.state.is_terminal() {
        return None;
    }
    let Some(until) = task.start_after.filter(|until| *until > now) else {
        let prepared = task.status.state >= TaskState::Ready;
        return prepared.then(|| "waits until the task that it replaces has stopped".into());
    };
    let policy = task.spec.restart_policy();
    let counted = if policy.window.is_zero() {
        remembered(&policy)
    } else {
        REMEMBERED_RESTARTS
    };
    let wait = words::duration(until.since(now));
    let more = if task.restarts.len() < counted {
        ""
    } else {
        "+"
    };
    let number = match task.restarts.len() {
        0 => return Some(format!("start in {wait}")),
        number => format!("restart {number}{more}"),
    };
    let whose = match task.slot_key() {
        SlotKey::Replica(_) => "of this replica",
        SlotKey::Node(_) => "on this node",
    };
    let why = if backs_off(task) {
        ", back-off after repeated failures"
    } else {
        ""
    };
    Some(format!("restart in {wait} ({number} {whose}{why})"))
}
