//! The configuration of a built image. The clock is never read, so the same steps produce the same image.

use dockerfile::{BuildPlan, HISTORY_COMMENT};
use images::Digest;
use notation::time::{format_nanos, parse_nanos};
use serde_json::{Value, json};

/// `base` is the base image's configuration, or null. `created` returns the time at which a step ran.
pub(crate) fn document(
    plan: &BuildPlan,
    base: &Value,
    diff_ids: &[Digest],
    created: impl Fn(usize) -> Option<i64>,
) -> Value {
    let stage = &plan.target;
    let mut history = base["history"].as_array().cloned().unwrap_or_default();
    // Entries and layers are matched by their order.
    let described = history
        .iter()
        .filter(|entry| entry["empty_layer"] != true)
        .count();
    let inherited = base["rootfs"]["diff_ids"].as_array().map_or(0, Vec::len);
    history.extend((described..inherited).map(|_| json!({})));

    let epoch = plan
        .source_date_epoch
        .map(|seconds| seconds.saturating_mul(1_000_000_000));
    let of_base = base["created"].as_str().and_then(parse_nanos);
    let first = stage
        .history
        .iter()
        .find_map(|entry| entry.step.and_then(&created));
    let mut latest = of_base.max(first);
    for entry in &stage.history {
        latest = latest.max(entry.step.and_then(&created));
        let mut written = json!({ "created_by": entry.created_by, "comment": HISTORY_COMMENT });
        if entry.step.is_none() {
            written["empty_layer"] = true.into();
        }
        if let Some(time) = epoch.or(latest) {
            written["created"] = format_nanos(time).into();
        }
        history.push(written);
    }

    let mut document = json!({
        "architecture": stage.platform.architecture,
        "os": stage.platform.os,
        "config": stage.config,
        "history": history,
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
    });
    let created = epoch.or(latest).map(format_nanos);
    for (key, text) in [
        ("created", created.as_deref()),
        ("variant", Some(stage.platform.variant.as_str())),
        (
            "author",
            stage.author.as_deref().or(base["author"].as_str()),
        ),
    ] {
        if let Some(text) = text.filter(|text| !text.is_empty()) {
            document[key] = text.into();
        }
    }
    document
}
