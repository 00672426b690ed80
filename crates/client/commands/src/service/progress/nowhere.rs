//! Detects global services and jobs that get no task because no node is eligible.
//!
//! Docker's client waits forever here. Operators may want a service for nodes that join later, so the service is kept.
//! But far more often a constraint has a typo, and a script must not continue as if the service were running, so the
//! wait fails. Use `--detach` if this is intended.

use api_types::service::Service;
use api_types::starling::DryRunPlan;
use api_types::swarm::Node;
use client::{DRY_RUN, Error, Result};
use console::session::Session;

use super::super::update;

/// Explains why no node will get a task, or returns `None` if tasks are expected.
pub(super) async fn reason(session: &Session, service: &Service) -> Result<Option<String>> {
    // Docker's daemon has no dry run.
    if !session.client.is_starling().await? {
        return Ok(None);
    }
    let answer = update::post(session, service, &[("registryAuthFrom", "spec"), DRY_RUN]).await;
    let answer = match answer {
        // The service has just been changed, which the next poll will see.
        Err(Error::Api { status, .. }) if status < 500 => return Ok(None),
        answer => answer?,
    };
    let plan: DryRunPlan = api_types::from_json(&answer).map_err(|err| Error::Answer {
        path: "the dry run".to_owned(),
        why: err.to_string(),
    })?;
    if has_tasks(&plan, &service.spec.name) {
        return Ok(None);
    }
    let nodes: Vec<Node> = session.client.get("/nodes", &[]).await?;
    Ok(Some(words(service, &nodes)))
}

/// Returns whether the plan has any task for the service, even one that waits for resources.
fn has_tasks(plan: &DryRunPlan, name: &str) -> bool {
    let starts = plan.start.iter().any(|task| task.service_name == name);
    let replaces = plan.replace.iter().any(|one| one.old.service_name == name);
    let waits = plan.unplaced.iter().any(|task| task.service_name == name);
    starts || replaces || waits
}

fn words(service: &Service, nodes: &[Node]) -> String {
    let is_down = |node: &&Node| node.status.state == "down";
    let is_closed = |node: &&Node| matches!(node.spec.availability.as_str(), "pause" | "drain");
    let down = nodes.iter().filter(is_down).count();
    let closed = nodes
        .iter()
        .filter(|node| !is_down(node) && is_closed(node))
        .count();
    let counts = [
        (down, "that are down".to_owned()),
        (closed, "paused or drained".to_owned()),
        (nodes.len() - down - closed, unsuitable(service)),
    ];
    let counts: Vec<String> = counts
        .into_iter()
        .filter(|(count, _)| *count > 0)
        .map(|(count, why)| format!("{why}: {count}"))
        .collect();
    format!(
        "no node runs a task of {name} (nodes {}). The service is kept, and will run on any node that becomes eligible; \
         use --detach to create it before its nodes",
        counts.join(", "),
        name = service.spec.name,
    )
}

/// Describes the requirements that the available nodes do not meet.
fn unsuitable(service: &Service) -> String {
    let placement = service.spec.task_template.placement.clone();
    let placement = placement.unwrap_or_default();
    let constraints = placement.constraints.join(", ");
    let platforms: Vec<String> = placement
        .platforms
        .iter()
        .map(|platform| format!("{}/{}", platform.os, platform.architecture))
        .collect();
    let platforms = platforms.join(", ");
    match (constraints.is_empty(), platforms.is_empty()) {
        (false, true) => format!("not satisfying {constraints}"),
        (true, false) => format!("not of the image's platforms {platforms}"),
        (false, false) => {
            format!("not satisfying {constraints} or not of the image's platforms {platforms}")
        }
        (true, true) => "that are not eligible".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::starling::{PlannedReplacement, PlannedTask, Unplaced};
    use api_types::swarm::Platform;
    use api_types::task::Placement;

    fn node(state: &str, availability: &str) -> Node {
        let mut node = Node::default();
        node.status.state = state.into();
        node.spec.availability = availability.into();
        node
    }

    #[test]
    fn nodes_are_counted_by_what_keeps_them_out() {
        let nodes = [
            node("down", "active"),
            node("ready", "drain"),
            node("ready", "pause"),
            node("ready", "active"),
        ];
        let mut service = Service::default();
        service.spec.name = "web".into();
        service.spec.task_template.placement = Some(Placement {
            constraints: vec!["node.labels.disk==ssd".into()],
            ..Placement::default()
        });
        let text = words(&service, &nodes);
        let counts = "(nodes that are down: 1, paused or drained: 2, not satisfying node.labels.disk==ssd: 1)";
        assert!(
            text.starts_with(&format!("no node runs a task of web {counts}")),
            "{text}"
        );
        let text = words(&service, &nodes[..1]);
        assert!(text.contains("(nodes that are down: 1)"), "{text}");
    }

    #[test]
    fn platforms_are_named() {
        let mut service = Service::default();
        assert_eq!(unsuitable(&service), "that are not eligible");
        service.spec.task_template.placement = Some(Placement {
            platforms: vec![Platform {
                os: "linux".into(),
                architecture: "s390x".into(),
            }],
            ..Placement::default()
        });
        let text = "not of the image's platforms linux/s390x";
        assert_eq!(unsuitable(&service), text);
    }

    #[test]
    fn only_tasks_of_the_service_count() {
        let task = |name: &str| PlannedTask {
            service_name: name.into(),
            ..PlannedTask::default()
        };
        let starts = |name: &str| DryRunPlan {
            start: vec![task(name)],
            stop: vec![task("web")],
            ..DryRunPlan::default()
        };
        assert!(has_tasks(&starts("web"), "web") && !has_tasks(&starts("db"), "web"));
        let replaces = DryRunPlan {
            replace: vec![PlannedReplacement {
                old: task("web"),
                ..PlannedReplacement::default()
            }],
            ..DryRunPlan::default()
        };
        assert!(has_tasks(&replaces, "web"));
        let waits = DryRunPlan {
            unplaced: vec![Unplaced {
                service_name: "web".into(),
                ..Unplaced::default()
            }],
            ..DryRunPlan::default()
        };
        assert!(has_tasks(&waits, "web"));
    }
}
