//! Turns each of Traefik's routers into one route for each host and path.

use crate::labels::{self, Definitions, Settings, ensure, find, get, is_true, list};
use crate::route::Route;
use crate::{middleware, rule};
use std::num::NonZeroU16;

/// How many bytes of other labels one of a rule counts for, since its alternatives multiply.
const RULE_WEIGHT: usize = 16;
/// The usual names of the entry point on port 80. Labels do not tell the port.
const PLAIN: [&str; 3] = ["web", "http", "insecure"];
/// The usual names of the one on port 443.
const SECURE: [&str; 5] = ["websecure", "web-secure", "web-secured", "https", "secure"];

/// Returns `None` if the labels exceed the limits.
pub(crate) fn routes(all: &Definitions) -> Option<Vec<Route>> {
    let mut routes = Vec::new();
    let is_enabled = Vec::from_iter(
        (all.services.iter()).map(|it| labels::of(it.labels).contains_key("enable")),
    );
    for ((name, owner), settings) in &all.routers {
        let (what, rule) = (format!("router {name}"), get(settings, "rule"));
        let priority = get(settings, "priority").parse().ok().filter(|it| *it != 0);
        let mut common = Route {
            owner: *owner,
            router: name.clone(),
            priority: priority.unwrap_or(rule.len() as i64),
            ..Route::default()
        };
        if !is_enabled[*owner] {
            common
                .steps
                .push("check that Traefik serves it at all, since it lacks traefik.enable".into());
        }
        entry(&mut common, settings);
        let target = target(&mut common, all, get(settings, "service"));
        all.count(rule.len() * RULE_WEIGHT);
        if all.is_too_large() {
            return None;
        }
        for found in rule::parse(rule) {
            all.count(common.missing.iter().map(String::len).sum());
            if routes.len() == crate::MAX_ALL_ROUTES || all.is_too_large() {
                return None;
            }
            let mut route = Route {
                host: found.host,
                prefix: found.prefix,
                ..common.clone()
            };
            match found.problem {
                _ if rule.is_empty() => route.withhold("it has no rule"),
                Some(why) => route.withhold(&why),
                None if route.host.is_empty() => route.withhold("a route needs a host"),
                None => {}
            }
            if !found.clients.is_empty() {
                let allowed = route.allow(found.clients);
                route.require(&what, allowed);
            }
            middleware::apply_all(&mut route, all, get(settings, "middlewares"));
            if route.has(&["redirect"]) {
                route
                    .options
                    .retain(|it| !["port", "protocol", "sticky", "max-body"].contains(&it.0));
            } else {
                route.require(&what, target.clone());
            }
            route.require(&what, route.check_limits());
            if route.https && route.host.starts_with('*') {
                route.steps.push(format!(
                    "provide a certificate for {}, which HTTP-01 cannot validate",
                    route.host
                ));
            }
            add_differences(&mut route, found.is_deep);
            routes.push(route);
        }
    }
    (!all.is_too_large()).then_some(routes)
}

/// Names the requests that Traefik treats differently, although the route admits nobody else.
fn add_differences(route: &mut Route, is_deep: bool) {
    let (url, path) = (route.url(), route.path().to_owned());
    if route
        .options
        .iter()
        .any(|it| it.0 == "protocol" && it.1 == "https")
    {
        route.steps.push(format!(
            "check that the tasks of {url} accept HTTP/1.1: Traefik also speaks HTTP/2 over TLS, and a gRPC server needs protocol=h2c without TLS"
        ));
    }
    if !path.is_empty() {
        route.steps.push(match route.prefix.ends_with('/') {
            true => format!("check that {url} may also get {path} itself, which Traefik's prefix {path}/ does not match"),
            false => format!("check that {url} needs no paths such as {path}-docs or {path}.json, which only Traefik's prefix matches"),
        });
    }
    if is_deep {
        route.steps.push(format!(
            "check that {url} needs no names such as a.b{}: a wildcard matches only one label",
            route.host.trim_start_matches('*')
        ));
    }
}

/// Decides the scheme. TLS is often set on the entry point, so only a router that is limited to port 80 gets `http`.
fn entry(route: &mut Route, settings: &Settings) {
    let names = get(settings, "entrypoints").to_ascii_lowercase();
    let is_usual = |it: &str| PLAIN.contains(&it) || SECURE.contains(&it);
    if !names.is_empty() && !list(&names).any(is_usual) {
        route.withhold(&format!(
            "the entry point {names} may be private, and routes use the ports 80 and 443"
        ));
    }
    for (key, value) in settings {
        match key.as_str() {
            "rule" | "rulesyntax" | "priority" | "entrypoints" | "service" | "middlewares" => {}
            "tls" => route.tls |= is_true(value) || value.is_empty(),
            _ if key == "tls.certresolver" || key.starts_with("tls.domains") => route.tls = true,
            _ if key.starts_with("observability.") => {}
            // For example, `tls.options` may ask for client certificates.
            _ => {
                route.tls |= key.starts_with("tls.");
                route.require(
                    &format!("router {}", route.router),
                    Err(format!("routes lack {key}")),
                );
            }
        }
    }
    route.https = route.tls || names.is_empty() || !list(&names).all(|it| PLAIN.contains(&it));
}

/// Sets how tasks are reached, and gives the route to the service that has them.
fn target(route: &mut Route, all: &Definitions, name: &str) -> Result<(), String> {
    const NO_PORT: &str = "no label gives a valid loadbalancer.server.port";
    let own = Vec::from_iter(all.balancers.keys().filter(|it| it.1 == route.owner));
    let name = match (name, &own[..]) {
        ("", []) => return Err(NO_PORT.into()),
        ("", [only]) => &only.0,
        ("", _) => return Err("it does not say which of several services it uses".into()),
        _ => name,
    };
    let (owners, settings) =
        find(all, &all.balancers, name).map_err(|why| format!("service {name}: {why}"))?;
    if !owners.contains(&route.owner) {
        route.owner = owners[0];
    }
    let port = get(settings, "loadbalancer.server.port").parse::<NonZeroU16>();
    route.set("port", port.or(Err(NO_PORT))?)?;
    for (key, value) in settings {
        match (key.trim_start_matches("loadbalancer."), *value) {
            ("server.port", _) | ("server.scheme", "http") => {}
            ("server.scheme", "https" | "h2c") => route.set("protocol", value)?,
            ("passhostheader", _) if is_true(value) => {}
            ("sticky" | "sticky.cookie", "false") => {}
            (key, _) if key.starts_with("sticky") => route.set("sticky", "")?,
            (key, _) => route
                .missing
                .push(format!("service {name}: routes lack {key}")),
        }
    }
    ensure(
        owners.len() == 1,
        "it balances over several services, and a route belongs to one",
    )
}
