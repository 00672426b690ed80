//! Takes a task out of load balancing before it is stopped. Its node gets the new desired state only after all hosts on
//! the task's networks confirm that they no longer send it new connections, and after its stop delay.

use super::facts::{wanted_with, wanted_without_tasks};
use super::{Leader, Step};
use model::node::Away;
use model::{DesiredState, NetworkId, Node, NodeId, NodeState, Task, TaskId, TaskState, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event};

/// How long to wait for hosts to confirm. They normally take milliseconds, and seconds only when overloaded or while
/// their daemon restarts. The leader does not wait for a host that is down.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

/// Tasks whose stop has not yet been sent to their nodes.
#[derive(Default)]
pub(super) struct Leaving {
    tasks: BTreeSet<TaskId>,
    /// The tasks, grouped by the hosts that they wait for.
    groups: Vec<Group>,
    /// The index of the last entry whose events were handled. The state may be further ahead.
    pub(super) seen: u64,
    /// No wait ends before this. A host cannot confirm before its turn at this leader, or while its facts are queued.
    not_before: Timestamp,
}

/// Tasks to stop, grouped by their networks.
type Stops<'a> = BTreeMap<BTreeSet<&'a NetworkId>, Vec<TaskId>>;
/// Hosts, each with the networks that it has facts for.
type Hosts<'a> = Vec<(&'a NodeId, Arc<BTreeSet<NetworkId>>)>;

struct Group {
    tasks: Vec<TaskId>,
    /// The log index of the facts that mark these tasks as not serving.
    index: u64,
    until: Timestamp,
    /// The hosts that may still send connections to these tasks.
    hosts: BTreeSet<NodeId>,
}

impl Leaving {
    /// The desired state to send to the task's node.
    pub(super) fn desired(&self, task: &Task) -> DesiredState {
        let is_newly_stopping = task.meta.changed > self.seen && is_stopping_but_serving(task);
        match is_newly_stopping || task.is_stop_delayed() || self.tasks.contains(&task.id) {
            true => DesiredState::Running,
            false => task.desired,
        }
    }

    pub(super) fn due(&self) -> Option<Timestamp> {
        let first = self.groups.iter().map(|group| group.until).min();
        first.map(|until| until.max(self.not_before))
    }

    /// Records that a host has applied the facts up to this log index.
    pub(super) fn follows(&mut self, host: &NodeId, index: u64) {
        let groups = self.groups.iter_mut();
        let heard = groups.filter(|group| group.index <= index);
        heard.for_each(|group| _ = group.hosts.remove(host));
    }

    /// Stops waiting for a host that is down.
    pub(super) fn forget(&mut self, host: &NodeId) {
        self.follows(host, u64::MAX);
    }

    fn hold_all(&mut self, stops: Stops<'_>, index: u64, now: Timestamp, hosts: &Hosts<'_>) {
        for (networks, tasks) in stops {
            let knows = |known: &BTreeSet<NetworkId>| networks.iter().any(|id| known.contains(*id));
            let hosts = hosts.iter().filter(|(_, known)| knows(known));
            let hosts = hosts.map(|(host, _)| (*host).clone()).collect();
            self.hold(tasks, index, now, hosts);
        }
    }

    fn hold(&mut self, tasks: Vec<TaskId>, index: u64, now: Timestamp, hosts: BTreeSet<NodeId>) {
        if !hosts.is_empty() {
            self.tasks.extend(tasks.iter().cloned());
            self.groups.push(Group {
                tasks,
                index,
                until: now + CONFIRM_TIMEOUT,
                hosts,
            });
        }
    }

    /// Removes and returns the tasks that no longer wait for any host.
    fn free(&mut self, now: Timestamp) -> Vec<TaskId> {
        let is_free =
            |group: &mut Group| group.hosts.is_empty() || group.until.max(self.not_before) <= now;
        let free = self.groups.extract_if(.., is_free);
        let free = free.flat_map(|group| group.tasks);
        free.filter(|id| self.tasks.remove(id)).collect()
    }
}

/// Whether a task should stop but may still have or receive connections.
fn is_stopping_but_serving(task: &Task) -> bool {
    task.status.state == TaskState::Running && !task.is_wanted() && !task.attachments.is_empty()
}

/// Whether the node's daemon may reconnect within seconds. Until then its kernel keeps the last configuration.
fn may_be_back_soon(node: &Node, now: Timestamp) -> bool {
    let status = &node.status;
    match status.state {
        NodeState::Ready => true,
        NodeState::Disconnected => {
            status.away == Away::Daemon && status.since + CONFIRM_TIMEOUT > now
        }
        _ => false,
    }
}

impl Leader {
    /// Tells the leader that some hosts have not been sent their facts yet, because there are too many.
    pub fn facts_are_queued(&mut self, now: Timestamp) {
        self.leaving.not_before = self.leaving.not_before.max(now + CONFIRM_TIMEOUT);
    }

    /// Holds back the stops in an entry. Runs after the facts are sent and before the assignments are.
    pub(super) fn hold_stops(&mut self, step: &Step<'_>, index: u64, events: &[Event]) {
        let mut stops = Stops::new();
        for event in events {
            let Event::Task(Changed { id, old, new, .. }) = event else {
                continue;
            };
            let Some(task) = new.as_ref().filter(|task| is_stopping_but_serving(task)) else {
                // The task has exited by itself or was deleted.
                self.leaving.tasks.remove(id);
                continue;
            };
            if old
                .as_ref()
                .is_some_and(|old| !is_stopping_but_serving(old))
            {
                let networks = networks(task).collect();
                stops.entry(networks).or_default().push(id.clone());
            }
        }
        if !stops.is_empty() {
            let sessions = self.sessions.iter();
            let here = sessions.map(|(host, session)| (host, session.networks.clone()));
            let nodes = step.view.nodes();
            let back_soon = nodes.filter(|node| {
                !self.sessions.contains_key(&node.id) && may_be_back_soon(node, step.now)
            });
            let common = wanted_without_tasks(step.view);
            let back_soon = back_soon.map(|n| (&n.id, wanted_with(&common, step.view, &n.id)));
            let hosts: Hosts<'_> = here.chain(back_soon).collect();
            self.leaving.hold_all(stops, index, step.now, &hosts);
        }
    }

    /// Holds back all pending stops, because a new leader does not know which hosts have already confirmed.
    pub(super) fn hold_all_stops(&mut self, step: &Step<'_>) {
        self.leaving = Leaving {
            seen: step.view.index(),
            not_before: step.now + super::liveness::turns(step.view) + CONFIRM_TIMEOUT,
            ..Leaving::default()
        };
        let mut stops = Stops::new();
        for task in step
            .view
            .tasks()
            .filter(|task| is_stopping_but_serving(task))
        {
            let networks = networks(task).collect();
            stops.entry(networks).or_default().push(task.id.clone());
        }
        if stops.is_empty() {
            return;
        }
        let ready = step.view.nodes();
        let ready = ready.filter(|node| node.status.state == NodeState::Ready);
        let common = wanted_without_tasks(step.view);
        let hosts: Hosts<'_> = ready
            .map(|node| (&node.id, wanted_with(&common, step.view, &node.id)))
            .collect();
        self.leaving
            .hold_all(stops, step.view.index(), step.now, &hosts);
    }

    /// Sends the stops of the tasks that no longer receive connections.
    pub(super) fn release_stops(&mut self, step: &mut Step<'_>) {
        let free = self.leaving.free(step.now);
        if !free.is_empty() {
            let tasks = free.iter().filter_map(|id| step.view.task(id)).cloned();
            let tasks = tasks.map(|task| (task, true)).collect();
            self.send_task_changes(step, step.view.index(), tasks);
        }
    }
}

fn networks(task: &Task) -> impl Iterator<Item = &NetworkId> {
    task.attachments
        .iter()
        .map(|attachment| &attachment.network)
}
