//! Ends a back-off early when a service that the failing one may need has come back. A program that exits without its database
//! would otherwise stay down for about as long again as the database was away.

use super::{backs_off, carried};
use crate::Context;
use crate::plan::{Member, ServicePlan, Start};
use model::{DesiredState, Service, Task, TaskState, Timestamp};
use std::time::Duration;
use store::Store;

/// How often a service in a back-off looks at its peers, and so the shortest pause between its early attempts.
const PAUSE: Duration = Duration::from_secs(10);
/// How long after its start a peer may still refuse its clients, as a database does during its recovery.
const WARM_UP: Duration = Duration::from_secs(60);

/// Replaces each task that waits in a back-off by one that starts now, if a peer has started since its failures began.
pub(crate) fn retry_early(ctx: &mut Context<'_>, plan: &mut ServicePlan<'_>) {
    let (now, spec) = (ctx.now, &plan.service.spec);
    let policy = spec.task.restart_policy();
    let has_peers = !spec.depends_on.is_empty() || model::stack::of(&spec.labels).is_some();
    let is_updated =
        (plan.service.update_status.as_ref()).is_some_and(|it| it.state.is_under_way());
    // Early attempts would use up a limit of attempts, and count as failures of an update.
    if !has_peers || spec.mode.is_job() || policy.max_attempts > 0 || is_updated {
        return;
    }
    let slots = plan.slots.iter();
    let waiting = Vec::from_iter(slots.filter_map(|(slot, members)| {
        let index = members.iter().position(Member::is_wanted)?;
        let (member, task) = (&members[index], members[index].task.clone()?);
        let waits =
            member.desired == DesiredState::Ready && !member.is_over() && !member.is_stale();
        let is_alone = members.iter().filter(|it| it.is_wanted()).count() == 1;
        let is_later = task.start_after.is_some_and(|turn| turn > now);
        (waits && is_alone && is_later && backs_off(&task)).then(|| (slot.clone(), index, task))
    }));
    if waiting.is_empty() {
        return;
    }
    // No event of a peer leads here, so only a start before the last look counts. The looks are at fixed times.
    let into_period =
        Duration::from_nanos((now.since(Timestamp(0)).as_nanos() % PAUSE.as_nanos()) as u64);
    let next_look = now + (PAUSE - into_period);
    plan.wake_at(next_look);
    let Some(started) = last_start(plan.view, plan.service, next_look) else {
        return;
    };
    for (slot, index, task) in waiting {
        let (Some(first), Some(last)) = (task.restarts.first(), task.restarts.last()) else {
            continue;
        };
        let is_due = *last + policy.delay() + PAUSE < next_look;
        if is_due && started > *first && started + WARM_UP > *last {
            plan.set_desired(&slot, index, DesiredState::Shutdown);
            let start = Start {
                restarts: carried(&task, now),
                ..Start::default()
            };
            plan.create(ctx, &slot, start);
        }
    }
}

/// When a task of the service's dependencies last began to run, before the look that precedes `next_look`. If it names none, the
/// others of its stack count.
fn last_start(view: &Store, service: &Service, next_look: Timestamp) -> Option<Timestamp> {
    let named = &service.spec.depends_on;
    let dependencies = named
        .iter()
        .filter_map(|it| view.service_by_name(&it.service));
    let stack = model::stack::of(&service.spec.labels).filter(|_| named.is_empty());
    let others = stack.into_iter().flat_map(|it| view.services_in(it));
    let peers = dependencies.chain(others.filter(|it| it.id != service.id));
    let tasks = peers
        .filter(|it| !it.spec.mode.is_job())
        .flat_map(|it| view.tasks_of_service(&it.id));
    // Two services of a stack that both keep failing must not end each other's back-off.
    let is_back = |task: &Task| {
        task.is_wanted()
            && task.status.state == TaskState::Running
            && !(named.is_empty() && backs_off(task))
    };
    tasks
        .filter(|it| is_back(it))
        .filter_map(|it| it.running_at)
        .filter(|at| *at + PAUSE < next_look)
        .max()
}
