//! Routes: their host names, and the secrets that their options name.

use crate::{Verdict, references, require};
use model::actor::{Grant, UserRole};
use model::route::{ForwardAuth, Route, RouteSecret};
use model::{SecretOrConfig, SecretOrConfigId, SecretOrConfigKind, Service, ServiceSpec, stack};
use std::sync::Arc;
use store::Store;

/// The routes of `spec` with the IDs of their secrets, whatever IDs the client sent. An unknown name gets none.
///
/// A name keeps its meaning while the service uses it, so a secret that is created later replaces nothing. A new name
/// means `STACK_name` if the service's stack has that, and never a secret that the caller may not use.
pub fn resolve_routes(
    view: &Store,
    grant: &Grant,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Vec<Route> {
    let stack = stack::of(&spec.labels);
    let may_use = |it: &&Arc<SecretOrConfig>| {
        grant.role == UserRole::Admin
            || stack.is_some_and(|stack| references::is_usable(grant, stack, &it.spec.labels))
    };
    let resolve = |route: &Route, option: fn(&Route) -> &Option<RouteSecret>| {
        let name = &option(route).as_ref()?.name;
        let meant = |had: &Route| {
            let secret = option(had).as_ref().filter(|it| it.name == *name)?;
            view.secret_or_config(secret.id.as_ref()?)
        };
        let named = |name: &str| view.secret_or_config_by_name(SecretOrConfigKind::Secret, name);
        // The stacks `a` and `a_b` can both form the name `a_b_c`.
        let of_stack = stack
            .and_then(|stack| named(&format!("{stack}_{name}")))
            .filter(|it| stack::of(&it.spec.labels).is_none_or(|own| Some(own) == stack));
        let same_route = held(old).filter(|had| had.name == route.name);
        let others = held(old).filter_map(meant).chain(of_stack);
        let others = others.chain(named(name)).filter(may_use);
        let found = same_route.filter_map(meant).chain(others).next();
        Some(RouteSecret {
            name: name.clone(),
            id: found.map(|it| it.id.clone()),
        })
    };
    let routes = spec.routes.iter().map(|route| Route {
        auth: resolve(route, |it| &it.auth),
        cert: resolve(route, |it| &it.cert),
        ..route.clone()
    });
    routes.collect()
}

fn held(service: Option<&Service>) -> impl Iterator<Item = &Route> {
    let specs = service.into_iter().flat_map(Service::specs_in_use);
    specs.flat_map(|spec| &spec.routes)
}

/// Checks the routes of a spec that a deployer sends.
pub(crate) fn sent(
    view: &Store,
    grant: &Grant,
    stack: &str,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Verdict {
    let routes = resolve_routes(view, grant, old, spec);
    check(view, grant, stack, old, &routes)
}

/// Whether tasks of `stack` could connect to the server themselves. Routers pass on its answers, past its own `allow`.
fn may_reach(view: &Store, grant: &Grant, stack: &str, server: &ForwardAuth) -> bool {
    let (its_stack, name) = server.server(stack);
    let service = view
        .service_by_name(&name)
        .filter(|it| stack::of(&it.spec.labels) == Some(&its_stack));
    its_stack == stack
        || service.is_some_and(|service| {
            let mut networks = service
                .spec
                .task
                .joined_networks()
                .filter_map(|it| view.find_network(it).ok());
            grant.owns(&service.spec.labels)
                || networks.any(|it| references::is_usable(grant, stack, &it.spec.labels))
        })
}

/// Checks resolved routes. Those that the service has may stay as they are, even if only an admin could add them.
pub(crate) fn check(
    view: &Store,
    grant: &Grant,
    stack: &str,
    old: Option<&Service>,
    routes: &[Route],
) -> Verdict {
    let labels = |id: &SecretOrConfigId| Some(&view.secret_or_config(id)?.spec.labels);
    for route in routes.iter().filter(|it| !held(old).any(|had| had == *it)) {
        require(grant.has_host(&route.host), || {
            let hosts = Vec::from_iter(grant.hosts.iter().map(String::as_str)).join(", ");
            format!(
                "a route for {} is not allowed: choose one of your host names ({}), or ask an admin for more",
                route.host,
                if hosts.is_empty() { "none" } else { &hosts }
            )
        })?;
        if let Some(server) = &route.forward_auth {
            require(may_reach(view, grant, stack, server), || {
                format!(
                    "forward-auth={server} is not allowed: name a service of this stack, or one on a network that this stack may join"
                )
            })?;
        }
        for secret in route.secrets() {
            let labels = secret.id.as_ref().and_then(labels);
            references::usable(grant, stack, "secret", &secret.name, labels)?;
        }
    }
    Ok(())
}
