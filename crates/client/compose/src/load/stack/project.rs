//! The merged files. Docker's stacks do not check the keys that they ignore.

use std::collections::BTreeSet;
use std::convert::Infallible;

use super::{is_external, warn};
use crate::paths::join;
use crate::problem::suggestion;
use crate::stack::is_predefined;
use crate::yaml::{Node, Value};
use crate::{Condition, Project, Remarks, Texts, Warning};

/// Removes what the consistency checks would refuse. `client` has the client's variables, without those of `.env`.
pub(in crate::load) fn accept_tree(root: &mut Node, client: &Texts, warnings: &mut Vec<Warning>) {
    let services = root.get("services").into_iter().flat_map(Node::entries);
    let services = Vec::from_iter(services.map(|it| it.0.clone()));
    let Ok(()) = root.walk::<Infallible>(&[], &mut |path, node| {
        let at = &path.join(".");
        match path {
            ["services", _] => {
                references(node, &services, at, warnings);
                network_mode(node, services.len() > 1, at, warnings);
                tmpfs(node, at, warnings);
            }
            ["services", _, "environment", name]
                if node.text() == Some("")
                    && client.get(*name).is_some_and(|it| !it.is_empty()) =>
            {
                warn(warnings, node, at, crate::dotenv::STAYS_EMPTY)
            }
            ["secrets" | "configs", _] if is_external(node) && !node.text_of("file").is_empty() => {
                warn(
                    warnings,
                    node,
                    at,
                    "ignored: the file of an external object",
                );
                node.take("file");
            }
            _ => {}
        }
        Ok(())
    });
}

/// Drops references to services that the files lack. They often belong to another stack.
fn references(service: &mut Node, known: &[String], path: &str, warnings: &mut Vec<Warning>) {
    let mut exists = |key: &str, node: &Node, name: &str| {
        let is_known = known.iter().any(|it| it == name);
        if !is_known {
            let hint = suggestion(name, known.iter().map(String::as_str));
            let why = format!("ignored: this stack has no service {name}{hint}");
            warn(warnings, node, &format!("{path}.{key}"), why);
        }
        is_known
    };
    if let Some(Value::Map(entries)) = service.get_mut("depends_on").map(|it| &mut it.value) {
        // Docker's stacks have no conditions, so a file with one relies on the wait.
        let has_condition =
            |it: &Node| !["", Condition::Started.as_str()].contains(&it.text_of("condition"));
        entries.retain(|(name, it)| has_condition(it) || exists("depends_on", it, name));
    }
    if let Some(Value::List(items)) = service.get_mut("links").map(|it| &mut it.value) {
        items.retain(|it| {
            let name = it.text().and_then(|it| it.split(':').next());
            name.is_none_or(|name| exists("links", it, name))
        });
    }
    for key in ["ipc", "pid"] {
        if let Some(node) = service.get(key)
            && let Some(name) = service.text_of(key).strip_prefix("service:")
            && !exists(key, node, name)
        {
            service.take(key);
        }
    }
}

fn network_mode(service: &mut Node, has_others: bool, path: &str, warnings: &mut Vec<Warning>) {
    let (mode, path) = (
        service.text_of("network_mode"),
        format!("{path}.network_mode"),
    );
    let isolates = mode == "none" || mode.starts_with("service:") || mode.starts_with("container:");
    let Some(node) = service.get("network_mode").filter(|_| !mode.is_empty()) else {
        return;
    };
    if service
        .get("networks")
        .is_some_and(|it| !it.entries().is_empty())
    {
        warn(warnings, node, &path, "ignored: the service has networks");
    } else if isolates {
        let why = "ignored, as in Docker's stacks, so the service can send traffic through the stack's networks; to isolate it, use an internal network";
        warn(warnings, node, &path, why);
    } else if !is_predefined(mode) {
        warn(
            warnings,
            node,
            &path,
            "ignored: list a network below `networks`",
        );
    } else {
        if has_others {
            let why = format!(
                "the service is only on the network {mode}, so it and the other services do not find each other by name; Docker's stacks ignore this key"
            );
            warn(warnings, node, &path, why);
        }
        return;
    }
    service.take("network_mode");
}

/// Drops the entries of `tmpfs` at which `volumes` mounts something.
fn tmpfs(service: &mut Node, path: &str, warnings: &mut Vec<Warning>) {
    let mounts = service.get("volumes").into_iter().flat_map(Node::items);
    let targets = Vec::from_iter(mounts.map(|it| it.text_of("target").to_owned()));
    if let Some(Value::List(items)) = service.get_mut("tmpfs").map(|it| &mut it.value) {
        items.retain(|it| {
            let target = it.text().and_then(|it| it.split(':').next());
            let taken = target.filter(|it| targets.contains(&join("/", it)));
            if let Some(target) = taken {
                let why = format!("ignored: {target} is also in volumes");
                warn(warnings, it, &format!("{path}.tmpfs"), why);
            }
            taken.is_none()
        });
    }
}

/// Drops each dependency without a condition that is part of a cycle.
pub(in crate::load) fn break_cycles(project: &mut Project, warnings: &mut Vec<Warning>) {
    let mut circular = Vec::new();
    for (name, service) in &project.services {
        for (other, on) in &service.depends_on {
            if on.condition == Condition::Started && waits_for(project, other, name) {
                circular.push((name.clone(), other.clone()));
            }
        }
    }
    for (name, other) in circular {
        if let Some(service) = project.services.get_mut(&name) {
            service.depends_on.remove(&other);
            let is_linked = service
                .links
                .iter()
                .any(|it| it.split(':').next() == Some(&other));
            Remarks::new(format!("services.{name}"), warnings).warn(
                if is_linked { "links" } else { "depends_on" },
                format!("it does not wait for {other}, which would wait for it in turn"),
            );
        }
    }
}

fn waits_for(project: &Project, first: &str, last: &str) -> bool {
    let (mut open, mut seen) = (vec![first], BTreeSet::new());
    while let Some(name) = open.pop() {
        if name == last {
            return true;
        }
        let service = project.services.get(name).filter(|_| seen.insert(name));
        open.extend(
            service
                .into_iter()
                .flat_map(|it| it.depends_on.keys())
                .map(String::as_str),
        );
    }
    false
}

/// The project without `container_name`, which is only an alias in a stack.
pub(in crate::load) fn for_checks(project: &Project) -> Project {
    let mut project = project.clone();
    for service in project.services.values_mut() {
        service.container_name.clear();
    }
    project
}
