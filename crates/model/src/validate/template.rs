//! Checks Go templates in the environment, host name and mounts without expanding them. The node would reject a task
//! with any of these errors.
//!
//! Only the form is checked: balanced braces and blocks, and known functions and fields. Errors that depend on values,
//! such as indexing something that is not a map, are detected only on the node.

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

/// Checks that a node can expand every `{{…}}` in `text`; `what` names the field as Docker does.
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

/// Checks that `path` is a known field or the parent of one.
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
