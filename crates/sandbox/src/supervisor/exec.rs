//! Programs that join a container which runs: starting them, and their end.

use std::time::Instant;

use super::container::{Asker, More, Outcome, Start, silent_failure};
use super::launch::Joined;
use super::poller::Token;
use super::server::{Answer, Server};
use super::streams::Sink;
use crate::container::exec;
use crate::protocol::{Refusal, RefusalKind, Reply, ServerFrame, Target};
use crate::spec::{ExecSpec, MAX_EXEC_OUTPUT};
use crate::state::{ExecResult, Status};
use crate::streams::{Process, Session};
use crate::sys;

/// Programs at once, on the whole host, that run or wait: each takes up to four descriptors and some memory
/// here. A health check of each of 1000 containers fits.
const MAX_EXECS: usize = 4096;

/// One that waits for others to be executed.
pub(super) struct QueuedExec {
    pub(super) asker: Asker,
    /// The container's.
    pub(super) id: String,
    pub(super) exec: Box<ExecSpec>,
    pub(super) session: Option<Session>,
}

/// One that was cloned.
pub(super) struct Exec {
    asker: Asker,
    /// The container's.
    number: u64,
    helper: i32,
    /// The program's, once the helper has made it.
    pid: Option<i32>,
    /// It shall not live, whenever it is born.
    killed: bool,
    /// Until it is executed.
    start: Option<Start>,
    /// Id of its session; without one it ends when its asker goes.
    session: Option<String>,
}

impl Exec {
    /// With its process group, to which what it started belongs by default. A program that is not known
    /// yet dies with its helper, or when it becomes known.
    fn kill(&mut self) {
        self.killed = true;
        // SAFETY: takes no pointers. The processes are our children and not reaped yet, so the pids and,
        // once the program has made its session, the group are their own.
        unsafe {
            match self.pid {
                Some(pid) => {
                    libc::kill(-pid, libc::SIGKILL);
                    libc::kill(pid, libc::SIGKILL);
                }
                None => {
                    libc::kill(self.helper, libc::SIGKILL);
                }
            }
        }
    }
}

impl Server {
    pub(super) fn queue_exec(&mut self, queued: QueuedExec) {
        if self.execs.len() + self.exec_queue.len() >= MAX_EXECS {
            let text = format!("{MAX_EXECS} programs run in containers: wait for some of them");
            let refusal = Refusal::new(RefusalKind::SetupFailed, text);
            return self.reply(queued.asker, Err(refusal));
        }
        // Sessions take no turns: nothing limits their time, and some that hang on a dead mount would hold up every health check.
        if queued.session.is_some() {
            return self.begin_exec(queued);
        }
        self.exec_queue.push_back(queued);
    }

    pub(super) fn start_queued_execs(&mut self) {
        while self.exec_turns.wait(Instant::now()).is_zero() {
            let Some(queued) = self.exec_queue.pop_front() else {
                return;
            };
            self.begin_exec(queued);
        }
    }

    fn begin_exec(&mut self, queued: QueuedExec) {
        match self.start_exec(&queued) {
            Ok(joined) => self.insert_exec(queued, joined),
            Err(refusal) => self.reply(queued.asker, Err(refusal)),
        }
    }

    /// With the container's number.
    fn start_exec(&self, queued: &QueuedExec) -> Result<(u64, Joined), Refusal> {
        let QueuedExec {
            id, exec, session, ..
        } = queued;
        let (number, container) = self.find(id)?;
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

    fn insert_exec(&mut self, queued: QueuedExec, (container, joined): (u64, Joined)) {
        let number = self.number();
        if let Err(error) = self.poller.add(&joined.report, Token::ExecReport(number)) {
            // Out of memory for watches: it is still read when it ends.
            eprintln!("cannot watch a program in a container: {error}");
        }
        let exec = Exec {
            asker: queued.asker,
            number: container,
            helper: joined.helper,
            pid: None,
            killed: false,
            start: Some(Start::new(queued.asker, joined.report)),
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
        self.open_streams(number, target, joined.ends, sink);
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
                self.sessions.born(id, pid);
            }
            if exec.killed {
                exec.kill();
            }
        }
        if more == More::Ended {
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
        // When there is no program, the child ends by itself, which is awaited.
        if let (Outcome::Executed(_), Some(pid)) = (start.outcome(), exec.pid) {
            exec.start = None;
            self.exec_turns.give_back(number);
            let asker = exec.asker;
            self.reply(asker, Ok(Reply::ExecStarted { pid }));
        }
    }

    /// A child that is not known: it may be a program of which a report tells.
    pub(super) fn find_program(&mut self, pid: i32) -> Option<u64> {
        let starting = self.execs.iter().filter(|(_, exec)| exec.pid.is_none());
        let starting: Vec<u64> = starting.map(|(number, _)| *number).collect();
        for number in starting {
            self.read_exec_report(number);
        }
        self.by_pid.remove(&pid)
    }

    /// Whether a program is on its way into this container.
    pub(super) fn is_being_joined(&self, container: u64) -> bool {
        self.execs
            .values()
            .any(|exec| exec.number == container && exec.start.is_some())
    }

    /// Its helper or its program was reaped.
    pub(super) fn exec_child_ended(&mut self, number: u64, pid: i32, status: i32) {
        self.read_exec_report(number);
        let Some(exec) = self.execs.get(&number) else {
            return;
        };
        // The helper ends when there is a program, which is awaited then.
        if exec.pid.is_none_or(|program| program == pid) {
            self.exec_ended(number, status);
        }
    }

    fn exec_ended(&mut self, number: u64, status: i32) {
        let Some(exec) = self.execs.remove(&number) else {
            return;
        };
        let asker = exec.asker;
        if let Some(start) = exec.start {
            self.exec_turns.give_back(number);
            if let Some(fd) = start.report_fd() {
                self.poller.remove(fd);
            }
            let refusal = match start.outcome() {
                Outcome::Failed(refusal) => refusal,
                _ => silent_failure(status, false),
            };
            self.finish_streams(number);
            if let Some(id) = &exec.session {
                self.session_ended(id, refusal.exit_code);
            }
            return self.reply(asker, Err(refusal));
        }
        let exit_code = sys::exit_code(status);
        if let Some(id) = &exec.session {
            self.let_streams_linger(number);
            return self.session_ended(id, exit_code);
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
            exec: asker.seq,
            result,
        };
        self.send(asker.connection, &ended);
    }

    /// One that ended already is no error.
    pub(super) fn kill_exec(&mut self, connection: u64, seq: u64) -> Answer {
        let asker = Asker { connection, seq };
        if let Some(place) = self.exec_queue.iter().position(|q| q.asker == asker) {
            self.exec_queue.remove(place);
            let text = "it was killed before it was executed";
            let refusal = Refusal::new(RefusalKind::SetupFailed, text);
            self.reply(asker, Err(refusal));
        }
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.asker == asker)
            .for_each(Exec::kill);
        Ok(Reply::Done)
    }

    /// A container has ended, and all programs in its PID namespace: helpers are outside of it.
    pub(super) fn end_helpers(&mut self, container: u64) {
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.number == container && exec.pid.is_none())
            .for_each(Exec::kill);
    }

    /// A client is gone: nobody waits for its programs. Sessions go on.
    pub(super) fn leave_execs(&mut self, connection: u64) {
        self.exec_queue
            .retain(|queued| queued.asker.connection != connection);
        let execs = self.execs.values_mut();
        execs
            .filter(|exec| exec.asker.connection == connection && exec.session.is_none())
            .for_each(Exec::kill);
    }
}

/// The container may end at any moment: then its namespaces take nobody any more.
fn not_joined(id: &str, error: &std::io::Error) -> Refusal {
    match error.raw_os_error() {
        Some(libc::ESRCH | libc::ENOENT) => Refusal::not_running(id),
        _ => {
            let text = format!("cannot enter container {id}: {error}");
            Refusal::new(RefusalKind::SetupFailed, text)
        }
    }
}
