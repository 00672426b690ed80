//! How the tasks with the endpoint of another spec are reached: at their own target ports, and through the ports and routes
//! that [a later spec has replaced](model::service::Replaced).

use model::network::{Port, Protocol, PublishMode, TaskPorts};
use model::route::{HTTP_PORT, HTTPS_PORT, Route, Upstream};
use model::{Feature, Service, Task};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use store::Store;

/// Whether the service has had another endpoint. Otherwise its tasks need not be visited.
fn has_changed_endpoint(view: &Store, service: &Service) -> bool {
    let mut earlier = service.history.iter();
    view.has(Feature::FormerPorts) && earlier.any(|it| it.spec.endpoint != service.spec.endpoint)
}

/// The service whose [`task_ports`] or [`routes`] may change with this change of a task.
pub(crate) fn changed<'a>(
    view: &'a Store,
    old: Option<&Task>,
    new: Option<&Task>,
) -> Option<&'a Arc<Service>> {
    let phase = |task: Option<&Task>| task.filter(|it| it.may_run()).map(Task::is_wanted);
    let task = new.or(old).filter(|_| phase(old) != phase(new))?;
    view.service(&task.service).filter(|service| {
        task.has_other_endpoint(&service.spec) || task.has_other_endpoint(service.serving_spec())
    })
}

/// Whether only [`task_ports`] have this allocated port.
pub(crate) fn is_former(view: &Store, service: &Service, port: &Port) -> bool {
    has_changed_endpoint(view, service) && service.is_former_port(port)
}

/// The tasks that the service's published ports do not reach as its serving spec says. They are listed from their creation
/// on, so that hosts know them before they serve.
pub(crate) fn task_ports(view: &Store, service: &Service) -> Vec<TaskPorts> {
    if !has_changed_endpoint(view, service) {
        return Vec::new();
    }
    let allocated = || {
        let ports = service.endpoint.ports.iter();
        ports.filter(|it| it.mode == PublishMode::Ingress)
    };
    let usual = Vec::from_iter(allocated().filter(|it| !service.is_former_port(it)));
    let group_of = |task: &Task| {
        let own = |port: &Port| {
            let target = task.target_of(port)?;
            Some(Port {
                target,
                ..port.clone()
            })
        };
        let ports = Vec::from_iter(allocated().filter_map(own));
        let is_usual = ports.iter().eq(usual.iter().copied());
        let tasks = Vec::new();
        (!is_usual).then_some(TaskPorts { tasks, ports })
    };
    let mut versions = BTreeMap::new();
    for task in view.tasks_of_service(&service.id) {
        if task.may_run()
            && task.has_other_endpoint(service.serving_spec())
            && let Some(group) =
                (versions.entry(task.spec_version)).or_insert_with(|| group_of(task))
        {
            group.tasks.push(task.id.clone());
        }
    }
    versions.into_values().flatten().collect()
}

/// The routes that routers have for the service: those in force, and then those that stay for outdated tasks. The latter
/// have port 0, so that only the tasks with an [`upstream`] get their requests.
pub(crate) fn routes<'a>(view: &Store, service: &'a Service) -> Cow<'a, [Route]> {
    let mut routes = service.routes_in_force();
    let had_routes = service.history.iter().any(|it| !it.spec.routes.is_empty());
    if !(had_routes && has_changed_endpoint(view, service)) || has_taken_router_port(view, service)
    {
        return routes;
    }
    let tasks = view.tasks_of_service(&service.id);
    let tasks = tasks.filter(|it| it.is_wanted() && it.may_run());
    let versions = BTreeMap::from_iter(tasks.map(|it| (it.spec_version, it)));
    for task in versions.into_values().rev() {
        for route in service.replaced_for(task).routes {
            let has_it = |routes: &[Route]| routes.iter().any(|it| it.is_at(route));
            let mut others = view.services_at(&route.host);
            if !has_it(&routes) && !others.any(|it| has_it(&it.routes_in_force())) {
                routes.to_mut().push(Route {
                    port: 0,
                    ..route.clone()
                });
            }
        }
    }
    routes
}

fn has_taken_router_port(view: &Store, service: &Service) -> bool {
    let asked = || service.spec.endpoint.iter().flat_map(|it| &it.ports);
    [HTTP_PORT, HTTPS_PORT].into_iter().any(|port| {
        view.publisher(Protocol::Tcp, port).is_some()
            || asked().any(|it| (it.protocol, it.published) == (Protocol::Tcp, port))
    })
}

/// Whether [`routes`] has this one only for outdated tasks.
pub(crate) fn is_former_route(route: &Route) -> bool {
    route.forwards() && route.port == 0
}

/// Where a task takes the requests of such a route.
pub(crate) fn upstream(service: &Service, task: &Task, former: &Route) -> Upstream {
    let replaced = service.replaced_for(task).routes;
    match replaced.into_iter().find(|it| it.is_at(former)) {
        Some(route) => match service.own_routes(task) {
            Some(own) => route.upstream_among(&own),
            None => route.upstream(),
        },
        None => former.upstream(),
    }
}
