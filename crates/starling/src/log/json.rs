//! Log lines as JSON objects with dockerd's keys `time`, `level` and `msg`, and one key for each field.

use serde_json::{Map, Value};
use std::fmt::Debug;
use tracing::field::{Field, Visit};
use tracing::{Event, Level};

pub(super) fn line(event: &Event<'_>) -> Value {
    let mut fields = Fields::default();
    event.record(&mut fields);
    let level = match *event.metadata().level() {
        Level::WARN => "warning".to_owned(),
        other => other.as_str().to_ascii_lowercase(),
    };
    let time = api_types::Timestamp::from_unix_nanos(node::unix_nanos()).to_string();
    let module = event.metadata().target().to_owned();
    for (key, value) in [("time", time), ("level", level), ("module", module)] {
        // As in dockerd, a field cannot hide one of these keys.
        if let Some(field) = fields.0.insert(key.into(), value.into()) {
            fields.0.insert(format!("fields.{key}"), field);
        }
    }
    fields.0.into()
}

#[derive(Default)]
struct Fields(Map<String, Value>);

impl Fields {
    fn set(&mut self, field: &Field, value: impl Into<Value>) {
        let key = match field.name() {
            "message" => "msg",
            name => name,
        };
        self.0.insert(key.into(), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.set(field, format!("{value:?}"));
    }
    fn record_str(&mut self, field: &Field, value: &str) {
        self.set(field, value);
    }
    fn record_i64(&mut self, field: &Field, value: i64) {
        self.set(field, value);
    }
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.set(field, value);
    }
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.set(field, value);
    }
}
