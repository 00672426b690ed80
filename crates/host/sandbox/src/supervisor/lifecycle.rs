//! Starts containers and handles their exits.

use std::mem::offset_of;
use std::time::Instant;

use crate::cgroup::Group;
use crate::lease::{Fencing, boot_time};
use crate::logfile::LogWriter;
use crate::protocol::{Refusal, RefusalKind, Reply, ServerFrame, Target};
use crate::spec::{ContainerSpec, Namespace};
use crate::state::{ContainerState, Exit, Status};
use crate::streams::Process;
use crate::supervisor_dirs;
use crate::{sys, systemd};

use super::container::{Container, Live, Outcome, ReadAgain, Requester, Start, silent_failure};
use super::fencing;
use super::gating::End;
use super::poller::Token;
use super::server::{Queued, Server};
use super::streams::Sink;

/// Process id of the host's init.
const INIT: u32 = 1;
/// The number of attempts to remove an exited container's cgroup. The event loop paces them.
const REMOVAL_TRIES: u32 = 200;

impl Server {
    pub(super) fn start_queued(&mut self) {
        while self.start_turns.wait(Instant::now()).is_zero() {
            let Some(Queued { requester, spec }) = self.queue.pop_front() else {
                return;
            };
            if let Err(refusal) = self.start(requester, spec) {
                self.reply(requester, Err(refusal));
            }
        }
    }

    fn start(&mut self, requester: Requester, spec: Box<ContainerSpec>) -> Result<(), Refusal> {
        if self.absence.is_closing() {
            let text = "this host is shutting down: no more containers are started";
            return Err(Refusal::new(RefusalKind::SetupFailed, text));
        }
        if let Ok((number, earlier)) = self.find(&spec.id)
            && matches!(earlier.state.status, Status::Exited(_))
            && earlier.state.run < spec.run
        {
            self.forget(number);
        }
        if self.by_id.contains_key(&spec.id) {
            let text = format!("container {} already exists", spec.id);
            return Err(Refusal::new(RefusalKind::AlreadyExists, text));
        }
        let deadline = fencing::deadline(&spec);
        if deadline.is_some_and(|it| it <= boot_time()) {
            return Err(fencing::refused_start());
        }
        let mut plan = self
            .launcher
            .check(spec)
            .map_err(|text| Refusal::new(RefusalKind::InvalidSpec, text))?;
        let spec = &plan.spec;
        let failed = |text: String| Refusal::new(RefusalKind::SetupFailed, text);
        let log = LogWriter::open(&spec.log).map_err(|e| {
            failed(format!(
                "cannot open the log {}: {e}",
                spec.log.path().display()
            ))
        })?;
        let member = (self.join_gate(requester.connection, &mut plan))
            .map_err(|error| failed(format!("cannot put it behind its stack's gate: {error}")))?;
        let spec = &plan.spec;
        let mut state = ContainerState {
            id: spec.id.clone(),
            run: spec.run,
            frozen: false,
            pid: 0,
            start_time: 0,
            status: Status::Starting,
            started_at: 0,
            log_path: spec.log.path().to_owned(),
            cgroup: plan.group.name().to_owned(),
        };
        // Write the record before the clone, so that the cgroup is known if the supervisor dies.
        self.records
            .write(&state)
            .map_err(|error| failed(format!("cannot write the container's record: {error}")))?;
        // The launch replaces any leftover cgroup of an earlier run.
        self.removals.retain(|(group, _)| *group != plan.group);
        let launched = match self.launcher.launch(&plan) {
            Ok(launched) => launched,
            Err(text) => {
                let _ = self.records.remove(&state.id);
                return Err(failed(text));
            }
        };
        plan.shrink();
        state.pid = launched.pid;
        state.start_time = launched.start_time;
        let live = Live::new(Box::new(plan), Start::new(requester, launched.report));
        let number = self.number();
        let target = Target {
            container: state.id.clone(),
            process: Process::Run(state.run),
        };
        // Do not format entries that would be discarded.
        let sink = match state.log_path.as_os_str() == "/dev/null" {
            true => Sink::Nothing,
            false => Sink::Log(log, Default::default()),
        };
        self.gates.members.extend(member.map(|it| (number, it)));
        let marks = self.gates.marks(number);
        self.open_streams(number, Some(target), launched.ends, sink, marks);
        self.insert(number, state, Box::new(live));
        if deadline.is_some() {
            self.enforce_leases();
        }
        Ok(())
    }

    fn insert(&mut self, number: u64, state: ContainerState, live: Box<Live>) {
        if let Some(fd) = live.report_fd()
            && let Err(error) = self.poller.add(fd, Token::Report(number))
        {
            // Out of memory for watches. The report is still read when the container exits.
            eprintln!("cannot watch container {}: {error}", state.id);
        }
        self.start_turns.take(number, Instant::now());
        self.by_id.insert(state.id.clone(), number);
        self.by_pid.insert(state.pid, number);
        let live = Some(live);
        self.containers.insert(number, Container { state, live });
    }

    pub(super) fn read_report(&mut self, number: u64) {
        let start = self
            .containers
            .get_mut(&number)
            .and_then(|container| container.live.as_mut()?.start.as_mut());
        let Some(start) = start else { return };
        if start.read(&mut self.scratch) == ReadAgain::Ended {
            self.report_ended(number);
        }
    }

    /// Handles a complete report. If the command was not executed, returns the outcome; the child then exits on its
    /// own and is handled later.
    fn report_ended(&mut self, number: u64) -> Option<Outcome> {
        let container = self.containers.get_mut(&number)?;
        let live = container.live.as_mut()?;
        if let Some(fd) = live.report_fd() {
            self.poller.remove(fd);
        }
        let start = live.start.as_mut()?;
        start.end();
        let outcome = start.outcome();
        let Outcome::Executed(root) = outcome else {
            return Some(outcome);
        };
        live.plan.root = Some(root);
        let requester = start.requester;
        live.start = None;
        self.start_turns.release(number);
        let state = &mut container.state;
        state.status = Status::Running;
        state.started_at = sys::now();
        if let Err(error) = self.records.write(state) {
            eprintln!("the record of {} is out of date: {error}", state.id);
        }
        let started = Reply::Started {
            pid: state.pid,
            start_time: state.start_time,
            started_at: state.started_at,
        };
        self.reply(requester, Ok(started));
        None
    }

    pub(super) fn take_signals(&mut self) {
        let mut info = [0; size_of::<libc::signalfd_siginfo>()];
        let (mut sigterm_received, mut by_init) = (false, false);
        while let Ok(count) = rustix::io::read(&self.signals, &mut info) {
            if count < info.len() {
                break;
            }
            let number = |at: usize| {
                u32::from_ne_bytes([info[at], info[at + 1], info[at + 2], info[at + 3]])
            };
            let signal = number(offset_of!(libc::signalfd_siginfo, ssi_signo));
            if signal == libc::SIGTERM as u32 {
                sigterm_received = true;
                by_init |= number(offset_of!(libc::signalfd_siginfo, ssi_pid)) == INIT;
            }
        }
        self.reap();
        if sigterm_received {
            self.sigterm_received(by_init);
        }
    }

    /// Handles SIGTERM. An init sends it at shutdown. Other senders target the daemon, which has the same name.
    fn sigterm_received(&mut self, by_init: bool) {
        if supervisor_dirs::host_shuts_down(&self.dir) || (by_init && systemd::init_requests_stop())
        {
            return self.stop_everything();
        }
        let live = self.containers.values().filter(|c| c.live.is_some());
        let live = live.count();
        if live == 0 && self.queue.is_empty() {
            std::process::exit(0);
        }
        eprintln!(
            "SIGTERM is ignored while {live} containers are running and the host is not shutting down"
        );
    }

    /// Reaps all exited children, since one signal may cover several.
    fn reap(&mut self) {
        loop {
            let mut status = 0;
            // SAFETY: the pointer is valid for the call.
            let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
            if pid <= 0 {
                return;
            }
            // Unknown children are orphans of other processes, and are only reaped.
            let known = self.by_pid.remove(&pid);
            if let Some(number) = known.or_else(|| self.find_program(pid)) {
                match self.execs.contains_key(&number) {
                    true => self.exec_child_ended(number, pid, status),
                    false => self.ended(number, status),
                }
            } else {
                self.helper_ended(pid);
            }
        }
    }

    fn ended(&mut self, number: u64, status: i32) {
        self.read_report(number);
        let sink = self.finish_streams(number);
        self.end_helpers(number);
        let Some(container) = self.containers.get_mut(&number) else {
            return;
        };
        let Some(mut live) = container.live.take() else {
            return;
        };
        if let Some(fd) = live.report_fd() {
            self.poller.remove(fd);
        }
        if let Sink::Log(log, _) = sink
            && log.lost() > 0
        {
            let (id, lost) = (&container.state.id, log.lost());
            eprintln!("{lost} bytes of the log of container {id} could not be written");
        }
        self.entries = Vec::new();
        let group = Group::from_name(&container.state.cgroup);
        let oom_killed = group.oom_killed(&self.launcher.host.layout);
        // The other processes die with the first only if the container has its own PID namespace.
        if live.plan.spec.namespaces.pid != Namespace::Own
            && let Err(error) = group.kill(&self.launcher.host.layout)
        {
            eprintln!("processes of {} may be left: {error}", group.name());
        }
        container.state.frozen = false;
        let exit = Exit {
            run: container.state.run,
            exit_code: sys::exit_code(status),
            oom_killed,
            finished_at: sys::now(),
            error: live.stopped.unwrap_or_default().into(),
        };
        self.remove_group(group);
        match live.start.take() {
            None => self.report_end(number, End::Container(exit)),
            Some(start) => {
                self.start_turns.release(number);
                let refusal = match start.outcome() {
                    Outcome::Failed(refusal) => refusal,
                    _ if live.fencing != Fencing::default() => fencing::refused_start(),
                    _ => silent_failure(status, oom_killed),
                };
                self.forget(number);
                self.reply(start.requester, Err(refusal));
            }
        }
    }

    pub(super) fn exited(&mut self, number: u64, exit: Exit) {
        let Some(container) = self.containers.get_mut(&number) else {
            return;
        };
        container.state.status = Status::Exited(exit.clone());
        if let Err(error) = self.records.write(&container.state) {
            eprintln!(
                "the record of {} is out of date: {error}",
                container.state.id
            );
        }
        let id = container.state.id.clone();
        self.broadcast(&ServerFrame::Exited { id, exit });
    }

    fn remove_group(&mut self, group: Group) {
        if group.remove(&self.launcher.host.layout).is_err() {
            self.removals.push((group, 1));
        }
    }

    pub(super) fn retry_removals(&mut self) {
        let layout = &self.launcher.host.layout;
        self.removals.retain_mut(|(group, tries)| {
            *tries += 1;
            match group.remove(layout) {
                Ok(()) => false,
                Err(error) if *tries >= REMOVAL_TRIES => {
                    eprintln!("cannot remove the cgroup {}: {error}", group.name());
                    false
                }
                Err(_) => true,
            }
        });
    }
}
