//! Starts exec processes in running containers and handles their exits.

use std::time::{Duration, Instant};

use super::container::{Outcome, ReadAgain, Requester, Start, silent_failure};
use super::gating::End;
use super::launch::LaunchedExec;
use super::poller::Token;
use super::server::{Answer, Server};
use super::streams::Sink;
use crate::container::exec;
use crate::ending::Ending;
use crate::protocol::{Refusal, RefusalKind, Reply, ServerFrame, Target};
use crate::spec::{ExecSpec, MAX_EXEC_OUTPUT};
use crate::state::{ExecResult, Status};
use crate::streams::{Process, Session};
use crate::sys;

/// The maximum number of running and queued execs on the host. Each uses up to four descriptors and some memory in the
/// supervisor. This is enough for a health check in each of 1000 containers.
const MAX_EXECS: usize = 4096;

/// An exec that waits for others to start.
pub(super) struct QueuedExec {
    pub(super) requester: Requester,
    /// The container's ID.
    pub(super) id: String,
    pub(super) exec: Box<ExecSpec>,
    pub(super) session: Option<Session>,
}

/// An exec that has been cloned.
pub(super) struct Exec {
    requester: Requester,
    /// The container's number.
    number: u64,
    helper: i32,
    /// The PID of the exec process, once the helper has created it.
    pid: Option<i32>,
    /// Whether the process must be killed, even if it is created later.
    killed: bool,
    /// How far the kill has come, and when its next step is due.
    ending: Option<(Ending, Instant)>,
    /// Present until the command is executed.
    start: Option<Start>,
    /// The session ID. Without a session, the process is killed when its client disconnects.
    session: Option<String>,
}

impl Exec {
    /// Begins to kill the process and its descendants. A process whose PID is not yet known dies with its helper, or is
    /// killed once it is reported.
    fn kill(&mut self) {
        self.killed = true;
        match self.pid {
            Some(_) if self.ending.is_some() => {}
            Some(pid) => self.step(Ending::of(pid), Instant::now()),
            None => {
                // SAFETY: takes no pointers. The helper is our child and has not been reaped, so its PID is its own.
                unsafe { libc::kill(self.helper, libc::SIGKILL) };
            }
        }
    }

    fn step(&mut self, mut ending: Ending, now: Instant) {
        self.ending = ending.step().map(|pause| (ending, now + pause));
    }
}

impl Server {
    pub(super) fn queue_exec(&mut self, queued: QueuedExec) {
        if self.execs.len() + self.exec_queue.len() >= MAX_EXECS {
            let text =
                format!("{MAX_EXECS} exec processes are running: wait for some of them to exit");
            let refusal = Refusal::new(RefusalKind::SetupFailed, text);
            return self.reply(queued.requester, Err(refusal));
        }
        // Sessions bypass the queue: with no timeout, a few stuck on a dead mount would delay all health checks.
        if queued.session.is_some() && !self.awaits_timed_freeze(&queued) {
            return self.begin_exec(queued);
        }
        self.exec_queue.push_back(queued);
    }

    pub(super) fn start_queued_execs(&mut self) {
        while self.exec_turns.wait(Instant::now()).is_zero() {
            let next = self.next_exec();
            let Some(queued) = next.and_then(|index| self.exec_queue.remove(index)) else {
                return;
            };
            self.begin_exec(queued);
        }
    }

    /// The position in the queue of the first exec that may start.
    pub(super) fn next_exec(&self) -> Option<usize> {
        self.exec_queue
            .iter()
            .position(|it| !self.awaits_timed_freeze(it))
    }

    fn awaits_timed_freeze(&self, queued: &QueuedExec) -> bool {
        let container = self.by_id.get(&queued.id);
        container.is_some_and(|number| self.is_in_timed_freeze(*number))
    }

    fn begin_exec(&mut self, queued: QueuedExec) {
        self.check_leases();
        match self.start_exec(&queued) {
            Ok(joined) => self.insert_exec(queued, joined),
            Err(refusal) => self.reply(queued.requester, Err(refusal)),
        }
    }

    /// Clones the exec and returns it with the container's number.
    fn start_exec(&self, queued: &QueuedExec) -> Result<(u64, LaunchedExec), Refusal> {
        let QueuedExec {
            id, exec, session, ..
        } = queued;
        let (number, container) = self.find(id)?;
        container.check_not_fenced()?;
        let running = container.state.status == Status::Running && !container.state.frozen;
        let Some(live) = container.live.as_ref().filter(|_| running) else {
            return Err(Refusal::not_running(id));
        };
        exec::validate(exec).map_err(|text| Refusal::new(RefusalKind::InvalidSpec, text))?;
        let joined = self
            .launcher
            .join(&live.plan, container.state.pid, exec, session.is_none());
        Ok((number, joined.map_err(|error| not_joined(id, &error))?))
    }

    fn insert_exec(&mut self, queued: QueuedExec, (container, joined): (u64, LaunchedExec)) {
        let number = self.number();
        if let Err(error) = self.poller.add(&joined.report, Token::ExecReport(number)) {
            // Out of memory for watches. The report is still read when the process exits.
            eprintln!("cannot watch an exec process: {error}");
        }
        let exec = Exec {
            requester: queued.requester,
            number: container,
            helper: joined.helper,
            pid: None,
            killed: false,
            ending: None,
            start: Some(Start::new(queued.requester, joined.report)),
            session: queued.session.as_ref().map(|session| session.id.clone()),
        };
        let sink = match queued.session {
            Some(session) => {
                self.sessions.begin(number, &queued.id, session);
                Sink::Missed(Default::default())
            }
            None => Sink::First {
                bytes: Vec::new(),
                max: queued.exec.max_output.min(MAX_EXEC_OUTPUT),
                truncated: false,
            },
        };
        let target = exec.session.clone().map(|id| Target {
            container: queued.id,
            process: Process::Session(id),
        });
        // Without a session, only the daemon gets the output, and waits for the gate itself.
        let marks = target.as_ref().and(self.gates.marks(container));
        self.open_streams(number, target, joined.ends, sink, marks);
        if exec.session.is_none() {
            self.exec_turns.take(number, Instant::now());
        }
        self.by_pid.insert(exec.helper, number);
        self.execs.insert(number, exec);
    }

    pub(super) fn read_exec_report(&mut self, number: u64) {
        let Some(exec) = self.execs.get_mut(&number) else {
            return;
        };
        let Some(start) = &mut exec.start else { return };
        if start.report_fd().is_none() {
            return;
        }
        let more = start.read(&mut self.scratch);
        if let (None, Some(pid)) = (exec.pid, start.pid()) {
            exec.pid = Some(pid);
            self.by_pid.insert(pid, number);
            if let Some(id) = &exec.session {
                self.sessions.set_pid(id, pid);
            }
            if exec.killed {
                exec.kill();
            }
        }
        if more == ReadAgain::Ended {
            self.exec_report_ended(number);
        }
    }

    fn exec_report_ended(&mut self, number: u64) {
        let Some(exec) = self.execs.get_mut(&number) else {
            return;
        };
        let Some(start) = &mut exec.start else { return };
        if let Some(fd) = start.report_fd() {
            self.poller.remove(fd);
        }
        start.end();
        // If the exec failed, the child exits on its own and is handled then.
        if let (Outcome::Executed(_), Some(pid)) = (start.outcome(), exec.pid) {
            exec.start = None;
            self.exec_turns.release(number);
            let requester = exec.requester;
            self.reply(requester, Ok(Reply::ExecStarted { pid }));
        }
    }

    /// Looks up an unknown child, which may be an exec process whose PID is in an unread report.
    pub(super) fn find_program(&mut self, pid: i32) -> Option<u64> {
        let starting = self.execs.iter().filter(|(_, exec)| exec.pid.is_none());
        let starting: Vec<u64> = starting.map(|(number, _)| *number).collect();
        for number in starting {
            self.read_exec_report(number);
        }
        self.by_pid.remove(&pid)
    }

    /// Whether an exec is starting in this container.
    pub(super) fn is_being_joined(&self, container: u64) -> bool {
        self.execs
            .values()
            .any(|exec| exec.number == container && exec.start.is_some())
    }

    pub(super) fn kill_starting_execs(&mut self, container: u64) {
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.number == container && exec.start.is_some())
            .for_each(Exec::kill);
    }

    /// Handles an exec's helper or process being reaped.
    pub(super) fn exec_child_ended(&mut self, number: u64, pid: i32, status: i32) {
        self.read_exec_report(number);
        let Some(exec) = self.execs.get(&number) else {
            return;
        };
        // The helper exits once it has created the process, whose exit is then awaited.
        if exec.pid.is_none_or(|program| program == pid) {
            self.exec_ended(number, status);
        }
    }

    fn exec_ended(&mut self, number: u64, status: i32) {
        let Some(exec) = self.execs.remove(&number) else {
            return;
        };
        let requester = exec.requester;
        if let Some(start) = exec.start {
            self.exec_turns.release(number);
            if let Some(fd) = start.report_fd() {
                self.poller.remove(fd);
            }
            let refusal = match start.outcome() {
                Outcome::Failed(refusal) => refusal,
                _ => {
                    let container = self.containers.get(&exec.number);
                    let fenced = container.and_then(|it| it.check_not_fenced().err());
                    fenced.unwrap_or_else(|| silent_failure(status, false))
                }
            };
            self.finish_streams(number);
            if let Some(id) = &exec.session {
                self.session_ended(id, refusal.exit_code);
            }
            return self.reply(requester, Err(refusal));
        }
        let exit_code = sys::exit_code(status);
        if let Some(id) = exec.session {
            self.let_streams_linger(number);
            return self.report_end(exec.number, End::Session { id, exit_code });
        }
        let (output, truncated) = match self.finish_streams(number) {
            Sink::First {
                bytes, truncated, ..
            } => (bytes, truncated),
            _ => (Vec::new(), false),
        };
        let result = ExecResult {
            exit_code,
            output,
            truncated,
        };
        let ended = ServerFrame::ExecEnded {
            exec: requester.seq,
            result,
        };
        self.send(requester.connection, &ended);
    }

    /// Kills an exec. Succeeds if it has already exited.
    pub(super) fn kill_exec(&mut self, connection: u64, seq: u64) -> Answer {
        let requester = Requester { connection, seq };
        if let Some(index) = self
            .exec_queue
            .iter()
            .position(|q| q.requester == requester)
        {
            self.exec_queue.remove(index);
            let text = "it was killed before it was executed";
            let refusal = Refusal::new(RefusalKind::SetupFailed, text);
            self.reply(requester, Err(refusal));
        }
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.requester == requester)
            .for_each(Exec::kill);
        Ok(Reply::Done)
    }

    /// Takes the steps of kills that are due, and returns the time until the next. Frozen processes reap nothing, so
    /// their kills wait for the thaw.
    pub(super) fn continue_kills(&mut self, now: Instant) -> Option<Duration> {
        let is_frozen = |number: u64| {
            let container = self.containers.get(&number);
            self.is_in_timed_freeze(number)
                || container.is_some_and(|it| it.state.frozen || it.is_fenced())
        };
        let execs = self.execs.iter();
        let open = execs.filter(|(_, exec)| exec.ending.is_some() && !is_frozen(exec.number));
        let open = Vec::from_iter(open.map(|(number, _)| *number));
        let pauses = open.into_iter().filter_map(|number| {
            let exec = self.execs.get_mut(&number)?;
            if let Some((ending, _)) = exec.ending.take_if(|(_, at)| *at <= now) {
                exec.step(ending, now);
            }
            Some(exec.ending.as_ref()?.1.saturating_duration_since(now))
        });
        pauses.min()
    }

    /// Kills the helpers of an exited container. They are outside its PID namespace, so they did not die with it.
    pub(super) fn end_helpers(&mut self, container: u64) {
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.number == container && exec.pid.is_none())
            .for_each(Exec::kill);
    }

    /// Kills the execs of a disconnected client. Sessions keep running.
    pub(super) fn leave_execs(&mut self, connection: u64) {
        self.exec_queue
            .retain(|queued| queued.requester.connection != connection);
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.requester.connection == connection && exec.session.is_none())
            .for_each(Exec::kill);
    }
}

/// Converts an exec error. The container may exit at any moment, and its namespaces can then no longer be entered.
fn not_joined(id: &str, error: &std::io::Error) -> Refusal {
    match error.raw_os_error() {
        Some(libc::ESRCH | libc::ENOENT) => Refusal::not_running(id),
        _ => {
            let text = format!("cannot enter container {id}: {error}");
            Refusal::new(RefusalKind::SetupFailed, text)
        }
    }
}
