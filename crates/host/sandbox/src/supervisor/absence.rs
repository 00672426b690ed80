//! Stops containers without a daemon, each with its own signal and grace period.
//!
//! If no daemon returns in time, the supervisor stops the containers that are rescheduled elsewhere. The cluster waits
//! for that time plus their grace period before it replaces them. At a host shutdown, all containers are stopped.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::server::Server;
use crate::state::FreezeEnd;
use crate::state::Status;
use crate::stopping::{ABSENCE_LIMIT, STOPPED_WITH_HOST, STOPPED_WITHOUT_DAEMON, StopRule};

/// Tracks which containers to stop without a daemon, and when.
pub(super) struct Absence {
    limit: Duration,
    /// When the last daemon disconnected.
    since: Option<Instant>,
    /// A connection whose daemon has announced its exit. It counts as disconnected.
    leaving: Option<u64>,
    /// Whether containers have already been told to stop for this absence.
    acted: bool,
    /// Whether the host is shutting down.
    closing: bool,
    /// The numbers of the containers that were told to stop, by their kill deadlines.
    kills: BTreeSet<(Instant, u64)>,
}

impl Default for Absence {
    fn default() -> Self {
        Absence {
            limit: ABSENCE_LIMIT,
            since: None,
            leaving: None,
            acted: false,
            closing: false,
            kills: BTreeSet::new(),
        }
    }
}

impl Absence {
    /// Whether the absence limit has just expired. `connected` yields the connected daemons.
    fn is_too_long(&mut self, mut connected: impl Iterator<Item = u64>, now: Instant) -> bool {
        if connected.any(|connection| Some(connection) != self.leaving) {
            self.since = None;
            self.acted = false;
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let late = !self.acted && now.duration_since(since) >= self.limit;
        self.acted |= late;
        late
    }

    /// The next deadline.
    fn due(&self) -> Option<Instant> {
        let limit = self.since.filter(|_| !self.acted).map(|at| at + self.limit);
        let kill = self.kills.first().map(|(at, _)| *at);
        limit.into_iter().chain(kill).min()
    }

    /// Whether new starts are rejected.
    pub(super) fn is_closing(&self) -> bool {
        self.closing
    }
}

impl Server {
    pub(super) fn set_absence_limit(&mut self, limit: Duration) {
        self.absence.limit = limit;
    }

    /// Starts the absence timer although the connection is still open.
    pub(super) fn daemon_leaves(&mut self, connection: u64) {
        self.absence.leaving = Some(connection);
    }

    /// Stops all containers for a host shutdown.
    pub(super) fn stop_everything(&mut self) {
        self.absence.closing = true;
        self.stop_all_that(|_| true, STOPPED_WITH_HOST);
    }

    /// Handles expired deadlines and returns the time until the next check.
    pub(super) fn check_absence(&mut self) -> Option<Duration> {
        let now = Instant::now();
        let connected = self.connections.keys().copied();
        if self.absence.is_too_long(connected, now) {
            self.stop_all_that(|rule| rule.replaced, STOPPED_WITHOUT_DAEMON);
        }
        while let Some((at, number)) = self.absence.kills.first().copied()
            && at <= now
        {
            self.absence.kills.pop_first();
            self.kill_overdue(number);
        }
        if self.absence.closing && self.has_closed() {
            eprintln!(
                "the host is shutting down and no containers are left: the supervisor is exiting"
            );
            std::process::exit(0);
        }
        let due = self.absence.due();
        due.map(|at| at.saturating_duration_since(now))
    }

    /// Whether all containers have exited and any connected daemon has acknowledged the exits.
    fn has_closed(&self) -> bool {
        let live = self.containers.values().any(|c| c.live.is_some()) || self.gates.keeps_exits();
        let acknowledged = self.connections.is_empty() || self.containers.is_empty();
        !live && acknowledged
    }

    fn stop_all_that(&mut self, concerns: impl Fn(&StopRule) -> bool, why: &'static str) {
        let now = Instant::now();
        self.end_timed_freezes(FreezeEnd::Stopped, |_| true);
        for (number, container) in &mut self.containers {
            let Some(live) = &mut container.live else {
                // Its exit may be waiting at a gate.
                self.absence.kills.insert((now, *number));
                continue;
            };
            let rule = live.plan.spec.stop;
            if !concerns(&rule) || live.stopped.is_some() {
                continue;
            }
            eprintln!("container {} is {why}", container.state.id);
            live.stopped = Some(why);
            if live.fencing.since.is_some() {
                self.absence.kills.insert((now, *number));
                continue;
            }
            if !live.stop_signal_sent {
                // SAFETY: takes no pointers. The process is our child and not reaped yet, so the pid is its own.
                unsafe { libc::kill(container.state.pid, rule.signal) };
            }
            container.thaw_for_stop(&self.launcher.host.layout);
            let kill = (now + rule.grace(), *number);
            self.absence.kills.insert(kill);
        }
    }

    fn kill_overdue(&mut self, number: u64) {
        let container = self.containers.get(&number);
        let live = container.filter(|it| !matches!(it.state.status, Status::Exited(_)));
        if let Some(id) = live.map(|container| container.state.id.clone())
            && let Err(refusal) = self.kill_all(&id)
        {
            eprintln!("{}", refusal.message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_a_long_absence_counts_and_only_once() {
        let mut absence = Absence {
            limit: 10 * SECOND,
            ..Absence::default()
        };
        let start = Instant::now();
        let look = |absence: &mut Absence, connected: &[u64], at: Duration| {
            absence.is_too_long(connected.iter().copied(), start + at)
        };
        assert!(!look(&mut absence, &[1], SECOND));
        assert_eq!(absence.due(), None);
        assert!(!look(&mut absence, &[], 2 * SECOND));
        assert_eq!(absence.due(), Some(start + 12 * SECOND));
        // The daemon returns in time and disconnects again.
        assert!(!look(&mut absence, &[2], 11 * SECOND));
        assert!(!look(&mut absence, &[], 13 * SECOND));
        assert!(!look(&mut absence, &[], 22 * SECOND));
        assert!(look(&mut absence, &[], 23 * SECOND));
        assert!(!look(&mut absence, &[], 24 * SECOND));
        assert_eq!(absence.due(), None);
    }

    #[test]
    fn a_leaving_daemon_is_absent_before_it_disconnects() {
        let mut absence = Absence {
            limit: 10 * SECOND,
            ..Absence::default()
        };
        let start = Instant::now();
        absence.leaving = Some(1);
        assert!(!absence.is_too_long([1].into_iter(), start));
        assert!(absence.is_too_long([1].into_iter(), start + 10 * SECOND));
        assert!(!absence.is_too_long([1, 2].into_iter(), start + 11 * SECOND));
        assert_eq!(absence.since, None);
    }
}
