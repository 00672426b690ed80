//! Progress in buildx's `rawjson` format.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buildkit::proto::{Position, StatusResponse, Timestamp};
use serde_json::{Value, json};

pub(super) fn of(update: &StatusResponse) -> Value {
    let time = |time: Option<Timestamp>| {
        time.map(|time| notation::time::format(time.seconds, time.nanos.unsigned_abs()))
    };
    let position =
        |position: Option<Position>| position.map(|position| json!({"line": position.line}));
    let vertexes = list(&update.vertexes, |one| {
        json!({
            "digest": one.digest, "inputs": one.inputs, "name": one.name, "cached": one.cached,
            "started": time(one.started), "completed": time(one.completed), "error": one.error,
        })
    });
    let statuses = list(&update.statuses, |one| {
        json!({
            "id": one.id, "vertex": one.vertex, "name": one.name, "current": one.current, "total": one.total,
            "timestamp": time(one.timestamp), "started": time(one.started), "completed": time(one.completed),
        })
    });
    let logs = list(&update.logs, |one| {
        json!({
            "vertex": one.vertex, "stream": one.stream,
            "data": STANDARD.encode(&one.msg), "timestamp": time(one.timestamp),
        })
    });
    let warnings = list(&update.warnings, |one| {
        json!({
            "vertex": one.vertex, "level": one.level, "short": STANDARD.encode(&one.short), "url": one.url,
            "detail": list(&one.detail, |line| STANDARD.encode(line).into()),
            "sourceInfo": one.info.as_ref().map(|info| json!({"filename": info.filename, "data": STANDARD.encode(&info.data)})),
            "range": list(&one.ranges, |range| json!({"start": position(range.start), "end": position(range.end)})),
        })
    });
    without_empty(
        json!({"vertexes": vertexes, "statuses": statuses, "logs": logs, "warnings": warnings}),
    )
}

fn list<T>(items: &[T], one: impl Fn(&T) -> Value) -> Value {
    items.iter().map(one).map(without_empty).collect()
}

fn without_empty(mut value: Value) -> Value {
    if let Some(fields) = value.as_object_mut() {
        let empty = [Value::Null, json!(false), json!(""), json!([])];
        fields.retain(|_, field| !empty.contains(field));
    }
    value
}
