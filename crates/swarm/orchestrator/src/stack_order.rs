//! The order of `depends_on` while a protected stack moves or fails over. All its tasks are replaced at once then, and a
//! worker that ran before its database would fail the jobs that it takes.
//!
//! Services start after the healthy services that they need, and a move stops them before those. Jobs only pass the order
//! on: none runs again. Both waits have a limit, and follow from the claims and the tasks alone.

use crate::plan::{PlacementState, ServicePlan};
use model::dependency::Condition;
use model::node::Away;
use model::volume::moves::Phase;
use model::{
    Change, Claim, DesiredState, NodeId, NodeState, Service, ServiceId, SlotKey, Task, TaskState,
    Timestamp, stack,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// The longest delay of a start. It covers a usual recovery; after that, a site with errors is better than none.
pub const START_WAIT: Duration = Duration::from_secs(120);
/// How long after a move's first stop the order holds. It covers three services in a row that ignore their signal.
pub const STOP_WAIT: Duration = Duration::from_secs(30);
/// The end of a relocation that is still under way.
const OPEN: Timestamp = Timestamp(i64::MAX);

fn protected_stack(service: &Service) -> Option<&str> {
    let labels = &service.spec.labels;
    stack::of(labels).filter(|_| stack::is_protected(labels))
}

/// The stack in whose order the service's tasks start and stop.
fn ordering_stack(service: &Service) -> Option<&str> {
    protected_stack(service).filter(|_| !service.spec.mode.is_job())
}

/// Whether the service's tasks may have to wait for others when its stack moves.
pub fn is_ordered(view: &Store, service: &Service) -> bool {
    ordering_stack(service).is_some_and(|stack| {
        let mut all = view.services_in(stack);
        all.any(|it| !it.spec.depends_on.is_empty())
    })
}

/// The direct and indirect dependencies in the service's stack, each with every condition that is asked of it.
fn needs<'a>(view: &'a Store, service: &'a Service) -> Vec<(&'a Service, Condition)> {
    let (mut all, mut open, mut seen) = (Vec::new(), vec![service], BTreeSet::new());
    while let Some(next) = open.pop() {
        for on in &next.spec.depends_on {
            let other = view.service_by_name(&on.service).filter(|it| {
                it.id != service.id && stack::of(&it.spec.labels) == stack::of(&service.spec.labels)
            });
            if let Some(other) = other {
                all.push((&**other, on.condition));
                open.extend(seen.insert(&other.id).then_some(&**other));
            }
        }
    }
    all
}

fn healthy_needs<'a>(view: &'a Store, service: &'a Service) -> impl Iterator<Item = &'a Service> {
    let all = needs(view, service).into_iter();
    all.filter(|(it, condition)| *condition == Condition::Healthy && !it.spec.mode.is_job())
        .map(|(it, _)| it)
}

fn claims<'a>(view: &'a Store, service: &Service) -> Vec<&'a Arc<Claim>> {
    let volumes = view.volumes_of_slot(&service.id, 1);
    Vec::from_iter(volumes.iter().filter_map(|it| view.claim(&it.name)))
}

fn is_gone(view: &Store, node: &NodeId) -> bool {
    let node = view.node(node);
    node.is_none_or(|it| it.status.state == NodeState::Down || it.status.away == Away::Host)
}

/// When the claim's move has begun to stop tasks, if it is doing that.
fn stopping_since(claim: &Claim) -> Option<Timestamp> {
    let moving = claim.moved.as_ref()?;
    moving
        .stopped_at
        .filter(|_| moving.phase == Phase::Stopping)
}

/// Until when starts belong to the claim's last move or failover. Services without volumes are replaced as soon as
/// their host is down, which may be before the failover begins.
fn relocates_until(view: &Store, claim: &Claim) -> Option<Timestamp> {
    let moved = claim.moved.as_ref().filter(|it| it.stopped_at.is_some());
    let of_move = moved.map(|it| match it.is_under_way() {
        true => OPEN,
        false => it.since + START_WAIT,
    });
    let of_failover = claim.standbys.as_ref().and_then(|standbys| {
        let failover = standbys.failover.as_ref();
        let is_due = standbys.needs_lease() && is_gone(view, &claim.node);
        match is_due || failover.is_some_and(|it| it.is_under_way()) {
            true => Some(OPEN),
            false => (failover.filter(|it| it.age.is_some())).map(|it| it.since + START_WAIT),
        }
    });
    of_move.max(of_failover)
}

/// Whether the service has a healthy task that is to stay, or needs none.
fn serves(view: &Store, service: &Service) -> bool {
    let tasks = || view.tasks_of_service(&service.id);
    let is_leaving = |claim: &&Arc<Claim>| {
        let failover = claim.standbys.as_ref().and_then(|it| it.failover.as_ref());
        claim.is_paused() || failover.is_some_and(|it| it.is_under_way())
    };
    let is_healthy = |task: &Arc<Task>| {
        task.is_wanted()
            && task.status.state == TaskState::Running
            && !task.status.unready
            && task.placed_on().is_some_and(|node| !is_gone(view, node))
            && !view.claims_held_by(task).iter().any(is_leaving)
    };
    service.is_idle() || tasks().any(is_healthy) || service.has_finished(tasks())
}

/// The service for which starts of `service` wait, and the end of its stack's relocation.
fn awaited<'a>(view: &'a Store, service: &'a Service) -> Option<(&'a Service, Timestamp)> {
    let stack = ordering_stack(service)?;
    let other = healthy_needs(view, service).find(|it| !serves(view, it))?;
    let all = view.services_in(stack).flat_map(|it| claims(view, it));
    Some((other, all.filter_map(|it| relocates_until(view, it)).max()?))
}

/// The end of a task's wait. Its start is delayed only from when it is prepared.
fn wait_end(task: Option<&Task>, relocated: Timestamp) -> Timestamp {
    let prepared = task.filter(|it| it.status.state == TaskState::Ready);
    prepared.map_or(relocated, |it| {
        relocated.min(it.status.applied_at + START_WAIT)
    })
}

/// Takes the tasks that must wait out of `starts`. Those that this pass has created are only prepared.
pub(crate) fn delay_starts(plan: &mut ServicePlan<'_>, starts: &mut Vec<(SlotKey, usize)>) {
    let mut members = plan.slots.values().flatten();
    if ordering_stack(plan.service).is_none()
        || (starts.is_empty() && members.all(|it| it.task.is_some()))
    {
        return;
    }
    let now = plan.now;
    let Some((_, relocated)) = awaited(plan.view, plan.service).filter(|it| it.1 > now) else {
        return;
    };
    let mut next = relocated;
    starts.retain(|(slot, index)| {
        let end = wait_end(plan.slots[slot][*index].task.as_deref(), relocated);
        if end > now {
            next = next.min(end);
        }
        end <= now
    });
    let mut created = BTreeSet::new();
    for member in plan.slots.values_mut().flatten() {
        if member.task.is_none() && member.desired == DesiredState::Running {
            member.desired = DesiredState::Ready;
            created.insert(member.id.clone());
        }
    }
    for change in &mut plan.decision.changes {
        if let Change::CreateTask(new) = change
            && created.contains(&new.id)
        {
            new.desired = DesiredState::Ready;
        }
    }
    if next < OPEN {
        plan.wake_at(next);
    }
}

/// Tells the user why a task waits to start.
pub fn stack_order_reason(view: &Store, task: &Task, now: Timestamp) -> Option<String> {
    if task.desired != DesiredState::Ready || task.status.state != TaskState::Ready {
        return None;
    }
    let (other, relocated) = awaited(view, view.service(&task.service)?)?;
    let left = wait_end(Some(task), relocated).since(now);
    (!left.is_zero()).then(|| {
        let (name, left) = (&other.spec.name, crate::words::duration(left));
        format!("waits up to {left} for {name} to be healthy")
    })
}

/// When the move that stops this task has begun its stops. Besides the users of its volumes, it stops the tasks that
/// would follow them to the new host anyway, if their successors will wait for one of those.
fn stopped_by_move(view: &Store, service: &Service, task: &Task) -> Option<Timestamp> {
    ordering_stack(service).filter(|_| task.may_run())?;
    let node = task.placed_on().filter(|it| !is_gone(view, it))?;
    let own = view.claims_of(task);
    let is_stateless = own.is_empty() && view.sharing_host(service).is_some();
    let claims = match is_stateless {
        true => Vec::from_iter(healthy_needs(view, service).flat_map(|it| claims(view, it))),
        false => own,
    };
    let here = claims.into_iter().filter(|it| it.node == *node);
    let since = here.filter_map(|it| stopping_since(it)).min();
    // A successor stays.
    since.filter(|at| !is_stateless || task.meta.created_at < *at)
}

/// Whether a task that the move stops still runs, and needs the service.
fn is_needed(view: &Store, stack: &str, service: &Service) -> bool {
    view.services_in(stack).any(|other| {
        let mut tasks = view.tasks_of_service(&other.id);
        tasks.any(|it| {
            it.status.state >= TaskState::Starting && stopped_by_move(view, other, it).is_some()
        }) && needs(view, other).iter().any(|(it, _)| it.id == service.id)
    })
}

/// Decides which of the tasks that a move stops must leave in this pass.
pub(crate) fn order_stops(plan: &mut ServicePlan<'_>) {
    let (now, view, service) = (plan.now, plan.view, plan.service);
    let Some(stack) = ordering_stack(service) else {
        return;
    };
    let mut needed = None;
    for member in plan.slots.values_mut().flatten() {
        let task = member.task.as_ref().filter(|_| member.is_wanted());
        let Some(since) = task.and_then(|it| stopped_by_move(view, service, it)) else {
            continue;
        };
        let end = since + STOP_WAIT;
        let stays = end > now && *needed.get_or_insert_with(|| is_needed(view, stack, service));
        member.placement = match stays {
            true => PlacementState::Held,
            false => PlacementState::Draining,
        };
        if stays {
            plan.decision.wake_at(&service.id, end);
        }
    }
}

/// The services that may be waiting for one of the `changed` ones.
pub(crate) fn concerned(view: &Store, changed: &BTreeSet<ServiceId>) -> Vec<ServiceId> {
    let services = changed.iter().filter_map(|id| view.service(id));
    let stacks = BTreeSet::from_iter(services.filter_map(|it| protected_stack(it)));
    let mut all = Vec::new();
    for stack in stacks {
        let mut claimed = view.services_in(stack).flat_map(|it| claims(view, it));
        let is_stopping = claimed.any(|it| stopping_since(it).is_some());
        let waiting = view.services_in(stack).filter(|service| {
            let mut tasks = view.tasks_of_service(&service.id);
            is_stopping
                || (!service.spec.depends_on.is_empty()
                    && tasks.any(|it| it.desired == DesiredState::Ready))
        });
        all.extend(waiting.map(|it| it.id.clone()));
    }
    all
}
