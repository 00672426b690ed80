//! Services: their replicas, updates and specs.

use crate::slots::{self, see_tasks};
use crate::{DAY, GRACE, Kind, jobs, since, stack_of, volumes};
use model::held_back::HeldBack;
use model::problem::Problem;
use model::replicas::Replicas;
use model::service::{RevisionCause, UpdateState};
use model::validate::has_costly_templates;
use model::{DesiredState, Service, Task, TaskState, Timestamp};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// How long the new task of an update may fail its checks before that is a problem. Usual checks allow less, but one
/// with data is spared for minutes, and its predecessor may keep the replicas complete meanwhile.
const CHECK_GRACE: Duration = Duration::from_secs(120);

/// The problems of one service. This reads all its tasks.
pub fn of_service(view: &Store, service: &Service, now: Timestamp) -> Vec<Problem> {
    let mut all = Vec::from_iter(held_back(service));
    // The client of a one-off task shows its failure.
    if !service.is_idle() && !service.spec.is_one_off_job() {
        let tasks = Vec::from_iter(view.tasks_of_service(&service.id).cloned());
        all.extend(of_update(view, service, &tasks, now));
        all.extend(of_rollback(service, now));
        all.extend(crate::moves::of_service(view, service, now));
        all.extend(crate::anonymous::of_service(view, service, &tasks));
        all.extend(crate::starts::of_answers(view, service));
        match service.spec.mode.is_job() {
            true => all.extend(jobs::of_job(view, service, &tasks, now)),
            false => all.extend(of_replicas(view, service, &tasks, now)),
        }
    }
    for it in &mut all {
        (it.service, it.stack) = (service.spec.name.clone(), stack_of(service));
    }
    all
}

fn of_replicas(
    view: &Store,
    service: &Service,
    tasks: &[Arc<Task>],
    now: Timestamp,
) -> Option<Problem> {
    let (name, is_global) = (&service.spec.name, service.spec.mode.is_global());
    let Replicas {
        mut desired,
        running,
        healthy,
        ..
    } = Replicas::of(service, tasks, |id| slots::node_state(view, id));
    if healthy >= desired && !is_global {
        return None;
    }
    let finished = service.finished_slots(tasks);
    if !is_global {
        desired = desired.saturating_sub(finished.len() as u64);
    }
    let mut open = slots::open(view, service, tasks);
    open.retain(|it| {
        it.ended
            .is_none_or(|task| !finished.contains(&task.slot_key()))
    });
    if is_global {
        desired += open
            .iter()
            .filter(|it| it.has_given_up(view, service))
            .count() as u64;
    }
    // Slots that only have a history explain nothing while enough others have a task.
    if healthy + open.iter().filter(|it| it.wanted.is_some()).count() as u64 >= desired {
        open.retain(|it| it.wanted.is_some());
    }
    let created = open
        .iter()
        .filter_map(|it| Some(it.wanted?.meta.created_at));
    let is_late = now.since(created.min().unwrap_or(service.meta.updated_at)) > GRACE;
    if desired == 0 && is_late && finished.is_empty() {
        let text = format!("global service {name} has a task on no node");
        return Some(Kind::ServiceWithoutNode.warning(
            name,
            text,
            "check its constraints and dependencies",
        ));
    }
    if healthy >= desired {
        return None;
    }
    // No task is tried again, so the advice in the last one's error may be outdated, and cannot help.
    let is_frozen = view.is_frozen(&service.id);
    let cause = match is_frozen {
        true => Some("it is frozen since the restore".into()),
        false => open.iter().find_map(|it| it.cause(view)),
    };
    let cause = cause.or_else(|| is_late.then(|| "a task has not started".into()))?;
    let text = format!("service {name} has {healthy} of {desired} healthy tasks ({cause})");
    let mut waiting = open.iter().filter_map(|it| it.wanted);
    let remedy = match is_frozen {
        true => Some("deploy, update or remove it".into()),
        false => waiting.find_map(|it| volumes::on_inactive_node(view, it)),
    };
    let backs_off =
        |task: &Task| task.desired == DesiredState::Ready && orchestrator::backs_off(task);
    let remedy = remedy.unwrap_or_else(|| match open.iter().filter_map(|it| it.wanted).any(backs_off) {
        true => format!(
            "{}; after repeated failures it waits in a back-off, which 'starling service restart {name}' ends",
            see_tasks(name)
        ),
        false => see_tasks(name),
    });
    Some(match running {
        0 => Kind::ServiceReplicas.error(name, text, remedy),
        _ => Kind::ServiceReplicas.warning(name, text, remedy),
    })
}

fn of_update(
    view: &Store,
    service: &Service,
    tasks: &[Arc<Task>],
    now: Timestamp,
) -> Option<Problem> {
    // The dependency with the canaries has the problem.
    let status = service
        .update_status
        .as_ref()
        .filter(|it| !it.is_behind_promotion())?;
    let name = &service.spec.name;
    let what = if status.state.is_rollback() {
        "rollback"
    } else {
        "update"
    };
    match status.state {
        UpdateState::Completed | UpdateState::RollbackCompleted => None,
        UpdateState::AwaitingPromotion => {
            let text = format!("the update of service {name} awaits promotion");
            let remedy = format!(
                "run 'starling service promote {name}' or 'starling service rollback {name}'"
            );
            let at = status.progressed_at.or(status.started_at);
            let it = match at.is_some_and(|at| now.since(at) > DAY) {
                true => Kind::UpdateAwaitsPromotion.warning(name, text, remedy),
                false => Kind::UpdateAwaitsPromotion.note(name, text, remedy),
            };
            Some(since(at, it))
        }
        UpdateState::Paused | UpdateState::RollbackPaused => {
            let text = format!(
                "the {what} of service {name} is paused ({})",
                status.message
            );
            let remedy = format!("{}, then update it or roll it back", see_tasks(name));
            Some(Kind::UpdatePaused.warning(name, text, remedy))
        }
        UpdateState::Updating | UpdateState::RollbackStarted => {
            let mut pending = tasks.iter().filter(|it| {
                (it.is_wanted() && it.status.state == TaskState::Pending)
                    || (it.awaits_checks() && now.since(it.meta.created_at) > CHECK_GRACE)
            });
            let task = pending.find(|it| !it.status.error.is_empty())?;
            let text = format!(
                "the {what} of service {name} cannot continue ({})",
                task.status.error
            );
            let remedy = volumes::on_inactive_node(view, task).unwrap_or_else(|| see_tasks(name));
            Some(since(
                task.meta.created_at,
                Kind::UpdateStuck.warning(name, text, remedy),
            ))
        }
    }
}

/// When the service's last update was rolled back automatically, if it was.
pub fn rolled_back_at(service: &Service) -> Option<Timestamp> {
    let current = service.history.last()?;
    (current.cause == RevisionCause::FailedUpdate).then_some(current.created_at)
}

fn of_rollback(service: &Service, now: Timestamp) -> Option<Problem> {
    let at = rolled_back_at(service).filter(|at| now.since(*at) < DAY)?;
    let name = &service.spec.name;
    let text = format!("the last update of service {name} has failed and was rolled back");
    Some(since(
        at,
        Kind::UpdateRolledBack.warning(name, text, see_tasks(name)),
    ))
}

/// The problem of a service whose stored spec is too large.
pub fn held_back(service: &Service) -> Option<Problem> {
    let HeldBack { what, count, limit } = service.held_back()?;
    let cause = format!("its spec has {count} {what}");
    Some(beyond_limits(
        service,
        &cause,
        &format!("update it to at most {limit}"),
    ))
}

/// The problem of another service, whose templates nodes reject. Trying them is too costly for the list.
pub fn costly_templates(service: &Service) -> Option<Problem> {
    let cause = "its templates need too much memory or work";
    (service.held_back().is_none() && has_costly_templates(&service.spec))
        .then(|| beyond_limits(service, cause, "simplify them"))
}

fn beyond_limits(service: &Service, cause: &str, correction: &str) -> Problem {
    let name = &service.spec.name;
    let text = format!("service {name} is held back and starts no new task, because {cause}");
    let remedy = format!("{correction}, or remove it with 'starling service rm {name}'");
    Kind::ServiceHeldBack.error(name, text, remedy)
}
