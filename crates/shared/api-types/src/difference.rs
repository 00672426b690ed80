//! What a difference between two specs may show. Plans and histories end up in the logs of pipelines, so it has no value that
//! may come from a variable. The dashboard has the same rule in `model/diff.ts`.

use crate::starling::Difference;
use serde_json::{Value, json};

/// Parts of the paths whose values are hidden entirely, because passwords are passed in them too.
const PRIVATE: [&str; 5] = [
    ".Command",
    ".Args",
    ".Healthcheck.Test",
    ".LogDriver.Options",
    ".DriverConfig.Options",
];

impl Difference {
    /// The difference of the field at `path`, without private values. Of variables, it names those that differ.
    pub fn of(path: &str, mut old: Value, mut new: Value) -> Difference {
        if let (Value::Array(was), Value::Array(is)) = (&old, &new)
            && has_variables(path)
        {
            let (removed, added) = (without(was, is), without(is, was));
            // Otherwise only their order differs.
            if !(removed.is_empty() && added.is_empty()) {
                (old, new) = (removed.into(), added.into());
            }
        }
        Difference {
            path: path.to_owned(),
            old: hidden(path, old),
            new: hidden(path, new),
        }
    }

    /// Whether it lists variables. One that is on both sides has another value.
    pub fn has_variables(&self) -> bool {
        has_variables(&self.path)
    }
}

fn has_variables(path: &str) -> bool {
    path.ends_with(".Env")
}

fn without(own: &[Value], other: &[Value]) -> Vec<Value> {
    let other = std::collections::BTreeSet::from_iter(other.iter().map(Value::as_str));
    let own = own.iter().filter(|it| !other.contains(&it.as_str()));
    own.cloned().collect()
}

fn hidden(path: &str, value: Value) -> Value {
    match value {
        Value::Null => Value::Null,
        _ if PRIVATE.iter().any(|it| path.contains(it)) => json!("..."),
        Value::String(text) if has_variables(path) => {
            let name = text.split('=').next().unwrap_or_default();
            json!(format!("{name}=..."))
        }
        Value::Array(items) => items.into_iter().map(|it| hidden(path, it)).collect(),
        Value::Object(fields) => fields
            .into_iter()
            .map(|(key, it)| (key.clone(), hidden(&format!("{path}.{key}"), it)))
            .collect(),
        other => other,
    }
}
