//! One router process, whether this daemon or an earlier one has started it.

use super::link::Link;
use crate::protocol::Hello;
use model::routing::{RouteCounters, RouterUpdate};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::net::unix::pipe::Receiver;
use tokio::process::Child;
use tokio::time::Instant;

/// How long after its limit a draining router is killed. It normally exits by itself.
const KILL_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Process {
    /// The name of its control socket.
    pub(super) name: String,
    pub(super) since: Instant,
    /// The control connection; `None` once this daemon has killed the process.
    link: Option<Link>,
    /// The process's pidfd, which becomes readable once the process has exited. It is wrapped as a pipe but never read,
    /// because Tokio's `AsyncFd` would need `unsafe`.
    pidfd: Receiver,
    /// Present if this daemon has started it.
    pub(super) child: Option<Child>,
    /// Whether it runs this daemon's executable, and need not be replaced.
    pub(super) is_current: bool,
    /// Whether it was the one that listened at the last [`super::Routers::renew`].
    pub(super) is_renewed: bool,
    /// When the process will be killed; `None` unless it drains or is about to exit.
    pub(super) deadline: Option<Instant>,
    /// When and why this daemon has killed it.
    failure: Option<(Instant, io::Error)>,
    /// The descriptions of the certificates and secrets that the router could not use at the last update.
    pub(super) unusable: Vec<String>,
    /// Its counters when they were last read.
    pub(super) counters: Vec<RouteCounters>,
}

impl Process {
    /// Connects to the router that listens on `name` in `dir`. Returns `None` if it has exited.
    pub(super) async fn find(dir: &Path, name: &str) -> io::Result<Option<Process>> {
        let link = match Link::connect(dir, name).await {
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Ok(None),
            link => link?,
        };
        // The PID comes from the kernel and not from the router, so a router cannot make the daemon kill another process.
        let pid = link.stream.peer_cred()?.pid().and_then(Pid::from_raw);
        let pid = pid.ok_or_else(|| io::Error::other("it runs in another PID namespace"))?;
        let pidfd = match pidfd_open(pid, PidfdFlags::empty()) {
            Err(rustix::io::Errno::SRCH) => return Ok(None),
            pidfd => Receiver::from_owned_fd_unchecked(pidfd?)?,
        };
        Ok(Some(Process {
            name: name.to_owned(),
            since: Instant::now(),
            link: Some(link),
            pidfd,
            child: None,
            is_current: false,
            is_renewed: false,
            deadline: None,
            failure: None,
            unusable: Vec::new(),
            counters: Vec::new(),
        }))
    }

    /// Whether it accepts connections.
    pub(super) fn listens(&self) -> bool {
        self.link.is_some() && self.deadline.is_none()
    }

    /// Whether the process was just killed instead of being drained, and should exit any moment. This ends after
    /// [`KILL_DELAY`], because a process that hangs in the kernel may never exit.
    pub(super) fn has_just_failed(&self) -> bool {
        let failure = self.failure.as_ref().filter(|_| self.deadline.is_none());
        failure.is_some_and(|(at, _)| at.elapsed() < KILL_DELAY)
    }

    pub(super) fn link(&mut self) -> Option<&mut Link> {
        self.link.as_mut()
    }

    /// Returns the value of an answer. A router that has failed to give one is killed, because its table is unknown.
    pub(super) fn checked<T>(&mut self, answer: io::Result<T>) -> Option<T> {
        answer.map_err(|error| self.kill(error)).ok()
    }

    pub(super) fn kill(&mut self, why: io::Error) {
        // The signal fails only if the process has exited.
        let _ = pidfd_send_signal(&self.pidfd, Signal::KILL);
        self.link = None;
        self.failure.get_or_insert((Instant::now(), why));
    }

    /// Kills a router whose start has failed. Its exit does not count as a crash.
    pub(super) fn abandon(&mut self) {
        self.deadline = Some(Instant::now());
        self.kill(io::ErrorKind::Interrupted.into());
    }

    pub(super) async fn hello(&mut self, absence_limit: Duration) -> Option<Hello> {
        let answer = self.link()?.hello(absence_limit).await;
        self.checked(answer)
    }

    pub(super) async fn update(&mut self, update: &RouterUpdate) {
        let Some(link) = self.link() else { return };
        let answer = link.update(update).await;
        self.unusable = self.checked(answer).unwrap_or_default();
    }

    pub(super) async fn read_counters(&mut self) {
        let Some(link) = self.link() else { return };
        let answer = link.counters().await;
        if let Some(counters) = self.checked(answer) {
            self.counters = counters;
        }
    }

    /// Tells the router to finish its requests within `limit`, unless it has less time already.
    pub(super) async fn drain(&mut self, limit: Duration) {
        let deadline = Instant::now() + limit + KILL_DELAY;
        if self.deadline.is_some_and(|earlier| earlier <= deadline) {
            return;
        }
        self.deadline = Some(deadline);
        // The counters are read first, because an idle router exits as soon as it is told to drain.
        self.read_counters().await;
        let Some(link) = self.link() else { return };
        let answer = link.drain(limit).await;
        self.checked(answer);
    }

    /// Tells the router to exit without a drain.
    pub(super) async fn exit(&mut self) {
        self.deadline = Some(Instant::now() + KILL_DELAY);
        let Some(link) = self.link() else { return };
        let answer = link.exit().await;
        self.checked(answer);
    }

    /// Completes when it has exited, or when it must be killed.
    pub(super) async fn needs_attention(&self) {
        let exited = self.pidfd.readable();
        match self.deadline.filter(|_| self.link.is_some()) {
            Some(deadline) => drop(tokio::time::timeout_at(deadline, exited).await),
            None => drop(exited.await),
        }
    }

    pub(super) fn has_exited(&self) -> bool {
        let mut asked = [PollFd::new(&self.pidfd, PollFlags::IN)];
        poll(&mut asked, Some(&Timespec::default())).is_ok_and(|ready| ready > 0)
    }

    /// Why it has exited, for the user.
    pub(super) fn cause(&mut self) -> String {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        // A closed connection is the effect of an exit, not its cause.
        let is_cause =
            |it: &io::Error| !matches!(it.kind(), BrokenPipe | ConnectionReset | UnexpectedEof);
        let failure = self.failure.take().map(|(_, why)| why).filter(is_cause);
        let status = self.child.as_mut().and_then(|it| it.try_wait().ok()?);
        match (failure, status) {
            (Some(failure), _) => failure.to_string(),
            (None, Some(status)) => format!("it ended with {status}"),
            (None, None) => "it has exited".into(),
        }
    }
}
