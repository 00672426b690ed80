//! Containers that the supervisor stops by itself, each with its own signal and grace.
//!
//! When no daemon comes back in time, those end that run elsewhere instead: the cluster waits for that time and for
//! their grace, and replaces them only then. When the host shuts down, all of them end.

use std::collections::BTreeSet;
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::process::{Pid, PidfdFlags};

use super::server::Server;
use crate::cgroup::Group;
use crate::protocol::Ward;
use crate::stopping::{ABSENCE_LIMIT, STOPPED_WITH_HOST, STOPPED_WITHOUT_DAEMON, StopRule};
use crate::sys;

/// How often it is looked whether containers of another supervisor have ended while the host shuts down, which waits
/// for that.
const WARD_POLL: Duration = Duration::from_millis(100);
/// How often that is looked at while no daemon is there, only to know when this supervisor has nothing to do any more.
const WARD_LOOK: Duration = Duration::from_secs(10);

/// What is stopped without a daemon, and when.
pub(super) struct Absence {
    limit: Duration,
    /// Since when no daemon is there.
    since: Option<Instant>,
    /// A connection whose daemon said that it ends: it counts as gone.
    leaving: Option<u64>,
    /// What this absence ends has been told to.
    acted: bool,
    /// The host shuts down.
    closing: bool,
    /// What was told to end, and when it is killed.
    kills: BTreeSet<(Instant, Target)>,
    /// Containers of another supervisor.
    wards: Vec<Ward>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Target {
    /// Of this supervisor, by number.
    Own(u64),
    /// Of another one, by id.
    Ward(String),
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
            wards: Vec::new(),
        }
    }
}

impl Absence {
    /// Whether what does not live without a daemon has to go now. `there` are the connected daemons.
    fn is_too_long(&mut self, mut there: impl Iterator<Item = u64>, now: Instant) -> bool {
        if there.any(|connection| Some(connection) != self.leaving) {
            self.since = None;
            self.acted = false;
            return false;
        }
        let since = *self.since.get_or_insert(now);
        let late = !self.acted && now.duration_since(since) >= self.limit;
        self.acted |= late;
        late
    }

    /// When something is due though nothing happens.
    fn due(&self) -> Option<Instant> {
        let limit = self.since.filter(|_| !self.acted).map(|at| at + self.limit);
        let kill = self.kills.first().map(|(at, _)| *at);
        limit.into_iter().chain(kill).min()
    }

    /// Whether nothing may be started any more.
    pub(super) fn is_closing(&self) -> bool {
        self.closing
    }

    /// Whether containers of another supervisor may still have to be stopped.
    pub(super) fn has_duties(&self) -> bool {
        !self.wards.is_empty()
    }
}

impl Server {
    pub(super) fn set_absence_limit(&mut self, limit: Duration) {
        self.absence.limit = limit;
    }

    /// The time of absence begins though the connection is still there.
    pub(super) fn daemon_leaves(&mut self, connection: u64) {
        self.absence.leaving = Some(connection);
    }

    pub(super) fn watch_over(&mut self, wards: Vec<Ward>) {
        self.absence.wards = wards;
    }

    /// The host shuts down.
    pub(super) fn stop_everything(&mut self) {
        self.absence.closing = true;
        self.stop_all_that(|_| true, STOPPED_WITH_HOST);
    }

    /// Does what is due, and says when to look again.
    pub(super) fn look_after_absence(&mut self) -> Option<Duration> {
        let now = Instant::now();
        let there = self.connections.keys().copied();
        if self.absence.is_too_long(there, now) {
            self.stop_all_that(|rule| rule.replaced, STOPPED_WITHOUT_DAEMON);
        }
        while let Some((at, target)) = self.absence.kills.first().cloned()
            && at <= now
        {
            self.absence.kills.pop_first();
            self.kill_target(&target);
        }
        if self.absence.closing && self.has_closed() {
            eprintln!("the host shuts down and nothing runs any more: the supervisor ends");
            std::process::exit(0);
        }
        let due = self.absence.due();
        let due = due.map(|at| at.saturating_duration_since(now));
        due.into_iter().chain(self.look_after_wards()).min()
    }

    /// Forgets those that have ended, and says when to look again.
    fn look_after_wards(&mut self) -> Option<Duration> {
        let absence = &mut self.absence;
        let pause = match (absence.closing, absence.since) {
            (true, _) => WARD_POLL,
            (false, Some(_)) => WARD_LOOK,
            // A daemon does that.
            (false, None) => return None,
        };
        absence.wards.retain(is_alive);
        absence.has_duties().then_some(pause)
    }

    /// Whether everything has ended, and every daemon that is there knows of it.
    fn has_closed(&mut self) -> bool {
        self.absence.wards.retain(is_alive);
        let live = self.containers.values().any(|c| c.live.is_some());
        let told = self.connections.is_empty() || self.containers.is_empty();
        !live && told && !self.absence.has_duties()
    }

    fn stop_all_that(&mut self, concerns: impl Fn(&StopRule) -> bool, why: &'static str) {
        let now = Instant::now();
        for (number, container) in &mut self.containers {
            let Some(live) = &mut container.live else {
                continue;
            };
            let rule = live.plan.spec.stop;
            if !concerns(&rule) || live.stopped.is_some() {
                continue;
            }
            eprintln!("container {} is {why}", container.state.id);
            live.stopped = Some(why);
            if !live.asked_to_stop {
                // SAFETY: takes no pointers. The process is our child and not reaped yet, so the pid is its own.
                unsafe { libc::kill(container.state.pid, rule.signal) };
            }
            container.thaw_to_end(&self.launcher.host.layout);
            let kill = (now + rule.grace(), Target::Own(*number));
            self.absence.kills.insert(kill);
        }
        for ward in self.absence.wards.iter().filter(|w| concerns(&w.stop)) {
            eprintln!("container {} is {why}", ward.id);
            signal(ward, ward.stop.signal);
            let kill = (now + ward.stop.grace(), Target::Ward(ward.id.clone()));
            self.absence.kills.insert(kill);
        }
    }

    fn kill_target(&mut self, target: &Target) {
        match target {
            Target::Own(number) => {
                let container = self.containers.get(number);
                let live = container.filter(|container| container.live.is_some());
                if let Some(id) = live.map(|container| container.state.id.clone())
                    && let Err(refusal) = self.kill_all(&id)
                {
                    eprintln!("{}", refusal.message);
                }
            }
            Target::Ward(id) => {
                let place = self.absence.wards.iter().position(|ward| ward.id == *id);
                let Some(ward) = place.map(|place| self.absence.wards.remove(place)) else {
                    return;
                };
                if !is_alive(&ward) {
                    return;
                }
                let group = Group::from_name(&ward.cgroup);
                if let Err(error) = group.kill(&self.launcher.host.layout) {
                    eprintln!("cannot kill container {id} by its cgroup: {error}");
                }
                signal(&ward, libc::SIGKILL);
            }
        }
    }
}

fn is_alive(ward: &Ward) -> bool {
    sys::start_time(ward.pid) == Some(ward.start_time)
}

/// Only to the process that was meant: a pid that was given to another one since is left alone.
fn signal(ward: &Ward, number: i32) {
    let process: Option<OwnedFd> = Pid::from_raw(ward.pid)
        .and_then(|pid| rustix::process::pidfd_open(pid, PidfdFlags::empty()).ok());
    let Some(process) = process.filter(|_| is_alive(ward)) else {
        return;
    };
    let info: *const libc::siginfo_t = std::ptr::null();
    // SAFETY: without an info the kernel fills it in as for kill(2). Not by rustix, which knows no real-time signals.
    let sent = sys::check(unsafe {
        libc::syscall(
            libc::SYS_pidfd_send_signal,
            process.as_raw_fd(),
            number,
            info,
            0,
        )
    });
    if let Err(error) = sent {
        eprintln!("container {} cannot be sent a signal: {error}", ward.id);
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
        let look = |absence: &mut Absence, there: &[u64], at: Duration| {
            absence.is_too_long(there.iter().copied(), start + at)
        };
        assert!(!look(&mut absence, &[1], SECOND));
        assert_eq!(absence.due(), None);
        assert!(!look(&mut absence, &[], 2 * SECOND));
        assert_eq!(absence.due(), Some(start + 12 * SECOND));
        // It is back in time, and goes again.
        assert!(!look(&mut absence, &[2], 11 * SECOND));
        assert!(!look(&mut absence, &[], 13 * SECOND));
        assert!(!look(&mut absence, &[], 22 * SECOND));
        assert!(look(&mut absence, &[], 23 * SECOND));
        assert!(!look(&mut absence, &[], 24 * SECOND));
        assert_eq!(absence.due(), None);
    }

    #[test]
    fn a_daemon_that_says_goodbye_is_gone_before_its_connection() {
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
