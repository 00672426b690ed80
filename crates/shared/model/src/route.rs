//! Routes: the HTTP requests that the router sends to a service. A service label `starling.route[.NAME]` sets each.

use crate::{Labels, SecretOrConfigId};
use ipnet::IpNet;

/// The service label that sets a route, and the prefix of those that set more. Docker's client keeps labels, and drops
/// unknown fields.
pub const ROUTE_LABEL: &str = "starling.route";
/// The label of a service or its containers that says what a failed health check does to a running task.
pub const UNHEALTHY_LABEL: &str = "starling.unhealthy";
/// The value of [`UNHEALTHY_LABEL`] with which the task keeps running, and gets no requests until it is healthy again.
pub const UNREADY: &str = "unready";
/// The router's port for HTTP. An ACME server validates only there.
pub const HTTP_PORT: u16 = 80;
/// The router's port for HTTPS.
pub const HTTPS_PORT: u16 = 443;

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
    /// The URL to which requests are redirected, with the rest of their path and their query.
    pub redirect: Option<String>,
    /// Whether `path` is removed from requests.
    pub strip: bool,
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
    /// The secret with the users for basic authentication, in the format of `htpasswd -B`.
    pub auth: Option<RouteSecret>,
    /// The secret with the host's certificate chain and key, in PEM.
    pub cert: Option<RouteSecret>,
    /// Whether the swarm's CA for routes signs the certificate, even for a public name.
    pub internal: bool,
    /// Headers that are set on responses, by name in lower case. An empty value removes the header.
    pub headers: Labels,
    /// The percentage of requests that an update's canaries get; their share of the tasks when absent.
    pub canary: Option<u32>,
}

/// A secret that a route uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct RouteSecret {
    /// The name in the label.
    pub name: String,
    /// The secret that the name meant when the service was written. Only the leader sets it.
    pub id: Option<SecretOrConfigId>,
}
