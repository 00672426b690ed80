//! Deploys of stacks that have failed, and restores that are stuck.

use crate::{Kind, since};
use model::problem::Problem;
use model::stack::{RestorePhase, Stack};
use model::{ServiceSpec, Timestamp};
use std::sync::Arc;
use std::time::Duration;
use store::Store;

/// How long a phase in which the services are stopped may take before it is a problem.
const STOP_LIMIT: Duration = Duration::from_secs(30);

pub(crate) fn of_swarm(view: &Store, now: Timestamp) -> impl Iterator<Item = Problem> {
    let all = view.stacks().flat_map(move |it| {
        [
            returned(it),
            mixed(view, it),
            restore(it, now),
            abandoned(view, it),
        ]
    });
    let all = all.flatten().map(|it| Problem {
        stack: it.subject.clone(),
        ..it
    });
    all.chain(view.stacks().flat_map(|it| stopped(view, it)))
}

/// The stopped services that a running one depends on, or that have the data of a stack which still takes requests.
fn stopped(view: &Store, stack: &Stack) -> Vec<Problem> {
    let services = view.services_in(&stack.name).map(|it| &it.spec);
    let (stopped, others): (Vec<_>, Vec<_>) = services
        .filter(|it| !it.mode.is_job())
        .partition(|it| it.stopped.is_some());
    let problem = |spec: &&Arc<ServiceSpec>| {
        let (name, has_data) = (&spec.name, spec.task.written_data().next().is_some());
        let user = others.iter().filter(|it| it.replicas() > 0).find(|it| {
            let is_public = it.is_routed() || it.endpoint.iter().any(|it| !it.ports.is_empty());
            it.depends_on.iter().any(|on| on.service == *name) || (has_data && is_public)
        })?;
        let text = format!("service {name} is stopped, while {} runs", user.name);
        let remedy = format!("run 'starling service start {name}'");
        Some(Problem {
            stack: stack.name.clone(),
            service: name.clone(),
            ..Kind::ServiceStopped.warning(name, text, remedy)
        })
    };
    // A restore has its own problems.
    let stopped = stopped.iter().filter(|_| stack.open_restore().is_none());
    stopped.filter_map(problem).collect()
}

fn returned(stack: &Stack) -> Option<Problem> {
    let (name, revision) = (&stack.name, stack.returned()?);
    let mut text = format!(
        "revision {} of stack {name} has failed and was rolled back",
        revision.number
    );
    if let Some(failure) = &revision.failure {
        text = format!("{text} ({}: {})", failure.service, failure.message);
    }
    if let Some(left) = stack.last().and_then(|it| it.failure.as_ref()) {
        text = format!(
            "{text}, but not completely ({}: {})",
            left.service, left.message
        );
    }
    let remedy = format!("see 'starling stack history {name}', and deploy a version that works");
    Some(since(
        revision.since,
        Kind::StackReturned.warning(name, text, remedy),
    ))
}

pub(crate) fn restore(stack: &Stack, now: Timestamp) -> Option<Problem> {
    let (name, restore) = (&stack.name, stack.open_restore()?);
    let why = match restore.obstacle.as_str() {
        // Copying takes as long as the data needs.
        "" if restore.phase == RestorePhase::Copying || now.since(restore.since) < STOP_LIMIT => {
            return None;
        }
        "" => "it takes too long",
        why => why,
    };
    let mut text = format!(
        "the restore of stack {name} is stuck in {}: {why}",
        restore.phase.name()
    );
    if !restore.stopped.is_empty() {
        text += &format!("; it has stopped {}", restore.stopped.join(", "));
    }
    let remedy = format!(
        "it goes on by itself once that is mended; {}",
        match restore.at {
            Some(_) => format!("'starling stack restore --undo {name}' returns to the former data"),
            None => format!("'starling stack restore --undo --force {name}' gives the undo up"),
        }
    );
    Some(since(
        restore.since,
        Kind::RestoreStuck.error(name, text, remedy),
    ))
}

/// A restore that has ended in the middle of its switch, and has left its services stopped.
fn abandoned(view: &Store, stack: &Stack) -> Option<Problem> {
    let (name, restore) = (
        &stack.name,
        stack
            .restore
            .as_ref()
            .filter(|it| !it.is_open() && it.may_be_mixed() && !it.is_of_chosen_copy())?,
    );
    let mut services = restore
        .stopped
        .iter()
        .filter_map(|it| view.service_by_name(it));
    services.any(|it| it.spec.stopped.is_some()).then(|| {
        let text = format!("the volumes of stack {name} may be from different times, and its services stay stopped: {}", restore.obstacle);
        let remedy = format!("repeat 'starling stack restore', and then run 'starling service start {}'", restore.stopped.join(" "));
        Kind::RestoreStuck.error(name, text, remedy)
    })
}

fn mixed(view: &Store, stack: &Stack) -> Option<Problem> {
    let (name, last) = (&stack.name, stack.last()?);
    let behind = Vec::from_iter(
        view.left_behind(stack)
            .into_iter()
            .map(|it| it.spec.name.as_str()),
    );
    if behind.is_empty() {
        return None;
    }
    let text = format!(
        "stack {name} runs mixed versions, because {} did not reach revision {}",
        behind.join(", "),
        last.number
    );
    let remedy = format!("run 'starling stack rollback {name}', or deploy a version that works");
    Some(since(
        last.since,
        Kind::StackMixed.warning(name, text, remedy),
    ))
}
