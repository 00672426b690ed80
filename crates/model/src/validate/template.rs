//! Go's templates in environment, host name and mounts, checked with nothing to expand them with: the node would refuse the
//! task for what is wrong here.
//!
//! It looks at the form: closed braces and blocks, functions that there are, fields that there are. What depends on values
//! (an index into what is no map) only the node finds out.

use super::{Invalid, invalid};

/// Fields that templates of services have (`swarmkit/template/context.go`).
const FIELDS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
];
const LABELS: &str = ".Service.Labels";

/// Whether there is a placeholder in `text`.
pub(super) fn is_in(text: &str) -> bool {
    text.contains("{{")
}

/// Every `{{…}}` of `text` is one that a node can expand; `what` names the field as Docker does.
pub(super) fn check(what: &str, text: &str) -> Result<(), Invalid> {
    let outcome = notation::template::service::fields(text)
        .and_then(|paths| paths.iter().try_for_each(|path| field(path)));
    outcome.or_else(|why| {
        invalid(format!(
            "expanding {what} failed: {:?}: {why}",
            notation::template::service::quotable(text)
        ))
    })
}

/// A field that there is, or one that has fields.
fn field(path: &str) -> Result<(), String> {
    let begins = |whole: &str| {
        let rest = whole.strip_prefix(path);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.') || path == ".")
    };
    let label = path
        .strip_prefix(LABELS)
        .is_some_and(|rest| rest.len() > 1 && rest.starts_with('.'));
    if label || begins(LABELS) || FIELDS.iter().any(|f| begins(f)) {
        return Ok(());
    }
    Err(format!(
        "the field {path} is not known, use {LABELS} or one of {}",
        FIELDS.join(", ")
    ))
}
