//! After `swarm restore`: reconciles the state of a backup with what the nodes have started and stopped since.
//!
//! A node tells what it runs before its first session. Newer tasks are adopted. If the backup's spec would stop one of
//! them, its service is frozen until the operator updates or removes it. A spec that a node reports is therefore never
//! started elsewhere on that node's word, and it gives the node no secret. Claims follow from the copies that the nodes
//! report; see [`crate::volumes::copies`].

use super::{Leader, Step};
use model::assignment::{AssignedTask, Inventory};
use model::backup::RecoveryChange;
use model::service::{EndpointSpec, RevisionCause};
use model::task::{ReplaceReason, predefined_network};
use model::volume::copies::{Copies, VolumeCopy};
use model::{
    Change, Claim, ClaimState, DesiredState, Mode, Node, NodeId, NodeSpec, NodeState, Service,
    ServiceSpec, Task, TaskSpec, TaskState, TaskStatus, Timestamp, validate,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::{AddressOwner, Store};

/// The characters of a service's ID that tell it from an older service of the same name.
const NAME_SUFFIX: usize = 8;

/// Until when the loops wait for the nodes, if they do.
pub(super) fn wait_until(view: &Store) -> Option<Timestamp> {
    let recovery = view.recovery()?;
    (!recovery.awaited.is_empty()).then_some(recovery.wait_until)
}

impl Leader {
    /// Whether the loops must still wait. Proposes the end of the wait once all nodes are back or the time is over.
    pub(super) fn awaits_nodes(&mut self, step: &mut Step<'_>) -> bool {
        let view = step.view;
        let Some(recovery) = view.recovery().filter(|it| !it.awaited.is_empty()) else {
            return false;
        };
        let is_back = |id: &NodeId| {
            view.node(id).is_none_or(|node| {
                let is_heard = !recovery.unheard.contains(id) && self.sessions.contains_key(id);
                node.status.state == NodeState::Ready && is_heard && node.copies.is_reported
            })
        };
        let is_over = step.now >= recovery.wait_until || recovery.awaited.iter().all(is_back);
        if is_over && !self.settles_copies(step, true) {
            self.propose_decision(step, vec![Change::Recovery(RecoveryChange::EndWait)]);
        }
        true
    }
}

/// The changes for the tasks that the state has on `node` and that the node has stopped, or was told to stop.
pub fn stopped_tasks(
    view: &Store,
    node: &NodeId,
    inventory: &Inventory,
    now: Timestamp,
) -> Vec<Change> {
    let mut changes = Vec::new();
    for task in view.tasks_on_node(node).filter(|t| t.holds_resources()) {
        let Some((has, status)) = inventory.tasks.get(&task.id) else {
            changes.extend(end(task, now));
            continue;
        };
        // The reaper decides when a task is deleted.
        let desired = match would_start_with_claim(has, status) {
            true => DesiredState::Shutdown,
            false => has.desired.min(DesiredState::Shutdown),
        };
        if desired > task.desired {
            let id = task.id.clone();
            changes.push(Change::SetDesired { id, desired });
        }
        // The node's session tells that too, but by then the task may have passed for one that runs with a claim.
        if status.state.is_terminal() && !task.status.state.is_terminal() {
            let (id, mut status) = (task.id.clone(), status.clone());
            crate::reports::shorten(&mut status.error);
            (status.applied_at, status.unready) = (now, false);
            changes.push(Change::SetTaskStatus { id, status });
        }
    }
    changes
}

/// Such a task is given up, because its claim may be outdated. Its replacement is placed by what all nodes have.
fn would_start_with_claim(has: &AssignedTask, status: &TaskStatus) -> bool {
    status.state < TaskState::Starting && !has.claims.is_empty()
}

pub(crate) fn dismiss(task: &Task) -> Change {
    Change::SetDesired {
        id: task.id.clone(),
        desired: task.desired.max(DesiredState::Shutdown),
    }
}

fn end(task: &Task, now: Timestamp) -> [Change; 2] {
    let status = TaskStatus::new(TaskState::Shutdown, now, "ended after the backup");
    let id = task.id.clone();
    [dismiss(task), Change::SetTaskStatus { id, status }]
}

/// The changes that adopt a task of `node`, or `None` if the state has it or cannot take it. The node stops a task that
/// the state lacks.
pub fn adopt(
    view: &Store,
    node: &NodeId,
    (has, status): &(AssignedTask, TaskStatus),
    now: Timestamp,
) -> Option<Vec<Change>> {
    let epoch = view.recovery()?.epoch;
    let is_to_run = matches!(has.desired, DesiredState::Running | DesiredState::Complete);
    if !is_to_run || status.state.is_terminal() || view.task(&has.id).is_some() {
        return None;
    }
    if would_start_with_claim(has, status) {
        return None;
    }
    let service = view.service(&has.service).map(AsRef::as_ref);
    let mut task = task_of(view, node, has, status, now);
    let is_current = service.is_some_and(|service| take_spec_of(view, service, has, &mut task));
    if !is_current {
        number_spec(view, &mut task, epoch);
    }
    // An agent that was restarted does not know its tasks' addresses, so traffic would never reach this task.
    let is_published = task.endpoint.iter().any(EndpointSpec::publishes_everywhere);
    if has.attachments.is_empty() && (is_published || has.spec.joined_networks().next().is_some()) {
        task.replace = Some(ReplaceReason::Restart);
    }

    let mut changes = make_room(view, &task, now)?;
    let name = &has.service_name;
    match service {
        None => changes.extend(new_service(view, &task)?),
        Some(service) if service.meta.version > epoch && view.is_frozen(&service.id) => {
            changes.extend(grow(view, service, &task));
        }
        // The operator has updated it since the restore, or it is frozen already.
        Some(service) if service.meta.version > epoch || view.is_frozen(&service.id) => {}
        Some(service) => {
            let why = if service.spec.schedule.is_some() && is_current {
                // The task finishes, and the schedule continues.
                None
            } else if service.spec.mode.is_job() {
                Some(format!("job {name} has run since the backup"))
            } else if !is_current {
                Some(format!("service {name} was updated after the backup"))
            } else if !has_slot_for(view, service, &task) {
                Some(format!("service {name} was scaled up after the backup"))
            } else {
                None
            };
            changes.extend(why.map(|why| freeze(service, why)));
        }
    }
    changes.push(Change::Recovery(RecoveryChange::AdoptTask(Box::new(task))));
    Some(changes)
}

/// The copies that follow from a node's tasks, until its own report comes.
pub fn copies_of_tasks(view: &Store, node: &NodeId, inventory: &Inventory) -> Option<Change> {
    let known = view.node(node)?.copies.list.iter();
    let mut copies = BTreeMap::from_iter(known.map(|it| (it.name.clone(), it.clone())));
    let tasks = inventory.tasks.values();
    let has_volumes = TaskState::Ready..=TaskState::Running;
    let tasks = tasks.filter(|(_, status)| has_volumes.contains(&status.state));
    for claim in tasks.flat_map(|(task, _)| &task.claims) {
        let mut copy = VolumeCopy::of(claim);
        // Both claims are from one log, in which a volume has one at a time.
        match view.claim(&claim.volume) {
            Some(saved) if saved.meta.version >= claim.meta.version => continue,
            Some(saved) => copy.follows.insert(0, saved.mark.to_string()),
            None => {}
        }
        copies.insert(copy.name.clone(), copy);
    }
    let copies = Copies {
        is_reported: false,
        list: copies.into_values().collect(),
        named: None,
    };
    crate::volumes::copies::report(view, node, &copies)
}

/// The changes by which the manager `new` replaces `old`, the node that its host was before the restore. It gets the
/// labels, and the claims of the volumes that it has. `volumes` has the names of all that are on its host.
pub fn take_place(
    view: &Store,
    old: &Node,
    new: &Node,
    volumes: &[String],
    now: Timestamp,
) -> Vec<Change> {
    let mut changes = stopped_tasks(view, &old.id, &Inventory::default(), now);
    changes.push(Change::UpdateNodeSpec {
        id: new.id.clone(),
        if_version: new.meta.version,
        spec: NodeSpec {
            name: old.spec.name.clone(),
            labels: old.spec.labels.clone(),
            ..new.spec.clone()
        },
    });
    changes.push(Change::RemoveNode { id: old.id.clone() });
    let held = BTreeSet::from_iter(new.copies.list.iter().map(|it| (&*it.name, &*it.mark)));
    for claim in view.claims().filter(|claim| claim.node == old.id) {
        let Claim {
            volume,
            mark,
            service,
            state,
            ..
        } = claim.as_ref();
        // An adopted volume has no mark to be recognized by.
        let is_adopted = *state == ClaimState::Adopted && volumes.contains(volume);
        if is_adopted || held.contains(&(volume.as_str(), mark.as_str())) {
            let mut own = Claim {
                follows: VolumeCopy::of(claim).follows,
                origin: claim.origin.clone(),
                ..Claim::with_mark(volume.clone(), mark.clone(), service, new, *state)
            };
            own.inherit(claim);
            let volume = volume.clone();
            changes.push(Change::RemoveClaim { volume });
            changes.push(Change::CreateClaim(Box::new(own)));
        }
    }
    changes
}

/// Only the node says that its copy is newer, so it gets no further tasks and secrets until the operator agrees.
pub(crate) fn freeze_mounters(view: &Store, volume: &str, host: &str) -> Vec<Change> {
    let mounters = scheduler::mounters(view, &BTreeSet::from([volume.to_owned()]));
    let mut seen = BTreeSet::new();
    let services = mounters.iter().map(|it| it.service);
    // An update during the wait is the operator's agreement.
    let epoch = view.recovery().map_or(u64::MAX, |it| it.epoch);
    let services = services.filter(|it| it.meta.version <= epoch && !view.is_frozen(&it.id));
    let services = services.filter(|it| seen.insert(it.id.clone()));
    let frozen = services.map(|service| {
        let name = &service.spec.name;
        let why = format!(
            "{host} reports that volume {volume} came there after the backup, and service {name} may have changed too"
        );
        freeze(service, why)
    });
    frozen.collect()
}

/// Whether the task is known only from the backup: its node has not told that it still has it.
pub(crate) fn is_unconfirmed(view: &Store, task: &Task) -> bool {
    view.recovery().is_some_and(|recovery| {
        let is_silent = |id: &NodeId| {
            let is_down = |node: &Arc<Node>| node.status.state == NodeState::Down;
            recovery.unheard.contains(id) || view.node(id).is_none_or(is_down)
        };
        task.meta.version < recovery.epoch && task.node.iter().all(is_silent)
    })
}

fn freeze(service: &Service, why: String) -> Change {
    Change::Recovery(RecoveryChange::Freeze(service.id.clone(), why))
}

/// The task as the node describes it, without secrets and configs, and without the networks that the state lacks.
fn task_of(
    view: &Store,
    node: &NodeId,
    has: &AssignedTask,
    status: &TaskStatus,
    now: Timestamp,
) -> Task {
    let mut spec = TaskSpec::clone(&has.spec);
    spec.container.secrets.clear();
    spec.container.secret_env.clear();
    spec.container.configs.clear();
    spec.networks.retain(|network| {
        let target = network.target.as_str();
        predefined_network(target).is_some() || view.network(&target.into()).is_some()
    });
    let mut attachments = has.attachments.clone();
    attachments.retain(|attachment| view.network(&attachment.network).is_some());
    let adopted = TaskStatus {
        state: status.state.max(TaskState::Assigned),
        applied_at: now,
        ..status.clone()
    };
    Task {
        slot: has.slot,
        spec: Arc::new(spec),
        service_name: Arc::clone(&has.service_name),
        service_labels: Arc::clone(&has.service_labels),
        endpoint: Some(EndpointSpec {
            mode: None,
            ports: has.ports.clone(),
        }),
        node: Some(node.clone()),
        generic: has.generic.clone(),
        desired: has.desired,
        running_at: (status.state == TaskState::Running).then_some(now),
        attachments,
        ..Task::new(has.id.clone(), has.service.clone(), adopted)
    }
}

/// The spec and spec version that the slot of `task` follows. Beside canaries, a task of the other spec means that the
/// update was promoted or rolled back after the backup.
fn spec_of_slot<'s>(view: &Store, service: &'s Service, task: &Task) -> (&'s ServiceSpec, u64) {
    let last = view.tasks_in_slot(&service.id, &task.slot_key()).last();
    match &service.canary {
        Some(canary) if last.is_none_or(|last| last.spec_version < canary.since) => {
            (&canary.stable, canary.stable_version)
        }
        _ => (&service.spec, service.spec_version),
    }
}

/// Gives `task` as much of its slot's spec as the node's task matches. Returns whether that is all of it.
fn take_spec_of(view: &Store, service: &Service, has: &AssignedTask, task: &mut Task) -> bool {
    let (spec, version) = spec_of_slot(view, service, task);
    task.service_name = spec.name.as_str().into();
    let mut labels = spec.labels.to_map();
    // The task may have it from an earlier one.
    let host_name = has
        .service_labels
        .get_key_value(notation::mounts::HOST_NAME_LABEL);
    labels.extend(host_name.map(|(key, name)| (key.clone(), name.clone())));
    task.service_labels = Arc::new(labels);
    let reported = std::mem::replace(&mut task.endpoint, spec.endpoint.clone());
    if !has.ports.is_empty() && !task.own_ports().eq(has.ports.iter().cloned()) {
        task.endpoint = reported;
        return false;
    }
    if has.spec != spec.task {
        return false;
    }
    task.spec = Arc::clone(&spec.task);
    task.spec_version = version;
    true
}

/// Gives `task` the version of an equal spec, or one that means no other. No entry has had an index just below the epoch.
fn number_spec(view: &Store, task: &mut Task, epoch: u64) {
    let service = task.service.clone();
    let mut used = BTreeSet::new();
    for other in view.tasks_of_service(&service) {
        let is_first = used.insert(other.spec_version);
        if is_first && other.spec == task.spec && other.endpoint == task.endpoint {
            (task.spec, task.spec_version) = (Arc::clone(&other.spec), other.spec_version);
            return;
        }
    }
    let unused = (0..epoch).rev().find(|version| !used.contains(version));
    task.spec_version = unused.unwrap_or_default();
}

/// Ends the tasks of the backup that `task` has succeeded, in its slot or at its addresses. Returns `None` if something
/// else has the slot or an address, such as a task that another node has confirmed.
fn make_room(view: &Store, task: &Task, now: Timestamp) -> Option<Vec<Change>> {
    let is_older = |other: &&Arc<Task>| is_unconfirmed(view, other);
    let slot = view.tasks_in_slot(&task.service, &task.slot_key());
    let runs = |other: &&Arc<Task>| other.is_wanted() && other.status.state == TaskState::Running;
    if !slot.iter().filter(runs).all(|other| is_older(&other)) {
        return None;
    }
    let mut changes = Vec::new();
    for attachment in &task.attachments {
        for address in &attachment.addresses {
            match view.address_owner(&attachment.network, address.addr()) {
                None => {}
                Some(AddressOwner::Task(id)) => {
                    changes.extend(end(view.task(id).filter(is_older)?, now))
                }
                Some(_) => return None,
            }
        }
    }
    if task.status.state == TaskState::Running {
        let older = slot
            .iter()
            .filter(is_older)
            .filter(|other| other.is_wanted());
        changes.extend(older.map(|other| dismiss(other)));
    }
    Some(changes)
}

/// The number of slots that are in use once `task` is adopted.
fn slots_with(view: &Store, task: &Task) -> u64 {
    let wanted = view.tasks_of_service(&task.service);
    let slots = wanted.filter(|t| t.is_wanted()).map(|t| t.slot);
    let slots: BTreeSet<u64> = slots.chain([task.slot]).collect();
    slots.len() as u64
}

fn has_slot_for(view: &Store, service: &Service, task: &Task) -> bool {
    match service.spec.mode {
        Mode::Replicated { .. } => slots_with(view, task) <= service.spec.replicas(),
        _ => service.spec.stopped.is_none(),
    }
}

/// Creates a frozen service for a task whose service the backup lacks, so that the operator can see, update or remove it.
fn new_service(view: &Store, task: &Task) -> Option<Vec<Change>> {
    let mut name = task.service_name.to_string();
    let mut changes = Vec::new();
    if let Some(older) = view.service_by_name(&name) {
        // Starting the older one would run the same program twice, perhaps on one volume.
        let why = format!("service {name} was removed and created again after the backup");
        changes.push(freeze(older, why));
        let kept = name.chars().take(validate::MAX_NAME_LEN - NAME_SUFFIX - 1);
        let suffix = task.service.as_str().chars().take(NAME_SUFFIX);
        name = kept.chain(['-']).chain(suffix).collect();
    }
    let why = format!(
        "service {name} was created after the backup: its secrets, configs and ingress ports are not known"
    );
    let spec = ServiceSpec {
        name,
        labels: task.service_labels.as_ref().clone().into(),
        task: Arc::clone(&task.spec),
        mode: match (task.slot, task.desired) {
            (0, DesiredState::Complete) => Mode::GlobalJob,
            (0, _) => Mode::Global,
            (_, DesiredState::Complete) => Mode::ReplicatedJob {
                max_concurrent: None,
                total_completions: None,
            },
            _ => Mode::Replicated { replicas: Some(1) },
        },
        endpoint: task.endpoint.clone(),
        ..ServiceSpec::default()
    };
    validate::service(&spec).ok()?;
    let (id, spec) = (task.service.clone(), Arc::new(spec));
    let freeze = RecoveryChange::Freeze(id.clone(), why);
    changes.extend([Change::CreateService { id, spec }, Change::Recovery(freeze)]);
    Some(changes)
}

/// Counts another task in the replicas of a service that [`new_service`] created.
fn grow(view: &Store, service: &Service, task: &Task) -> Vec<Change> {
    let why = view.recovery().and_then(|it| it.frozen.get(&service.id));
    let Some(why) = why.filter(|_| matches!(service.spec.mode, Mode::Replicated { .. })) else {
        return Vec::new();
    };
    let replicas = Some(slots_with(view, task));
    let update = Change::UpdateService {
        id: service.id.clone(),
        if_version: service.meta.version,
        spec: Arc::new(ServiceSpec {
            mode: Mode::Replicated { replicas },
            ..ServiceSpec::clone(&service.spec)
        }),
        cause: RevisionCause::Update,
        status: None,
    };
    // The update ends the freeze.
    vec![update, freeze(service, why.clone())]
}
