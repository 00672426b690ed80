//! Agent sessions and their assignments: the complete set first, then incremental changes.

mod resume;
mod secrets_and_configs;

use super::io::{Output, SessionId};
use super::leaving::Leaving;
use super::liveness::NodeHello;
use super::{Leader, Step};
use model::assignment::{self, AssignedTask, AssignmentChange, Assignments, HeldAssignments};
use model::listening::AwaitedPorts;
use model::{
    DesiredState, Feature, NetworkId, NodeId, NodeState, SecretOrConfigId, Task, TaskId, TaskState,
};
use secrets_and_configs::{SecretsAndConfigs, weight};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{Changed, Event, Store};

/// The maximum bytes of secrets and configs per message. A message is limited to 64 MiB, and other nodes wait while it
/// is built.
const MAX_SECRET_OR_CONFIG_BYTES: usize = 8 << 20;

/// An agent's session, and the assignments that were sent on it.
pub(super) struct Session {
    pub(super) id: SessionId,
    /// The address that the agent connected from.
    pub(super) addr: String,
    /// How long its node lets tasks run without a daemon.
    pub(super) absence_limit: Option<std::time::Duration>,
    /// What its node has said of itself, which the log may not have yet.
    pub(super) description: model::NodeDescription,
    sent_states: BTreeMap<TaskId, DesiredState>,
    secrets_and_configs: SecretsAndConfigs,
    /// The networks whose facts the node has received.
    pub(super) networks: Arc<BTreeSet<NetworkId>>,
    /// Whether its facts are held back until a recovery has heard the other nodes.
    pub(super) awaits_facts: bool,
    /// What it was told about routes and addresses; `None` before its first update.
    pub(super) routing: Option<crate::routing::Sent>,
    /// What it last said of its router and its addresses.
    pub(super) router_status: Option<model::routing::RouterStatus>,
}

impl Leader {
    pub(super) fn open_session(
        &mut self,
        step: &mut Step<'_>,
        node: NodeId,
        session: SessionId,
        hello: NodeHello,
        held: Option<HeldAssignments>,
    ) {
        if step.view.node(&node).is_none() {
            step.out.push(Output::CloseSession { node, session });
            return;
        }
        if let Some(old) = self.sessions.insert(
            node.clone(),
            Session {
                id: session,
                addr: hello.addr.clone(),
                absence_limit: hello.absence_limit,
                description: hello.description.clone(),
                sent_states: BTreeMap::new(),
                secrets_and_configs: SecretsAndConfigs::default(),
                networks: Arc::default(),
                awaits_facts: false,
                routing: None,
                router_status: None,
            },
        ) {
            step.out.push(Output::CloseSession {
                node: node.clone(),
                session: old.id,
            });
        }
        self.addresses.reconsider();
        self.node_connected(step, &node, hello);
        self.send_complete(step, &node, session, held);
    }

    /// Sends a node all of its assignments. Secrets and configs that would make the message too large follow later, and
    /// their tasks wait for them. If everything fits into one message, it omits the assignments in `held`.
    pub(super) fn send_complete(
        &mut self,
        step: &mut Step<'_>,
        node: &NodeId,
        session: SessionId,
        held: Option<HeldAssignments>,
    ) {
        if self.sessions.get(node).is_none_or(|s| s.id != session) {
            return;
        }
        self.send_all_facts(step, node);
        let Some(state) = self.sessions.get_mut(node) else {
            return;
        };
        let index = step.view.index();
        let messages = state.complete_set(step.view, node, &self.leaving);
        let mut held = held.filter(|_| messages.len() == 1);
        for (at, (changes, digest)) in messages.into_iter().enumerate() {
            let (complete, changes) = match held.take() {
                Some(held) => (false, resume::difference(step.view, held, changes)),
                None => (at == 0, changes),
            };
            step.out.push(Output::Assign {
                node: node.clone(),
                session,
                assignments: Assignments {
                    index,
                    complete,
                    changes,
                    digest,
                },
            });
        }
    }

    /// Sends every node the assignment changes caused by an entry.
    pub(super) fn send_assignments(&mut self, step: &mut Step<'_>, index: u64, events: &[Event]) {
        let tasks = events.iter().filter_map(|event| match event {
            Event::Task(Changed { old, new, .. }) => {
                let task = new.as_ref().or(old.as_ref())?;
                Some((Arc::clone(task), new.is_some()))
            }
            _ => None,
        });
        self.send_task_changes(step, index, tasks.collect());
        for event in events {
            if let Event::Node(Changed { id, new: None, .. }) = event {
                self.leaving.forget(id);
                if let Some(session) = self.sessions.remove(id) {
                    step.out.push(Output::CloseSession {
                        node: id.clone(),
                        session: session.id,
                    });
                }
            }
        }
    }

    /// Sends the changes to these tasks, one message per node. The flag says whether the task still exists.
    pub(super) fn send_task_changes(
        &mut self,
        step: &mut Step<'_>,
        index: u64,
        tasks: Vec<(Arc<Task>, bool)>,
    ) {
        let mut news: BTreeMap<NodeId, Vec<AssignmentChange>> = BTreeMap::new();
        for (task, exists) in &tasks {
            let Some(node) = &task.node else { continue };
            let Some(session) = self.sessions.get_mut(node) else {
                continue;
            };
            // A dismissal and its stop delay are two events, and the first alone would stop the task.
            let delayed = step.view.task(&task.id).filter(|it| it.is_stop_delayed());
            let desired = desired_on_node(step.view, &self.leaving, delayed.unwrap_or(task));
            let changes = session.learn(step.view, task, desired, *exists);
            if !changes.is_empty() {
                news.entry(node.clone()).or_default().extend(changes);
            }
        }
        for (node, changes) in news {
            let session = &self.sessions[&node];
            let id = session.id;
            if changes.iter().map(weight).sum::<usize>() > MAX_SECRET_OR_CONFIG_BYTES {
                // The complete set can be split into several messages.
                self.send_complete(step, &node, id, None);
                continue;
            }
            let assignments = Assignments {
                index,
                complete: false,
                changes,
                digest: session.digest(session.secrets_and_configs.ids()),
            };
            step.out.push(Output::Assign {
                node,
                session: id,
                assignments,
            });
        }
    }
}

impl Session {
    fn digest<'a>(
        &'a self,
        secrets_and_configs: impl Iterator<Item = &'a SecretOrConfigId>,
    ) -> u64 {
        let tasks = self.sent_states.iter().map(|(id, desired)| (id, *desired));
        assignment::digest(tasks, secrets_and_configs)
    }

    /// Resets the session and builds the complete set. Returns each message's changes and the digest after it.
    fn complete_set(
        &mut self,
        view: &Store,
        node: &NodeId,
        leaving: &Leaving,
    ) -> Vec<(Vec<AssignmentChange>, u64)> {
        self.sent_states.clear();
        self.secrets_and_configs.clear();
        let (mut secrets_and_configs, mut tasks) = (Vec::new(), Vec::new());
        for task in view.tasks_on_node(node).filter(|t| concerns_its_node(t)) {
            let desired = desired_on_node(view, leaving, task);
            self.sent_states.insert(task.id.clone(), desired);
            if task.may_run() {
                secrets_and_configs.extend(self.secrets_and_configs.take(view, task));
            }
            tasks.push(AssignmentChange::Put(assigned(view, task, desired)));
        }
        let mut messages: Vec<Vec<AssignmentChange>> = vec![Vec::new()];
        let mut sent: Vec<BTreeSet<SecretOrConfigId>> = vec![BTreeSet::new()];
        let mut bytes = 0;
        for secret_or_config in secrets_and_configs {
            let put = AssignmentChange::PutSecretOrConfig(Arc::clone(&secret_or_config));
            bytes += weight(&put);
            if bytes > MAX_SECRET_OR_CONFIG_BYTES {
                bytes = weight(&put);
                let so_far = sent.last().cloned().unwrap_or_default();
                sent.push(so_far);
                messages.push(Vec::new());
            }
            let last = messages.len() - 1;
            messages[last].push(put);
            sent[last].insert(secret_or_config.id.clone());
        }
        messages[0].extend(tasks);
        let digests = sent
            .iter()
            .map(|secrets_and_configs| self.digest(secrets_and_configs.iter()));
        let digests: Vec<u64> = digests.collect();
        messages.into_iter().zip(digests).collect()
    }

    /// Records a task's new `desired` state, or its removal unless it `exists`. Returns the changes to send.
    fn learn(
        &mut self,
        view: &Store,
        task: &Arc<Task>,
        desired: DesiredState,
        exists: bool,
    ) -> Vec<AssignmentChange> {
        let mut changes = Vec::new();
        let sent_states = self.sent_states.get(&task.id).copied();
        let concerns = exists && concerns_its_node(task);
        if concerns && task.may_run() && sent_states.is_none() {
            let secrets_and_configs = self.secrets_and_configs.take(view, task).into_iter();
            changes.extend(secrets_and_configs.map(AssignmentChange::PutSecretOrConfig));
        }
        let id = || task.id.clone();
        match (concerns, sent_states) {
            (false, None) => {}
            (false, Some(_)) => {
                self.sent_states.remove(&task.id);
                changes.push(AssignmentChange::Remove(id()));
            }
            (true, None) => {
                self.sent_states.insert(id(), desired);
                changes.push(AssignmentChange::Put(assigned(view, task, desired)));
            }
            (true, Some(sent_states)) if sent_states != desired => {
                self.sent_states.insert(id(), desired);
                changes.push(AssignmentChange::SetDesired(id(), desired));
            }
            (true, Some(_)) => {}
        }
        if !concerns || !task.may_run() {
            let unused = self.secrets_and_configs.release(task).into_iter();
            changes.extend(unused.map(AssignmentChange::RemoveSecretOrConfig));
        }
        changes
    }
}

/// Whether a task belongs in its node's assignments. It stays there until it is deleted, which also removes its stopped
/// container. Orphaned tasks, whose node was lost permanently, are excluded.
fn concerns_its_node(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned && task.status.state != TaskState::Orphaned
}

/// The desired state that the task's node is told. After a restore, the node may have deleted a task that had ended by the
/// time of the backup. It would take that task for a new one and run it, unseen and perhaps on a volume without a claim.
fn desired_on_node(view: &Store, leaving: &Leaving, task: &Task) -> DesiredState {
    let is_restored = || (view.recovery()).is_some_and(|it| task.meta.version < it.epoch);
    match !task.may_run() && is_restored() {
        true => task.desired.max(DesiredState::Shutdown),
        false => leaving.desired(task),
    }
}

/// Builds an assignment with the service's current credentials, which may have changed since the task was created.
fn assigned(view: &Store, task: &Task, desired: DesiredState) -> AssignedTask {
    let service = view.service(&task.service);
    AssignedTask {
        id: task.id.clone(),
        service: task.service.clone(),
        service_name: task.service_name.clone(),
        service_labels: task.service_labels.clone(),
        slot: task.slot,
        spec: task.spec.clone(),
        desired,
        generic: task.generic.clone(),
        registry_auth: service.and_then(|it| access::registry_auth(it, &task.spec)),
        attachments: task.attachments.clone(),
        ports: task.own_ports().filter(|_| !view.is_closed()).collect(),
        claims: (view.claims_held_by(task).into_iter())
            .map(model::Claim::for_tasks)
            .collect(),
        default_log_driver: view
            .cluster()
            .filter(|_| task.spec.log_driver.is_none())
            .and_then(|cluster| cluster.spec.log_driver.clone().map(Box::new)),
        stamp: view.stamp_of(&task.service).cloned().unwrap_or_default(),
        initializes: orchestrator::initializes(view, task),
        is_closed: view.is_closed(),
        is_gated: view.is_gated(task),
        awaited: awaited_ports(view, task),
    }
}

fn awaited_ports(view: &Store, task: &Task) -> AwaitedPorts {
    let node = |task: &Task| view.node(task.placed_on()?);
    let can_wait = node(task).is_some_and(|it| it.has(Feature::ContainerDetails));
    if !can_wait || task.status.state >= TaskState::Running {
        return AwaitedPorts::default();
    }
    let slot = view.tasks_in_slot(&task.service, &task.slot_key());
    let is_lost = |it: &Task| node(it).is_none_or(|it| it.status.state == NodeState::Down);
    AwaitedPorts::of(task, slot, view.tasks_of_service(&task.service), is_lost)
}
