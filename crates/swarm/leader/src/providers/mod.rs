//! Decides the calls to hosting providers. The manager makes them.
//!
//! # Invariants
//!
//! Only a committed goal is sent, and an address or a name has one attempt at a time.
//!
//! A request that timed out, or came from a former leader, may still take effect after a newer one, and providers offer
//! nothing to prevent that. So a goal that was reached is checked again, first within seconds, and restored.

mod goals;
pub mod servers;

pub(crate) use goals::{call_of, failed_move, is_pending, private_record, provider_of};
pub use goals::{challenge, goals, matters, of_zone};

use crate::notify::Undelivered;
use model::Timestamp;
use model::notify::Failure;
use model::provider::{Call, Goal, Provider, ProviderSpec, Purpose};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most attempts at one provider at a time.
const MAX_ATTEMPTS_AT_ONCE: usize = 4;
/// The first pause between attempts, which doubles while their outcome stays the same.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// The longest pause while a goal is not reached, since a site may be down.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
/// The longest pause between checks. They also reveal a revoked token before a failover needs it.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(600);
/// The longest `Retry-After` that is obeyed. Providers count requests by the hour.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);
/// After a provider has accepted a change this many more times without showing it, the call counts as failing. That
/// takes about 15 s.
const MAX_UNSEEN: u32 = 4;
/// For this long after a provider has accepted a change, errors for its repetition are ignored. Many providers refuse
/// a repetition while they apply the change, and the status that they use varies.
const APPLYING: Duration = Duration::from_secs(12);

/// Whether the provider showed the goal as reached. `Ok(false)` means that it accepted a change.
pub type Outcome = Result<bool, Undelivered>;

/// What to do next for a provider.
#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Commit these calls.
    Record(Vec<Call>),
    /// Start an attempt, which must be followed by [`Planner::done`].
    Start(Goal),
    /// Wait until this time, the end of an attempt, or an event that [`matters`].
    Wait(Option<Timestamp>),
}

/// What one leader remembers of one provider.
#[derive(Default)]
pub struct Planner {
    spec: ProviderSpec,
    /// The attempts in progress, by subject, each with whether it began under the present `spec`.
    running: BTreeMap<String, bool>,
    progress: BTreeMap<String, Progress>,
}

struct Progress {
    call: Call,
    due: Timestamp,
    /// The outcome of the last attempt, and how often it has repeated.
    streak: Option<Streak>,
    /// When the provider first accepted a change that it does not show yet.
    accepted_at: Option<Timestamp>,
}

/// The attempts in a row that had the same outcome.
#[derive(Clone, Copy)]
struct Streak {
    /// Whether they found the goal reached.
    is_reached: bool,
    /// Their number, without the first.
    repeats: u32,
}

impl Planner {
    /// The next action, given the provider's [`goals`].
    pub fn next(&mut self, provider: &Provider, goals: Vec<Goal>, now: Timestamp) -> Action {
        if self.spec != provider.spec {
            self.spec = provider.spec.clone();
            self.progress.clear();
            self.running.values_mut().for_each(|it| *it = false);
        }
        let mut known = std::mem::take(&mut self.progress);
        for goal in goals {
            let subject = goal.subject.clone();
            let progress = known
                .remove(&subject)
                .filter(|it| it.call.goal == goal)
                .unwrap_or_else(|| {
                    let stored = provider
                        .call(&subject)
                        .filter(|it| it.goal == goal)
                        .cloned();
                    let call = stored.unwrap_or(Call {
                        goal,
                        ..Call::default()
                    });
                    let asked = call.failure.as_ref().and_then(|it| it.not_before);
                    Progress {
                        due: asked.unwrap_or(now).min(now + MAX_RETRY_AFTER),
                        call,
                        streak: None,
                        accepted_at: None,
                    }
                });
            self.progress.insert(subject, progress);
        }
        let calls = self.progress.values().map(|it| &it.call);
        let calls =
            calls.filter(|it| it.goal.purpose != Purpose::Cleanup || it.confirmed_at.is_none());
        if !calls.clone().eq(&provider.calls) {
            return Action::Record(calls.cloned().collect());
        }
        if self.running.len() >= MAX_ATTEMPTS_AT_ONCE {
            return Action::Wait(None);
        }
        let idle = self
            .progress
            .values()
            .filter(|it| !self.running.contains_key(&it.call.goal.subject));
        // Among the calls that are due, unconfirmed changes go first, so that a failover does not wait for a new
        // leader's checks.
        let can_wait = |it: &Call| it.confirmed_at.is_some() || it.goal.purpose == Purpose::Zone;
        match idle.min_by_key(|it| (it.due.max(now), can_wait(&it.call), it.due)) {
            Some(first) if first.due <= now => {
                self.running.insert(first.call.goal.subject.clone(), true);
                Action::Start(first.call.goal.clone())
            }
            first => Action::Wait(first.map(|it| it.due)),
        }
    }

    /// Notes the end of an attempt. The outcome is ignored if the goal or the spec has changed since the attempt began.
    pub fn done(&mut self, goal: &Goal, outcome: Outcome, now: Timestamp) {
        let is_current = self.running.remove(&goal.subject) == Some(true);
        let progress = self.progress.get_mut(&goal.subject);
        let Some(Progress {
            call,
            due,
            streak,
            accepted_at,
        }) = progress.filter(|it| is_current && it.call.goal == *goal)
        else {
            return;
        };
        let is_applying = accepted_at.is_some_and(|at| now < at + APPLYING);
        let outcome = match outcome {
            Err(failed) if is_applying && failed.retry_after.is_none() => Ok(false),
            outcome => outcome,
        };
        let is_reached = matches!(outcome, Ok(true));
        let repeats = streak
            .filter(|it| it.is_reached == is_reached)
            .map_or(0, |it| it.repeats.saturating_add(1));
        *streak = Some(Streak {
            is_reached,
            repeats,
        });
        let longest = if is_reached {
            MAX_CHECK_PAUSE
        } else {
            MAX_RETRY_PAUSE
        };
        *due = now
            + FIRST_PAUSE
                .saturating_mul(2u32.saturating_pow(repeats))
                .min(longest);
        let failed = match outcome {
            Ok(true) => {
                call.confirmed_at.get_or_insert(now);
                *accepted_at = None;
                // A zone is only read, so no late request can undo the result, and it needs no early check.
                if goal.purpose == Purpose::Zone {
                    *due = now + MAX_CHECK_PAUSE;
                }
                None
            }
            Ok(false) => {
                call.confirmed_at = None;
                accepted_at.get_or_insert(now);
                (repeats >= MAX_UNSEEN)
                    .then(|| ("it accepts the change, but does not show it".into(), None))
            }
            Err(failed) => Some((failed.reason, failed.retry_after)),
        };
        call.failure = failed.map(|(reason, wait)| {
            let not_before = wait.map(|it| now + it.min(MAX_RETRY_AFTER));
            *due = not_before.unwrap_or(now).max(*due);
            Failure {
                since: call.failure.as_ref().map_or(now, |it| it.since),
                reason,
                not_before,
            }
        });
    }
}
