//! Names and labels, which must not pass for those of another stack.

use crate::{Verdict, only_if, require};
use model::actor::{Grant, STACK_LABEL};
use model::{Labels, SecretOrConfigKind, stack};
use store::Store;

/// Checks the labels of an object or container of `stack`.
pub(crate) fn labels(stack: &str, labels: &Labels) -> Verdict {
    labels
        .iter()
        .try_for_each(|(key, value)| label(stack, key, value))
}

pub(crate) fn label(stack: &str, key: &str, value: &str) -> Verdict {
    let is_allowed = match key {
        STACK_LABEL => value == stack,
        _ => !stack::is_reserved_label(key),
    };
    only_if(is_allowed, format_args!("the label {key}={value}"))
}

/// Whether `name` has the form `STACK_…`. Case is ignored, as in the names of services, secrets and configs.
pub(crate) fn is_under(stack: &str, name: &str) -> bool {
    let start = name.split_at_checked(stack.len());
    start.is_some_and(|(start, rest)| start.eq_ignore_ascii_case(stack) && rest.starts_with('_'))
}

/// Checks that a name has the prefix that `stack deploy` gives it.
pub(crate) fn prefixed(stack: &str, name: &str) -> Verdict {
    require(name.starts_with(stack) && is_under(stack, name), || {
        format!("the name {name} is outside of stack {stack}: start it with {stack}_")
    })
}

/// Checks a name that is about to be taken. Stacks `a` and `a_b` can both form `a_b_c`; the longer one gets it.
pub(crate) fn new(view: &Store, grant: &Grant, stack: &str, name: &str) -> Verdict {
    prefixed(stack, name)?;
    let services = view.services().map(|it| &*it.spec.labels);
    let networks = view.networks().map(|it| &it.spec.labels);
    let kinds = [SecretOrConfigKind::Secret, SecretOrConfigKind::Config];
    let files = kinds
        .into_iter()
        .flat_map(|kind| view.secrets_and_configs(kind));
    let all = services
        .chain(networks)
        .chain(files.map(|it| &it.spec.labels));
    let mut others = all
        .filter(|labels| !grant.owns(labels))
        .filter_map(stack::of);
    match others.find(|other| other.len() >= stack.len() && is_under(other, name)) {
        Some(other) => Err(format!(
            "the name {name} is reserved for stack {other}: choose another"
        )),
        None => Ok(()),
    }
}
