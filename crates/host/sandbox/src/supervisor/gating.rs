//! The members of [gates](crate::gate). Each has a process for its packets, and its exits are reported only once they are
//! confirmed. Its streams wait by themselves.

use std::collections::HashMap;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use super::keeping::copy;
use super::launch::sockets;
use super::server::Server;
use crate::container::ContainerPlan;
use crate::gate::{COMMAND, MAX_MEMBERS, Marks, Ticket, poll_pause};
use crate::helper::{self, Helper};
use crate::spec::Network;
use crate::state::Exit;

/// How long a member's packets still pass after its exit is reported. The kernel may not have sent all of its last answer.
const LINGER: Duration = Duration::from_secs(1);
/// The exit code of a process that SIGKILL has ended.
const KILLED: i32 = 128 + libc::SIGKILL;
const GATE_FAILED: &str =
    "its gate process has ended, so it had no network: see the supervisor's log";

pub(super) struct Member {
    pub(super) marks: Rc<Marks>,
    index: usize,
    /// `None` once it has ended.
    process: Option<Helper>,
}

impl Drop for Member {
    fn drop(&mut self) {
        self.process = None;
        self.marks.remove_member(self.index);
    }
}

/// What the daemon is to learn.
pub(super) enum End {
    Container(Exit),
    Session { id: String, exit_code: i32 },
}

impl End {
    fn exit_code(&mut self) -> &mut i32 {
        match self {
            End::Container(Exit { exit_code, .. }) | End::Session { exit_code, .. } => exit_code,
        }
    }
}

struct Waiting {
    container: u64,
    end: End,
    marks: Rc<Marks>,
    ticket: Ticket,
    since: Instant,
}

#[derive(Default)]
pub(super) struct Gates {
    /// By the numbers of their containers.
    pub(super) members: HashMap<u64, Member>,
    waiting: Vec<Waiting>,
    lingering: Vec<(Instant, Member)>,
}

impl Gates {
    pub(super) fn marks(&self, container: u64) -> Option<Rc<Marks>> {
        Some(Rc::clone(&self.members.get(&container)?.marks))
    }

    pub(super) fn keeps_exits(&self) -> bool {
        !self.waiting.is_empty()
    }
}

impl Server {
    /// Starts the process for the packets of a container that is to be behind a gate.
    pub(super) fn join_gate(
        &self,
        connection: u64,
        plan: &mut ContainerPlan,
    ) -> io::Result<Option<Member>> {
        let spec = &plan.spec;
        let Some(gate) = &spec.gate else {
            return Ok(None);
        };
        let Network::Joined(namespace) = &spec.network else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let daemon = self.connections.get(&connection);
        let queue = copy(daemon.ok_or(io::ErrorKind::NotConnected)?.fd(), gate.queue)?;
        let marks = Rc::new(Marks::open(&gate.marks)?);
        let index = marks.add_member();
        let full = || io::Error::other(format!("a gate may have {MAX_MEMBERS} containers"));
        let mut member = Member {
            index: index.ok_or_else(full)?,
            marks,
            process: None,
        };
        let mut command = helper::command(COMMAND);
        command.args([&gate.marks, namespace]).stdin(queue);
        command.arg(member.index.to_string());
        let (receiver, sender) = sockets()?;
        command.stdout(receiver);
        member.process = Some(Helper::start(command)?);
        plan.gate = Some(sender);
        Ok(Some(member))
    }

    /// Kills the container whose gate process this was, if it was one.
    pub(super) fn helper_ended(&mut self, pid: i32) {
        let mut members = self.gates.members.iter_mut();
        let found = members
            .find_map(|(number, it)| it.process.take_if(|it| it.pid == pid).and(Some(*number)));
        if let Some(container) = found.and_then(|number| self.containers.get_mut(&number)) {
            if let Some(live) = &mut container.live {
                live.stopped = Some(GATE_FAILED);
            }
            let id = container.state.id.clone();
            if let Err(refusal) = self.kill_all(&id) {
                eprintln!("{}", refusal.message);
            }
        }
    }

    /// Reports an end once the writes before it are confirmed. SIGKILL tells nothing about those.
    pub(super) fn report_end(&mut self, container: u64, mut end: End) {
        let marks = self.gates.marks(container);
        let ticket = marks.as_ref().map(|it| it.ticket()).unwrap_or_default();
        match marks.filter(|_| !ticket.is_empty() && *end.exit_code() != KILLED) {
            Some(marks) => {
                marks.urges().notify();
                self.gates.waiting.push(Waiting {
                    container,
                    end,
                    marks,
                    ticket,
                    since: Instant::now(),
                });
            }
            None => self.pass_end(container, end),
        }
    }

    fn pass_end(&mut self, container: u64, end: End) {
        match end {
            End::Session { id, exit_code } => self.session_ended(&id, exit_code),
            End::Container(exit) => {
                self.kill_waiting_ends(container);
                let member = self.gates.members.remove(&container);
                let until = Instant::now() + LINGER;
                self.gates.lingering.extend(member.map(|it| (until, it)));
                self.exited(container, exit);
            }
        }
    }

    /// Reports the ends of a container that still wait, as those of killed processes.
    pub(super) fn kill_waiting_ends(&mut self, container: u64) {
        let killed = self
            .gates
            .waiting
            .extract_if(.., |it| it.container == container);
        for mut waiting in Vec::from_iter(killed) {
            if !waiting.marks.is_confirmed(&waiting.ticket) {
                *waiting.end.exit_code() = KILLED;
            }
            self.pass_end(container, waiting.end);
        }
    }

    /// Reports the ends that are confirmed, and returns the time until the next look.
    pub(super) fn check_gates(&mut self, now: Instant) -> Option<Duration> {
        let is_due = |it: &Waiting| it.marks.is_confirmed(&it.ticket) || it.marks.has_ended();
        while let Some(at) = self.gates.waiting.iter().position(is_due) {
            let mut waiting = self.gates.waiting.remove(at);
            if !waiting.marks.is_confirmed(&waiting.ticket) {
                *waiting.end.exit_code() = KILLED;
            }
            // Whoever learns of an exit expects to find the whole log.
            self.pump_streams();
            self.pass_end(waiting.container, waiting.end);
        }
        self.gates.lingering.retain(|(until, _)| *until > now);
        let waiting = self
            .gates
            .waiting
            .last()
            .map(|it| poll_pause(now - it.since));
        let lingering = self.gates.lingering.first().map(|it| it.0 - now);
        waiting.into_iter().chain(lingering).min()
    }
}
