//! Compares two specs by meaning. Clients differ in what they omit and how they sort, and the cluster replaces tasks
//! for any difference.

use std::collections::{BTreeMap, BTreeSet};

use api_types::service::ServiceSpec;
use api_types::starling::Difference;
use serde_json::{Value, json};

use super::networks::port_order;

/// Gives `new` the spelling of `old` where they are equivalent, and returns the remaining differences.
pub(super) fn align(old: &ServiceSpec, new: &mut ServiceSpec) -> Vec<Difference> {
    let (was, is) = (plain(old.clone()), plain(new.clone()));
    macro_rules! keep {
        ($($($field:ident).+)*) => {$(
            if was.$($field).+ == is.$($field).+ {
                new.$($field).+.clone_from(&old.$($field).+);
            }
        )*};
    }
    keep!(endpoint_spec task_template.container_spec task_template.resources task_template.restart_policy
        task_template.placement task_template.networks task_template.log_driver task_template.runtime);
    let [was, is] = [was, is].map(|spec| {
        let mut all = BTreeMap::new();
        leaves("", json!(spec), &mut all);
        all
    });
    let paths: BTreeSet<&String> = was
        .keys()
        .chain(is.keys())
        .filter(|path| was.get(*path) != is.get(*path))
        .collect();
    let difference = |path: &String| {
        let [old, new] = [&was, &is].map(|all| all.get(path).cloned().unwrap_or_default());
        // Of these sets, only the members that differ are of interest.
        let is_set = [".Mounts", ".Secrets", ".Configs", ".Networks", ".Ports"]
            .iter()
            .any(|it| path.ends_with(it));
        let without = |one: &Value, other: &Value| match (one, other) {
            (Value::Array(one), Value::Array(other)) if is_set => one
                .iter()
                .filter(|it| !other.contains(it))
                .cloned()
                .collect(),
            _ => one.clone(),
        };
        Difference::of(path, without(&old, &new), without(&new, &old))
    };
    let differences = Vec::from_iter(paths.into_iter().map(difference));
    // Docker, and a swarm with a manager of 0.7.0, store stop-first for an unset order. That alone needs no update.
    if differences.iter().all(unsets_stop_first) {
        new.update_config.clone_from(&old.update_config);
        new.rollback_config.clone_from(&old.rollback_config);
        return Vec::new();
    }
    differences
}

fn unsets_stop_first(difference: &Difference) -> bool {
    let Difference { path, old, new } = difference;
    matches!(path.as_str(), "UpdateConfig.Order" | "RollbackConfig.Order")
        && old == "stop-first"
        && new == ""
}

fn leaves(path: &str, value: Value, all: &mut BTreeMap<String, Value>) {
    match value {
        Value::Null => {}
        Value::Object(fields) => {
            for (key, value) in fields {
                leaves(format!("{path}.{key}").trim_start_matches('.'), value, all);
            }
        }
        _ => drop(all.insert(path.to_owned(), value)),
    }
}

fn drop_empty<T: Default + PartialEq>(value: &mut Option<T>) {
    value.take_if(|it| *it == T::default());
}

fn drop_word(text: &mut String, default: &str) {
    if text == default {
        text.clear();
    }
}

/// Normalizes a spec, so that equivalent specs are equal.
fn plain(mut spec: ServiceSpec) -> ServiceSpec {
    let endpoint = spec.endpoint_spec.get_or_insert_default();
    drop_word(&mut endpoint.mode, "vip");
    endpoint.ports.sort_by_key(port_order);
    let task = &mut spec.task_template;
    drop_word(&mut task.runtime, "container");
    drop_empty(&mut task.placement);
    drop_empty(&mut task.log_driver);
    task.networks.sort_by_key(|it| it.target.clone());
    // They have no effect, and only Docker's client sends them.
    for network in &mut task.networks {
        network.driver_opts.clear();
    }
    let resources = task.resources.get_or_insert_default();
    drop_empty(&mut resources.limits);
    drop_empty(&mut resources.reservations);
    let restart = task.restart_policy.get_or_insert_default();
    drop_word(&mut restart.condition, "any");
    drop_empty(&mut restart.max_attempts);
    drop_empty(&mut restart.window);
    let container = task.container_spec.get_or_insert_default();
    drop_word(&mut container.isolation, "default");
    drop_empty(&mut container.privileges);
    drop_empty(&mut container.dns_config);
    drop_empty(&mut container.healthcheck);
    for list in [
        &mut container.env,
        &mut container.hosts,
        &mut container.groups,
        &mut container.capability_add,
        &mut container.capability_drop,
    ] {
        list.sort();
    }
    container.ulimits.sort_by_key(|it| it.name.clone());
    container
        .secrets
        .sort_by_key(|it| it.file.clone().map(|file| file.name));
    container
        .configs
        .sort_by_key(|it| it.file.clone().map(|file| file.name));
    for mount in &mut container.mounts {
        mount.target = crate::paths::join("/", &mount.target);
        if mount.kind == "bind" {
            mount.source = crate::paths::join("/", &mount.source);
        }
        drop_empty(&mut mount.bind_options);
        drop_empty(&mut mount.volume_options);
        drop_empty(&mut mount.tmpfs_options);
    }
    container.mounts.sort_by_key(|it| it.target.clone());
    spec
}
