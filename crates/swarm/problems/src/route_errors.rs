//! Routes that have ready tasks, and whose clients keep getting errors all the same.

use crate::labels::names;
use crate::{Facts, Kind};
use model::Node;
use model::problem::Problem;
use std::collections::BTreeMap;
use store::Store;

pub(crate) fn of_swarm(view: &Store, facts: &Facts) -> Vec<Problem> {
    let mut hosts = BTreeMap::<&str, Vec<&Node>>::new();
    for (id, keys) in &facts.failing_routes {
        for key in keys {
            let node = view.node(id).map(AsRef::as_ref);
            hosts.entry(key).or_default().extend(node);
        }
    }
    // A route without ready tasks is skipped: it has a problem of its own, or its service is meant to have none.
    let routes = facts.routes.iter();
    let routes = routes.filter(|it| !hosts.is_empty() && (it.ready > 0 || !it.route.forwards()));
    let problems = routes.filter_map(|status| {
        let (key, name) = (status.route.key(), &status.service_name);
        let nodes = hosts.get(key.as_str()).filter(|it| !it.is_empty())?;
        let (url, nodes) = (status.route.url(), names(nodes.iter().copied()));
        let text = format!("{url} keeps answering with errors (5xx) on {nodes}, although {name} has ready tasks");
        let remedy = format!(
            "see 'starling service logs {name}'; after a release, run 'starling service rollback {name}'; if only some hosts fail, run 'starling swarm doctor'"
        );
        Some(Problem {
            service: name.clone(),
            stack: status.stack.clone(),
            ..Kind::RouteFailing.error(&key, text, remedy)
        })
    });
    problems.collect()
}
