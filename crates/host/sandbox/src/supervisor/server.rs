//! The event loop and its clients. Container handling is in `lifecycle`.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::event::epoll::EventFlags;

use super::absence::Absence;
use super::attaching::AllStreams;
use super::connection::Connection;
use super::container::{Container, Requester};
use super::exec::{Exec, QueuedExec};
use super::fencing::LeaseTimer;
use super::gating::Gates;
use super::idle::{Idle, Verdict};
use super::keeping::{AcceptMode, Kept};
use super::launch::Launcher;
use super::poller::{self, Poller, Token};
use super::sessions::Sessions;
use super::startup::StartupError;
use super::timed_freeze::TimedFreeze;
use super::turns::SetupSlots;
use crate::cgroup::Group;
use crate::identity::FileIdentity;
use crate::protocol::{
    FEATURE_LEVEL, NEWEST_PROTOCOL, OLDEST_PROTOCOL, Refusal, RefusalKind, Reply, Request,
    RequestFrame, ServerFrame,
};
use crate::record::Records;
use crate::spec::ContainerSpec;
use crate::state::{ContainerState, Status};
use crate::sys;

/// The size of one read from a container or client: the capacity of a pipe.
const SCRATCH: usize = crate::streams::MAX_CHUNK;
/// The pause between attempts to remove an exited container's cgroup, which the kernel may hold for a few milliseconds.
const REMOVAL_PAUSE: Duration = Duration::from_millis(25);

/// A start that waits for others to finish.
pub(super) struct Queued {
    pub(super) requester: Requester,
    pub(super) spec: Box<ContainerSpec>,
}

/// The supervisor.
pub(super) struct Server {
    pub(super) poller: Poller,
    listener: UnixListener,
    pub(super) signals: OwnedFd,
    /// Held for the supervisor's lifetime.
    _lock: File,
    pub(super) records: Records,
    /// The directory of its socket and records.
    pub(super) dir: PathBuf,
    pub(super) launcher: Launcher,
    pub(super) connections: HashMap<u64, Connection>,
    pub(super) containers: HashMap<u64, Container>,
    pub(super) by_id: HashMap<String, u64>,
    pub(super) by_pid: HashMap<i32, u64>,
    pub(super) queue: VecDeque<Queued>,
    pub(super) start_turns: SetupSlots,
    /// The running execs. Those that wait are in `exec_queue`.
    pub(super) execs: HashMap<u64, Exec>,
    pub(super) exec_queue: VecDeque<QueuedExec>,
    pub(super) exec_turns: SetupSlots,
    pub(super) sessions: Sessions,
    pub(super) streams: AllStreams,
    /// The cgroups that could not be removed yet, with the number of attempts.
    pub(super) removals: Vec<(Group, u32)>,
    pub(super) absence: Absence,
    pub(super) gates: Gates,
    pub(super) timed_freezes: Vec<TimedFreeze>,
    pub(super) lease_timer: LeaseTimer,
    idle: Idle,
    pub(super) kept: Kept,
    /// It runs only while no daemon is connected.
    pub(super) resolver: Option<crate::helper::Helper>,
    /// This process's executable.
    program: Option<FileIdentity>,
    /// The counter that numbers connections and containers.
    next_number: u64,
    pub(super) scratch: Vec<u8>,
    pub(super) entries: Vec<u8>,
}

pub(super) type Answer = Result<Reply, Refusal>;

impl Server {
    /// `ended` holds the exited containers of an earlier supervisor.
    pub(super) fn new(
        dir: PathBuf,
        listener: UnixListener,
        lock: File,
        records: Records,
        launcher: Launcher,
        ended: Vec<ContainerState>,
        idle: Idle,
    ) -> io::Result<Server> {
        let poller = Poller::new()?;
        let signals = poller::signals()?;
        poller.add(&listener, Token::Listener)?;
        poller.add(&signals, Token::Signals)?;
        let cpus = std::thread::available_parallelism().map_or(1, |n| n.get());
        let mut server = Server {
            lease_timer: LeaseTimer::new(&poller)?,
            poller,
            listener,
            signals,
            _lock: lock,
            records,
            dir,
            launcher,
            connections: HashMap::new(),
            containers: HashMap::new(),
            by_id: HashMap::new(),
            by_pid: HashMap::new(),
            queue: VecDeque::new(),
            start_turns: SetupSlots::for_cpus(cpus),
            execs: HashMap::new(),
            exec_queue: VecDeque::new(),
            exec_turns: SetupSlots::for_cpus(cpus),
            sessions: Sessions::default(),
            streams: AllStreams::default(),
            removals: Vec::new(),
            absence: Absence::default(),
            gates: Gates::default(),
            timed_freezes: Vec::new(),
            idle,
            kept: Kept::new(),
            resolver: None,
            program: FileIdentity::of(Path::new("/proc/self/exe")).ok(),
            next_number: 0,
            scratch: vec![0; SCRATCH],
            entries: Vec::new(),
        };
        for state in ended {
            let number = server.number();
            server.by_id.insert(state.id.clone(), number);
            server
                .containers
                .insert(number, Container { state, live: None });
        }
        Ok(server)
    }

    /// Runs the event loop. Exits the process when it is no longer needed, and returns only if epoll fails.
    pub(super) fn run(mut self) -> StartupError {
        let mut ready = Vec::new();
        loop {
            self.check_leases();
            let removal = (!self.removals.is_empty()).then_some(REMOVAL_PAUSE);
            let now = Instant::now();
            let pauses = [
                // These two may end timed freezes, for which execs wait.
                self.check_timed_freezes(now),
                self.check_absence(),
                self.continue_kills(now),
                self.check_gates(now),
                (!self.queue.is_empty()).then(|| self.start_turns.wait(now)),
                self.next_exec().map(|_| self.exec_turns.wait(now)),
                self.idle_pause(),
                self.streams.pause(),
                removal,
            ];
            let timeout = pauses.into_iter().flatten().min();
            if let Err(source) = self.poller.wait(&mut ready, timeout) {
                let doing = "cannot wait for events".to_owned();
                return StartupError::Io { doing, source };
            }
            for (token, flags) in &ready {
                self.dispatch(*token, *flags);
            }
            self.pump_streams();
            self.retry_removals();
            self.start_queued();
            self.start_queued_execs();
        }
    }

    /// Exits the process if it is abandoned. Otherwise returns the time until the next check.
    fn idle_pause(&mut self) -> Option<Duration> {
        let runs = |container: &Container| container.live.is_some();
        let needed = !self.connections.is_empty()
            || !self.queue.is_empty()
            || self.gates.keeps_exits()
            || self.containers.values().any(runs);
        match self.idle.judge(needed, Instant::now()) {
            Verdict::Stay => None,
            Verdict::Look(pause) => Some(pause),
            Verdict::End(reason) => {
                eprintln!("no containers are running and {reason}: the supervisor is exiting");
                std::process::exit(0)
            }
        }
    }

    pub(super) fn number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number
    }

    fn dispatch(&mut self, token: Token, flags: EventFlags) {
        self.check_leases();
        match token {
            Token::LeaseTimer => {}
            Token::Listener => self.accept(),
            Token::Signals => self.take_signals(),
            Token::Connection(number) => self.serve(number, flags),
            Token::Output(number, name) => self.streams.has_output(number, name),
            Token::Streams(number) => self.streams.wake(number),
            Token::EarlyClient(number) => self.early_client_left(number),
            Token::Report(number) => self.read_report(number),
            Token::ExecReport(number) => self.read_exec_report(number),
            Token::Caller(number) => self.answer_callers(number),
        }
    }

    fn accept(&mut self) {
        let Ok((stream, _)) = self.listener.accept() else {
            return;
        };
        let number = self.number();
        let added = Connection::new(stream).and_then(|connection| {
            self.poller
                .add(connection.fd(), Token::Connection(number))?;
            Ok(connection)
        });
        match added {
            Ok(connection) => self.connections.insert(number, connection),
            Err(error) => return eprintln!("a client cannot be served: {error}"),
        };
        self.resolver = None;
        self.send(
            number,
            &ServerFrame::Hello {
                protocol: OLDEST_PROTOCOL,
                newest: Some(NEWEST_PROTOCOL),
                program: self.program,
                pid: std::process::id() as i32,
                level: FEATURE_LEVEL,
            },
        );
        for exited in self.exits() {
            self.send(number, &exited);
        }
        let fenced = self
            .containers
            .values()
            .filter_map(Container::fencing_report);
        for report in Vec::from_iter(fenced) {
            self.send(number, &report);
        }
    }

    fn exits(&self) -> Vec<ServerFrame> {
        let states = self.containers.values().map(|container| &container.state);
        states
            .filter_map(|state| match &state.status {
                Status::Exited(exit) => Some(ServerFrame::Exited {
                    id: state.id.clone(),
                    exit: exit.clone(),
                }),
                _ => None,
            })
            .collect()
    }

    fn serve(&mut self, number: u64, flags: EventFlags) {
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        if flags.contains(EventFlags::OUT) {
            let flushed = connection.flush();
            if !self.after_output(number, flushed) {
                return;
            }
        }
        if !flags.intersects(EventFlags::IN | EventFlags::HUP | EventFlags::ERR) {
            return;
        }
        let Some(connection) = self.connections.get_mut(&number) else {
            return;
        };
        match connection.read(&mut self.scratch) {
            Ok(requests) => {
                for request in requests {
                    self.request(number, request);
                }
            }
            Err(error) => {
                if error.kind() != io::ErrorKind::UnexpectedEof {
                    eprintln!("disconnecting a client: {error}");
                }
                self.disconnect(number);
            }
        }
    }

    /// Removes a client and cancels its queued starts, because it could not learn that they happened.
    fn disconnect(&mut self, number: u64) {
        if let Some(connection) = self.connections.remove(&number) {
            self.poller.remove(connection.fd());
        }
        self.queue
            .retain(|queued| queued.requester.connection != number);
        self.leave_execs(number);
        self.leave_timed_freezes(number);
        self.answer_waiting_callers();
        self.start_resolver();
    }

    pub(super) fn send(&mut self, number: u64, message: &ServerFrame) {
        if let Some(connection) = self.connections.get_mut(&number) {
            let sent = connection.send(message);
            self.after_output(number, sent);
        }
    }

    /// Returns whether the connection is still open.
    fn after_output(&mut self, number: u64, result: io::Result<()>) -> bool {
        let Some(connection) = self.connections.get_mut(&number) else {
            return false;
        };
        let wants = connection.has_output();
        let result = result.and_then(|()| {
            if wants != connection.waits_for_output {
                connection.waits_for_output = wants;
                let token = Token::Connection(number);
                self.poller.wait_for_output(connection.fd(), token, wants)?;
            }
            Ok(())
        });
        if let Err(error) = result {
            eprintln!("disconnecting a client: {error}");
            self.disconnect(number);
            return false;
        }
        true
    }

    pub(super) fn broadcast(&mut self, message: &ServerFrame) {
        let numbers: Vec<u64> = self.connections.keys().copied().collect();
        for number in numbers {
            self.send(number, message);
        }
    }

    pub(super) fn reply(&mut self, requester: Requester, result: Answer) {
        let seq = requester.seq;
        self.send(requester.connection, &ServerFrame::Reply { seq, result });
    }

    fn request(&mut self, connection: u64, frame: RequestFrame) {
        let requester = Requester {
            connection,
            seq: frame.seq,
        };
        let result = match frame.request {
            Request::Start(spec) => {
                self.queue.push_back(Queued { requester, spec });
                return;
            }
            Request::List => Ok(Reply::Containers(
                self.containers.values().map(|c| c.state.clone()).collect(),
            )),
            Request::Signal { id, signal } => self.signal(&id, signal),
            Request::KillAll { id } => self.kill_all(&id),
            Request::Acknowledge { id, run } => self.acknowledge(&id, run),
            Request::Freeze { id } => self.set_frozen(&id, true),
            Request::Thaw { id } => self.set_frozen(&id, false),
            Request::Hold {
                hold,
                ids,
                limit_ms,
            } => self.begin_timed_freeze((connection, hold), &ids, Duration::from_millis(limit_ms)),
            Request::Release { hold } => self.release_timed_freeze((connection, hold)),
            Request::Lease(lease) => self.set_lease(&lease),
            Request::Revoke { name } => self.revoke_lease(&name),
            Request::Shutdown => self.shutdown(requester),
            Request::Exec { id, exec, session } => {
                return self.queue_exec(QueuedExec {
                    requester,
                    id,
                    exec,
                    session,
                });
            }
            Request::Sessions => Ok(Reply::Sessions(self.sessions.list())),
            Request::AwaitSession { id } => return self.await_session(requester, &id),
            Request::Attach {
                target,
                descriptor,
                wanted,
            } => self.attach(connection, target, descriptor, wanted),
            Request::Resize { target, size } => self.resize(&target, size),
            Request::KillExec { exec } => self.kill_exec(connection, exec),
            Request::Greet {
                protocol,
                absence_limit_ms,
            } => self.handle_hello(protocol, Duration::from_millis(absence_limit_ms)),
            Request::Keep {
                name,
                descriptor,
                answered,
            } => {
                let answering = if answered {
                    AcceptMode::Always
                } else {
                    AcceptMode::Never
                };
                self.keep(connection, name, descriptor, answering)
            }
            Request::KeepListener { name, descriptor } => {
                self.keep(connection, name, descriptor, AcceptMode::WithoutDaemon)
            }
            Request::Kept => self.list_kept(),
            Request::Forget { name } => {
                self.release(&name);
                Ok(Reply::Done)
            }
            Request::Leave => {
                self.daemon_leaves(connection);
                Ok(Reply::Done)
            }
            Request::StopAll => {
                self.stop_everything();
                Ok(Reply::Done)
            }
            Request::Watch(_) => Ok(Reply::Done),
        };
        self.reply(requester, result);
    }

    pub(super) fn find(&self, id: &str) -> Result<(u64, &Container), Refusal> {
        let known = self.by_id.get(id).copied();
        known
            .and_then(|number| Some((number, self.containers.get(&number)?)))
            .ok_or_else(|| {
                Refusal::new(
                    RefusalKind::NoSuchContainer,
                    format!("No such container: {id}"),
                )
            })
    }

    fn handle_hello(&mut self, protocol: u32, absence_limit: Duration) -> Answer {
        if !(OLDEST_PROTOCOL..=NEWEST_PROTOCOL).contains(&protocol) {
            let text =
                format!("protocol {protocol} is not one of {OLDEST_PROTOCOL} to {NEWEST_PROTOCOL}");
            return Err(Refusal::new(RefusalKind::Conflict, text));
        }
        self.set_absence_limit(absence_limit);
        Ok(Reply::Done)
    }

    fn signal(&mut self, id: &str, signal: i32) -> Answer {
        let (_, container) = self.find(id)?;
        let stop_signal = container.live.as_ref().map(|it| it.plan.spec.stop.signal);
        match container.is_fenced() && (signal == libc::SIGKILL || Some(signal) == stop_signal) {
            true => self.kill_all(id),
            false => self.signal_init(id, signal),
        }
    }

    fn signal_init(&mut self, id: &str, signal: i32) -> Answer {
        let (number, container) = self.find(id)?;
        if signal == libc::SIGKILL && container.live.is_none() {
            self.kill_waiting_ends(number);
        }
        let Some(container) = self.containers.get_mut(&number) else {
            return Ok(Reply::Done);
        };
        let Some(live) = &mut container.live else {
            return Ok(Reply::Done);
        };
        let ends = [live.plan.spec.stop.signal, libc::SIGKILL].contains(&signal);
        if signal == live.plan.spec.stop.signal {
            if live.stopped.is_some() && signal != libc::SIGKILL {
                // The stop signal was already sent, and many programs treat a second one as "exit immediately".
                return Ok(Reply::Done);
            }
            live.stop_signal_sent = true;
        }
        // SAFETY: takes no pointers. The process is our child and not reaped yet, so the pid is its own.
        let sent = sys::check(unsafe { libc::kill(container.state.pid, signal) });
        if ends {
            container.thaw_for_stop(&self.launcher.host.layout);
            self.interrupt_timed_freezes(number);
        }
        match sent {
            Ok(_) => Ok(Reply::Done),
            Err(error) => Err(Refusal::new(
                RefusalKind::Conflict,
                format!("cannot send signal {signal} to container {id}: {error}"),
            )),
        }
    }

    pub(super) fn kill_all(&mut self, id: &str) -> Answer {
        let index = self.queue.iter().position(|queued| queued.spec.id == id);
        if let Some(queued) = index.and_then(|index| self.queue.remove(index)) {
            let text = "the container was killed before its setup began";
            self.reply(
                queued.requester,
                Err(Refusal::new(RefusalKind::SetupFailed, text)),
            );
        }
        let (_, container) = self.find(id)?;
        let runs = container.live.is_some();
        let killed = Group::from_name(&container.state.cgroup).kill(&self.launcher.host.layout);
        // Killing the init also kills all other processes in its PID namespace.
        let result = self.signal_init(id, libc::SIGKILL);
        match killed {
            Err(error) if runs && result.is_err() => {
                Err(Refusal::new(RefusalKind::Conflict, error.to_string()))
            }
            _ => result,
        }
    }

    fn acknowledge(&mut self, id: &str, run: u64) -> Answer {
        let Ok((number, container)) = self.find(id) else {
            return Ok(Reply::Done);
        };
        if container.state.run > run {
            return Ok(Reply::Done);
        }
        if !matches!(container.state.status, Status::Exited(_)) {
            let text = format!("container {id} has not exited");
            return Err(Refusal::new(RefusalKind::Conflict, text));
        }
        self.forget(number);
        Ok(Reply::Done)
    }

    pub(super) fn forget(&mut self, number: u64) {
        self.gates.members.remove(&number);
        if let Some(container) = self.containers.remove(&number) {
            self.by_id.remove(&container.state.id);
            if let Err(error) = self.records.remove(&container.state.id) {
                eprintln!(
                    "cannot remove the record of {}: {error}",
                    container.state.id
                );
            }
        }
    }

    fn shutdown(&mut self, requester: Requester) -> Answer {
        let live = self
            .containers
            .values()
            .filter(|c| !matches!(c.state.status, Status::Exited(_)))
            .count();
        if live > 0 || !self.queue.is_empty() {
            let text = format!("{live} containers are running: stop them first");
            return Err(Refusal::new(RefusalKind::Conflict, text));
        }
        self.reply(requester, Ok(Reply::Done));
        std::process::exit(0)
    }
}
