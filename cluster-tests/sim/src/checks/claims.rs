//! A task is only ever assigned to the node that has its volume.

use super::{CheckResult, Step};
use model::service::HostWait;
use model::{Change, DesiredState, Mode, NodeId, NodeState, Task, TaskState};
use std::time::Duration;
use store::{Changed, Event, Store};

/// How much earlier than a decision a failure of a backup may have been proposed, and not yet been committed.
const BACKUP_SLACK: Duration = Duration::from_secs(5);

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    let by_operator = |change: &Change| {
        matches!(
            change,
            Change::RemoveClaim { .. } | Change::UpdateCluster { .. } | Change::Move(_)
        )
    };
    for event in step.events {
        match event {
            Event::Claim(Changed {
                id,
                old: Some(old),
                new,
                ..
            }) => {
                let stays = new.as_ref().is_some_and(|new| new.node == old.node);
                if !stays && !step.changes.iter().any(by_operator) {
                    return Err(format!("volume {id} lost its claim on {}", old.node));
                }
            }
            Event::Task(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) => {
                if old.placed_on().is_none() && new.status.state == TaskState::Assigned {
                    check_assigned_to_claim(step, new)?;
                }
                if old.is_wanted() && new.desired == DesiredState::Shutdown {
                    check_waits_for_down_node(step, old)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// The name of a task's volume.
fn volume(task: &Task) -> Option<String> {
    let mount = task
        .spec
        .container
        .mounts
        .first()
        .filter(|_| task.slot > 0)?;
    Some(
        mount
            .source
            .replace("{{.Task.Slot}}", &task.slot.to_string()),
    )
}

/// The node that has a task's claimed volume.
pub(super) fn claimed_node<'a>(view: &'a Store, task: &Task) -> Option<&'a NodeId> {
    Some(&view.claim(&volume(task)?)?.node)
}

/// The node to which a task's volume ties it. The replicas of a protected service claim the one that has their data.
pub(super) fn home<'a>(view: &'a Store, task: &Task) -> Option<&'a NodeId> {
    claimed_node(view, task).or_else(|| {
        let (service, name) = (view.service(&task.service)?, volume(task)?);
        let node = view.hosts_of_volume(&service.id, &name).next()?;
        (view.claims_are_on() && service.spec.asks_for_protection()).then_some(&node.id)
    })
}

/// Whether the task says that it waits for an operator to choose among the copies of its volume.
pub(super) fn names_doubt(view: &Store, task: &Task) -> bool {
    let doubt = volume(task).and_then(|name| view.doubt(&name));
    doubt.is_some_and(|it| task.status.error.contains(&it.problem))
}

/// Whether a move or a backup has paused the task's volume, or had when the leader decided.
pub(super) fn is_paused(step: &Step<'_>, task: &Task) -> bool {
    let claim = volume(task).and_then(|name| step.view.claim(&name));
    // The steps of a backup leave no index in the claim.
    let failure = claim.and_then(|it| it.backups.as_ref()?.failure.as_ref());
    // Turning claims off drops them, with their pauses.
    let are_just_off = (step.view.cluster())
        .is_some_and(|it| !it.spec.volume_claims && step.is_fresh(it.meta.changed));
    (are_just_off && volume(task).is_some())
        || failure.is_some_and(|it| it.at + BACKUP_SLACK >= step.at)
        || claim.is_some_and(|it| {
            it.is_paused() || (it.moved.is_some() && step.is_fresh(it.meta.changed))
        })
}

fn check_assigned_to_claim(step: &Step<'_>, task: &Task) -> CheckResult {
    let (view, id) = (step.view, &task.id);
    let (Some(name), Some(service), Some(cluster)) =
        (volume(task), view.service(&task.service), view.cluster())
    else {
        return Ok(());
    };
    let mount = &task.spec.container.mounts[0];
    let is_alone = service.spec.mode == Mode::Replicated { replicas: Some(1) };
    let needs_claim = !mount.read_only && (is_alone || mount.source != name);
    let was_known = !step.is_fresh(service.meta.version) && !step.is_fresh(cluster.meta.version);
    match view.claim(&name) {
        // A claim created by the same proposal may have come after this task.
        Some(claim) if claim.meta.version == step.index && !needs_claim => Ok(()),
        Some(claim) if task.node.as_ref() != Some(&claim.node) => Err(format!(
            "task {id} was put on {:?}, and its volume {name} is on {}",
            task.node, claim.node
        )),
        None if cluster.spec.volume_claims && needs_claim && was_known => {
            Err(format!("task {id} was placed without a claim of {name}"))
        }
        _ => Ok(()),
    }
}

/// Checks that a task which must wait for its down node is not shut down unless a replacement was requested.
fn check_waits_for_down_node(step: &Step<'_>, task: &Task) -> CheckResult {
    let view = step.view;
    let node = task.placed_on().and_then(|id| view.node(id));
    let (Some(node), Some(service)) = (node, view.service(&task.service)) else {
        return Ok(());
    };
    let is_silent = node.status.state == NodeState::Down && !step.is_fresh(node.meta.changed);
    let slot = view.tasks_in_slot(&task.service, &task.slot_key());
    let has_rival = |other: &Task| other.is_wanted() && other.meta.version < step.index;
    let is_settled = task.status.state == TaskState::Running
        && task.replace.is_none()
        && task.spec_version == service.spec_version
        && !service.spec.mode.is_job()
        && !slot.iter().any(|other| has_rival(other));
    let claim = volume(task).and_then(|name| view.claim(&name));
    let is_claimed = claim.is_some_and(|c| c.node == node.id && !step.is_fresh(c.meta.version));
    let waits = match service.spec.host_wait {
        Some(HostWait::Forever) => true,
        Some(HostWait::For(limit)) => node.status.since + limit > step.at,
        None => false,
    };
    match is_silent && is_settled && (is_claimed || waits) {
        true => Err(format!("task {} did not wait for {}", task.id, node.id)),
        false => Ok(()),
    }
}
