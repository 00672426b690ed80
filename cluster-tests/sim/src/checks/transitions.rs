//! The valid transitions of individual objects.

use super::{CheckResult, Step};
use model::service::UpdateState;
use model::{Change, Task, TaskState};
use store::{Changed, Event};

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        match event {
            Event::Task(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) => advances(old, new)?,
            Event::Task(Changed {
                old: None,
                new: Some(new),
                ..
            }) => check_has_current_spec(step, new)?,
            Event::Task(Changed {
                old: Some(old),
                new: None,
                ..
            }) => check_deletion(step, old)?,
            Event::Service(Changed {
                old: None,
                new: Some(new),
                ..
            }) => {
                let name = new.spec.name.to_ascii_lowercase();
                let same =
                    |s: &&std::sync::Arc<model::Service>| s.spec.name.to_ascii_lowercase() == name;
                if step.view.services().filter(same).count() != 1 {
                    return Err(format!("two services are called {name}"));
                }
            }
            _ => {}
        }
    }
    step.changes
        .iter()
        .try_for_each(|change| versions(step, change))
}

/// Checks that states only advance, and that write-once fields do not change.
fn advances(old: &Task, new: &Task) -> CheckResult {
    let id = &new.id;
    if new.status.state < old.status.state {
        return Err(format!(
            "task {id} went back from {} to {}",
            old.status.state, new.status.state
        ));
    }
    if new.desired < old.desired {
        return Err(format!(
            "task {id} is wanted {:?} after {:?}",
            new.desired, old.desired
        ));
    }
    if old.node.is_some() && new.node != old.node {
        return Err(format!(
            "task {id} moved from {:?} to {:?}",
            old.node, new.node
        ));
    }
    if old.spec != new.spec || old.slot != new.slot || old.spec_version != new.spec_version {
        return Err(format!("task {id} changed its spec or slot"));
    }
    Ok(())
}

fn check_has_current_spec(step: &Step<'_>, task: &Task) -> CheckResult {
    let service = step.view.service(&task.service);
    let is_copy = || {
        let state = service.and_then(|it| Some(it.update_status.as_ref()?.state));
        let mut slot = step
            .view
            .tasks_in_slot(&task.service, &task.slot_key())
            .iter();
        matches!(
            state,
            Some(UpdateState::Paused | UpdateState::RollbackPaused)
        ) && slot.any(|it| it.id != task.id && it.spec == task.spec && it.may_run())
    };
    match service.and_then(|service| service.spec_for_tasks(task.spec_version)) {
        Some(spec) if spec.task == task.spec => Ok(()),
        None if is_copy() => Ok(()),
        _ => Err(format!(
            "task {} was created for a spec that its service does not have",
            task.id
        )),
    }
}

/// Checks that no task is deleted while it may be running on a live node.
fn check_deletion(step: &Step<'_>, task: &Task) -> CheckResult {
    let down = |node: &model::NodeId| {
        step.view
            .node(node)
            .is_none_or(|n| n.status.state == model::NodeState::Down)
    };
    let over = task.status.state > TaskState::Running;
    if over || task.placed_on().is_none_or(down) {
        return Ok(());
    }
    Err(format!(
        "task {} was deleted while it may run on {:?}",
        task.id, task.node
    ))
}

/// Checks that an update only overwrites the version that it read.
fn versions(step: &Step<'_>, change: &Change) -> CheckResult {
    let wrong = |what: &str| {
        Err(format!(
            "{what} was overwritten from another version: {change:?}"
        ))
    };
    match change {
        Change::UpdateService { id, if_version, .. } => {
            let read = step.events.iter().find_map(|e| match e {
                Event::Service(Changed {
                    id: other,
                    old: Some(old),
                    ..
                }) if other == id => Some(old.meta.version),
                _ => None,
            });
            if read == Some(*if_version) {
                Ok(())
            } else {
                wrong("a service")
            }
        }
        Change::UpdateNodeSpec { id, if_version, .. } => {
            let read = step.events.iter().find_map(|e| match e {
                Event::Node(Changed {
                    id: other,
                    old: Some(old),
                    ..
                }) if other == id => Some(old.meta.version),
                _ => None,
            });
            if read == Some(*if_version) {
                Ok(())
            } else {
                wrong("a node")
            }
        }
        Change::SetUpdateStatus {
            id,
            if_spec_version,
            ..
        } => {
            let present = step.view.service(id).map(|s| s.spec_version);
            // An update may begin and be rolled back in one proposal.
            let is_rolled_back = step.events.iter().any(|event| {
                matches!(event, Event::Service(Changed { id: other, old: Some(old), .. })
                    if other == id && old.spec_version == *if_spec_version)
            });
            if present == Some(*if_spec_version) || is_rolled_back {
                Ok(())
            } else {
                wrong("an update's progress")
            }
        }
        _ => Ok(()),
    }
}
