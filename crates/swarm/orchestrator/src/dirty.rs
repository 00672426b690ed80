//! Which services need reconciling, and when a task is out of date.

use crate::drain;
use model::{Node, Service, ServiceId, Task, TaskSpec, TaskState, constraint};
use std::collections::BTreeSet;
use store::{Dirty, Store};

/// The services affected by a change to themselves, to one of their tasks, to a dependency, or to a node that is one of
/// their slots, runs one of their tasks, or gives them a turn to leave.
pub fn services(view: &Store, dirty: &Dirty) -> BTreeSet<ServiceId> {
    if dirty.everything || dirty.cluster {
        let living = view.services().map(|s| s.id.clone());
        return living.chain(view.services_with_tasks().cloned()).collect();
    }
    let mut services = dirty.services.clone();
    if dirty.claims {
        // Their tasks may run on other nodes than the claim's.
        let readers = view.services().filter(|service| {
            let volumes = service.spec.local_volumes(&service.id);
            volumes.iter().any(|volume| !volume.writable)
        });
        services.extend(readers.map(|service| service.id.clone()));
    }
    if !dirty.nodes.is_empty() {
        services.extend(view.global_services().map(|s| s.id.clone()));
    }
    for node in &dirty.nodes {
        services.extend(view.tasks_on_node(node).map(|t| t.service.clone()));
    }
    if services.is_empty() {
        return services;
    }
    // When one service's move finishes, another service gets its turn.
    for node in view.nodes().filter(|node| drain::drains_gradually(node)) {
        let waiting = view.tasks_on_node(&node.id).filter(|t| t.is_wanted());
        services.extend(waiting.map(|t| t.service.clone()));
    }
    services.extend(crate::stack_order::concerned(view, &services));
    // Add the services that wait for one of these, or for a service with dependencies of its own: further down the
    // chain, a job may have ended or a cycle may have appeared or disappeared.
    let concerned = view.waiting_services().filter(|waiting| {
        waiting.spec.depends_on.iter().any(|on| {
            let other = view.service_by_name(&on.service);
            other.is_none_or(|other| {
                services.contains(&other.id) || !other.spec.depends_on.is_empty()
            })
        })
    });
    let concerned: Vec<ServiceId> = concerned.map(|waiting| waiting.id.clone()).collect();
    services.extend(concerned);
    services
}

/// Whether `task` must be replaced for `service`'s spec: swarmkit's `IsTaskDirty`.
///
/// Equal spec versions mean equal specs. If only the placement changed, a task stays if its node satisfies the new
/// constraints; a task that is not assigned yet is replaced, because it would be placed by the old ones. Any other
/// change to the template or the endpoint counts, and so do routes that cannot reach the task.
pub fn is_dirty(service: &Service, task: &Task, node: Option<&Node>) -> bool {
    match difference(service, task) {
        _ if misses_routes(service, task) => true,
        Difference::None => false,
        Difference::Placement => {
            let node = node.filter(|_| task.placed_on().is_some());
            !node.is_some_and(|node| satisfies_constraints(&service.spec.task, node))
        }
        Difference::Whole => true,
    }
}

/// Whether a task is older than its service's routes, and routers cannot reach it: it is not on the ingress network.
/// A new task is still to get its addresses.
pub(crate) fn misses_routes(service: &Service, task: &Task) -> bool {
    let is_attached = || task.attachments.len() > task.spec.joined_networks().count();
    task.spec_version != service.spec_version
        && task.status.state != TaskState::New
        && service.spec.is_routed()
        && !is_attached()
}

/// How a task's template differs from its service's. The result is the same for all tasks of one spec version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Difference {
    None,
    /// Only the placement differs, so the outcome depends on the node.
    Placement,
    Whole,
}

pub(crate) fn difference(service: &Service, task: &Task) -> Difference {
    if task.spec_version == service.spec_version {
        return Difference::None;
    }
    let has_other_endpoint = match &task.endpoint {
        Some(_) => task.endpoint != service.spec.endpoint,
        // A client may leave it out. Only a port needs a new task then.
        None => service.spec.endpoint.iter().any(|it| !it.ports.is_empty()),
    };
    if has_other_endpoint {
        return Difference::Whole;
    }
    let wanted = &*service.spec.task;
    if *wanted == *task.spec {
        return Difference::None;
    }
    if only_placement_differs(wanted, &task.spec) {
        Difference::Placement
    } else {
        Difference::Whole
    }
}

fn only_placement_differs(a: &TaskSpec, b: &TaskSpec) -> bool {
    if a.placement == b.placement {
        return false;
    }
    let mut with_other_placement = b.clone();
    with_other_placement.placement.clone_from(&a.placement);
    *a == with_other_placement
}

/// Whether `node` meets the constraints of the template.
pub fn satisfies_constraints(spec: &TaskSpec, node: &Node) -> bool {
    let expressions = spec.placement.as_ref().map_or(&[][..], |p| &p.constraints);
    constraint::parse_all(expressions).is_ok_and(|all| all.iter().all(|c| c.matches(node)))
}
