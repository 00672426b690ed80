//! Which revisions of stacks a receiver has not been told of, and their texts.

use super::{MAX_TEXT_BYTES, shortened};
use model::ServiceSpec;
use model::notify::ReleaseNotice;
use model::stack::{Stack, StackCause, StackOutcome, StackRevision};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The releases in one message, which bounds the cluster object. The next message has the rest.
const MAX_RELEASES: usize = 20;

/// It has the time, because the numbers begin again when a stack is removed.
fn id(stack: &Stack, revision: &StackRevision) -> String {
    format!(
        "{}/{}/{}",
        stack.name, revision.number, revision.created_at.0
    )
}

fn ended(stack: &Stack) -> Vec<&Arc<StackRevision>> {
    let all = stack.revisions.iter().filter(|it| !it.outcome.is_open());
    all.filter(|it| matches!(it.cause, StackCause::Deploy | StackCause::Rollback))
        .collect()
}

/// What a new receiver counts as announced.
pub(crate) fn so_far<'a>(stacks: impl Iterator<Item = &'a Arc<Stack>>) -> Vec<String> {
    stacks
        .filter_map(|it| Some(id(it, ended(it).last()?)))
        .collect()
}

/// The releases after those that are `announced`, and the IDs that replace these once a message has them.
pub(super) fn news(
    stacks: &[Arc<Stack>],
    announced: &[String],
) -> (Vec<ReleaseNotice>, Vec<String>) {
    let known = BTreeSet::from_iter(announced);
    let (mut news, mut ids) = (Vec::new(), Vec::new());
    for stack in stacks {
        let all = ended(stack);
        let start = all
            .iter()
            .rposition(|it| known.contains(&id(stack, it)))
            .map_or(0, |at| at + 1);
        let end = all.len().min(start + MAX_RELEASES - news.len());
        news.extend(all[start..end].iter().map(|it| notice(stack, it)));
        ids.extend(all[..end].last().map(|it| id(stack, it)));
    }
    (news, ids)
}

fn notice(stack: &Stack, revision: &StackRevision) -> ReleaseNotice {
    let StackRevision {
        number,
        user,
        source,
        ..
    } = revision;
    let cause = match revision.cause {
        StackCause::Rollback => format!("a rollback to {}", revision.restores),
        _ => "a deploy".into(),
    };
    let outcome = match revision.outcome {
        StackOutcome::Succeeded => "has succeeded",
        StackOutcome::Failed => "has failed",
        StackOutcome::Returned => "has failed and was returned",
        _ => "was replaced before its end",
    };
    let mut parts = vec![format!(
        "revision {number} of stack {}, {cause} by {user}, {outcome}",
        stack.name
    )];
    parts.extend(notation::release::line(
        &source.commit,
        source.is_dirty,
        &source.message,
    ));
    let before = stack.revision(number - 1);
    for member in revision.services.iter().filter(|it| it.is_written) {
        let name = &member.spec.name;
        parts.push(match before.and_then(|it| it.service(name)) {
            Some(old) => format!("{name}: {}", changes(&old.spec, &member.spec)),
            None if member.revision == 1 => format!("{name}: created"),
            None => format!("{name}: updated"),
        });
    }
    let earlier = before
        .into_iter()
        .flat_map(|it| &it.services)
        .map(|it| &it.spec.name);
    parts.extend(
        earlier
            .filter(|name| revision.service(name).is_none())
            .map(|name| format!("{name}: removed")),
    );
    ReleaseNotice {
        stack: stack.name.clone(),
        revision: *number,
        outcome: revision.outcome.name().into(),
        source: model::stack::StackSource {
            record: String::new(),
            orphans: Vec::new(),
            ..source.clone()
        },
        text: shortened(parts.join("; "), MAX_TEXT_BYTES),
    }
}

/// Names what differs, without values: a variable may be a password, and the message leaves the swarm.
fn changes(old: &ServiceSpec, new: &ServiceSpec) -> String {
    let (was, is) = (&old.task.container, &new.task.container);
    let all = [
        (
            "image",
            was.image != is.image || old.task.image_pin != new.task.image_pin,
        ),
        ("command", was.command != is.command || was.args != is.args),
        ("variables", was.env != is.env),
        ("secrets", was.secrets != is.secrets),
        ("configs", was.configs != is.configs),
        ("mounts", was.mounts != is.mounts),
        ("resources", old.task.resources != new.task.resources),
        ("replicas", old.mode != new.mode),
        ("routes", old.routes != new.routes),
        ("ports", old.endpoint != new.endpoint),
    ];
    let changed = Vec::from_iter(all.into_iter().filter(|it| it.1).map(|it| it.0));
    match changed.is_empty() {
        true => "updated".into(),
        false => format!("new {}", changed.join(", ")),
    }
}
