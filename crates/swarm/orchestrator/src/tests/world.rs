//! The scenarios' cluster. Its input (`n4 disk=ssd mem:8`) and output (`1:failed(shutdown),running`) are text.

pub(super) use super::specs::{config, constraints, force, image, reserve, restart};

use super::invariants::Invariants;
use crate::suits::NodeRequirements;
use crate::{Context, Decision, Limits, reconcile};
use model::change::Proposal;
use model::node::{DrainConfig, NodeDescription, NodeSpec, NodeStatus};
use model::service::{Mode, RevisionCause, UpdateOrder, UpdateState, UpdateStatus};
use model::task::{ContainerDetails, ContainerStatus, GenericResource, GenericValue, Resources};
use model::{
    Availability, Change, Cluster, ClusterId, ClusterSpec, DesiredState, IdSource, Meta, Node,
    NodeId, NodeState, Role, Service, ServiceId, ServiceSpec, SlotKey, Task, TaskId, TaskSpec,
    TaskState, TaskStatus, Timestamp, cluster,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use store::{Dirty, Store};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// The maximum passes of decisions and agent steps at one point in time: far more than any scenario needs.
const PASSES: usize = 500;

struct Ids(u64);
impl IdSource for Ids {
    fn next_id(&mut self) -> [u8; model::id::ID_BYTES] {
        self.0 += 1;
        let mut bytes = [0; model::id::ID_BYTES];
        bytes[9..].copy_from_slice(&self.0.to_be_bytes());
        bytes
    }
}

/// How the tasks of an image behave when they are started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    /// They run until they are stopped.
    Runs,
    /// They fail instead of running.
    Fails,
    /// They cannot be prepared.
    Rejected,
    /// They start and never get healthy.
    Hangs,
    /// They run and then exit successfully.
    Completes,
}

pub(super) struct World {
    pub(super) store: Store,
    pub(super) now: Timestamp,
    /// How far the wall clock is ahead of `now`, in nanoseconds.
    pub(super) wall_ahead: i64,
    ids: Ids,
    pub(super) dirty: Dirty,
    /// The wake-up times, kept as the leader keeps them.
    pub(super) due: BTreeMap<ServiceId, Timestamp>,
    /// Tasks of jobs complete as soon as they run.
    pub(super) finish_jobs: bool,
    /// The agents of these nodes report nothing.
    pub(super) silent: Vec<NodeId>,
    /// Behaviour by image. Tasks of other images just run.
    pub(super) behaviours: BTreeMap<&'static str, Behaviour>,
    /// The fewest running tasks after any commit. Tracked only while it is `Some`.
    pub(super) fewest_running: Option<usize>,
    /// The most slots with a wanted task that does not run, after any commit. Tracked only while it is `Some`.
    pub(super) most_moving: Option<usize>,
    /// What agents report of the containers that they have started.
    pub(super) details: Option<ContainerDetails>,
    pub(super) invariants: Invariants,
}

impl World {
    /// Three nodes.
    pub(super) fn new() -> World {
        World::with_nodes(&["n1", "n2", "n3"])
    }

    /// With the newest format, and agents that report containers without volumes and with this health check.
    pub(super) fn with_details(nodes: &[&str], probe_interval: Option<Duration>) -> World {
        let mut world = World::with_nodes(nodes);
        let format = model::Feature::ContainerDetails.format();
        world.commit(vec![Change::RaiseFormat { format }]);
        world.invariants.has_details = true;
        world.details = Some(ContainerDetails {
            probe_interval,
            ..ContainerDetails::default()
        });
        world
    }

    pub(super) fn with_nodes(nodes: &[&str]) -> World {
        let mut world = World {
            store: Store::new(),
            now: Timestamp(1_000_000_000),
            wall_ahead: 0,
            ids: Ids(0),
            dirty: Dirty::everything(),
            due: BTreeMap::new(),
            finish_jobs: false,
            silent: Vec::new(),
            behaviours: BTreeMap::from([
                ("bad", Behaviour::Fails),
                ("hung", Behaviour::Hangs),
                ("unfit", Behaviour::Rejected),
                ("short", Behaviour::Completes),
            ]),
            fewest_running: None,
            most_moving: None,
            details: None,
            invariants: Invariants::default(),
        };
        let cluster = Cluster {
            trust: Default::default(),
            id: ClusterId::from("c"),
            meta: Meta::default(),
            spec: ClusterSpec::default(),
            ca: cluster::RootCa {
                cert_pem: String::new(),
                key_pem: String::new(),
            },
            users: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            encryption: Default::default(),
            routing: Default::default(),
            worker_token: cluster::JoinSecret(String::new()),
            manager_token: cluster::JoinSecret(String::new()),
            tokens: Vec::new(),
        };
        world.commit(vec![
            Change::CreateCluster(Box::new(cluster)),
            Change::RaiseFormat {
                format: model::feature::Release::OLDEST_IN_SWARM.format(),
            },
        ]);
        for node in nodes {
            world.join(node);
        }
        world
    }

    #[track_caller]
    pub(super) fn commit(&mut self, changes: Vec<Change>) {
        let index = self.store.index() + 1;
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes,
        };
        let applied = self.store.apply(index, std::slice::from_ref(&proposal));
        assert_eq!(applied.outcomes, [Ok(())], "{proposal:#?}");
        for event in &applied.events {
            self.dirty.note(event);
            self.invariants.note(event);
        }
        self.invariants.check(&self.store);
        if let Some(fewest) = self.fewest_running {
            self.fewest_running = Some(fewest.min(self.running()));
        }
        if let Some(most) = self.most_moving {
            self.most_moving = Some(most.max(self.moving()));
        }
    }

    pub(super) fn wall(&self) -> Timestamp {
        Timestamp(self.now.0 + self.wall_ahead)
    }

    fn reconcile(&mut self, dirty: &Dirty) -> Decision {
        let limits = Limits::default();
        let mut ctx = Context {
            now: self.now,
            wall: Some(self.wall()),
            ids: &mut self.ids,
            limits: &limits,
        };
        let decision = reconcile(&mut ctx, &self.store, dirty);
        assert_eq!(decision.wake_at, decision.wake.values().min().copied());
        if let Some(at) = decision.wake_at {
            assert!(at > self.now, "the wake-up time is in the past");
        }
        decision
    }

    /// Makes and commits one decision. Returns false if nothing had to change.
    #[track_caller]
    pub(super) fn decide(&mut self) -> bool {
        let dirty = std::mem::take(&mut self.dirty);
        let decision = self.reconcile(&dirty);
        self.due.extend(decision.wake.clone());
        if decision.changes.is_empty() {
            return false;
        }
        let changes = decision.into_parts().concat();
        Invariants::decided(&self.store, &changes);
        let in_turns = self
            .store
            .nodes()
            .any(|node| crate::drain::drains_gradually(node));
        let is_predecessor = |id: &TaskId| {
            let mut tasks = self.store.tasks().filter(|it| it.is_wanted());
            tasks.any(|it| {
                it.predecessor.as_ref() == Some(id) && it.spec.reservations() != Default::default()
            })
        };
        let needs_another_pass = |change: &Change| match change {
            Change::UpdateService { .. } | Change::SetScheduleStatus { .. } => true,
            Change::SetUpdateStatus { id, status, .. } => {
                match status.as_ref().map(|it| it.state) {
                    // A pause changes which slots are canaries.
                    Some(UpdateState::Paused) => {
                        self.store.service(id).is_some_and(|it| it.canary.is_some())
                    }
                    // Other steps return to the order and the parallelism of updates.
                    state => state == Some(UpdateState::RollbackCompleted),
                }
            }
            // Its successor has shared its resources, and may now lack room.
            Change::SetDesired { id, .. } if is_predecessor(id) => true,
            // A task that does not move after all passes its turn to another one.
            Change::SetDesired { .. } | Change::RemoveTask { .. } => in_turns,
            _ => false,
        };
        // A waiting service sees the changes to its dependency only in the next decision.
        let may_repeat = changes.iter().any(needs_another_pass)
            || self.store.waiting_services().next().is_some();
        self.commit(changes.clone());
        let again = self.reconcile(&Dirty::everything()).changes;
        assert!(
            may_repeat || again.is_empty(),
            "decided {changes:#?}\nand then {again:#?}"
        );
        true
    }

    /// Acts as allocator, scheduler and agents: places tasks and moves them towards their desired state.
    pub(super) fn run_agents(&mut self) -> bool {
        self.run_agents_for(|_| true)
    }

    /// As [`World::obey`], for some tasks.
    pub(super) fn run_agents_for(&mut self, mut chosen: impl FnMut(&Task) -> bool) -> bool {
        let tasks: Vec<Arc<Task>> = self.store.tasks().cloned().collect();
        let mut any = false;
        for task in tasks.into_iter().filter(|task| chosen(task)) {
            let changes = self.step(&task);
            any |= !changes.is_empty();
            if !changes.is_empty() {
                self.commit(changes);
            }
        }
        any
    }

    fn step(&self, task: &Task) -> Vec<Change> {
        let status = |state, error: &str| TaskStatus {
            error: error.into(),
            container: (self.details.clone())
                .filter(|_| state >= TaskState::Starting)
                .map(|it| ContainerStatus {
                    details: Some(it),
                    ..ContainerStatus::default()
                }),
            ..TaskStatus::new(state, self.now, "")
        };
        let to = |state, error: &str| {
            vec![Change::SetTaskStatus {
                id: task.id.clone(),
                status: status(state, error),
            }]
        };
        let state = task.status.state;
        let Some(node) = task.placed_on() else {
            return match state {
                TaskState::New if task.is_wanted() => to(TaskState::Pending, ""),
                TaskState::Pending if task.is_wanted() => match self.place(task) {
                    Some(assignment) => vec![assignment],
                    None if task.is_refused() => Vec::new(),
                    None => to(TaskState::Pending, "no suitable node"),
                },
                _ => Vec::new(),
            };
        };
        if state.is_terminal()
            || task.is_stop_delayed()
            || self.silent.contains(node)
            || self.is_down(node)
        {
            return Vec::new();
        }
        let image = task.spec.container.image.as_str();
        let behaviour = self.behaviours.get(image).copied();
        let behaviour = match behaviour {
            _ if self.finish_jobs && task.job_iteration.is_some() => Behaviour::Completes,
            Some(behaviour) => behaviour,
            None => Behaviour::Runs,
        };
        let (next, error) = match (task.desired, behaviour) {
            (DesiredState::Shutdown | DesiredState::Remove, _) => (TaskState::Shutdown, ""),
            (_, Behaviour::Rejected) => (TaskState::Rejected, "no such image"),
            (DesiredState::Ready, _) => (TaskState::Ready, ""),
            (_, Behaviour::Fails) if state < TaskState::Running => (TaskState::Failed, "exit 1"),
            (_, Behaviour::Hangs) => (TaskState::Starting, "unhealthy"),
            (_, Behaviour::Completes) if state == TaskState::Running => (TaskState::Complete, ""),
            (_, Behaviour::Completes | Behaviour::Fails | Behaviour::Runs) => {
                (TaskState::Running, "")
            }
        };
        if next > state {
            to(next, error)
        } else {
            Vec::new()
        }
    }

    /// Assigns the task to the least loaded suitable node.
    fn place(&self, task: &Task) -> Option<Change> {
        let needs = NodeRequirements::of(&task.spec);
        let asked = task.spec.reservations();
        let volumes = task.local_volumes();
        let claims = || volumes.iter().filter_map(|it| self.store.claim(&it.name));
        let claim = |node: &Node| {
            let free = self
                .store
                .generic_use(&node.id)
                .cloned()
                .unwrap_or_default();
            free.claim(node, task.spec.generic_reservations())
        };
        let load = |node: &Node| {
            let old = self.store.predecessor(task).filter(|old| old.is_wanted());
            let leaves = u64::from(old.is_some_and(|old| old.node.as_ref() == Some(&node.id)));
            let other = self.store.active_on(&task.service, &node.id);
            (
                other - leaves,
                self.store.node_usage(&node.id).active - leaves,
            )
        };
        let node = self
            .store
            .nodes()
            .filter(|node| task.node.as_ref().is_none_or(|own| *own == node.id))
            .filter(|node| node.status.state == NodeState::Ready)
            .filter(|node| node.spec.availability == Availability::Active)
            .filter(|node| claims().all(|it| it.node == node.id && !it.is_paused()))
            .filter(|node| needs.suit(node) && claim(node).is_some())
            .filter(|node| {
                let mut usage = self.store.node_usage(&node.id);
                let old = self.store.predecessor(task);
                if let Some(old) = old.filter(|old| old.node.as_ref() == Some(&node.id)) {
                    usage.subtract(old);
                }
                store::fits(node, usage.reserved, asked)
            })
            .min_by_key(|node| load(node))?;
        Some(Change::AssignTask {
            id: task.id.clone(),
            node: node.id.clone(),
            generic: claim(node).unwrap_or_default(),
            status: TaskStatus::new(TaskState::Assigned, self.now, ""),
        })
    }

    fn is_down(&self, node: &NodeId) -> bool {
        let node = self.store.node(node);
        node.is_none_or(|node| node.status.state == NodeState::Down)
    }

    /// Runs until nothing changes at this point in time. A full pass must then find nothing more.
    #[track_caller]
    pub(super) fn settle(&mut self) {
        for _ in 0..PASSES {
            let decided = self.decide();
            let agents_acted = self.run_agents();
            if !decided && !agents_acted {
                let more = self.reconcile(&Dirty::everything()).changes;
                assert!(more.is_empty(), "the dirty set missed {more:#?}");
                return;
            }
        }
        panic!("does not settle: {}", self.show());
    }

    /// Switches to a new leader, which knows only the replicated state.
    #[track_caller]
    pub(super) fn change_leader(&mut self) {
        self.due.clear();
        self.dirty = Dirty::everything();
        self.settle();
    }

    /// Advances the clock by `duration`, and reconciles each service at its wake-up times.
    #[track_caller]
    pub(super) fn advance(&mut self, duration: Duration) {
        let until = self.now + duration;
        while let Some(at) = self.due.values().min().copied().filter(|at| *at <= until) {
            self.now = at.max(self.now);
            let now = self.now;
            let due = self.due.iter().filter(|(_, at)| **at <= now);
            self.dirty.services.extend(due.map(|(id, _)| id.clone()));
            self.due.retain(|_, at| *at > now);
            self.settle();
        }
        self.now = until;
    }

    /// Adds a node: `n4 disk=ssd mem:8 cpus:2 gpu:a,b`. Memory and CPUs are plentiful unless given.
    #[track_caller]
    pub(super) fn join(&mut self, text: &str) {
        let mut words = text.split_whitespace();
        let name = words.next().expect("a name");
        let mut node = Node {
            certificate: None,
            copies: Default::default(),
            id: NodeId::from(name),
            meta: Meta::default(),
            spec: NodeSpec::default(),
            role: Role::Worker,
            description: None,
            status: NodeStatus {
                state: NodeState::Ready,
                ..NodeStatus::default()
            },
            manager: None,
        };
        let (labels, has): (Vec<&str>, Vec<&str>) = words.partition(|word| word.contains('='));
        let labels = labels.iter().filter_map(|label| label.split_once('='));
        node.spec.labels = labels.map(|(k, v)| (k.into(), v.into())).collect();
        node.description = Some(describe(&has.join(" ")));
        self.commit(vec![Change::CreateNode(Box::new(node))]);
        self.settle();
    }

    /// Sets a node's description: `mem:8`, `cpus:2`, `gpu:a,b`, `disks:3`, and engine labels such as `rack=a`.
    #[track_caller]
    pub(super) fn describe(&mut self, name: &str, text: &str) {
        self.write_description(name, text);
        self.settle();
    }

    #[track_caller]
    pub(super) fn write_description(&mut self, name: &str, text: &str) {
        self.commit(vec![Change::SetNodeDescription {
            id: NodeId::from(name),
            description: Box::new(describe(text)),
        }]);
    }

    #[track_caller]
    pub(super) fn remove_node(&mut self, name: &str) {
        let id = NodeId::from(name);
        let running = self.store.tasks_on_node(&id).filter(|t| t.may_run());
        let placed = running.filter(|t| t.placed_on().is_some());
        let mut changes: Vec<Change> = placed
            .map(|t| Change::SetTaskStatus {
                id: t.id.clone(),
                status: TaskStatus::new(TaskState::Orphaned, self.now, "node removed"),
            })
            .collect();
        let unplaced = self.store.tasks_on_node(&id);
        let unplaced = unplaced.filter(|t| t.may_run() && t.placed_on().is_none());
        changes.extend(unplaced.map(|t| Change::SetTaskStatus {
            id: t.id.clone(),
            status: TaskStatus::new(TaskState::Orphaned, self.now, "node removed"),
        }));
        changes.push(Change::RemoveNode { id });
        self.commit(changes);
        self.settle();
    }

    #[track_caller]
    pub(super) fn node_spec(&mut self, name: &str, edit: impl FnOnce(&mut NodeSpec)) {
        self.write_node_spec(name, edit);
        self.settle();
    }

    #[track_caller]
    pub(super) fn write_node_spec(&mut self, name: &str, edit: impl FnOnce(&mut NodeSpec)) {
        let node = self.store.node(&NodeId::from(name)).expect("node");
        let mut spec = node.spec.clone();
        edit(&mut spec);
        self.commit(vec![Change::UpdateNodeSpec {
            id: node.id.clone(),
            if_version: node.meta.version,
            spec,
        }]);
    }

    /// Sets a node label (`disk=ssd`) or removes it (`disk=`).
    #[track_caller]
    pub(super) fn label(&mut self, name: &str, label: &str) {
        let (key, value) = label.split_once('=').expect("key=value");
        self.node_spec(name, |spec| {
            spec.labels.remove(key);
            if !value.is_empty() {
                spec.labels.insert(key.into(), value.into());
            }
        });
    }

    /// Drains a node, `parallelism` tasks at a time.
    #[track_caller]
    pub(super) fn drain(&mut self, name: &str, parallelism: u64, order: UpdateOrder) {
        self.node_spec(name, |spec| {
            spec.availability = Availability::Drain;
            spec.drain = Some(DrainConfig {
                parallelism,
                order: Some(order),
            });
        });
    }

    #[track_caller]
    pub(super) fn node_state(&mut self, name: &str, state: NodeState) {
        self.write_node_state(name, state);
        self.settle();
    }

    #[track_caller]
    pub(super) fn write_node_state(&mut self, name: &str, state: NodeState) {
        let node = self.store.node(&NodeId::from(name)).expect("node");
        let status = NodeStatus {
            state,
            since: self.now,
            ..node.status.clone()
        };
        self.commit(vec![Change::SetNodeStatus {
            id: node.id.clone(),
            status,
        }]);
    }

    #[track_caller]
    pub(super) fn node(&mut self, name: &str, state: NodeState, availability: Availability) {
        self.node_state(name, state);
        self.node_spec(name, |spec| {
            spec.availability = availability;
            spec.drain = None;
        });
    }

    /// A replicated service `s` of the image `good`.
    #[track_caller]
    pub(super) fn create(&mut self, replicas: u64, edit: impl FnOnce(&mut ServiceSpec)) {
        let replicas = Some(replicas);
        self.create_as("s", Mode::Replicated { replicas }, edit);
    }

    #[track_caller]
    pub(super) fn create_as(
        &mut self,
        name: &str,
        mode: Mode,
        edit: impl FnOnce(&mut ServiceSpec),
    ) {
        let mut spec = ServiceSpec {
            name: name.into(),
            mode,
            ..Default::default()
        };
        let mut task = TaskSpec::default();
        task.container.image = "good".into();
        spec.task = Arc::new(task);
        edit(&mut spec);
        self.commit(vec![Change::CreateService {
            id: ServiceId::from(name),
            spec: Arc::new(spec),
        }]);
        self.settle();
    }

    #[track_caller]
    pub(super) fn update(&mut self, edit: impl FnOnce(&mut ServiceSpec)) {
        self.update_as("s", edit);
    }

    #[track_caller]
    pub(super) fn update_as(&mut self, name: &str, edit: impl FnOnce(&mut ServiceSpec)) {
        let service = self.service_as(name).clone();
        let mut spec = ServiceSpec::clone(&service.spec);
        edit(&mut spec);
        self.write(&service, spec);
        self.settle();
    }

    #[track_caller]
    pub(super) fn write(&mut self, service: &Service, spec: ServiceSpec) {
        self.write_spec(service, Arc::new(spec), RevisionCause::Update, None);
    }

    /// Acts like `docker service rollback`.
    #[track_caller]
    pub(super) fn roll_back(&mut self) {
        let service = self.service().clone();
        let previous = service.previous_spec.clone().expect("a previous spec");
        self.write_rollback(&service, previous);
        self.settle();
    }

    #[track_caller]
    pub(super) fn write_rollback(&mut self, service: &Service, spec: Arc<ServiceSpec>) {
        let status = UpdateStatus {
            state: UpdateState::RollbackStarted,
            started_at: Some(self.now),
            completed_at: None,
            message: "manually requested rollback".into(),
            reason: None,
            total_slots: 0,
            failures: 0,
            replaced_at: None,
            progressed_at: None,
        };
        self.write_spec(service, spec, RevisionCause::Rollback(0), Some(status));
    }

    #[track_caller]
    fn write_spec(
        &mut self,
        service: &Service,
        spec: Arc<ServiceSpec>,
        cause: RevisionCause,
        status: Option<UpdateStatus>,
    ) {
        self.commit(vec![Change::UpdateService {
            id: service.id.clone(),
            if_version: service.meta.version,
            spec,
            cause,
            status,
        }]);
    }

    /// Ends a task as if it had exited by itself.
    #[track_caller]
    pub(super) fn end(&mut self, slot: u64, state: TaskState) {
        self.end_at(&SlotKey::Replica(slot), state);
    }

    #[track_caller]
    pub(super) fn end_at(&mut self, slot: &SlotKey, state: TaskState) {
        self.end_task(&self.live_at(slot).clone(), state);
    }

    #[track_caller]
    pub(super) fn end_task(&mut self, task: &Task, state: TaskState) {
        let status = TaskStatus {
            container: task.status.container.clone(),
            ..TaskStatus::new(state, self.now, "")
        };
        let id = task.id.clone();
        self.commit(vec![Change::SetTaskStatus { id, status }]);
        self.settle();
    }

    #[track_caller]
    pub(super) fn live(&self, slot: u64) -> &Arc<Task> {
        self.live_at(&SlotKey::Replica(slot))
    }

    /// The wanted task of a slot of `s`.
    #[track_caller]
    pub(super) fn live_at(&self, slot: &SlotKey) -> &Arc<Task> {
        let tasks = self.store.tasks_in_slot(&ServiceId::from("s"), slot);
        tasks.iter().find(|t| t.is_wanted()).expect("a wanted task")
    }

    pub(super) fn service(&self) -> &Arc<Service> {
        self.service_as("s")
    }
    pub(super) fn service_as(&self, name: &str) -> &Arc<Service> {
        self.store.service(&ServiceId::from(name)).expect("service")
    }
    pub(super) fn status(&self) -> &UpdateStatus {
        let status = self.service().update_status.as_ref();
        status.expect("an update status")
    }
    pub(super) fn update_state(&self) -> Option<UpdateState> {
        self.service().update_status.as_ref().map(|s| s.state)
    }
    pub(super) fn running(&self) -> usize {
        self.store
            .tasks()
            .filter(|t| t.status.state == TaskState::Running)
            .count()
    }
    pub(super) fn ids(&self) -> Vec<TaskId> {
        self.store
            .tasks()
            .filter(|t| t.is_wanted())
            .map(|t| t.id.clone())
            .collect()
    }
    /// Tasks that run on a node, or may come to run there.
    pub(super) fn on(&self, node: &str) -> usize {
        let tasks = self.store.tasks_on_node(&NodeId::from(node));
        tasks.filter(|t| t.may_run()).count()
    }
    fn moving(&self) -> usize {
        let services = self.store.services();
        let slots = services.flat_map(|s| self.store.slots_of_service(&s.id));
        slots
            .filter(|(_, tasks)| {
                let wanted = || tasks.iter().filter(|t| t.is_wanted());
                wanted().any(|t| t.status.state != TaskState::Running)
            })
            .count()
    }

    /// `slot:state(desired)` of every task of `s`, oldest first; the desired state only where it differs.
    pub(super) fn show(&self) -> String {
        self.show_as("s")
    }

    pub(super) fn show_as(&self, name: &str) -> String {
        let mut lines = Vec::new();
        for (slot, tasks) in self.store.slots_of_service(&ServiceId::from(name)) {
            let tasks: Vec<String> = tasks
                .iter()
                .map(|t| match (t.status.state.name(), t.desired.name()) {
                    (state, desired) if state == desired => state.to_owned(),
                    (state, desired) => format!("{state}({desired})"),
                })
                .collect();
            lines.push(format!("{slot}:{}", tasks.join(",")));
        }
        lines.join(" ")
    }

    #[track_caller]
    pub(super) fn check(&self, expected: &str) {
        assert_eq!(self.show(), expected);
    }
}

fn describe(text: &str) -> NodeDescription {
    let mut description = NodeDescription {
        resources: Resources {
            nano_cpus: 1 << 50,
            memory_bytes: 1 << 50,
        },
        ..Default::default()
    };
    for word in text.split_whitespace() {
        if let Some((key, value)) = word.split_once('=') {
            description.engine_labels.insert(key.into(), value.into());
            continue;
        }
        let (kind, value) = word.split_once(':').expect("kind:value");
        match (kind, value.parse::<i64>()) {
            ("mem", Ok(number)) => description.resources.memory_bytes = number,
            ("cpus", Ok(number)) => description.resources.nano_cpus = number * 1_000_000_000,
            (_, Ok(number)) => description.generic.push(GenericResource {
                kind: kind.into(),
                value: GenericValue::Discrete(number),
            }),
            (_, Err(_)) => {
                let names = value.split(',').map(|name| GenericResource {
                    kind: kind.into(),
                    value: GenericValue::Named(name.into()),
                });
                description.generic.extend(names);
            }
        }
    }
    description
}
