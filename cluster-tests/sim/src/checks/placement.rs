//! Rules for assigning tasks to nodes.

use super::{CheckResult, Step};
use model::constraint;
use model::node::{Availability, NodeState};
use model::service::Service;
use model::task::{GenericResource, GenericValue};
use model::{DesiredState, Node, NodeId, Task, TaskSpec, TaskState};
use std::collections::BTreeMap;
use std::sync::Arc;
use store::{Changed, Event, Store};

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        if let Event::Task(Changed {
            old: Some(old),
            new: Some(new),
            ..
        }) = event
            && old.status.state < TaskState::Assigned
            && new.status.state == TaskState::Assigned
            && let Some(node) = &new.node
        {
            check_assignment(step, new, node)?;
        }
    }
    Ok(())
}

/// Checks that only desired tasks are assigned, and only to ready, active and suitable nodes.
fn check_assignment(step: &Step<'_>, task: &Task, node: &NodeId) -> CheckResult {
    let id = &task.id;
    let Some(node) = step.view.node(node) else {
        return Err(format!("task {id} was put on {node}, which does not exist"));
    };
    if node.status.state != NodeState::Ready || node.spec.availability != Availability::Active {
        let (name, state) = (&node.id, node.status.state);
        return Err(format!(
            "task {id} was put on {name}, which is {state:?} and {:?}",
            node.spec.availability
        ));
    }
    if !task.is_wanted() {
        return Err(format!(
            "task {id} was put on {} although it is not desired",
            node.id
        ));
    }
    if !step.is_fresh(node.meta.changed) && !satisfies(&task.spec, node) {
        return Err(format!(
            "task {id} was put on {}, which does not satisfy {:?}",
            node.id, task.spec.placement
        ));
    }
    let most = most_per_node(&task.spec);
    // Tasks of an older template without the limit may share the node.
    // A prepared successor starts only in the place of its predecessor.
    let takes_a_place = |it: &Task| {
        step.view
            .predecessor(it)
            .is_some_and(|old| old.is_wanted() && old.node == it.node)
    };
    let is_same = |other: &Task| other.spec_version == task.spec_version && !takes_a_place(other);
    if most != 0 && copies(step.view, task, &node.id, is_same) > most {
        return Err(format!(
            "more than {most} tasks of {} were put on {}",
            task.service, node.id
        ));
    }
    is_within_reservations(step.view, task, node)?;
    check_generic_resources(step.view, task, node)
}

/// Whether the node satisfies the constraints of a template.
pub(super) fn satisfies(spec: &TaskSpec, node: &Node) -> bool {
    let placement = spec.placement.as_ref();
    let constraints = placement.map_or(&[][..], |p| &p.constraints);
    constraint::parse_all(constraints).is_ok_and(|all| all.iter().all(|c| c.matches(node)))
}

/// Whether the task's node is drained, no longer satisfies its constraints, or has changed and breaks those of its service.
pub(super) fn must_leave(view: &Store, task: &Task) -> bool {
    let node = task.placed_on().and_then(|id| view.node(id));
    node.is_some_and(|it| {
        let breaks_current = view.service(&task.service).is_some_and(|service| {
            it.meta.version > service.spec_version && !satisfies(&service.spec.task, it)
        });
        it.spec.availability == model::Availability::Drain
            || !satisfies(&task.spec, it)
            || breaks_current
    })
}

pub(super) fn most_per_node(spec: &TaskSpec) -> u64 {
    spec.placement.as_ref().map_or(0, |p| p.max_replicas)
}

/// Wanted tasks of the same service on a node.
pub(super) fn copies(
    view: &Store,
    task: &Task,
    node: &NodeId,
    counts: impl Fn(&Task) -> bool,
) -> u64 {
    let on_node = view.tasks_on_node(node).filter(|t| {
        t.placed_on().is_some()
            && t.service == task.service
            && t.is_wanted()
            && !t.status.state.is_terminal()
            && counts(t)
    });
    on_node.count() as u64
}

/// The sum of the CPU and memory reservations on `node`.
pub(super) fn reserved(view: &Store, node: &NodeId) -> (i64, i64) {
    let holding = view.tasks_on_node(node).filter(|t| t.holds_resources());
    holding.fold((0, 0), |(cpus, memory), task| {
        let asked = task.spec.reservations();
        (cpus + asked.nano_cpus, memory + asked.memory_bytes)
    })
}

/// The CPU and memory capacity of `node`.
pub(super) fn capacity(node: &Node) -> (i64, i64) {
    let resources = node
        .description
        .as_ref()
        .map(|d| d.resources)
        .unwrap_or_default();
    (resources.nano_cpus, resources.memory_bytes)
}

/// Whether a successor on the same node waits for `old` to exit and inherits its resources.
fn is_taken_over(view: &Store, old: &Task) -> bool {
    let slot = view.tasks_in_slot(&old.service, &old.slot_key());
    let mut waiting = slot.iter().filter(|new| new.desired == DesiredState::Ready);
    old.holds_resources()
        && waiting.any(|new| {
            new.predecessor.as_ref() == Some(&old.id) && new.placed_on() == old.placed_on()
        })
}

/// Checks that a task's reservation does not overcommit its node.
fn is_within_reservations(view: &Store, task: &Task, node: &Node) -> CheckResult {
    let (mut reserved, has) = (reserved(view, &node.id), capacity(node));
    for old in view
        .tasks_on_node(&node.id)
        .filter(|old| is_taken_over(view, old))
    {
        reserved.0 -= old.spec.reservations().nano_cpus;
        reserved.1 -= old.spec.reservations().memory_bytes;
    }
    let asked = task.spec.reservations();
    let over = (asked.nano_cpus > 0 && reserved.0 > has.0)
        || (asked.memory_bytes > 0 && reserved.1 > has.1);
    if over {
        let id = &node.id;
        return Err(format!("node {id} has {has:?} and reserved {reserved:?}"));
    }
    Ok(())
}

/// Splits generic resources into named ones and counts, by kind.
fn generic(resources: &[GenericResource]) -> (Vec<(&str, &str)>, BTreeMap<&str, i64>) {
    let mut names = Vec::new();
    let mut numbers: BTreeMap<&str, i64> = BTreeMap::new();
    for resource in resources {
        match &resource.value {
            GenericValue::Named(name) => names.push((resource.kind.as_str(), name.as_str())),
            GenericValue::Discrete(count) => *numbers.entry(&resource.kind).or_default() += count,
        }
    }
    (names, numbers)
}

/// Checks that a task has the generic resources that it requests, that its node offers them, and that no other
/// task holds them.
fn check_generic_resources(view: &Store, task: &Task, node: &Node) -> CheckResult {
    let id = &task.id;
    let (own, own_numbers) = generic(&task.generic);
    let (_, asked) = generic(task.spec.generic_reservations());
    for (kind, count) in &asked {
        let named = own.iter().filter(|(of, _)| of == kind).count() as i64;
        let given = named + own_numbers.get(kind).copied().unwrap_or(0);
        if given != *count {
            return Err(format!("task {id} asks for {count} {kind} and has {given}"));
        }
    }
    if task.generic.is_empty() {
        return Ok(());
    }
    let description = node.description.as_ref();
    let (names, mut numbers) = generic(description.map_or(&[], |d| &d.generic));
    if let Some(name) = own.iter().find(|name| !names.contains(name)) {
        return Err(format!("task {id} has {name:?}, which {} lacks", node.id));
    }
    let counts = |t: &&Arc<Task>| t.holds_resources() && !is_taken_over(view, t);
    for other in view.tasks_on_node(&node.id).filter(counts) {
        let (taken, counts) = generic(&other.generic);
        if other.id != task.id
            && let Some(twice) = own.iter().find(|name| taken.contains(name))
        {
            return Err(format!("tasks {id} and {} both have {twice:?}", other.id));
        }
        for (kind, count) in counts {
            *numbers.entry(kind).or_default() -= count;
        }
    }
    match own_numbers.keys().find(|kind| numbers[**kind] < 0) {
        Some(kind) => Err(format!("node {} has allocated too many {kind}", node.id)),
        None => Ok(()),
    }
}

/// Whether the node has enough free generic resources for the task.
fn has_free_generic_resources(view: &Store, spec: &TaskSpec, node: &Node) -> bool {
    let (_, asked) = generic(spec.generic_reservations());
    let description = node.description.as_ref();
    let (names, mut left) = generic(description.map_or(&[], |d| &d.generic));
    let (mut taken, mut counts) = (Vec::new(), BTreeMap::new());
    for other in view.tasks_on_node(&node.id).filter(|t| t.holds_resources()) {
        let (own, numbers) = generic(&other.generic);
        taken.extend(own);
        for (kind, count) in numbers {
            *counts.entry(kind).or_insert(0) += count;
        }
    }
    for (kind, count) in counts {
        *left.entry(kind).or_default() -= count;
    }
    let named = super::devices::named(spec, node);
    let is_free = |card: &&str| !taken.iter().any(|(_, name)| name == card);
    named.is_some_and(|cards| cards.iter().all(is_free))
        && asked.into_iter().all(|(kind, count)| {
            let free = names
                .iter()
                .filter(|name| name.0 == kind && !taken.contains(name));
            // A claim is of names or of a number, never of both.
            free.count() as i64 >= count || left.get(kind).copied().unwrap_or(0) >= count
        })
}

/// Whether the node can accept a task of this template, ignoring the limit of replicas per node.
pub(super) fn can_accept(view: &Store, spec: &TaskSpec, node: &Node) -> bool {
    let asked = spec.reservations();
    let (reserved, has) = (reserved(view, &node.id), capacity(node));
    let fits = |has: i64, reserved: i64, asked: i64| asked == 0 || reserved + asked <= has;
    node.status.state == NodeState::Ready
        && node.spec.availability == Availability::Active
        && fits(has.0, reserved.0, asked.nano_cpus)
        && fits(has.1, reserved.1, asked.memory_bytes)
        && has_free_generic_resources(view, spec, node)
        && satisfies(spec, node)
}

/// Whether `task`, which could run elsewhere, would take the room of tasks that wait for their volumes on this node.
pub(super) fn keeps_room(view: &Store, node: &Node, task: &Task) -> bool {
    let home = |task| super::claims::claimed_node(view, task);
    let pending = |it: &&Arc<Task>| it.is_wanted() && it.status.state == TaskState::Pending;
    let awaited = view.tasks().filter(pending);
    let awaited = awaited.filter(|it| home(it) == Some(&node.id));
    let (mut cpus, mut memory) = reserved(view, &node.id);
    for asked in awaited
        .map(|it| it.spec.reservations())
        .chain([task.spec.reservations()])
    {
        (cpus, memory) = (cpus + asked.nano_cpus, memory + asked.memory_bytes);
    }
    let has = capacity(node);
    home(task).is_none() && (cpus > has.0 || memory > has.1)
}

/// Whether the node still meets the requirements of a task on it and of the task's service.
pub(super) fn suits(view: &Store, service: &Service, task: &Task, node: &Arc<Node>) -> bool {
    let (reserved, has) = (reserved(view, &node.id), capacity(node));
    satisfies(&service.spec.task, node)
        && satisfies(&task.spec, node)
        && reserved.0 <= has.0
        && reserved.1 <= has.1
        && check_generic_resources(view, task, node).is_ok()
        && !only_reads_a_claim_elsewhere(view, task, node)
}

fn only_reads_a_claim_elsewhere(view: &Store, task: &Task, node: &Node) -> bool {
    let volumes = task.local_volumes();
    let mut claims = volumes.iter().filter_map(|volume| view.claim(&volume.name));
    volumes.iter().all(|volume| !volume.writable) && claims.any(|claim| claim.node != node.id)
}
