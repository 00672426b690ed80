//! The routes in force, with their tasks and certificates.

use crate::certificates::Statuses;
use model::routing::RouteStatus;
use model::{Service, Timestamp};
use std::collections::{BTreeMap, BTreeSet};
use store::Store;

/// All routes, by host and path.
pub(crate) fn list(view: &Store, now: Timestamp) -> Vec<RouteStatus> {
    with_counts(view, now, &|it| leader::routing::ready_tasks(view, it))
}

/// Like [`list`], for a caller that has counted the ready tasks.
pub(super) fn with_counts(
    view: &Store,
    now: Timestamp,
    count: &dyn Fn(&Service) -> BTreeMap<String, u64>,
) -> Vec<RouteStatus> {
    let certificates = Statuses::new(view, now);
    let mut all = Vec::new();
    for service in view.routed_services() {
        let ready = count(service);
        let stack = model::stack::of(&service.spec.labels);
        all.extend(service.routes_in_force().iter().map(|route| RouteStatus {
            service: service.id.clone(),
            service_name: service.spec.name.clone(),
            stack: stack.unwrap_or_default().into(),
            route: route.clone(),
            // A route that is newer than the count is not known to lack tasks.
            ready: ready.get(&route.key()).copied().unwrap_or(1),
            certificate: certificates.of(route),
            error: String::new(),
        }));
    }
    let end = |it: &RouteStatus| ((it.stack.clone(), it.service_name.clone()), it.route.port);
    let reached = BTreeSet::from_iter(all.iter().map(end));
    for it in &mut all {
        if let Some(login) = &it.route.forward_auth
            && !reached.contains(&(login.server(&it.stack), login.port))
        {
            it.error = login.absence(&it.stack);
        }
    }
    all.sort_by(|a, b| (&a.route.host, &a.route.path).cmp(&(&b.route.host, &b.route.path)));
    all
}
