//! Deploys of stacks that have failed.

use crate::{Kind, since};
use model::problem::Problem;
use model::stack::Stack;
use store::Store;

pub(crate) fn of_swarm(view: &Store) -> impl Iterator<Item = Problem> {
    let all = view.stacks().flat_map(|it| [returned(it), mixed(view, it)]);
    all.flatten().map(|it| Problem {
        stack: it.subject.clone(),
        ..it
    })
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
