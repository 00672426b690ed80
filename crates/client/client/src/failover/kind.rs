//! Which manager may get a request, and how often.

use http::{Method, Uri};

/// The length of the ID of an object of the swarm. Those of local networks have 64 hexadecimal digits.
const SWARM_ID_LEN: usize = 25;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It changes nothing.
    Read,
    /// It changes only the replicated state, so a request ID makes it safe to repeat.
    Replicated,
    /// Any manager can do it, but it has other effects, or a response that exists only once.
    Once,
    /// It is part of a build.
    Build,
    /// It changes the host that receives it. Unknown routes count as such.
    Local,
}

/// Returns the kind of a request, and whether its result depends on the host's images.
pub(super) fn of(method: &Method, uri: &Uri, body: &[u8]) -> (Kind, bool) {
    let is_version = |it: &&str| it.starts_with("v1.");
    let path = Vec::from_iter(uri.path().split('/').skip(1).skip_while(is_version));
    let kind = match path[..] {
        _ if method.is_safe() => Kind::Read,
        ["volume-backups", "labels"] => Kind::Read,
        ["grpc" | "session" | "build"] | ["images", .., "push" | "tag"] => Kind::Build,
        ["nodes", _, "engine", ..]
        | ["swarm", "claims", _, "move" | "failover"]
        | ["users", "create"]
        | ["users", _, "renew"]
        | ["receivers", _, "test"]
        | [
            "volume-backups",
            _,
            "check" | "repair" | "hold" | "removal" | "path",
        ]
        | ["volume-backups", "passphrase"]
        | ["swarm", "backup" | "tokens" | "reboots"] => Kind::Once,
        ["services" | "stacks" | "secrets" | "configs" | "nodes", ..]
        | ["users" | "routes" | "addresses" | "receivers", ..]
        | [
            "swarm",
            "update" | "claims" | "tokens" | "backup" | "reboots",
            ..,
        ]
        | ["volume-backups", "target"]
        | ["volume-backups", _, "run" | "verify"] => Kind::Replicated,
        ["volume-backups", _, "restore"] | ["volumes", _, "reinstate"] if names_node(uri) => {
            Kind::Once
        }
        ["networks", "create"] if is_overlay(body) => Kind::Replicated,
        ["networks", id] if is_swarm_id(id) => Kind::Replicated,
        _ => Kind::Local,
    };
    let uses_images = matches!(
        path[..],
        ["images", ..]
            | ["services", "create"]
            | ["services", _, "update"]
            | ["stacks", _, "deploy"]
    );
    (kind, uses_images || kind == Kind::Build)
}

fn names_node(uri: &Uri) -> bool {
    let mut pairs = uri.query().unwrap_or_default().split('&');
    pairs.any(|it| {
        it.strip_prefix("node=")
            .is_some_and(|node| !node.is_empty())
    })
}

fn is_overlay(body: &[u8]) -> bool {
    serde_json::from_slice::<serde_json::Value>(body).is_ok_and(|it| it["Driver"] == "overlay")
}

fn is_swarm_id(id: &str) -> bool {
    id.len() == SWARM_ID_LEN
        && id.bytes().all(|it| it.is_ascii_alphanumeric())
        && !id.bytes().all(|it| it.is_ascii_hexdigit())
}
