//! The tasks that take a route's requests elsewhere than the route in force says, because their own spec differs.

use crate::outdated;
use model::route::{Route, Upstream};
use model::routing::TaskUpstreams;
use model::{Service, Task, TaskId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The task's upstream for each of `routes`, if any differs.
fn of_task(service: &Service, routes: &[Route], task: &Task) -> Option<Vec<Upstream>> {
    let own = service.own_routes(task).filter(|own| **own != *routes);
    let upstream = |route: &Route| match &own {
        _ if outdated::is_former_route(route) => outdated::upstream(service, task, route),
        Some(own) => route.upstream_among(own),
        None => route.upstream(),
    };
    let upstreams = Vec::from_iter(routes.iter().map(upstream));
    let usual = routes.iter().map(Route::upstream);
    (!usual.eq(upstreams.iter().copied())).then_some(upstreams)
}

/// The service whose upstreams and [`ports`] may change with this change of a task.
pub(crate) fn changed<'a>(
    view: &'a Store,
    old: Option<&Task>,
    new: Option<&Task>,
) -> Option<&'a Arc<Service>> {
    if let Some(service) = outdated::changed(view, old, new) {
        return Some(service);
    }
    let [old, new] = [old, new].map(|task| task.filter(|it| it.may_run()));
    let task = old.xor(new)?;
    let service = view.service(&task.service)?;
    let routes = Some(service.routes_in_force()).filter(|it| !it.is_empty())?;
    of_task(service, &routes, task).map(|_| service)
}

/// The service's tasks whose upstreams differ from those of `routes`, grouped by upstreams. Tasks are listed from
/// their creation on, so that routers know them before they serve.
pub(super) fn of_service(view: &Store, service: &Service, routes: &[Route]) -> Vec<TaskUpstreams> {
    let mut versions = BTreeMap::new();
    let mut groups = BTreeMap::<Vec<Upstream>, Vec<TaskId>>::new();
    for task in view.tasks_of_service(&service.id).filter(|it| it.may_run()) {
        let known = versions.entry((task.spec_version, task.is_wanted()));
        if let Some(upstreams) = known.or_insert_with(|| of_task(service, routes, task)) {
            let tasks = groups.entry(upstreams.clone()).or_default();
            tasks.push(task.id.clone());
        }
    }
    let groups = groups.into_iter();
    Vec::from_iter(groups.map(|(upstreams, tasks)| TaskUpstreams { tasks, upstreams }))
}

/// The ports on which the service's tasks admit routers, and their own nodes' checks of readiness.
pub(crate) fn ports(view: &Store, service: &Service) -> Vec<u16> {
    let mut ports = BTreeSet::from_iter(service.specs_in_use().flat_map(|it| it.routed_ports()));
    ports.extend(service.handover.lent_ports());
    let routes = outdated::routes(view, service);
    if !routes.is_empty() {
        let others = of_service(view, service, &routes).into_iter();
        ports.extend(others.flat_map(|it| it.upstreams).map(|it| it.port));
    }
    ports.into_iter().filter(|port| *port != 0).collect()
}

/// The number of tasks that get each route's requests, by its key, as far as the replicated state tells.
pub fn ready_tasks(view: &Store, service: &Service) -> BTreeMap<String, u64> {
    let tasks = view.tasks_of_service(&service.id);
    let ready = tasks.filter(|task| {
        let mut networks = task.attachments.iter();
        let node = task.placed_on().and_then(|id| view.node(id));
        node.is_some_and(|node| crate::facts::serves(task, node))
            && networks.any(|on| view.network(&on.network).is_some_and(|it| it.spec.ingress))
    });
    let ready = BTreeSet::from_iter(ready.map(|task| &task.id));
    let routes = service.routes_in_force();
    let others = of_service(view, service, &routes);
    let count = |(at, route): (usize, &Route)| {
        let without = others.iter().filter(|it| it.upstreams[at].port == 0);
        let without = without.flat_map(|it| &it.tasks);
        let without = without.filter(|id| route.forwards() && ready.contains(id));
        (route.key(), (ready.len() - without.count()) as u64)
    };
    routes.iter().enumerate().map(count).collect()
}
