//! The bodies of `/routes`, `/router` and `/addresses`, which Docker lacks.

use crate::macros::go_json;
use crate::{StringMap, Timestamp};

/// The service label that sets a route. Further routes have it, a dot and a name as their key.
pub const ROUTE_LABEL: &str = "starling.route";
/// The label that says what a failed health check does to a running task: `restart` or `unready`.
pub const UNHEALTHY_LABEL: &str = "starling.unhealthy";
/// The most lines that `GET /routes/logs` returns. Every node may send that many.
pub const MAX_LOG_LINES: u64 = 1000;

/// The name of the route that a label with this key sets; empty for [`ROUTE_LABEL`] itself.
pub fn route_name(key: &str) -> Option<&str> {
    match key.strip_prefix(ROUTE_LABEL)? {
        "" => Some(""),
        rest => rest.strip_prefix('.'),
    }
}

go_json! {
    /// A route that is in force. `GET /routes` returns a list of them, by host and path.
    pub struct Route {
        url: String = "URL",
        /// The host and the path, such as `shop.example.com/api`, by which counters name the route.
        key: String = "Key",
        host: String = "Host",
        /// What follows `starling.route.` in its label.
        name: String = "Name" omitempty,
        service_id: String = "ServiceID",
        service_name: String = "ServiceName",
        stack: String = "Stack" omitempty,
        options: RouteOptions = "Options",
        /// The number of tasks that get requests.
        ready: u64 = "Ready",
        /// Absent for plain HTTP.
        certificate: Option<RouteCertificate> = "Certificate" omitempty,
        /// Why it serves nobody, whatever its tasks do.
        error: String = "Error" omitempty,
    }

    /// The options in a route's label.
    pub struct RouteOptions {
        /// Absent with `Redirect`.
        port: u16 = "Port" omitempty,
        /// `http`, `https` or `h2c`; absent with `Redirect`.
        protocol: String = "Protocol" omitempty,
        redirect: String = "Redirect" omitempty,
        strip: bool = "Strip" omitempty,
        rewrite: String = "Rewrite" omitempty,
        /// Where `redirect-exact` leads, by path.
        exact_redirects: StringMap = "ExactRedirects" omitempty,
        /// In bytes.
        max_body: u64 = "MaxBody" omitempty,
        /// Such as `10/s`.
        rate: String = "Rate" omitempty,
        burst: Option<u32> = "Burst" omitempty,
        /// `SERVICE[@STACK]:PORT/PATH`.
        forward_auth: String = "ForwardAuth" omitempty,
        auth_headers: Vec<String> = "AuthHeaders" omitempty,
        sticky: bool = "Sticky" omitempty,
        hsts: bool = "HSTS" omitempty,
        compress: bool = "Compress" omitempty,
        log: bool = "Log" omitempty,
        allow: Vec<String> = "Allow" omitempty,
        /// The name of the secret with the users for basic authentication.
        auth: String = "Auth" omitempty,
        /// The name of the secret with the certificate.
        cert: String = "Cert" omitempty,
        /// `internal`, if the swarm's CA for routes signs the certificate even for a public name.
        issuer: String = "Issuer" omitempty,
        headers: StringMap = "Headers" omitempty,
        /// The percentage of requests that an update's canaries get.
        canary: Option<u32> = "Canary" omitempty,
        /// The path that a new task must answer before it gets requests.
        ready: String = "Ready" omitempty,
        /// The seconds after which a new task that routers cannot reach fails its update; 60 when absent.
        ready_seconds: Option<u32> = "ReadySeconds" omitempty,
    }

    /// The state of a host name's certificate.
    pub struct RouteCertificate {
        /// `internal`, `acme` or `secret`.
        source: String = "Source",
        /// Absent while routers have no certificate for the name.
        expires_at: Option<Timestamp> = "ExpiresAt" omitempty,
        /// Why there is no certificate, or no fresh or public one, and what to do.
        problem: String = "Problem" omitempty,
        /// When the next order begins after a failure.
        retry_at: Option<Timestamp> = "RetryAt" omitempty,
    }

    /// The response to `GET /routes/ca`.
    pub struct RouteCa {
        /// In PEM.
        certificate: String = "Certificate",
    }

    /// The response to `GET /routes/counters`: the sums over all nodes. They never fall while `Since` stays the same, even
    /// if a router restarts, so the difference between two such responses, divided by that of `Time`, is a rate.
    pub struct Traffic {
        /// When this manager began to sum up.
        since: Timestamp = "Since",
        /// When the nodes were asked. Requests within a second get the same answer.
        time: Timestamp = "Time",
        /// The upper bounds of all but the last bucket of `Latency`, in milliseconds.
        latency_bounds: Vec<u64> = "LatencyBounds",
        /// A route may be missing until it has had a request.
        routes: Vec<RouteCounters> = "Routes",
        /// The nodes whose latest requests are not included.
        unanswered: Vec<UnansweredNode> = "Unanswered" omitempty,
    }

    /// The responses of one route. `GET /router/counters` returns a list of them, counted since the router started.
    pub struct RouteCounters {
        service_name: String = "ServiceName",
        /// The route's `Key`.
        route: String = "Route",
        /// Five counts, by class of status from 1xx to 5xx.
        responses: Vec<u64> = "Responses",
        /// Counts by the time until the response's headers. Not cumulative; the last bucket has no bound.
        latency: Vec<u64> = "Latency",
        /// The sum of those times in microseconds.
        latency_micros: u64 = "LatencyMicros",
    }

    /// A node that should run a router, and did not answer.
    pub struct UnansweredNode {
        id: String = "ID",
        hostname: String = "Hostname",
        reason: String = "Reason",
    }

    /// The response to `GET /routes/logs`.
    pub struct AccessLog {
        /// Oldest first, by the clocks of their nodes.
        lines: Vec<AccessLogLine> = "Lines",
        /// The nodes whose lines are missing.
        unanswered: Vec<UnansweredNode> = "Unanswered" omitempty,
    }

    /// A request in a node's access log.
    pub struct AccessLogLine {
        time: Timestamp = "Time",
        node_id: String = "NodeID",
        hostname: String = "Hostname",
        /// As the router wrote it.
        line: String = "Line",
    }

    /// A floating address. `GET /addresses` returns a list of them, oldest first.
    pub struct Address {
        spec: AddressSpec = "Spec",
        /// The node that holds it; absent if none does.
        node_id: String = "NodeID" omitempty,
        hostname: String = "Hostname" omitempty,
        /// When its holder last changed.
        since: Option<Timestamp> = "Since" omitempty,
        /// Why it last moved, or why no node holds it.
        reason: String = "Reason" omitempty,
        /// Set while its provider has yet to show it at that node. The former holder still has it then.
        pending: bool = "Pending" omitempty,
        /// Set in a clone, which announces no address until `POST /routes/resume`.
        suspended: bool = "Suspended" omitempty,
    }

    /// The body of `POST /addresses/create`.
    pub struct AddressSpec {
        /// With the prefix length of its link, such as `192.0.2.10/24`.
        address: String = "Address",
        /// The device that gets it. If empty: the one with an address in its subnet, else that of the default route.
        interface: String = "Interface" omitempty,
        /// Which nodes may hold it, like the placement constraints of a service.
        constraints: Vec<String> = "Constraints" omitempty,
        /// The name of a job that runs on each new holder.
        on_move: String = "OnMove" omitempty,
        /// The name of a provider that is told of each new holder.
        provider: String = "Provider" omitempty,
    }
}
