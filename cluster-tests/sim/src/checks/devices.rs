//! Rules for CDI devices: a task gets the cards that it names, and no two tasks may run with the same card.

use super::{CheckResult, Step};
use model::{DesiredState, Node, Task, TaskSpec, TaskState};
use store::{Changed, Event};

fn cards(task: &Task) -> Vec<&str> {
    task.generic.iter().filter_map(|it| it.name()).collect()
}

/// The cards of `node` that a template names; absent if the node lacks one.
pub(super) fn named<'a>(spec: &TaskSpec, node: &'a Node) -> Option<Vec<&'a str>> {
    let Some(name) = spec.generic_reservations().iter().find_map(|it| it.name()) else {
        return Some(Vec::new());
    };
    let offered = node.description.iter().flat_map(|it| &it.generic);
    let is_meant = |card: &&str| name == "all" || name == *card || (name, *card) == ("0", "a");
    let meant: Vec<&str> = offered
        .filter_map(|it| it.name())
        .filter(is_meant)
        .collect();
    (!meant.is_empty()).then_some(meant)
}

/// Whether its node may start it, or has started it and not yet reported its exit.
fn may_run(task: &Task) -> bool {
    let may_start = matches!(task.desired, DesiredState::Running | DesiredState::Complete);
    task.holds_resources() && (may_start || task.status.state >= TaskState::Starting)
}

pub(super) fn check(step: &Step<'_>) -> CheckResult {
    for event in step.events {
        let Event::Task(Changed {
            old: Some(old),
            new: Some(new),
            ..
        }) = event
        else {
            continue;
        };
        let node = new.placed_on().and_then(|id| step.view.node(id));
        let Some(node) = node.filter(|_| !new.generic.is_empty()) else {
            continue;
        };
        let (id, own) = (&new.id, cards(new));
        if old.placed_on().is_none() {
            let asked = named(&new.spec, node);
            if asked
                .as_ref()
                .is_none_or(|asked| !asked.is_empty() && *asked != own)
            {
                return Err(format!(
                    "task {id} names the cards {asked:?} and has {own:?}"
                ));
            }
        }
        if !step.view.task(id).is_some_and(|now| may_run(now)) {
            continue;
        }
        for other in step.view.tasks_on_node(&node.id) {
            if other.id != *id
                && may_run(other)
                && let Some(card) = cards(other).into_iter().find(|card| own.contains(card))
            {
                return Err(format!(
                    "tasks {id} and {} may both run with the card {card}",
                    other.id
                ));
            }
        }
    }
    Ok(())
}
