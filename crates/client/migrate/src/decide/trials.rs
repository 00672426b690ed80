//! Specs for dry runs. The daemon knows what it refuses, so its rules are not repeated here.

use super::services::parts_of;
use api_types::service::ServiceSpec;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The objects of a spec whose fields are tried one by one.
const LEVELS: [&str; 3] = ["", "/TaskTemplate", "/TaskTemplate/ContainerSpec"];

/// Omits the constraints on node labels that `--check` has not copied, and that therefore match no node.
pub(crate) fn without_constraints_on(
    mut spec: ServiceSpec,
    labels: &BTreeSet<String>,
) -> ServiceSpec {
    if let Some(placement) = &mut spec.task_template.placement {
        placement.constraints.retain(|constraint| {
            let label = parts_of(constraint).and_then(|it| it.0.strip_prefix("node.labels."));
            !label.is_some_and(|it| labels.contains(it))
        });
    }
    spec
}

/// Splits a refused spec into specs with one setting each, because the daemon names only its first objection.
pub(crate) fn one_setting_each(spec: &ServiceSpec) -> Vec<Value> {
    let whole = json!(spec);
    let image = &whole["TaskTemplate"]["ContainerSpec"]["Image"];
    let least = json!({"Name": spec.name, "Mode": spec.mode, "TaskTemplate": {"ContainerSpec": {"Image": image}}});
    let mut specs = Vec::new();
    for level in LEVELS {
        let fields = whole.pointer(level).and_then(Value::as_object);
        for (key, value) in fields.into_iter().flatten() {
            if least.pointer(&format!("{level}/{key}")).is_some() {
                continue;
            }
            let values = match (key.as_str(), value) {
                ("Mounts", Value::Array(mounts)) => {
                    Vec::from_iter(mounts.iter().map(|it| json!([it])))
                }
                _ => vec![value.clone()],
            };
            for value in values {
                let mut spec = least.clone();
                if let Some(object) = spec.pointer_mut(level) {
                    object[key] = value;
                }
                specs.push(spec);
            }
        }
    }
    specs
}
