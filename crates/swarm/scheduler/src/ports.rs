//! Host-mode ports. Two tasks that need the same port cannot run on the same node.

use model::network::{Protocol, PublishMode};
use model::service::EndpointSpec;
use model::{NodeId, Task};
use store::Store;

/// A port of a node.
pub(crate) type HostPort = (Protocol, u16);

/// The host-mode ports that a task requests. Ports that the node assigns automatically never conflict.
pub(crate) fn wanted(endpoint: Option<&EndpointSpec>) -> impl Iterator<Item = HostPort> {
    let ports = endpoint.into_iter().flat_map(|endpoint| &endpoint.ports);
    let own = ports.filter(|port| port.mode == PublishMode::Host && port.published != 0);
    own.map(|port| (port.protocol, port.published))
}

/// Whether a task on the node has one of these ports, which must be sorted.
pub(crate) fn taken(view: &Store, node: &NodeId, ports: &[HostPort]) -> bool {
    let has_one = |task: &Task| {
        let mut own = wanted(task.endpoint.as_ref());
        own.any(|port| ports.binary_search(&port).is_ok())
    };
    let mut tasks = view.tasks_on_node(node);
    !ports.is_empty() && tasks.any(|task| task.holds_resources() && has_one(task))
}
