//! Which nodes are there: from their sessions and their hosts' answers, never from the log.
//!
//! A host that is silent is down, and its tasks run elsewhere within seconds. A host that lives while its daemon does
//! not keeps its tasks: they are replaced once the host itself has stopped them, which it does after the time that its
//! node told. What is known of such a node is in its status, so a change of leader does not begin anew.

use super::io::{Limits, SessionId, Witness};
use super::{Leader, Output, Step};
use hosts::Hosts;
use model::node::Away;
use model::{
    Change, Node, NodeDescription, NodeId, NodeState, NodeStatus, Proposal, Task, Timestamp,
};
use slow::Verdicts;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use store::{Changed, Event, Store};

mod hosts;
mod slow;

/// The period of signs of life that Docker's command line sends when nobody says one: it stands for our own default.
const UNSAID_PERIOD: Duration = Duration::from_secs(5);
/// Missing signs of life that make a node silent, as in Docker.
const MISSING_SIGNS: u32 = 3;
/// A node is not called silent earlier, whatever is asked for: a busy host would be.
const LEAST_SILENCE: Duration = Duration::from_secs(1);
/// New connections go to no node of which nothing was heard for so long, or for half of the time that makes it silent: two
/// messages are missing by then. Its tasks stay, so being wrong costs nothing but an uneven load.
const QUIET: Duration = Duration::from_secs(1);
/// Messages come at least every half second: who is that close to being quiet has missed one.
const AS_GOOD_AS_QUIET: Duration = Duration::from_millis(400);
/// A presence port that does not answer at the start of a session is probed so many times more; then it counts as firewalled.
const PRESENCE_RETRIES: u32 = 4;
/// The grace of a task that says none, as in Docker.
const DEFAULT_STOP_GRACE: Duration = Duration::from_secs(10);

/// What a node says of itself when its session begins.
pub(super) struct Here {
    pub(super) description: NodeDescription,
    /// Address that it came from.
    pub(super) addr: String,
    pub(super) absence_limit: Option<Duration>,
    pub(super) presence_port: Option<u16>,
}

/// A port of which a node says that it takes connections as long as tasks may run there.
struct Presence {
    port: u16,
    /// This manager has reached it.
    reached: bool,
    /// Probes that may still be sent if one fails.
    retries: u32,
}

/// When each node will count as down unless something is heard of it.
#[derive(Default)]
pub(super) struct Liveness {
    deadlines: BTreeMap<NodeId, Deadline>,
    hosts: Hosts,
    /// Sessions of nodes that said that they leave.
    leaving: BTreeMap<NodeId, Away>,
    /// Of nodes that are there, as long as it is not in their status.
    presences: BTreeMap<NodeId, Presence>,
    /// Nodes of which nothing was heard for [`QUIET`].
    quiet: BTreeSet<NodeId>,
    verdicts: Verdicts,
}

struct Deadline {
    at: Timestamp,
    /// When the node counts as quiet; none when that changes nothing.
    quiet_at: Option<Timestamp>,
    cause: Cause,
    /// When the wait began.
    since: Timestamp,
    /// From then on an answer of its host says that the node is slow, not gone; none when the host cannot say that.
    asked_from: Option<Timestamp>,
    /// It was moved once because this leader was late itself.
    is_postponed: bool,
}

/// What a node is down for when its time is up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// Nothing came in on its session.
    Silence,
    /// It was there under the last leader, and has not found the new one.
    NewLeader,
    /// It was not there under the last leader either.
    Unseen,
    /// Its session ended with a sign.
    Away,
    /// It was silent with most of the others, and was given more time.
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

/// What a node is down for whose host has fallen silent after its daemon had ended.
const HOST_SILENT: &str = "nothing on its host answers any more, after its daemon had ended";
/// What a node is down for that has stopped its tasks before it went.
const SHUT_DOWN: &str = "the node has stopped its tasks and gone";
/// What a node is told to be while most of the nodes are silent.
const MASS_LOSS: &str = "silent with most of the nodes: its tasks stay for now, since the fault may lie between them and this manager";

/// How long a node may be silent, as the cluster's settings say: three times their period, as in Docker.
pub(crate) fn silence(view: &Store, limits: &Limits) -> Duration {
    let period = view.cluster().map(|cluster| cluster.spec.heartbeat_period);
    match period {
        None | Some(UNSAID_PERIOD) => limits.node_silence,
        Some(period) => period.saturating_mul(MISSING_SIGNS).max(LEAST_SILENCE),
    }
}

/// How long nothing may be heard of a node before new connections go elsewhere.
fn quiet(silence: Duration) -> Duration {
    QUIET.min(silence / 2)
}

/// Tasks of a node that may run there, or come to.
fn live_tasks<'a>(view: &'a Store, node: &'a NodeId) -> impl Iterator<Item = &'a Task> {
    let tasks = view.tasks_on_node(node).map(AsRef::as_ref);
    tasks.filter(|task: &&Task| task.may_run())
}

/// How long tasks may run on a node that is away, from the moment that it went.
fn tasks_end_within(view: &Store, node: &Node, away: Away, limits: &Limits) -> Duration {
    let Some(limit) = node.status.absence_limit else {
        return limits.daemon_restart_grace;
    };
    let grace = |task: &Task| {
        let own = task.spec.container.stop_grace_period;
        own.unwrap_or(DEFAULT_STOP_GRACE)
    };
    let Some(grace) = live_tasks(view, &node.id).map(grace).max() else {
        return limits.daemon_restart_grace;
    };
    let runs_on = match away {
        Away::Host => Duration::ZERO,
        Away::Daemon | Away::No => limit,
    };
    runs_on + grace + limits.stop_slack
}

impl Liveness {
    /// After a change of leader every node that was not down is given time to find the new one. Whoever was away goes on
    /// with the time that is left.
    pub(super) fn start(&mut self, now: Timestamp, view: &Store, limits: &Limits) {
        let silence = silence(view, limits);
        let grace = limits.new_leader_grace.max(silence);
        *self = Liveness::default();
        for node in view.nodes() {
            let (at, cause) = match (node.status.state, node.status.away) {
                (NodeState::Down, _) => continue,
                (NodeState::Unknown, _) => (now + grace, Cause::Unseen),
                (_, Away::No) => (now + grace, Cause::NewLeader),
                (_, away) => {
                    let whole = tasks_end_within(view, node, away, limits);
                    // Clocks of managers differ: never longer than all of it.
                    let left = (node.status.since + whole).since(now).min(whole);
                    (now + left.max(grace), Cause::Away)
                }
            };
            match cause {
                Cause::Away => self.hosts.watch(node, now, silence),
                // In time to know at the end whether it is only the daemon that is not there.
                _ if node.status.absence_limit.is_some() => {
                    self.hosts.ask_from(&node.id, at - silence);
                }
                _ => {}
            }
            let deadline = Deadline {
                at,
                quiet_at: (cause == Cause::NewLeader).then(|| now + quiet(silence)),
                cause,
                since: now,
                asked_from: None,
                is_postponed: false,
            };
            self.deadlines.insert(node.id.clone(), deadline);
            if cause == Cause::NewLeader {
                self.ask_when_overdue(node, silence);
            }
        }
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        let deadlines = self.deadlines.values();
        let deadlines = deadlines.flat_map(|d| [Some(d.at), d.quiet_at]).flatten();
        deadlines.chain(self.hosts.due()).min()
    }

    /// Nodes of which nothing was heard for a while.
    pub(super) fn quiet(&self) -> &BTreeSet<NodeId> {
        &self.quiet
    }

    /// Those that have just become quiet. When most of them are at once, the fault is more likely in between: they are looked
    /// at again later.
    fn fallen_quiet(&mut self, now: Timestamp, limits: &Limits) -> Vec<NodeId> {
        let due = |deadline: &Deadline, at: Timestamp| deadline.quiet_at.is_some_and(|q| q <= at);
        if !self.deadlines.values().any(|deadline| due(deadline, now)) {
            return Vec::new();
        }
        // Others that have missed a message are as good as quiet, too.
        let missing = self
            .deadlines
            .values()
            .filter(|d| due(d, now + AS_GOOD_AS_QUIET));
        let missing = missing.count() + self.quiet.len();
        let all = self.deadlines.len().max(missing);
        let is_mass = missing >= limits.mass_loss_nodes && missing * 2 > all;
        let mut fallen = Vec::new();
        for (id, deadline) in &mut self.deadlines {
            match deadline.quiet_at.take_if(|at| *at <= now) {
                Some(_) if is_mass => deadline.quiet_at = Some(now + QUIET),
                Some(_) => fallen.push(id.clone()),
                None => {}
            }
        }
        self.quiet.extend(fallen.iter().cloned());
        fallen
    }

    /// Writes down, once, where a node that is ready was reached. Before that state is applied it would be undone.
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

    /// Whether more than half of the nodes that were there are silent at the same time. The others' messages are
    /// due within half of the time that makes a node silent: one that has missed them is as good as silent, too.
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
    /// A node opened a session: it is ready, and it says what it is.
    pub(super) fn node_is_here(&mut self, step: &mut Step<'_>, id: &NodeId, here: Here) {
        self.liveness.leaving.remove(id);
        self.liveness.hosts.rest(id);
        self.expect_signs(step, id);
        self.liveness.presences.remove(id);
        let Some(node) = step.view.node(id) else {
            return;
        };
        if here.absence_limit.is_some() {
            self.try_witnesses(step, node, &here);
        }
        let mut changes = Vec::new();
        if node.description.as_ref() != Some(&here.description) {
            changes.push(Change::SetNodeDescription {
                id: id.clone(),
                description: Box::new(here.description),
            });
        }
        let known = &node.status;
        let presence_port = known
            .presence_port
            .filter(|port| Some(*port) == here.presence_port);
        if known.state != NodeState::Ready
            || known.addr != here.addr
            || known.absence_limit != here.absence_limit
            || known.presence_port != presence_port
        {
            let status = NodeStatus {
                state: NodeState::Ready,
                addr: here.addr,
                since: step.now,
                absence_limit: here.absence_limit,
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

    /// A node that was called down or disconnected just before it came back: what was under way then is applied
    /// after its session opened, and nothing else would put it right. And the daemon that said that it leaves may end
    /// once that is written down.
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
            // As all of the entry left it: an event shows the node between two changes of one proposal.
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
                // A status that was under way may also have brought the node's last address or limit back.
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

    /// Anything heard on a session pushes the node's deadline out, unless it is about to leave.
    pub(super) fn heard(&mut self, step: &mut Step<'_>, node: &NodeId, session: SessionId) {
        let current = self.sessions.get(node).is_some_and(|s| s.id == session);
        if current && !self.liveness.leaving.contains_key(node) {
            self.expect_signs(step, node);
        }
    }

    /// The node says why its session will end.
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
            // Its tasks have ended.
            (Some(Away::Host), Away::Daemon) => self.is_down(step, id, SHUT_DOWN),
            _ => self.goes_away(step, id, away, "the daemon was stopped"),
        }
    }

    /// The connection ended with a sign, so the host is not silent: its daemon may be restarting.
    pub(super) fn close_session(&mut self, step: &mut Step<'_>, id: &NodeId, session: SessionId) {
        if self.sessions.get(id).is_none_or(|s| s.id != session) {
            return;
        }
        self.sessions.remove(id);
        // What said that it leaves has its deadline already.
        if self.liveness.leaving.remove(id).is_none() {
            self.goes_away(step, id, Away::Daemon, "the daemon closed its session");
        }
    }

    /// The host lives, and its tasks run until it stops them.
    fn goes_away(&mut self, step: &mut Step<'_>, id: &NodeId, away: Away, what: &str) {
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

    fn is_down(&mut self, step: &mut Step<'_>, id: &NodeId, why: &str) {
        self.liveness.deadlines.remove(id);
        self.liveness.hosts.rest(id);
        self.leaving.forget(id);
        let Some(node) = step.view.node(id) else {
            return;
        };
        let status = down(node, step.now, why);
        let id = id.clone();
        self.propose_status(step, vec![Change::SetNodeStatus { id, status }]);
    }

    fn expect_signs(&mut self, step: &mut Step<'_>, node: &NodeId) {
        let silence = silence(step.view, &self.limits);
        let last = self
            .liveness
            .deadlines
            .get(node)
            .map(|deadline| deadline.since);
        let within = self.liveness.verdicts.heard(node, last, step.now, silence);
        self.expect(step, node, within, Cause::Silence);
        if let Some(known) = step.view.node(node) {
            self.liveness.ask_when_overdue(known, silence);
        }
        if self.liveness.quiet.remove(node) {
            self.tell_of_node(step, node);
        }
    }

    fn expect(&mut self, step: &Step<'_>, node: &NodeId, within: Duration, cause: Cause) {
        let deadline = Deadline {
            at: step.now + within,
            quiet_at: (cause == Cause::Silence).then(|| step.now + quiet(within)),
            cause,
            since: step.now,
            asked_from: None,
            is_postponed: false,
        };
        self.liveness.deadlines.insert(node.clone(), deadline);
    }

    /// Whether its host can be asked at all, for when its session has ended.
    fn try_witnesses(&mut self, step: &mut Step<'_>, node: &Node, here: &Here) {
        let Some(kernel) = hosts::kernel(node, &here.addr) else {
            return;
        };
        let new = here.presence_port;
        let new = new.filter(|port| node.status.presence_port != Some(*port));
        let presence = new.map(|port| {
            let presence = Presence {
                port,
                reached: false,
                retries: PRESENCE_RETRIES,
            };
            self.liveness.presences.insert(node.id.clone(), presence);
            (SocketAddr::new(kernel.ip(), port), Witness::Presence(port))
        });
        for (addr, witness) in presence.into_iter().chain([(kernel, Witness::Kernel)]) {
            let node = node.id.clone();
            step.out.push(Output::AskHost {
                node,
                addr,
                witness,
            });
        }
    }

    pub(super) fn host_answers(&mut self, step: &mut Step<'_>, id: &NodeId, witness: Witness) {
        self.liveness.hosts.answers(id, step.now);
        if let Some(presence) = self.liveness.presences.get_mut(id) {
            presence.reached |= witness == Witness::Presence(presence.port);
        }
        let there = self.sessions.contains_key(id) && !self.liveness.leaving.contains_key(id);
        let node = step.view.node(id).filter(|_| there);
        let change = node.and_then(|node| self.liveness.reached(node));
        self.propose_status(step, change.into_iter().collect());
    }

    pub(super) fn probe_failed(&mut self, step: &mut Step<'_>, id: &NodeId, witness: Witness) {
        self.liveness.hosts.probe_failed(id);
        if let Some(presence) = self.liveness.presences.get_mut(id)
            && witness == Witness::Presence(presence.port)
            && presence.retries > 0
            && let Some((node, session)) = step.view.node(id).zip(self.sessions.get(id))
            && let Some(kernel) = hosts::kernel(node, &session.addr)
        {
            presence.retries -= 1;
            step.out.push(Output::AskHost {
                node: id.clone(),
                addr: SocketAddr::new(kernel.ip(), presence.port),
                witness,
            });
        }
    }

    fn ask_host(&self, step: &mut Step<'_>, id: &NodeId) {
        let asked = step.view.node(id).and_then(|node| hosts::witness(node));
        if let Some((addr, witness)) = asked {
            let node = id.clone();
            step.out.push(Output::AskHost {
                node,
                addr,
                witness,
            });
        }
    }

    /// Nodes whose time is up are down, all of them in one proposal. When they are most of the nodes, they are given
    /// more time.
    pub(super) fn check_liveness(&mut self, step: &mut Step<'_>) {
        if self.liveness.due().is_none_or(|at| at > step.now) {
            return;
        }
        self.liveness.postpone_if_late(step.now);
        for id in self.liveness.hosts.whose_turn(step.now) {
            self.ask_host(step, &id);
        }
        let silence = silence(step.view, &self.limits);
        self.liveness.spare_slow(step.now, silence);
        let mass_loss = self.liveness.is_mass_loss(step.now, silence, &self.limits);
        for id in self.liveness.fallen_quiet(step.now, &self.limits) {
            self.tell_of_node(step, &id);
        }
        let late = |(id, deadline): (&NodeId, &Deadline)| {
            (deadline.at <= step.now).then(|| (id.clone(), deadline.cause))
        };
        let late: Vec<_> = self.liveness.deadlines.iter().filter_map(late).collect();
        let mut changes = Vec::new();
        for (id, cause) in late {
            let answers = self.liveness.hosts.answered_since(&id, step.now - silence);
            if cause == Cause::NewLeader && answers {
                self.goes_away(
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
        // Those that fall silent while most of the others do, too, may only be out of this manager's reach.
        for id in self.liveness.hosts.fallen_silent(step.now, mass_loss) {
            self.is_down(step, &id, HOST_SILENT);
        }
    }

    fn propose_status(&mut self, step: &mut Step<'_>, changes: Vec<Change>) {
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

fn down(node: &Node, now: Timestamp, why: &str) -> NodeStatus {
    NodeStatus {
        state: NodeState::Down,
        message: why.into(),
        since: now,
        away: Away::No,
        ..node.status.clone()
    }
}
