//! The records of `compose --progress json`.

use deploy::compose::json::{diagnostic, event, foreseen};
use serde_json::{Value, json};

#[test]
fn reasons_are_kept_apart_from_the_state() {
    assert_eq!(
        event("Container a", "Recreate (image changed)"),
        json!({"id": "Container a", "status": "Working", "text": "Recreate", "details": "image changed"})
    );
    assert_eq!(event("Container a", "Running")["status"], "Done");
}

#[test]
fn messages_have_a_level() {
    for (text, level) in [
        ("WARNING: a", "warning"),
        ("Dockerfile:1\nERROR: failed to build", "error"),
        ("a", "info"),
    ] {
        let record: Value = serde_json::from_str(&diagnostic(text)).unwrap();
        assert_eq!(record["level"], level);
    }
}

#[test]
fn a_dry_run_has_events_only_for_changes() {
    assert_eq!(
        foreseen("pull     image a:1: it is missing"),
        Some(json!({"dry-run": true, "id": "Image a:1", "status": "Working", "text": "Pulling"}))
    );
    assert_eq!(foreseen("keep     container a"), None);
}
