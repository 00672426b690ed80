//! Takes a task out of load balancing before it is stopped. Its node gets the new desired state only after all hosts on
//! the task's networks confirm that they no longer send it new connections, and after its stop delay.

use super::facts::{wanted_with, wanted_without_tasks};
use super::{Leader, Step};
use model::node::Away;
use model::{DesiredState, NetworkId, Node, NodeId, NodeState, Task, TaskId, TaskState, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event, Store};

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
    /// The holders of floating addresses whose daemon is not heard. All clients come through them, so stops on the
    /// ingress network wait without a timeout: until the address has moved, or the node is back or down.
    pub(super) absent_holders: BTreeSet<NodeId>,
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
    is_on_ingress: bool,
}

impl Group {
    fn waits_for(&self, holder: &NodeId) -> bool {
        self.is_on_ingress && self.hosts.contains(holder)
    }

    fn can_time_out(&self, absent_holders: &BTreeSet<NodeId>) -> bool {
        !absent_holders.iter().any(|it| self.waits_for(it))
    }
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
        let groups = self.groups.iter();
        let groups = groups.filter(|group| group.can_time_out(&self.absent_holders));
        let first = groups.map(|group| group.until).min();
        first.map(|until| until.max(self.not_before))
    }

    /// Whether the host may still give clients to a task that is to stop.
    pub(super) fn waits_for(&self, holder: &NodeId) -> bool {
        self.groups.iter().any(|group| group.waits_for(holder))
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

    /// `holders` have a floating address and no session.
    fn hold_all(
        &mut self,
        step: &Step<'_>,
        stops: Stops<'_>,
        index: u64,
        hosts: &Hosts<'_>,
        holders: &[NodeId],
    ) {
        for (networks, tasks) in stops {
            let knows = |known: &BTreeSet<NetworkId>| networks.iter().any(|id| known.contains(*id));
            let hosts = hosts.iter().filter(|(_, known)| knows(known));
            let mut hosts = BTreeSet::from_iter(hosts.map(|(host, _)| (*host).clone()));
            let is_on_ingress = networks.iter().any(|id| is_ingress(step.view, id));
            if is_on_ingress {
                hosts.extend(holders.iter().cloned());
            }
            if !hosts.is_empty() {
                self.tasks.extend(tasks.iter().cloned());
                self.groups.push(Group {
                    tasks,
                    index,
                    until: step.now + CONFIRM_TIMEOUT,
                    hosts,
                    is_on_ingress,
                });
            }
        }
    }

    /// Removes and returns the tasks that no longer wait for any host.
    fn free(&mut self, now: Timestamp) -> Vec<TaskId> {
        let is_free = |group: &mut Group| {
            let is_late = group.until.max(self.not_before) <= now;
            group.hosts.is_empty() || (is_late && group.can_time_out(&self.absent_holders))
        };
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
            let holders = self.holders_without_session(step.view);
            self.leaving.hold_all(step, stops, index, &hosts, &holders);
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
        let (index, holders) = (step.view.index(), self.holders_without_session(step.view));
        self.leaving.hold_all(step, stops, index, &hosts, &holders);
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

pub(super) fn is_ingress(view: &Store, network: &NetworkId) -> bool {
    view.network(network).is_some_and(|it| it.spec.ingress)
}

pub(super) fn networks(task: &Task) -> impl Iterator<Item = &NetworkId> {
    task.attachments
        .iter()
        .map(|attachment| &attachment.network)
}
