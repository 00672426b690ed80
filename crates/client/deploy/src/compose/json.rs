//! `--progress json` in Docker Compose's format. Tools such as Ansible derive from it whether anything changed, and
//! complain about lines that are not JSON.

use serde_json::{Value, json};

/// The states of an operation that has begun, by the verb of a plan that foresees it.
const WORKING: [(&str, &str); 11] = [
    ("build", "Building"),
    ("create", "Creating"),
    ("kill", "Killing"),
    ("pull", "Pulling"),
    ("push", "Pushing"),
    ("recreate", "Recreate"),
    ("remove", "Removing"),
    ("restart", "Restarting"),
    ("start", "Starting"),
    ("stop", "Stopping"),
    ("unpause", "Starting"),
];

/// The event for a state such as `Started` or `Recreate (image changed)`.
pub fn event(id: &str, state: &str) -> Value {
    let (text, details) = state.split_once(" (").unwrap_or((state, ""));
    let status = match text {
        "Error" => "Error",
        _ if text == "Waiting" || WORKING.iter().any(|it| it.1 == text) => "Working",
        _ => "Done",
    };
    let mut event = json!({"id": id, "status": status, "text": text});
    if let Some(details) = details.strip_suffix(')') {
        event["details"] = details.into();
    }
    event
}

/// The event for a line of a dry run, `VERB KIND NAME[: REASON]`, unless it foresees no change.
pub fn foreseen(line: &str) -> Option<Value> {
    let mut words = line.split_whitespace();
    let (verb, kind, name) = (words.next()?, words.next()?, words.next()?);
    let state = WORKING.iter().find(|it| it.0 == verb)?.1;
    let kind = console::table::capitalized(kind);
    let mut event = event(&format!("{kind} {}", name.trim_end_matches(':')), state);
    event["dry-run"] = true.into();
    Some(event)
}

/// The event that tells a pull of new content from one that found the image up to date.
pub(super) fn downloaded(image: &str, id: &str) -> Value {
    let id = console::table::short_id(id);
    json!({"id": id, "parent_id": format!("Image {image}"), "status": "Working", "text": "Pull complete"})
}

/// Converts a message to a log record. Events are JSON already.
pub fn diagnostic(text: &str) -> String {
    match text.strip_prefix("WARNING: ") {
        Some(text) => json!({"level": "warning", "msg": text}).to_string(),
        None if text.starts_with('{') => text.to_owned(),
        // A failed build reports itself, after an excerpt of the Dockerfile.
        None if text.lines().any(|line| line.starts_with("ERROR: ")) => {
            json!({"level": "error", "msg": text}).to_string()
        }
        None => json!({"level": "info", "msg": text}).to_string(),
    }
}

/// The record of the error that ends a command.
pub(super) fn failure(message: &str) -> Value {
    json!({"error": true, "message": message})
}
