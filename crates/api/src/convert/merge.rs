//! Merges updates from older clients: a field that the client cannot know, and omits, keeps its value.
//!
//! Docker replaces the whole spec and drops fields newer than the API version in the path. A client that reads a spec
//! into its own types, changes one field and sends it back therefore loses the fields that its types lack. Here an
//! update keeps:
//!
//! - omitted fields that are newer than the client's API version,
//! - `ForceUpdate`, when the key is missing: 0 instead of 3 would restart every task,
//! - the mode, when none is given: Docker would assume one replica,
//! - Starling's extensions, see [`super::settle_additions`].
//!
//! A field that the client sends, even as `null`, is applied as sent. The merge works on JSON, because only JSON
//! distinguishes a missing field from an empty one.

use crate::version::Version;
use api_types::service::ServiceSpec;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// Whether a missing parent object is created to keep a field.
#[derive(Clone, Copy, PartialEq)]
enum Parent {
    /// Create the parent: its absence implies nothing about the field.
    Make,
    /// The parent is required: if it is missing, the client removed the whole object.
    Need,
}
use Parent::{Make, Need};

/// Fields below `TaskTemplate.ContainerSpec` with the version that added them (`moby/docs/api/version-history.md`,
/// `moby/api/server/router/swarm/helpers.go`), newest first. They are applied in reverse, so that an
/// object is kept before its fields.
const CONTAINER: &[(Version, &str, Parent)] = &[
    (Version(1, 46), "OomScoreAdj", Make),
    (Version(1, 46), "Mounts.*.TmpfsOptions.Options", Make),
    (Version(1, 45), "Mounts.*.VolumeOptions.Subpath", Make),
    (Version(1, 44), "Privileges.Seccomp", Make),
    (Version(1, 44), "Privileges.AppArmor", Make),
    (Version(1, 44), "Privileges.NoNewPrivileges", Make),
    (Version(1, 44), "Healthcheck.StartInterval", Need),
    (
        Version(1, 44),
        "Mounts.*.BindOptions.ReadOnlyNonRecursive",
        Make,
    ),
    (
        Version(1, 44),
        "Mounts.*.BindOptions.ReadOnlyForceRecursive",
        Make,
    ),
    (
        Version(1, 42),
        "Mounts.*.BindOptions.CreateMountpoint",
        Make,
    ),
    (Version(1, 41), "CapabilityAdd", Make),
    (Version(1, 41), "CapabilityDrop", Make),
    (Version(1, 41), "Ulimits", Make),
    (Version(1, 40), "Sysctls", Make),
    (Version(1, 40), "Mounts.*.BindOptions.NonRecursive", Make),
    (Version(1, 37), "Init", Make),
    (Version(1, 35), "Isolation", Make),
    (Version(1, 30), "Configs", Make),
    (Version(1, 29), "Privileges", Make),
    (Version(1, 28), "StopSignal", Make),
    (Version(1, 28), "ReadOnly", Make),
    (Version(1, 26), "Hosts", Make),
    (Version(1, 25), "Secrets", Make),
    (Version(1, 25), "Hostname", Make),
    (Version(1, 25), "DNSConfig", Make),
    (Version(1, 25), "Healthcheck", Make),
    (Version(1, 25), "Groups", Make),
    (Version(1, 25), "TTY", Make),
    (Version(1, 25), "OpenStdin", Make),
];

/// Fields of the service itself, as above.
const SERVICE: &[(Version, &str, Parent)] = &[
    (
        Version(1, 52),
        "TaskTemplate.Resources.MemorySwappiness",
        Make,
    ),
    (Version(1, 41), "TaskTemplate.Resources.Limits.Pids", Make),
    (Version(1, 40), "TaskTemplate.Placement.MaxReplicas", Make),
    (
        Version(1, 32),
        "TaskTemplate.Resources.Reservations.GenericResources",
        Make,
    ),
    (Version(1, 30), "TaskTemplate.Placement.Platforms", Make),
    (Version(1, 29), "UpdateConfig.Order", Need),
    (Version(1, 29), "RollbackConfig.Order", Need),
    (Version(1, 28), "TaskTemplate.Placement.Preferences", Make),
    (Version(1, 28), "RollbackConfig", Make),
    (Version(1, 25), "UpdateConfig.Monitor", Need),
    (Version(1, 25), "UpdateConfig.MaxFailureRatio", Need),
];

/// Fills `sent`, an update from a client of API `version`, with the fields of `current` that the client cannot know.
pub(crate) fn keep_unknown(mut sent: Value, current: &ServiceSpec, version: Version) -> Value {
    let current = serde_json::to_value(current).expect("types of api-types have string keys only");
    let Some(spec) = sent.as_object_mut() else {
        return sent;
    };
    keep(spec, &current, &["TaskTemplate", "ForceUpdate"], Need);
    let has_mode = find(spec, "Mode")
        .and_then(Value::as_object)
        .is_some_and(|mode| mode.values().any(|m| !m.is_null()));
    if !has_mode && let Some(mode) = current.get("Mode") {
        set(spec, "Mode", mode.clone());
    }
    // A swap limit needs a memory limit, so it goes when the client removes that.
    let memory = at(spec, "TaskTemplate.Resources.Limits.MemoryBytes");
    if version < Version(1, 52) && memory.and_then(Value::as_i64) > Some(0) {
        keep(
            spec,
            &current,
            &["TaskTemplate", "Resources", "SwapBytes"],
            Need,
        );
    }
    if version < Version(1, 44) {
        prefer_changed_networks(spec, &current);
    }
    for (since, path, parent) in SERVICE.iter().rev() {
        if version < *since {
            keep(
                spec,
                &current,
                &path.split('.').collect::<Vec<_>>(),
                *parent,
            );
        }
    }
    for (since, path, parent) in CONTAINER.iter().rev() {
        if version < *since {
            let path: Vec<_> = ["TaskTemplate", "ContainerSpec"]
                .into_iter()
                .chain(path.split('.'))
                .collect();
            keep(spec, &current, &path, *parent);
        }
    }
    sent
}

/// Before API 1.44, a client reads the networks both in the spec and in its task template. If it changes one list and
/// sends the other back, the changed one applies.
fn prefer_changed_networks(spec: &mut Map<String, Value>, current: &Value) {
    let current = &current["TaskTemplate"]["Networks"];
    let list = |path| at(spec, path).filter(|it| it.is_array()).cloned();
    let (Some(outer), Some(inner)) = (list("Networks"), list("TaskTemplate.Networks")) else {
        return;
    };
    if outer == *current {
        spec.retain(|key, _| !key.eq_ignore_ascii_case("Networks"));
    } else if inner == *current
        && let Some(template) = find_mut(spec, "TaskTemplate").and_then(Value::as_object_mut)
    {
        set(template, "Networks", outer);
    }
}

/// Like [`keep_unknown`] for a node. Docker's clients know its whole spec, and [`super::node_spec`] keeps Starling's
/// extensions. Labels are kept if their key is omitted.
pub(crate) fn node(mut sent: Value, current: &api_types::swarm::NodeSpec) -> Value {
    let current = serde_json::to_value(current).expect("types of api-types have string keys only");
    if let Some(spec) = sent.as_object_mut() {
        keep(spec, &current, &["Labels"], Make);
        keep(spec, &current, &["Name"], Make);
    }
    sent
}

/// Whether an object lacks a key.
pub(crate) fn is_missing(sent: &Value, key: &str) -> bool {
    sent.as_object().is_some_and(|map| find(map, key).is_none())
}

/// Copies the field at `path` from `current` if `sent` omits it.
fn keep(sent: &mut Map<String, Value>, current: &Value, path: &[&str], parent: Parent) {
    let [key, rest @ ..] = path else {
        return;
    };
    let Some(there) = current.get(*key).filter(|value| !value.is_null()) else {
        return;
    };
    if rest.is_empty() {
        if find(sent, key).is_none() {
            sent.insert((*key).into(), there.clone());
        }
        return;
    }
    if rest[0] == "*" {
        if let Some(items) = find_mut(sent, key).and_then(Value::as_array_mut) {
            keep_in_mounts(items, there, &rest[1..], parent);
        }
        return;
    }
    // The template and the container spec are never created: an update without them has nothing to run and is refused.
    let is_fixed = matches!(*key, "TaskTemplate" | "ContainerSpec");
    if find(sent, key).is_none_or(Value::is_null) && parent == Make && !is_fixed {
        let mut made = Map::new();
        keep(&mut made, there, rest, parent);
        if !made.is_empty() {
            set(sent, key, Value::Object(made));
        }
    } else if let Some(inside) = find_mut(sent, key).and_then(Value::as_object_mut) {
        keep(inside, there, rest, parent);
    }
}

/// Mounts are the same when they have the same target.
fn keep_in_mounts(items: &mut [Value], current: &Value, path: &[&str], parent: Parent) {
    let current = current.as_array().map_or(&[][..], Vec::as_slice);
    let by_target = current
        .iter()
        .filter_map(|it| Some((it.get("Target")?.as_str()?, it)));
    let by_target = BTreeMap::from_iter(by_target);
    for item in items {
        let Some(item) = item.as_object_mut() else {
            continue;
        };
        let target = find(item, "Target").and_then(Value::as_str);
        let there = target.and_then(|target| by_target.get(target).copied());
        if let Some(there) = there.filter(|it| it.get("Type") == find(item, "Type")) {
            keep(item, there, path, parent);
        }
    }
}

/// The value at a dotted path.
fn at<'a>(map: &'a Map<String, Value>, path: &str) -> Option<&'a Value> {
    match path.split_once('.') {
        Some((key, rest)) => at(find(map, key)?.as_object()?, rest),
        None => find(map, path),
    }
}

/// Go matches keys without regard to case.
fn find<'a>(map: &'a Map<String, Value>, key: &str) -> Option<&'a Value> {
    map.get(key).or_else(|| {
        map.iter()
            .find(|(k, _)| k.eq_ignore_ascii_case(key))
            .map(|(_, value)| value)
    })
}

fn find_mut<'a>(map: &'a mut Map<String, Value>, key: &str) -> Option<&'a mut Value> {
    if map.contains_key(key) {
        return map.get_mut(key);
    }
    map.iter_mut()
        .find(|(k, _)| k.eq_ignore_ascii_case(key))
        .map(|(_, value)| value)
}

/// Sets the value under the exact key, which wins over a key in another case.
fn set(map: &mut Map<String, Value>, key: &str, value: Value) {
    map.insert(key.into(), value);
}
