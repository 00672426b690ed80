//! The facts about a network member other than its addresses.

use model::stack::{self, host_name};
use model::{Network, Node, NodeState, Task};
use notation::template::service::expand;

/// The DNS names that lead to this task whether or not it serves. The first is the name of its addresses, and the last is used in SRV
/// records. Between them are the names that the task uses for itself and gives to its peers.
pub(super) fn names(task: &Task, node: &Node, network: &Network) -> Vec<String> {
    let mut names = vec![task.name()];
    if !network.spec.ingress {
        let container = task.status.container.iter();
        names.extend(container.map(|container| format!("{:.12}", container.id)));
        // A service name must keep resolving only to tasks that are serving.
        let attachments = task.spec.networks.iter();
        let aliases = attachments
            .filter(|on| on.target == network.id.as_str())
            .flat_map(|on| &on.aliases);
        let of_service = aliases.map(String::as_str).chain([&*task.service_name]);
        if stack::has_aliases_on(&network.spec.labels, &task.service_labels) {
            let of_compose = compose_names(task, of_service.clone());
            for own in hostname(task, node)
                .into_iter()
                .chain(of_compose.into_iter().flatten())
            {
                let is_same = |name: &str| name.eq_ignore_ascii_case(&own);
                if !of_service.clone().any(is_same) && !names.iter().any(|it| is_same(it)) {
                    names.push(own);
                }
            }
        }
        if task.awaits_ports() && node.status.state != NodeState::Down {
            // A member of a cluster may listen only after its peers have found it.
            let has_aliases = stack::has_aliases_on(&network.spec.labels, &task.service_labels);
            let known = of_service.filter(|it| has_aliases || *it == &*task.service_name);
            names.extend(known.map(|it| format!("tasks.{it}")));
        }
        names.retain(|name| !name.is_empty());
    }
    names.push(format!("{}.{}", task.slot_key(), task.service_name));
    names
}

/// The names that Compose 2 and Compose 1 give the container of a protected stack's replica.
fn compose_names<'a>(
    task: &Task,
    mut aliases: impl Iterator<Item = &'a str>,
) -> Option<[String; 2]> {
    let labels = &task.service_labels;
    let is_replica = task.slot != 0 && task.spec.one_off_of().is_none();
    let stack = stack::of(labels).filter(|_| is_replica && stack::is_protected(labels))?;
    let own = task.service_name.strip_prefix(stack)?.strip_prefix('_')?;
    // Only the alias has the dots of the service's key in the file.
    let key = aliases.find(|it| it.replace('.', "-") == own)?;
    Some(['-', '_'].map(|mark| format!("{stack}{mark}{key}{mark}{}", task.slot)))
}

/// Expands the hostname template as the task's node does. If that fails, the node creates no container.
fn hostname(task: &Task, node: &Node) -> Option<String> {
    let template = &task.spec.container.hostname;
    if template.is_empty() {
        return host_name::labelled(&task.service_labels).map(str::to_owned);
    }
    if !template.contains("{{") {
        return Some(template.clone());
    }
    let description = node.description.as_ref()?;
    let platform = &description.platform;
    let context = serde_json::json!({
        "Service": {"ID": task.service.as_str(), "Name": &*task.service_name, "Labels": *task.service_labels},
        "Node": {
            "ID": node.id.as_str(),
            "Hostname": description.hostname,
            "Platform": {"Architecture": platform.architecture, "OS": platform.os},
        },
        "Task": {"ID": task.id.as_str(), "Name": task.name(), "Slot": task.slot_key().to_string()},
    });
    expand(template, &context).ok()
}
