//! Node liveness, derived from sessions and host probes, never from the log.
//!
//! A silent host is down, and its tasks are rescheduled within seconds. A live host whose daemon is gone keeps its
//! tasks until it stops them itself, after the absence limit that the node reported; only then are they replaced. This
//! is recorded in the node's status, so a leader change does not restart the wait.

use super::agenda::{Agenda, Timed};
use super::io::{Limits, ProbeKind, SessionId};
use super::{Leader, Output, Step};
use hosts::Hosts;
use model::node::Away;
use model::{
    Change, Node, NodeDescription, NodeId, NodeState, NodeStatus, Proposal, Task, Timestamp,
};
use slow::SilenceHistory;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event, Store};
use timing::{NEARLY_QUIET, QUIET, quiet, stretch};

mod hosts;
mod slow;
mod timing;

pub use timing::{HEARTBEAT_PERIOD, PROMPT_SESSIONS, TIME_PER_SESSION, heartbeat_period};
pub(crate) use timing::{silence, turns};

/// The number of retries for a presence port that does not respond when a session starts. Then it counts as firewalled.
const PRESENCE_RETRIES: u32 = 4;
/// The stop grace period of a task that sets none, as in Docker.
const DEFAULT_STOP_GRACE: Duration = Duration::from_secs(10);

/// The information that a node provides when its session starts.
pub(super) struct NodeHello {
    pub(super) description: NodeDescription,
    /// The address that the node connected from.
    pub(super) addr: String,
    pub(super) absence_limit: Option<Duration>,
    pub(super) presence_port: Option<u16>,
}

/// The presence port that a node reported.
struct Presence {
    port: u16,
    /// Whether this manager has reached the port.
    reached: bool,
    /// Probes that may still be sent if one fails.
    retries: u32,
}

/// Tracks when each node will count as down unless a message arrives from it.
#[derive(Default)]
pub(super) struct Liveness {
    deadlines: Agenda<NodeId, Deadline>,
    hosts: Hosts,
    /// The nodes that announced a shutdown and still have a session.
    leaving: BTreeMap<NodeId, Away>,
    /// The presence ports of connected nodes that are not yet recorded in the node's status.
    presences: BTreeMap<NodeId, Presence>,
    /// The nodes that have been silent for [`QUIET`].
    quiet: BTreeSet<NodeId>,
    verdicts: SilenceHistory,
}

struct Deadline {
    at: Timestamp,
    /// When the node counts as quiet, or `None` if that would have no effect.
    quiet_at: Option<Timestamp>,
    cause: Cause,
    /// When the wait started.
    since: Timestamp,
    /// A probe response after this time means that the node is slow, not down. `None` if probes cannot show that.
    asked_from: Option<Timestamp>,
    /// Whether the deadline was already postponed because this leader ran late.
    is_postponed: bool,
}

impl Timed for Deadline {
    fn due(&self) -> Option<Timestamp> {
        Some(self.quiet_at.map_or(self.at, |quiet| quiet.min(self.at)))
    }
}

/// The reason a node is marked down when its deadline expires.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// No message arrived on its session.
    Silence,
    /// It was connected to the previous leader, and has not found the new one.
    NewLeader,
    /// It was not connected to the previous leader either.
    Unseen,
    /// Its session was closed or reset.
    Away,
    /// It fell silent together with most other nodes, and was given more time.
    MassLoss,
}

impl Cause {
    fn message(self) -> &'static str {
        match self {
            Cause::Silence => "heartbeat failure",
            Cause::NewLeader | Cause::Unseen => "heartbeat failure after a change of leader",
            Cause::Away => "the daemon did not come back",
            Cause::MassLoss => "heartbeat failure, with most of the nodes",
        }
    }
}

/// The status message of a node whose host fell silent after its daemon exited.
const HOST_SILENT: &str = "nothing on its host answers any more, after its daemon had ended";
/// The status message of a node that stopped its tasks and shut down.
const SHUT_DOWN: &str = "the node has stopped its tasks and gone";
/// The status message of a node during a mass loss.
const MASS_LOSS: &str = "silent with most of the nodes: its tasks stay for now, since the fault may lie between them and this manager";

/// The tasks of a node that are running or may still start.
fn live_tasks<'a>(view: &'a Store, node: &'a NodeId) -> impl Iterator<Item = &'a Task> {
    let tasks = view.tasks_on_node(node).map(AsRef::as_ref);
    tasks.filter(|task: &&Task| task.may_run())
}

/// How long a task may take to stop.
pub(crate) fn stop_grace(task: &Task) -> Duration {
    let own = task.spec.container.stop_grace_period;
    own.unwrap_or(DEFAULT_STOP_GRACE)
}

/// How long tasks may keep running on a node, from the moment it went away.
fn tasks_end_within(view: &Store, node: &Node, away: Away, limits: &Limits) -> Duration {
    let Some(limit) = node.status.absence_limit else {
        return limits.daemon_restart_grace;
    };
    // A floating address stays on the host as long as a task does.
    let address = crate::addresses::is_holder(view, &node.id).then_some(Duration::ZERO);
    let Some(grace) = live_tasks(view, &node.id).map(stop_grace).max().or(address) else {
        return limits.daemon_restart_grace;
    };
    let runs_on = match away {
        Away::Host => Duration::ZERO,
        Away::Daemon | Away::No => limit,
    };
    runs_on + grace + limits.stop_slack
}

impl Liveness {
    /// After a leader change, gives every node that is not down time to find the new leader. A node that was already
    /// away keeps its remaining time.
    pub(super) fn start(&mut self, now: Timestamp, view: &Store, limits: &Limits) {
        let silence = silence(view, limits);
        let grace = new_leader_grace(view, limits);
        // A node is not late while it waits for its turn.
        let now = now + turns(view);
        *self = Liveness::default();
        for node in view.nodes() {
            let (at, cause) = match (node.status.state, node.status.away) {
                (NodeState::Down, _) => continue,
                (NodeState::Unknown, _) => (now + grace, Cause::Unseen),
                (_, Away::No) => (now + grace, Cause::NewLeader),
                (_, away) => {
                    let whole = tasks_end_within(view, node, away, limits);
                    // Cap at the full duration, because the clocks of managers differ.
                    let left = (node.status.since + whole).since(now).min(whole);
                    (now + left.max(grace), Cause::Away)
                }
            };
            match cause {
                Cause::Away => self.hosts.watch(node, now, silence),
                // Probe early enough to know by the deadline whether only the daemon is gone.
                _ if node.status.absence_limit.is_some() => {
                    self.hosts.start_probing_at(&node.id, at - silence);
                }
                _ => {}
            }
            let deadline = Deadline {
                at,
                quiet_at: (cause == Cause::NewLeader).then(|| now + quiet(view, silence)),
                cause,
                since: now,
                asked_from: None,
                is_postponed: false,
            };
            self.deadlines.insert(node.id.clone(), deadline);
            if cause == Cause::NewLeader {
                self.probe_when_overdue(node, quiet(view, silence));
            }
        }
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        self.deadlines
            .first()
            .into_iter()
            .chain(self.hosts.due())
            .min()
    }

    /// The nodes that have been silent for a short while.
    pub(super) fn quiet(&self) -> &BTreeSet<NodeId> {
        &self.quiet
    }

    /// Whether the node has announced a shutdown on its session.
    pub(super) fn is_leaving(&self, node: &NodeId) -> bool {
        self.leaving.contains_key(node)
    }

    /// The address at which the host's kernel is most likely to be reached, whether or not anything listens there.
    pub(super) fn kernel_of(node: &Node) -> Option<SocketAddr> {
        hosts::probe_of(node).map(|(addr, _)| addr)
    }

    /// Returns the nodes that have just become quiet. If most nodes do so together, a network fault is more likely, and
    /// they are checked again later.
    fn fallen_quiet(&mut self, now: Timestamp, view: &Store, limits: &Limits) -> Vec<NodeId> {
        let due = |deadline: &Deadline, at: Timestamp| deadline.quiet_at.is_some_and(|q| q <= at);
        let candidates = self.deadlines.due_by(now);
        let is_due = |id: &NodeId| self.deadlines.get(id).is_some_and(|it| due(it, now));
        let mut fallen = Vec::from_iter(candidates.filter(is_due));
        if fallen.is_empty() {
            return Vec::new();
        }
        // Also count nodes that have missed a heartbeat and are about to become quiet.
        let missing = self
            .deadlines
            .values()
            .filter(|d| due(d, now + NEARLY_QUIET * stretch(view)));
        let missing = missing.count() + self.quiet.len();
        let all = self.deadlines.values().len().max(missing);
        let is_mass = missing >= limits.mass_loss_nodes && missing * 2 > all;
        let again = is_mass.then(|| now + QUIET);
        for id in &fallen {
            self.deadlines.change(id, |it| it.quiet_at = again);
        }
        if is_mass {
            fallen.clear();
        }
        self.quiet.extend(fallen.iter().cloned());
        fallen
    }

    /// Records a reached presence port, once. Waits until the node is ready, since that status change would undo it.
    fn reached(&mut self, node: &Node) -> Option<Change> {
        let presence = self.presences.get(&node.id)?;
        if !presence.reached || node.status.state != NodeState::Ready {
            return None;
        }
        let port = presence.port;
        self.presences.remove(&node.id);
        Some(Change::SetNodeStatus {
            id: node.id.clone(),
            status: NodeStatus {
                presence_port: Some(port),
                ..node.status.clone()
            },
        })
    }

    /// Whether more than half of the connected nodes are silent at the same time. Heartbeats are due within half the
    /// silence timeout, so a node that has missed those counts as silent too.
    fn is_mass_loss(&self, now: Timestamp, silence: Duration, limits: &Limits) -> bool {
        let soon = now + silence / 2;
        let there = self.deadlines.values();
        let there = there.filter(|d| matches!(d.cause, Cause::Silence | Cause::NewLeader));
        let silent = there.clone().filter(|d| d.at <= soon).count();
        let held = self.deadlines.values();
        let held = held.filter(|d| d.cause == Cause::MassLoss).count();
        let lost = silent + held;
        lost >= limits.mass_loss_nodes && lost * 2 > there.count() + held
    }
}

impl Leader {
    /// Marks a node that opened a session as ready, and records its description.
    pub(super) fn node_connected(&mut self, step: &mut Step<'_>, id: &NodeId, hello: NodeHello) {
        self.loop_state.scheduler.node_returned(id);
        self.liveness.leaving.remove(id);
        self.liveness.hosts.rest(id);
        self.expect_heartbeats(step, id);
        self.liveness.presences.remove(id);
        let Some(node) = step.view.node(id) else {
            return;
        };
        let known = &node.status;
        // At another address the port may refuse, which would be taken for the end of the host's tasks.
        let presence_port = known
            .presence_port
            .filter(|port| Some(*port) == hello.presence_port && known.addr == hello.addr);
        if hello.absence_limit.is_some() {
            let unverified = hello.presence_port.filter(|_| presence_port.is_none());
            self.probe_new_session(step, node, &hello.addr, unverified);
        }
        let mut changes = Vec::new();
        let description = crate::disks::recordable(step.view, hello.description);
        if node.description.as_ref() != Some(&description) {
            changes.push(Change::SetNodeDescription {
                id: id.clone(),
                description: Box::new(description),
            });
        }
        if known.state != NodeState::Ready
            || known.addr != hello.addr
            || known.absence_limit != hello.absence_limit
            || known.presence_port != presence_port
        {
            let status = NodeStatus {
                state: NodeState::Ready,
                addr: hello.addr,
                since: step.now,
                absence_limit: hello.absence_limit,
                presence_port,
                ..NodeStatus::default()
            };
            changes.push(Change::SetNodeStatus {
                id: id.clone(),
                status,
            });
        }
        self.propose_status(step, changes);
    }

    /// Corrects the status of a node that was marked down or disconnected just before it reconnected: that proposal is
    /// applied after the session opened, and nothing else would undo it. Also releases a daemon that announced its
    /// shutdown, once that is recorded.
    pub(super) fn correct_states(&mut self, step: &mut Step<'_>, events: &[Event]) {
        let mut changes = Vec::new();
        let touched = events.iter().filter_map(|event| match event {
            Event::Node(Changed { id, .. }) => Some(id),
            _ => None,
        });
        for id in touched.collect::<BTreeSet<_>>() {
            let Some(session) = self.sessions.get(id) else {
                continue;
            };
            // Use the state after the entire entry. An event may show the node between two changes of one proposal.
            let Some(node) = step.view.node(id) else {
                continue;
            };
            match self.liveness.leaving.get(id) {
                Some(Away::Daemon)
                    if node.status.away == Away::Daemon || node.status.state == NodeState::Down =>
                {
                    let session = session.id;
                    self.sessions.remove(id);
                    self.liveness.leaving.remove(id);
                    let node = id.clone();
                    step.out.push(Output::Left { node, session });
                }
                Some(_) => {}
                // A status that was in flight may also have restored the node's previous address or absence limit.
                None if node.status.state == NodeState::Ready
                    && node.status.addr == session.addr
                    && node.status.absence_limit == session.absence_limit =>
                {
                    changes.extend(self.liveness.reached(node));
                }
                None => {
                    let status = NodeStatus {
                        state: NodeState::Ready,
                        addr: session.addr.clone(),
                        since: step.now,
                        absence_limit: session.absence_limit,
                        presence_port: node.status.presence_port,
                        ..NodeStatus::default()
                    };
                    let id = id.clone();
                    changes.push(Change::SetNodeStatus { id, status });
                }
            }
        }
        self.propose_status(step, changes);
    }

    /// Extends the node's deadline after any message on its session, unless it is shutting down.
    pub(super) fn heard(&mut self, step: &mut Step<'_>, node: &NodeId, session: SessionId) {
        let current = self.sessions.get(node).is_some_and(|s| s.id == session);
        if current && !self.liveness.leaving.contains_key(node) {
            self.expect_heartbeats(step, node);
        }
    }

    /// Handles a node's announcement that it is shutting down.
    pub(super) fn node_leaves(
        &mut self,
        step: &mut Step<'_>,
        id: &NodeId,
        session: SessionId,
        away: Away,
    ) {
        if self.sessions.get(id).is_none_or(|s| s.id != session) || away == Away::No {
            return;
        }
        let before = self.liveness.leaving.insert(id.clone(), away);
        match (before, away) {
            // Its tasks have stopped.
            (Some(Away::Host), Away::Daemon) => self.is_down(step, id, SHUT_DOWN, true),
            _ => self.mark_away(step, id, away, "the daemon was stopped"),
        }
    }

    /// Handles a closed or reset connection. The host is not silent, so its daemon may be restarting.
    pub(super) fn close_session(&mut self, step: &mut Step<'_>, id: &NodeId, session: SessionId) {
        if self.sessions.get(id).is_none_or(|s| s.id != session) {
            return;
        }
        self.sessions.remove(id);
        // A node that announced its shutdown already has a deadline.
        if self.liveness.leaving.remove(id).is_none() {
            self.mark_away(step, id, Away::Daemon, "the daemon closed its session");
        }
    }

    /// Marks a node as away: the host is alive, and its tasks run until it stops them.
    fn mark_away(&mut self, step: &mut Step<'_>, id: &NodeId, away: Away, what: &str) {
        let Some(node) = step.view.node(id) else {
            return;
        };
        let silence = silence(step.view, &self.limits);
        let within = tasks_end_within(step.view, node, away, &self.limits);
        self.expect(
            step,
            id,
            within.max(self.limits.daemon_restart_grace),
            Cause::Away,
        );
        self.liveness.hosts.watch(node, step.now, silence);
        let message = match (away, node.status.absence_limit) {
            (Away::Host, _) => "the node goes: tasks are stopped there, and run elsewhere".into(),
            (_, Some(limit)) => format!(
                "{what}; tasks run on, and are moved unless it is back within {} s",
                limit.as_secs()
            ),
            (_, None) => what.to_owned(),
        };
        let status = NodeStatus {
            state: NodeState::Disconnected,
            message,
            since: step.now,
            away,
            ..node.status.clone()
        };
        let id = id.clone();
        self.propose_status(step, vec![Change::SetNodeStatus { id, status }]);
    }

    /// `has_shut_down` is for an announcement that may not be in the state yet.
    fn is_down(&mut self, step: &mut Step<'_>, id: &NodeId, why: &str, has_shut_down: bool) {
        self.liveness.deadlines.remove(id);
        self.liveness.hosts.rest(id);
        self.leaving.forget(id);
        let Some(node) = step.view.node(id) else {
            return;
        };
        let mut status = down(node, step.now, why);
        if has_shut_down {
            status.away = Away::Host;
        }
        let id = id.clone();
        self.propose_status(step, vec![Change::SetNodeStatus { id, status }]);
    }

    fn expect_heartbeats(&mut self, step: &mut Step<'_>, node: &NodeId) {
        let silence = silence(step.view, &self.limits);
        let last = self
            .liveness
            .deadlines
            .get(node)
            .map(|deadline| deadline.since);
        let within = self.liveness.verdicts.heard(node, last, step.now, silence);
        self.expect(step, node, within, Cause::Silence);
        self.addresses.holders.heard(node, step.now, silence);
        if self.own.as_ref() == Some(node) {
            self.liveness.expect_own(node);
        } else if let Some(known) = step.view.node(node) {
            self.liveness
                .probe_when_overdue(known, quiet(step.view, silence));
        }
        if self.liveness.quiet.remove(node) {
            self.addresses.reconsider();
            self.send_node_facts(step, node);
        }
    }

    fn expect(&mut self, step: &Step<'_>, node: &NodeId, within: Duration, cause: Cause) {
        let deadline = Deadline {
            at: step.now + within,
            quiet_at: (cause == Cause::Silence).then(|| step.now + quiet(step.view, within)),
            cause,
            since: step.now,
            asked_from: None,
            is_postponed: false,
        };
        self.liveness.deadlines.insert(node.clone(), deadline);
    }

    /// Tests whether the host can be probed at all, in preparation for the end of its session.
    fn probe_new_session(
        &mut self,
        step: &mut Step<'_>,
        node: &Node,
        addr: &str,
        unverified: Option<u16>,
    ) {
        let Some(kernel) = hosts::kernel(node, addr) else {
            return;
        };
        let presence = unverified.map(|port| {
            let presence = Presence {
                port,
                reached: false,
                retries: PRESENCE_RETRIES,
            };
            self.liveness.presences.insert(node.id.clone(), presence);
            (
                SocketAddr::new(kernel.ip(), port),
                ProbeKind::Presence(port),
            )
        });
        for (addr, kind) in presence.into_iter().chain([(kernel, ProbeKind::Kernel)]) {
            let node = node.id.clone();
            step.out.push(Output::ProbeHost { node, addr, kind });
        }
    }

    /// Whether a probe was only about a floating address. The kernel of a host with a presence port says nothing about
    /// its tasks.
    fn is_for_address(&self, view: &Store, id: &NodeId, kind: ProbeKind) -> bool {
        let has_presence = |node: &Arc<Node>| node.status.presence_port.is_some();
        kind == ProbeKind::Kernel
            && self.addresses.holders.contains(id)
            && view.node(id).is_some_and(has_presence)
    }

    pub(super) fn host_answers(&mut self, step: &mut Step<'_>, id: &NodeId, kind: ProbeKind) {
        self.addresses.holders.answers(id, step.now);
        if self.is_for_address(step.view, id, kind) {
            return;
        }
        self.liveness.hosts.answers(id, step.now);
        if let Some(presence) = self.liveness.presences.get_mut(id) {
            presence.reached |= kind == ProbeKind::Presence(presence.port);
        }
        let there = self.sessions.contains_key(id) && !self.liveness.leaving.contains_key(id);
        let node = step.view.node(id).filter(|_| there);
        let change = node.and_then(|node| self.liveness.reached(node));
        self.propose_status(step, change.into_iter().collect());
    }

    pub(super) fn probe_failed(&mut self, step: &mut Step<'_>, id: &NodeId, kind: ProbeKind) {
        if kind == ProbeKind::Kernel {
            self.addresses.holders.probe_failed(id);
        }
        if self.is_for_address(step.view, id, kind) {
            return;
        }
        self.liveness.hosts.probe_failed(id);
        if let Some(presence) = self.liveness.presences.get_mut(id)
            && kind == ProbeKind::Presence(presence.port)
            && presence.retries > 0
            && let Some((node, session)) = step.view.node(id).zip(self.sessions.get(id))
            && let Some(kernel) = hosts::kernel(node, &session.addr)
        {
            presence.retries -= 1;
            step.out.push(Output::ProbeHost {
                node: id.clone(),
                addr: SocketAddr::new(kernel.ip(), presence.port),
                kind,
            });
        }
    }

    fn probe_host(&self, step: &mut Step<'_>, id: &NodeId) {
        let asked = step.view.node(id).and_then(|node| hosts::probe_of(node));
        if let Some((addr, kind)) = asked {
            let node = id.clone();
            step.out.push(Output::ProbeHost { node, addr, kind });
        }
    }

    /// Notes that messages which arrived after `at` may still wait for their step. Silence counts only until then, or
    /// an overloaded leader would take its own queue for the loss of all nodes. Without this call, none waits.
    pub fn has_read_until(&mut self, at: Timestamp) {
        self.read_until = Some(at);
    }

    /// Marks the nodes whose deadline has expired as down, in one proposal. If they are the majority, they get more
    /// time instead.
    pub(super) fn check_liveness(&mut self, step: &mut Step<'_>) {
        let read = self.read_until.map_or(step.now, |at| at.min(step.now));
        if self.liveness.due().is_none_or(|at| at > read) {
            return;
        }
        self.liveness.postpone_if_late(read);
        for id in self.liveness.hosts.due_probes(read, step.now) {
            self.probe_host(step, &id);
        }
        let silence = silence(step.view, &self.limits);
        self.liveness.extend_slow_deadlines(read, silence);
        let deadlines = &self.liveness.deadlines;
        let late = deadlines.due_by(read).filter_map(|id| {
            let deadline = deadlines.get(&id).filter(|it| it.at <= read)?;
            Some((id, deadline.cause))
        });
        let late: BTreeMap<NodeId, Cause> = late.collect();
        // Counting all nodes is worthwhile only before a verdict.
        let mass_loss = (!late.is_empty() || self.liveness.hosts.may_be_silent(read))
            && self.liveness.is_mass_loss(read, silence, &self.limits);
        for id in self.liveness.fallen_quiet(read, step.view, &self.limits) {
            self.send_node_facts(step, &id);
        }
        let mut changes = Vec::new();
        for (id, cause) in late {
            let answers = self
                .liveness
                .hosts
                .may_have_answered_since(&id, read - silence);
            // A removed node gets no new deadline, so this one would stay due.
            if cause == Cause::NewLeader && answers && step.view.node(&id).is_some() {
                self.mark_away(
                    step,
                    &id,
                    Away::Daemon,
                    "the daemon has not come to the new leader",
                );
                continue;
            }
            self.liveness.deadlines.remove(&id);
            self.liveness.hosts.rest(&id);
            self.leaving.forget(&id);
            if let Some(session) = self.sessions.remove(&id) {
                self.liveness.leaving.remove(&id);
                step.out.push(Output::CloseSession {
                    node: id.clone(),
                    session: session.id,
                });
            }
            let Some(node) = step.view.node(&id) else {
                continue;
            };
            let status = if mass_loss && matches!(cause, Cause::Silence | Cause::NewLeader) {
                self.expect(step, &id, self.limits.mass_loss_delay, Cause::MassLoss);
                NodeStatus {
                    state: NodeState::Disconnected,
                    ..down(node, step.now, MASS_LOSS)
                }
            } else {
                if cause == Cause::Silence {
                    self.liveness.verdicts.note(&id, step.now);
                }
                down(node, step.now, cause.message())
            };
            changes.push(Change::SetNodeStatus { id, status });
        }
        self.propose_status(step, changes);
        // Hosts that fall silent during a mass loss may only be unreachable from this manager.
        for id in self.liveness.hosts.fallen_silent(read, mass_loss) {
            self.is_down(step, &id, HOST_SILENT, false);
        }
    }

    pub(super) fn propose_status(&mut self, step: &mut Step<'_>, changes: Vec<Change>) {
        if !changes.is_empty() {
            self.propose(
                step,
                Proposal {
                    request: None,
                    at: step.now,
                    changes,
                },
            );
        }
    }
}

/// How long a new leader waits for a node, once it is that node's turn.
fn new_leader_grace(view: &Store, limits: &Limits) -> Duration {
    (limits.new_leader_grace * stretch(view)).max(silence(view, limits))
}

/// The time in which a leader takes a host without power for down, apart from its last probes.
pub(crate) fn verdict_within(view: &Store, limits: &Limits, is_new_leader: bool) -> Duration {
    match is_new_leader {
        true => turns(view) + new_leader_grace(view, limits),
        false => silence(view, limits),
    }
}

pub(crate) fn down(node: &Node, now: Timestamp, why: &str) -> NodeStatus {
    NodeStatus {
        state: NodeState::Down,
        message: why.into(),
        since: now,
        away: match node.status.away {
            Away::Host => Away::Host,
            Away::Daemon | Away::No => Away::No,
        },
        ..node.status.clone()
    }
}
