//! Starts a router, and decides when to try again.

use super::launch::launch;
use super::process::Process;
use super::{CHECK, Routers, SOCKET_SUFFIX, Source};
use crate::access_log;
use crate::listeners::{Listeners, PORTS};
use backoff::Backoff;
use model::doctor::Problem;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// The pauses between attempts double from the first to the longest. A port that becomes free waits at most that long.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// A router that has run this long is restarted without a pause, and the crashes before it are no longer reported.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// The recent failures to start or run a router, which decide when the next attempt is made.
pub(super) struct Attempts {
    backoff: Backoff,
    /// When the next attempt is due. It is set from a failure until that attempt.
    next: Option<Instant>,
    /// Why the last attempt has failed.
    obstacle: Option<Problem>,
    /// The number of crashes in a row, and the cause of the last.
    crashes: Option<(u32, String)>,
}

impl Default for Attempts {
    fn default() -> Attempts {
        Attempts {
            backoff: Backoff::new(FIRST_PAUSE, LONGEST_PAUSE),
            next: None,
            obstacle: None,
            crashes: None,
        }
    }
}

impl Attempts {
    pub(super) fn fail(&mut self, obstacle: Problem) {
        if self.obstacle.as_ref() != Some(&obstacle) {
            tracing::error!("{obstacle}");
        }
        self.obstacle = Some(obstacle);
        self.next = Some(Instant::now() + self.backoff.next_pause());
    }

    pub(super) fn succeed(&mut self) {
        (self.obstacle, self.next) = (None, None);
    }

    /// Notes the unexpected end of a router that was started or adopted at `since`.
    pub(super) fn crash(&mut self, since: Instant, cause: String) {
        tracing::error!(cause, "the router has stopped");
        let earlier = self
            .crashes
            .take()
            .filter(|_| since.elapsed() < STABLE_AFTER);
        let pause = match earlier {
            Some(_) => self.backoff.next_pause(),
            None => {
                self.backoff = Attempts::default().backoff;
                Duration::ZERO
            }
        };
        self.next = Some(Instant::now() + pause);
        self.crashes = Some((earlier.map_or(1, |(count, _)| count + 1), cause));
    }

    /// When the next attempt is due.
    pub(super) fn due(&self) -> Option<Instant> {
        self.next
    }

    /// Ends the pause if it is over, and returns whether an attempt may be made.
    pub(super) fn take_turn(&mut self) -> bool {
        self.next.take_if(|next| *next <= Instant::now());
        self.next.is_none()
    }

    /// The problems to report. `serving` is when the router that listens was started or adopted, or `None` if no router listens.
    pub(super) fn problems(&self, serving: Option<Instant>, log: &Path) -> Vec<Problem> {
        let is_stable = serving.is_some_and(|since| since.elapsed() >= STABLE_AFTER);
        let crashes = self.crashes.iter().filter(|_| !is_stable);
        let crashes = crashes.map(|(count, cause)| {
            let problem = match count {
                1 => format!("the router has stopped unexpectedly ({cause})"),
                _ => format!("the router has stopped {count} times in a row ({cause})"),
            };
            let remedy = format!("it is restarted; see {}", log.display());
            Problem::severe(CHECK, problem, remedy)
        });
        let mut problems = Vec::from_iter(self.obstacle.clone().into_iter().chain(crashes));
        for problem in &mut problems {
            problem.severe = serving.is_none();
        }
        problems
    }
}

impl Routers {
    /// Starts a router of this daemon's executable. Only once it serves do the others drain.
    pub(super) async fn replace(&mut self, source: &dyn Source) {
        if let Err(problem) = self.prepare().await {
            return self.attempts.fail(problem);
        }
        match self.start(source).await {
            Ok(()) => {
                self.attempts.succeed();
                self.drain_replaced().await;
            }
            Err(error) => {
                let log = self.dir.join(crate::LOG_NAME);
                let problem = format!("a router cannot be started ({error})");
                let remedy = format!("it is tried again; see {}", log.display());
                self.attempts.fail(Problem::severe(CHECK, problem, remedy));
            }
        }
    }

    /// Opens the ports, and installs the rules.
    async fn prepare(&mut self) -> Result<(), Problem> {
        // A router can shut down the sockets that it shares, so they are checked before they are used again.
        if let Some(broken) = self.listeners.take_if(|it| it.check(&PORTS).is_err()) {
            broken.close();
        }
        let listeners = match self.listeners.take() {
            Some(listeners) => listeners,
            None => Listeners::open(&PORTS).map_err(port_problem)?,
        };
        let mut private = DirBuilder::new();
        private.recursive(true).mode(0o700);
        let installed = match private.create(self.dir.join(crate::EMPTY_NAME)) {
            Ok(()) => self.rules.install().await,
            Err(error) => Err(error),
        };
        // Without a router, clients should be refused instead of waiting.
        if installed.is_ok() || self.listens() {
            self.listeners = Some(listeners);
        }
        installed.map_err(|error| {
            let problem = format!("the router cannot be confined, so it does not start ({error})");
            let remedy = "check the free space of the exec root, and that the kernel has nftables";
            Problem::severe(CHECK, problem, remedy)
        })
    }

    async fn start(&mut self, source: &dyn Source) -> io::Result<()> {
        // The name has the time, so that names sort by age. The router's systemd scope is named after it too.
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let name = format!("router-{:016x}{SOCKET_SUFFIX}", now.as_nanos());
        let mut child = launch(&self.dir, &name).await?;
        let found = Process::find(&self.dir, &name).await;
        let found = found.and_then(|it| it.ok_or_else(|| io::Error::other("it exited at once")));
        let mut process = found.inspect_err(|_| {
            // The router may have exited already.
            let _ = child.start_kill();
            self.remove_socket(&name);
        })?;
        (process.child, process.is_current) = (Some(child), true);
        let started = self.set_up(&mut process, source).await;
        if started.is_err() {
            process.abandon();
        }
        self.processes.push(process);
        started
    }

    async fn set_up(&self, process: &mut Process, source: &dyn Source) -> io::Result<()> {
        let log = access_log::open(&self.access_log).inspect_err(|error| {
            tracing::warn!(%error, "the router starts without an access log");
        });
        let (Some(link), Some(listeners)) = (process.link(), &self.listeners) else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        let (log, limit) = (log.ok(), source.absence_limit());
        link.set_up(listeners, log.as_ref(), limit).await?;
        // The complete update is read last, so that it has every change that was confirmed while the router started.
        let all = source.all();
        let all = all.ok_or_else(|| io::Error::other("it is no longer wanted"))?;
        process.unusable = link.update(&all).await?;
        tracing::info!("the router listens");
        Ok(())
    }
}

fn port_problem((port, error): (u16, io::Error)) -> Problem {
    let (problem, remedy) = match error.kind() {
        io::ErrorKind::AddrInUse => (
            format!(
                "the router cannot listen, because another program or a container uses port {port} of this host"
            ),
            format!(
                "find it with `ss -ltnp sport = :{port}` and stop it, or exclude this node with \
                 `starling swarm update --router-constraint`"
            ),
        ),
        _ => (
            format!("the router cannot listen on port {port} ({error})"),
            "check the daemon's privileges and its limit of open files".into(),
        ),
    };
    Problem::severe(CHECK, problem, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_crashes_are_followed_by_a_pause() {
        let mut attempts = Attempts::default();
        attempts.crash(Instant::now(), "a".into());
        assert!(attempts.take_turn() && attempts.due().is_none());
        for _ in 0..9 {
            attempts.crash(Instant::now(), "b".into());
        }
        assert!(!attempts.take_turn());
        let problems = attempts.problems(None, Path::new("log"));
        assert!(problems[0].severe && problems[0].problem.ends_with("10 times in a row (b)"));
        assert!(!attempts.problems(Some(Instant::now()), Path::new("log"))[0].severe);
    }
}
