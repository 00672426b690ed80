//! Walks the route table.

use super::resolve;
use super::route::{Access, Action};
use super::table::ROUTES;
use crate::Peer;
use std::collections::BTreeSet;

const MANAGER: Peer = Peer::Manager {
    allows_privileged: true,
};

/// The name of a request's route, and the value of its path parameter.
fn resolved(peer: Peer, method: &str, uri: &str) -> (&'static str, String) {
    let (route, parameter) = resolve(peer, method, &uri.parse().unwrap());
    (route.name, parameter)
}

#[test]
fn names_are_unique() {
    let mut names = BTreeSet::new();
    for route in ROUTES {
        assert!(names.insert(route.name), "{}", route.name);
    }
}

#[test]
fn no_route_is_shadowed() {
    for route in ROUTES {
        let sample = |part: &'static str| match part {
            _ if part.ends_with("..}") => "a/b",
            _ if part.starts_with('{') => "a",
            _ => part,
        };
        let path = Vec::from_iter(route.path.split('/').map(sample)).join("/");
        let method = route.method.replace("ANY", "GET");
        for version in ["", "/v1.41"] {
            let (name, _) = resolved(Peer::Client, &method, &format!("{version}{path}"));
            assert_eq!(name, route.name, "{method} {version}{path}");
        }
    }
}

#[test]
fn get_and_head_only_read_or_attach() {
    for route in ROUTES {
        let is_safe = matches!(route.action, Action::Read | Action::Attach);
        let is_get = matches!(route.method, "GET" | "HEAD");
        assert!(is_safe || !is_get, "{}", route.name);
    }
}

#[test]
fn only_listed_routes_are_allowed_through_a_tunnel() {
    let open = ROUTES.iter().filter(|route| route.access != Access::Client);
    assert_eq!(
        Vec::from_iter(open.map(|route| format!("{} {}", route.method, route.path))),
        [
            "OPTIONS /{path..}",
            "GET /_ping",
            "HEAD /_ping",
            "POST /hold/end",
            "GET /containers/{id..}/json",
            "GET /containers/{id..}/top",
            "GET /containers/{id..}/stats",
            "GET /containers/{id..}/changes",
            "HEAD /containers/{id..}/archive",
            "GET /containers/{id..}/archive",
            "PUT /containers/{id..}/archive",
            "POST /containers/{id..}/attach",
            "POST /containers/{id..}/resize",
            "POST /containers/{id..}/exec",
            "POST /containers/{id..}/forward",
            "POST /containers/{id..}/wait",
            "POST /exec/{id}/start",
            "POST /exec/{id}/resize",
            "GET /exec/{id}/json",
            "GET /volumes/{name}/export",
            "POST /volumes/{name}/import",
            "POST /volumes/{name}/reinstate",
            "POST /volumes/{name}/directory",
            "PUT /volumes/{name}/path",
            "DELETE /volumes/{name}",
            "POST /repositories/{name}/list",
            "POST /repositories/{name}/check",
            "POST /repositories/{name}/repair",
            "POST /repositories/{name}/restore",
            "GET /router/counters",
            "GET /router/logs",
            "POST /tasks/{id}/attach",
            "POST /tasks/{id}/hold",
            "POST /tasks/{id}/resize",
        ]
    );
}

#[test]
fn parameters_are_decoded() {
    for (method, uri, name, parameter) in [
        ("GET", "/images/a/b%3A1/json", "image.inspect", "a/b:1"),
        ("GET", "/containers/a/b/json", "container.inspect", "a/b"),
        ("DELETE", "/images/a/json", "image.remove", "a/json"),
        ("GET", "//volumes/a%2Fb", "volume.inspect", "a/b"),
        ("GET", "/v1.24/networks/", "network.list", ""),
        ("GET", "/networks/?filters=", "network.list", ""),
        ("GET", "/volumes/a/b", "system.unknown", "volumes/a/b"),
        ("PUT", "/nodes/w%31/engine/x", "node.forward", "w1"),
    ] {
        let found = resolved(Peer::Client, method, uri);
        assert_eq!(found, (name, parameter.to_owned()), "{uri}");
    }
}

#[test]
fn only_the_requests_of_clients_are_forwarded() {
    let name = |peer, method| resolved(peer, method, "/nodes/w1/engine/_ping").0;
    assert_eq!(name(Peer::Client, "OPTIONS"), "node.forward");
    assert_eq!(name(MANAGER, "OPTIONS"), "system.options");
    assert_eq!(name(MANAGER, "GET"), "system.unknown");
}
