//! Routes: the HTTP requests that the router sends to a service. A service label `starling.route[.NAME]` sets each.

pub mod htpasswd;
mod options;
mod parse;
mod upstreams;

pub use options::{ForwardAuth, Rate};
pub use parse::{is_route_label, of_labels};
pub use upstreams::{Upstream, while_waiting};

use crate::{Labels, SecretOrConfigId, ServiceSpec};
use ipnet::IpNet;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The service label that sets a route, and the prefix of those that set more. Docker's client keeps labels, and drops
/// unknown fields.
pub const ROUTE_LABEL: &str = "starling.route";
/// The label of a service or its containers that says what a failed health check does to a running task.
pub const UNHEALTHY_LABEL: &str = "starling.unhealthy";
/// The value of [`UNHEALTHY_LABEL`] with which the task keeps running, and gets no requests until it is healthy again.
pub const UNREADY: &str = "unready";
/// The default value of [`UNHEALTHY_LABEL`]: the task is replaced, as in Docker.
pub const RESTART: &str = "restart";
/// The user and group of the router's process. systemd and Debian give this number to nobody.
pub const ROUTER_UID: u32 = 65_521;
/// The maximum routes of one service. Every revision of the service stores them.
pub const MAX_ROUTES_PER_SERVICE: usize = 256;
/// No valid [`Route::key`] has more bytes.
pub const MAX_KEY_BYTES: usize = 1300;
/// The maximum routes of a swarm. Every router keeps all of them in memory, with their certificates.
pub const MAX_ROUTES: usize = 10_000;
/// The allowed costs of a password's hash. At 14 one check takes about a second, and anybody can request one.
pub const BCRYPT_COSTS: RangeInclusive<u32> = 4..=14;
/// How long a new task may be out of the routers' reach before its update fails, unless the route says otherwise. It
/// counts from the first good health check. Large applications on a busy host listen within half of it.
const READY_SECONDS: u32 = 60;
/// The top-level domains that are reserved or commonly used in private, for which no public CA issues certificates.
const PRIVATE_DOMAINS: [&str; 15] = [
    "alt",
    "arpa",
    "corp",
    "example",
    "home",
    "internal",
    "intranet",
    "invalid",
    "lan",
    "local",
    "localdomain",
    "localhost",
    "onion",
    "private",
    "test",
];
/// The router's port for HTTP. An ACME server validates only there.
pub const HTTP_PORT: u16 = 80;
/// The router's port for HTTPS.
pub const HTTPS_PORT: u16 = 443;
/// Where routers tell a load balancer whether their node should get clients, under any host name.
pub const HEALTH_PATH: &str = "/.well-known/starling/health";

/// A route. Its host and path are unique in the swarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Route {
    /// What follows `starling.route.` in its label; empty for [`ROUTE_LABEL`] itself.
    pub name: String,
    /// Whether it is served over TLS. Plain requests are then redirected.
    pub https: bool,
    /// In lower case, without a final dot. A leading `*.` matches exactly one label.
    pub host: String,
    /// `/`, or a prefix without a final slash, which matches whole segments.
    pub path: String,
    /// The port on which tasks listen; 0 with `redirect`.
    pub port: u16,
    /// Whether tasks get HTTP/2 without TLS, as gRPC needs, instead of HTTP/1.1.
    pub h2c: bool,
    /// Whether tasks get HTTP/1.1 over TLS. Their certificates are not verified.
    pub tls: bool,
    /// The URL to which requests are redirected, with the rest of their path and their query.
    pub redirect: Option<String>,
    /// Whether `path` is removed from requests.
    pub strip: bool,
    /// The prefix that replaces `path` in requests.
    pub rewrite: Option<String>,
    /// The paths or URLs to which requests for exactly these paths are redirected.
    pub exact_redirects: Labels,
    /// The maximum bytes of a request's body.
    pub max_body: Option<u64>,
    /// The limit on each client's requests.
    pub rate: Option<Rate>,
    /// The service that is asked whether to admit each request.
    pub forward_auth: Option<Box<ForwardAuth>>,
    /// Whether a cookie keeps a client with one task.
    pub sticky: bool,
    /// Whether responses get `Strict-Transport-Security`.
    pub hsts: bool,
    /// Whether responses are compressed for clients that accept it.
    pub compress: bool,
    /// Whether requests are written to the access log.
    pub log: bool,
    /// The clients that may use it; all when empty.
    pub allow: Vec<IpNet>,
    /// The secret with the users for basic authentication, in the format of `htpasswd`.
    pub auth: Option<RouteSecret>,
    /// The secret with the host's certificate chain and key, in PEM.
    pub cert: Option<RouteSecret>,
    /// Whether the swarm's CA for routes signs the certificate, even for a public name.
    pub internal: bool,
    /// Headers that are set on responses, by name in lower case. An empty value removes the header.
    pub headers: Labels,
    /// The percentage of requests that an update's canaries get; their share of the tasks when absent.
    pub canary: Option<u32>,
    /// The path that a new task must answer with a status below 400 before it gets requests.
    pub ready: Option<String>,
    /// See [`Route::ready_timeout`].
    pub ready_seconds: Option<u32>,
}

/// A secret that a route uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RouteSecret {
    /// The name in the label.
    pub name: String,
    /// The secret that the name meant when the service was written. Only the leader sets it.
    pub id: Option<SecretOrConfigId>,
}

impl Route {
    /// The key of its label.
    pub fn label(&self) -> String {
        match self.name.as_str() {
            "" => ROUTE_LABEL.into(),
            name => format!("{ROUTE_LABEL}.{name}"),
        }
    }

    /// Its host and path, such as `shop.example.com/api`, without a lone `/`.
    pub fn key(&self) -> String {
        format!("{}{}", self.host, self.path.trim_end_matches('/'))
    }

    /// Its key with the scheme.
    pub fn url(&self) -> String {
        let scheme = if self.https { "https" } else { "http" };
        format!("{scheme}://{}", self.key())
    }

    /// How long a new task may be out of the routers' reach before its update fails.
    pub fn ready_timeout(&self) -> Duration {
        Duration::from_secs(self.ready_seconds.unwrap_or(READY_SECONDS).into())
    }

    fn has_ready_options(&self) -> bool {
        self.ready.is_some() || self.ready_seconds.is_some()
    }

    /// Whether clients must log in.
    pub fn has_login(&self) -> bool {
        self.auth.is_some() || self.forward_auth.is_some()
    }

    /// The path that tasks get for a request of exactly `path`.
    pub fn task_path(&self) -> &str {
        self.rewrite
            .as_deref()
            .unwrap_or(if self.strip { "/" } else { &self.path })
    }

    /// The secrets that it names.
    pub fn secrets(&self) -> impl Iterator<Item = &RouteSecret> {
        self.auth.iter().chain(&self.cert)
    }
}

impl ServiceSpec {
    /// The tasks' ports to which routers connect, in order, each once.
    pub fn routed_ports(&self) -> Vec<u16> {
        let ports = self.routes.iter().filter(|it| it.redirect.is_none());
        Vec::from_iter(BTreeSet::from_iter(ports.map(|it| it.port)))
    }

    /// Whether routers connect to its tasks.
    pub fn is_routed(&self) -> bool {
        self.routes.iter().any(|it| it.redirect.is_none())
    }

    /// Whether its tasks are attached to the ingress network, for a route or a published port.
    pub fn joins_ingress(&self) -> bool {
        self.is_routed() || self.endpoint.iter().any(|it| it.publishes_everywhere())
    }

    /// The IDs of the secrets that its routes name. One may appear more than once.
    pub fn route_secrets(&self) -> impl Iterator<Item = &SecretOrConfigId> {
        let secrets = self.routes.iter().flat_map(Route::secrets);
        secrets.filter_map(|it| it.id.as_ref())
    }

    /// This spec with the routes of `other`, and the labels that set them.
    #[must_use]
    pub fn with_routes_of(&self, other: &ServiceSpec) -> ServiceSpec {
        let own = self.labels.iter().filter(|(key, _)| !is_route_label(key));
        let taken = other.labels.iter().filter(|(key, _)| is_route_label(key));
        let labels = own.chain(taken).map(|(k, v)| (k.clone(), v.clone()));
        ServiceSpec {
            labels: labels.collect(),
            routes: other.routes.clone(),
            ..self.clone()
        }
    }
}

/// Whether [`UNHEALTHY_LABEL`] is [`UNREADY`] for a task. The container's label takes precedence.
pub fn stays_when_unhealthy(service: &Labels, container: &Labels) -> bool {
    let own = container.get(UNHEALTHY_LABEL);
    own.or(service.get(UNHEALTHY_LABEL))
        .is_some_and(|value| value == UNREADY)
}

/// The routes by which a task is checked before it counts as running, given the labels of its service. There is one
/// for each distinct upstream and `ready` path, and one for each upstream that has no such path.
pub fn to_check(labels: &Labels) -> Vec<Route> {
    // Versions without routes accepted any value for these labels, so an invalid one counts as no route.
    let mut routes = of_labels(labels).unwrap_or_default();
    routes.sort_by_key(|it| (it.ready.is_none(), it.ready_seconds.is_none()));
    let mut seen = BTreeSet::new();
    routes.retain(|route| {
        let is_first = seen.insert((route.upstream(), None));
        route.forwards() && (seen.insert((route.upstream(), route.ready.clone())) || is_first)
    });
    routes
}

/// A host name as routes have it: in lower case, without a final dot.
pub fn normal_host(host: &str) -> String {
    host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()
}

/// Whether a public CA could validate this host name over HTTP. It cannot validate a wildcard.
pub fn is_public(host: &str) -> bool {
    let top = host.rsplit_once('.').map(|(_, top)| top);
    !host.starts_with('*') && top.is_some_and(|top| !PRIVATE_DOMAINS.contains(&top))
}

#[cfg(test)]
mod tests;
