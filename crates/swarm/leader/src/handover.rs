//! Decides when a route passes to its owner, and when a service that its stack no longer has is removed.

use crate::facts::serves;
use model::handover::{Handover, LentRoute};
use model::network::{Port, PublishMode};
use model::route::Route;
use model::stack::{self, StackCause, StackRevision};
use model::{Change, Service, ServiceId, ServiceSpec, Task};
use orchestrator::dirty::is_dirty;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The tasks of a service that routers would pick.
fn picked<'a>(view: &'a Store, service: &'a Service) -> impl Iterator<Item = &'a Arc<Task>> {
    view.tasks_of_service(&service.id).filter(|task| {
        let mut networks = task.attachments.iter();
        let node = task.placed_on().and_then(|id| view.node(id));
        node.is_some_and(|node| serves(task, node))
            && networks.any(|on| view.network(&on.network).is_some_and(|it| it.spec.ingress))
    })
}

fn can_serve(view: &Store, service: &Service, route: &Route) -> bool {
    route.redirect.is_some() || picked(view, service).next().is_some()
}

/// How far the owner of a route is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    /// The route has no owner, or the owner's route is not in force, or the owner has no ready task.
    Unable,
    /// Some of its ready tasks are still to be replaced, and may not know the route.
    Updating,
    /// Only tasks of its present spec would get requests, or it is meant to have none.
    Ready,
}

fn owner(view: &Store, route: &Route) -> Owner {
    let Some((service, route)) = view.owner_of(route) else {
        return Owner::Unable;
    };
    let is_old = |task: &Arc<Task>| {
        let node = task.placed_on().and_then(|id| view.node(id));
        service.spec_for_tasks(task.spec_version).is_none()
            && is_dirty(service, task, node.map(|it| &**it))
    };
    if !service.routes_of_specs().iter().any(|it| it.is_at(route)) {
        Owner::Unable
    } else if service.is_idle() || route.redirect.is_some() {
        Owner::Ready
    } else if !can_serve(view, service, route) {
        Owner::Unable
    } else if !service
        .serving_spec()
        .routes
        .iter()
        .any(|it| it.is_at(route))
        || picked(view, service).any(is_old)
    {
        Owner::Updating
    } else {
        Owner::Ready
    }
}

/// A service that lends its tasks to a route.
struct Lender<'a> {
    service: &'a Service,
    lent: &'a LentRoute,
}

/// The one of a route's `lenders` that is to serve it; `None` for its owner.
fn server<'a>(view: &Store, owner: Owner, lenders: &[Lender<'a>]) -> Option<&'a ServiceId> {
    let present = lenders.iter().find(|it| it.lent.is_serving);
    let mut candidates = present.into_iter().chain(lenders);
    let able = candidates.find(|it| can_serve(view, it.service, &it.lent.route));
    let chosen = match owner {
        Owner::Ready => None,
        Owner::Updating => present.and(able),
        Owner::Unable => able.or(present).or(lenders.first()),
    };
    chosen.map(|it| &it.service.id)
}

/// The handovers of a stack that must change, with their services. With `may_end`, a lender drops a route that has
/// passed to its owner.
pub(crate) fn advance<'a>(
    view: &'a Store,
    name: &str,
    may_end: bool,
) -> Vec<(&'a Service, Handover)> {
    let mut lenders: BTreeMap<String, Vec<Lender<'_>>> = BTreeMap::new();
    for service in view.handing_over(name) {
        for lent in &service.handover.lent {
            let all = lenders.entry(lent.route.key()).or_default();
            all.push(Lender { service, lent });
        }
    }
    let servers = BTreeMap::from_iter(lenders.iter().map(|(key, all)| {
        let owner = owner(view, &all[0].lent.route);
        let has_passed = owner == Owner::Ready && all.iter().all(|it| !it.lent.is_serving);
        (key, (server(view, owner, all), has_passed))
    }));
    let mut changed = Vec::new();
    for service in view.handing_over(name) {
        let mut next = service.handover.clone();
        next.lent.retain_mut(|lent| {
            let (server, has_passed) = servers[&lent.route.key()];
            lent.is_serving = server == Some(&service.id);
            !(has_passed && may_end)
        });
        let held = || service.specs_in_use().flat_map(|it| &it.routes);
        next.ceded.retain(|key| held().any(|it| it.key() == *key));
        if next != service.handover {
            changed.push((&**service, next));
        }
    }
    // A lender that begins to serve comes first, because the store then stops the former lender in the same change.
    changed.sort_by_key(|(old, new)| {
        new.serving()
            .all(|it| old.handover.serving().any(|was| was == it))
    });
    changed
}

/// The leaving services of a stack in `state` that cannot run beside one that starts now. `view` has the tasks.
pub(crate) fn in_the_way(state: &Store, view: &Store, name: &str) -> Vec<ServiceId> {
    let blocks = |old: &Service, next: &Service| {
        let starts = next.dependency_wait.is_none() && !next.is_idle() && !next.spec.mode.is_job();
        let has_run_beside = |task: &Arc<Task>| {
            let then = ServiceSpec {
                task: Arc::clone(&task.spec),
                endpoint: task.endpoint.clone(),
                ..ServiceSpec::default()
            };
            old.spec.excludes(&then)
                && view
                    .tasks_of_service(&old.id)
                    .any(|it| store::have_overlapped(it, task))
        };
        starts
            && !next.handover.is_leaving
            && (view.takes_over(next, old)
                || old.spec.excludes(&next.spec)
                    && !view.tasks_of_service(&next.id).any(has_run_beside))
    };
    let leaving = state.handing_over(name).filter(|it| it.handover.is_leaving);
    let running = leaving.filter(|it| !it.is_idle() && !it.spec.is_one_off());
    let blocking = running.filter(|old| state.services_in(name).any(|it| blocks(old, it)));
    blocking.map(|it| it.id.clone()).collect()
}

/// The leaving services that `revision` removes when it has succeeded. A return spares those that were changed since.
pub(crate) fn pruned<'a>(
    view: &'a Store,
    name: &str,
    revision: &StackRevision,
) -> Vec<&'a Service> {
    let leaving = view.handing_over(name).filter(|it| it.handover.is_leaving);
    let is_spared = |service: &Service| {
        let has_failed = (service.history.last())
            .is_some_and(|it| it.cause == model::service::RevisionCause::FailedUpdate);
        revision.cause == StackCause::Return && service.spec_version > revision.index && !has_failed
    };
    leaving
        .map(|it| &**it)
        .filter(|it| !is_spared(it))
        .collect()
}

/// Removes `pruned`, and gives their published ports to the services that wait for them, so that no port closes.
pub(crate) fn remove(view: &Store, name: &str, pruned: &[&Service]) -> Vec<Change> {
    let ports = pruned.iter().flat_map(|it| &it.endpoint.ports);
    let ports = ports.filter(|it| it.mode == PublishMode::Ingress);
    let mut freed = BTreeSet::from_iter(ports.map(|it| (it.protocol, it.published)));
    // Their one-off tasks would keep their networks and secrets in use.
    let jobs =
        (pruned.iter()).flat_map(|it| crate::requests::one_off::jobs_of(view, &it.spec.name));
    let ids = pruned
        .iter()
        .copied()
        .chain(jobs.map(|it| &**it))
        .map(|it| it.id.clone());
    let mut changes = Vec::from_iter(ids.map(|id| Change::RemoveService { id }));
    for next in view.services_in(name).filter(|it| !it.handover.is_leaving) {
        let asked = next.serving_spec().endpoint.iter().flat_map(|it| &it.ports);
        let asked = asked.filter(|it| it.mode == PublishMode::Ingress);
        let mut endpoint = next.endpoint.clone();
        let taken = asked.filter(|it| freed.remove(&(it.protocol, it.published)));
        endpoint.ports.extend(taken.cloned());
        if endpoint != next.endpoint {
            changes.push(Change::SetEndpoint {
                id: next.id.clone(),
                if_spec_version: next.spec_version,
                endpoint,
            });
        }
    }
    changes
}

/// Whether `spec`, for the service `own` or a new one, may ask for a `port` of `other`. It gets the port of a leaving
/// service of its stack when that is removed, and both keep asking for it until then.
pub(crate) fn may_share(
    own: Option<&Service>,
    spec: &ServiceSpec,
    other: &Service,
    port: &Port,
) -> bool {
    let asks = |spec: &ServiceSpec| {
        let mut ports = spec.endpoint.iter().flat_map(|it| &it.ports);
        ports.any(|asked| {
            (asked.protocol, asked.published, asked.mode)
                == (port.protocol, port.published, port.mode)
        })
    };
    let name = stack::of(&spec.labels);
    port.mode == PublishMode::Ingress
        && name.is_some()
        && name == stack::of(&other.spec.labels)
        && asks(spec)
        && (other.handover.is_leaving || own.is_some_and(|it| asks(&it.spec)))
}
