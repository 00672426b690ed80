//! Decides which managers an agent without a session asks, and when. In a small swarm it asks all at once, so that hosts
//! that are down cause no delay. In a large swarm, nodes take turns at a new leader. Between its turns, a node keeps
//! asking its last leader, because only its own session may have ended.
//!
//! [`Search::step`] is pure, and the same code in production and in the simulator. Times count from the agent's start.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Timeout for opening a session. A round trip or two and a TLS handshake take milliseconds, while a host that is down
/// never responds.
pub(crate) const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// Initial backoff after no session could be opened.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Maximum backoff, which bounds how late a node notices that a leader is back.
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// How long managers must refuse this node before it counts as removed. A newly elected leader may not know of a node
/// that has just joined, and removal is irreversible.
const REFUSAL_PERIOD: Duration = Duration::from_secs(2);
/// Maximum managers to try in one pass. A cluster seldom has more than seven.
const MAX_ATTEMPTS: usize = 16;

/// An event that the search handles.
#[derive(Debug)]
pub enum Input {
    /// A pass begins with these addresses, the likeliest leader first.
    Begin(Vec<String>),
    /// The node has heard of a manager at this address during a pass.
    Announced(String),
    /// The attempt at this address has failed.
    Failed(String, Failure),
    /// The time of an [`Output::WakeAt`] has come.
    Tick,
}

/// Why an attempt has failed.
#[derive(Debug)]
pub enum Failure {
    /// The connection failed or timed out.
    NoAnswer,
    /// The manager is not the leader. It may have named the leader's address.
    NotLeader(Option<String>),
    /// The manager does not accept this node.
    Refused,
    /// The manager and the node disagree about a restore of the swarm.
    Restored,
}

/// An action for the agent. The search ends with the first attempt that succeeds.
#[derive(Debug, PartialEq, Eq)]
pub enum Output {
    /// Try to open a session.
    Ask {
        /// The manager's address.
        addr: String,
        /// When to give up. It covers the nodes that may be ahead of this one.
        timeout: Duration,
    },
    /// Send [`Input::Tick`] at this time. It holds until the next step.
    WakeAt(Duration),
    /// All attempts of the pass have failed.
    PassFailed {
        /// Whether the node counts as removed from the swarm.
        is_refused: bool,
        /// When to begin the next pass.
        next_at: Duration,
    },
}

/// The search for the leader, from the agent's start or the end of a session until the next session.
#[derive(Debug, Default)]
pub struct Search {
    /// It is forgotten when it says that it no longer leads.
    last_leader: Option<String>,
    /// When the last session ended.
    lost_at: Duration,
    turn_at: Duration,
    /// The time from the end of the last session until the first turn.
    delay: Duration,
    /// The time from one turn of a node to its next, so that managers get attempts at an even rate even if all fail.
    window: Duration,
    /// The pause after the last pass.
    backoff: Duration,
    refused_since: Option<Duration>,
    pass: Pass,
}

/// Asks each manager once.
#[derive(Debug, Default)]
struct Pass {
    waiting: VecDeque<String>,
    asked: BTreeSet<String>,
    attempts: Vec<Attempt>,
    /// Whether the answer of a manager other than the last leader is awaited.
    is_asking: bool,
    /// A manager that redirects the node outweighs any that refuse it.
    is_refused: Option<bool>,
}

#[derive(Debug)]
struct Attempt {
    addr: String,
    is_last_leader: bool,
    /// `None` while it runs.
    starts_at: Option<Duration>,
}

impl Search {
    /// Follows a session with `leader` that ended `now`. The node's first turn is after `delay`.
    pub fn after_session(
        now: Duration,
        leader: String,
        delay: Duration,
        window: Duration,
    ) -> Search {
        Search {
            last_leader: Some(leader),
            lost_at: now,
            turn_at: now + delay,
            delay,
            window,
            ..Search::default()
        }
    }

    /// Handles one input. Until the pass has failed, an attempt is running or the outputs have a wake-up time.
    pub fn step(&mut self, now: Duration, input: Input) -> Vec<Output> {
        match input {
            Input::Begin(mut addrs) => {
                addrs.sort_by_key(|addr| self.last_leader.as_ref() != Some(addr));
                self.pass = Pass {
                    waiting: addrs.into(),
                    ..Pass::default()
                };
            }
            // Attempts at addresses that are gone take seconds to fail, so this one does not wait for them.
            Input::Announced(addr) => {
                self.pass.waiting.push_front(addr);
                self.pass.is_asking = false;
            }
            Input::Failed(addr, failure) => self.failed(now, &addr, failure),
            Input::Tick => {}
        }
        self.plan_attempts(now);
        if self.pass.attempts.is_empty() {
            return vec![self.end_pass(now)];
        }
        let mut out = Vec::new();
        for attempt in &mut self.pass.attempts {
            if attempt.starts_at.take_if(|at| *at <= now).is_some() {
                // A new leader waits for two windows. Turns take a quarter of one, or all of it beside version 0.3.
                let left = (self.window * 2).saturating_sub(self.delay.max(self.window / 4));
                let (addr, timeout) = (attempt.addr.clone(), ATTEMPT_TIMEOUT + left);
                out.push(Output::Ask { addr, timeout });
            }
        }
        let starts = self.pass.attempts.iter().filter_map(|it| it.starts_at);
        out.extend(starts.min().map(Output::WakeAt));
        out
    }

    fn plan_attempts(&mut self, now: Duration) {
        let pass = &mut self.pass;
        // In a large swarm, the handshakes count for more than the delay, and the first manager names the leader.
        while (self.window.is_zero() || !pass.is_asking)
            && let Some(addr) = pass.waiting.pop_front()
        {
            if pass.asked.len() < MAX_ATTEMPTS && pass.asked.insert(addr.clone()) {
                let is_last_leader = self.last_leader.as_ref() == Some(&addr);
                pass.is_asking |= !is_last_leader;
                pass.attempts.push(Attempt {
                    addr,
                    is_last_leader,
                    starts_at: Some(if is_last_leader { now } else { self.turn_at }),
                });
            }
        }
    }

    fn failed(&mut self, now: Duration, addr: &str, failure: Failure) {
        let pass = &mut self.pass;
        let Some(index) = pass.attempts.iter().position(|it| it.addr == addr) else {
            return;
        };
        // Each pause is as long as the loss so far, so the attempts of all nodes thin out.
        let retry_at = now + now.saturating_sub(self.lost_at).max(BACKOFF_MIN);
        if matches!(failure, Failure::NoAnswer) && retry_at < self.turn_at {
            pass.attempts[index].starts_at = Some(retry_at);
            return;
        }
        let is_last_leader = pass.attempts.remove(index).is_last_leader;
        pass.is_asking &= is_last_leader;
        match failure {
            Failure::NotLeader(leader) => {
                if is_last_leader {
                    self.last_leader = None;
                    // It may win the election before this node's turn, and is then named by the others.
                    if now < self.turn_at {
                        pass.asked.remove(addr);
                    }
                }
                pass.is_refused = Some(false);
                if let Some(leader) = leader {
                    pass.waiting.push_front(leader);
                }
            }
            Failure::Refused => pass.is_refused = pass.is_refused.or(Some(true)),
            Failure::NoAnswer | Failure::Restored => {}
        }
    }

    fn end_pass(&mut self, now: Duration) -> Output {
        match self.pass.is_refused {
            Some(true) => self.refused_since = self.refused_since.or(Some(now)),
            Some(false) => self.refused_since = None,
            None => {}
        }
        // With a single manager, nothing has waited for the turn yet.
        let ends_at = self.turn_at.max(now);
        self.turn_at = (self.turn_at + self.window).max(ends_at);
        self.backoff = (self.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);
        Output::PassFailed {
            is_refused: self
                .refused_since
                .is_some_and(|at| at + REFUSAL_PERIOD <= now),
            next_at: ends_at + self.backoff,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(addr: &str) -> Output {
        let (addr, timeout) = (addr.to_owned(), ATTEMPT_TIMEOUT);
        Output::Ask { addr, timeout }
    }

    #[test]
    fn an_attempt_after_a_late_turn_ends_while_the_leader_still_waits() {
        let window = Duration::from_secs(8);
        for delay in [window / 4, window] {
            let mut search = Search::after_session(Duration::ZERO, "lost".into(), delay, window);
            let (addr, timeout) = ("new".to_owned(), ATTEMPT_TIMEOUT + window * 2 - delay);
            let asked = search.step(delay, Input::Begin(vec![addr.clone()]));
            assert_eq!(asked, [Output::Ask { addr, timeout }]);
        }
    }

    #[test]
    fn a_leader_that_is_elected_again_is_found_in_the_first_turn() {
        let (start, turn) = (Duration::ZERO, Duration::from_secs(2));
        let names = |addr: &str, leader: Option<&str>| {
            Input::Failed(addr.into(), Failure::NotLeader(leader.map(String::from)))
        };
        let mut search = Search::after_session(start, "a".into(), turn, turn * 4);
        search.step(start, Input::Begin(vec!["a".into(), "b".into()]));
        assert_eq!(search.step(start, names("a", None)), [Output::WakeAt(turn)]);
        search.step(turn, Input::Tick);
        let next = search.step(turn, names("b", Some("a")));
        assert!(matches!(&next[..], [Output::Ask { addr, .. }] if addr == "a"));
        let next = search.step(turn, names("a", Some("b")));
        assert!(matches!(next[..], [Output::PassFailed { .. }]));
    }

    #[test]
    fn an_unreachable_manager_does_not_delay_finding_the_leader() {
        let (now, addrs) = (Duration::ZERO, ["silent", "follower", "other"]);
        let after_session = Search::after_session(now, "silent".into(), now, Duration::ZERO);
        for mut search in [Search::default(), after_session] {
            let begin = Input::Begin(addrs.map(String::from).into());
            assert_eq!(search.step(now, begin), addrs.map(ask));
            let redirect = Failure::NotLeader(Some("leader".into()));
            let failed = Input::Failed("follower".into(), redirect);
            assert_eq!(search.step(now, failed), [ask("leader")]);
        }
    }
}
