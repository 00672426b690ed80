//! The swarm's settings and state for routes, and what the leader and a node's router tell each other.

use crate::address::{
    AddressSpec, CheckedAddress, FloatingAddress, HeldAddress, ProbedAddress, TaskChecks,
};
use crate::cluster::RootCa;
use crate::encryption::Encryption;
use crate::provider::{Provider, ProviderChange};
use crate::route::{Route, Upstream};
use crate::site_certificate::{
    AccountBinding, AcmeAccount, CertificateChange, CertificateStatus, PrivateKey,
};
use crate::{Node, NodeId, SecretOrConfig, SecretOrConfigId, ServiceId, TaskId, constraint};
use ipnet::IpNet;
use std::net::IpAddr;
use std::sync::Arc;

/// The directory of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The settings that the operator requested for routes. A Starling extension.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutingSettings {
    /// The contact for the ACME account. Setting it or `acme_directory` accepts the server's terms and turns ACME on.
    pub acme_email: String,
    /// The ACME server's directory; that of Let's Encrypt when empty.
    pub acme_directory: String,
    /// More roots in PEM that are trusted for the connection to the ACME server.
    pub acme_ca: String,
    /// What the ACME server requires for a new account, if anything.
    pub acme_binding: Option<AccountBinding>,
    /// The peers whose forwarded headers are believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Which nodes run a router, like the placement constraints of a service; all when empty.
    pub router_constraints: Vec<String>,
}

impl RoutingSettings {
    /// The directory of the ACME server in force; `None` while ACME is off.
    pub fn acme(&self) -> Option<&str> {
        match self.acme_directory.as_str() {
            "" => (!self.acme_email.is_empty()).then_some(LETS_ENCRYPT),
            directory => Some(directory),
        }
    }

    /// Whether the node satisfies the constraints of routers.
    pub fn admits(&self, node: &Node) -> bool {
        constraint::all_match(&self.router_constraints, node)
    }
}

/// The part of the cluster object that routes and floating addresses need. Written by the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutingState {
    /// The account at the ACME server.
    pub account: Option<AcmeAccount>,
    /// Signs certificates for names that are not public. It is unrelated to the CAs of nodes and users.
    pub ca: Option<RootCa>,
    /// In the order of their creation.
    pub addresses: Vec<FloatingAddress>,
    /// In the order of their creation.
    pub providers: Vec<Arc<Provider>>,
    /// Set in a clone, which is [closed](crate::closed), orders no certificate and announces no address until an operator
    /// clears it.
    pub suspended: bool,
}

impl RoutingState {
    /// The provider with this name.
    pub fn provider(&self, name: &str) -> Option<&Arc<Provider>> {
        self.providers.iter().find(|it| it.spec.name == name)
    }

    /// The provider with the longest zone that has this name.
    pub fn dns_provider(&self, name: &str) -> Option<&Arc<Provider>> {
        let zones = self
            .providers
            .iter()
            .filter_map(|it| Some((it.spec.zone_of(name)?.len(), it)));
        let (_, provider) = zones.max_by_key(|(length, _)| *length)?;
        Some(provider)
    }

    /// The floating address with this address.
    pub fn address(&self, address: IpAddr) -> Option<&FloatingAddress> {
        let mut all = self.addresses.iter();
        all.find(|it| it.spec.address.addr() == address)
    }

    /// The floating address whose job has this name.
    pub fn address_of_job(&self, name: &str) -> Option<&FloatingAddress> {
        let mut all = self.addresses.iter();
        all.find(|it| it.spec.on_move.eq_ignore_ascii_case(name))
    }
}

/// A change of [`RoutingState`] or of certificates that a client, or the leader's own manager, requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoutingWrite {
    /// Adds a floating address.
    AddAddress(AddressSpec),
    /// Removes a floating address.
    RemoveAddress(IpAddr),
    /// Moves a floating address.
    MoveAddress {
        /// The address.
        address: IpAddr,
        /// Its next holder; the leader chooses one when absent.
        to: Option<NodeId>,
    },
    /// Renews the certificate of this host name now.
    Renew(String),
    /// Clears [`RoutingState::suspended`].
    Resume,
    /// Only managers request this, and it is not audited.
    Certificate(CertificateChange),
    /// Changes the providers.
    Provider(ProviderChange),
}

/// A decided change of [`RoutingState`] or of certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoutingChange {
    /// Creates or replaces a floating address.
    PutAddress {
        /// The generation that the decision was based on; absent for a new address. Refused if it differs.
        expected: Option<u64>,
        /// The whole new value.
        address: FloatingAddress,
    },
    /// Removes a floating address.
    RemoveAddress(IpAddr),
    /// Clears [`RoutingState::suspended`].
    Resume,
    /// Changes the account, the CA or a certificate.
    Certificate(CertificateChange),
    /// Changes the providers.
    Provider(ProviderChange),
}

/// A route, as `route ls` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RouteStatus {
    /// Its service.
    pub service: ServiceId,
    /// The service's name.
    pub service_name: String,
    /// The service's stack; empty for none.
    pub stack: String,
    /// The route.
    pub route: Route,
    /// The number of tasks that get requests.
    pub ready: u64,
    /// Absent for plain HTTP.
    pub certificate: Option<CertificateStatus>,
    /// Why it serves nobody, whatever its tasks do; empty if nothing is wrong.
    pub error: String,
}

/// What the leader sends a node about routes and addresses: the full set, or the changes. It is kept in memory only.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutingUpdate {
    /// The log index of the state that this message reflects.
    pub index: u64,
    /// Whether this is the full set: items that it does not name are removed.
    pub complete: bool,
    /// New and changed items.
    pub put: Vec<RoutingItem>,
    /// Removed items.
    pub removed: Vec<RoutingKey>,
}

/// One thing that a node is told. Copies share their content, because the leader has one for each node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoutingItem {
    /// A node runs a router exactly while it has this item. Only then does it get services, certificates and secrets.
    Router(Arc<RouterSettings>),
    /// A service with routes.
    Service(Arc<RoutedService>),
    /// The certificate for a host name whose routes name no secret.
    Certificate(Arc<ServedCertificate>),
    /// A secret that a route names.
    Secret(Arc<SecretOrConfig>),
    /// The node is drained, which its router tells load balancers.
    Drained,
    /// A floating address that this node holds.
    Address(HeldAddress),
}

/// Identifies a [`RoutingItem`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RoutingKey {
    /// [`RoutingItem::Router`].
    Router,
    /// [`RoutingItem::Service`].
    Service(ServiceId),
    /// [`RoutingItem::Certificate`], by host name.
    Certificate(String),
    /// [`RoutingItem::Secret`].
    Secret(SecretOrConfigId),
    /// [`RoutingItem::Drained`].
    Drained,
    /// [`RoutingItem::Address`].
    Address(IpAddr),
}

impl RoutingItem {
    /// Its key.
    pub fn key(&self) -> RoutingKey {
        match self {
            RoutingItem::Router(_) => RoutingKey::Router,
            RoutingItem::Drained => RoutingKey::Drained,
            RoutingItem::Service(service) => RoutingKey::Service(service.id.clone()),
            RoutingItem::Certificate(served) => RoutingKey::Certificate(served.host.clone()),
            RoutingItem::Secret(secret) => RoutingKey::Secret(secret.id.clone()),
            RoutingItem::Address(held) => RoutingKey::Address(held.address.addr()),
        }
    }
}

/// The settings of all routers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouterSettings {
    /// As in [`RoutingSettings`].
    pub trusted_proxies: Vec<IpNet>,
    /// As in [`AcmeAccount`]; empty without an account. The answer to a challenge is `TOKEN.THUMBPRINT`.
    pub acme_thumbprint: String,
    /// The tokens of the swarm's open orders, sorted.
    pub acme_tokens: Vec<String>,
    /// Whether any other token is somebody else's. Every leader sets it, because a router of 0.7.0 needs to be told.
    pub lists_tokens: bool,
}

/// A service with routes. Its tasks come from the network facts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoutedService {
    /// Its ID.
    pub id: ServiceId,
    /// Its name.
    pub name: String,
    /// Its stack; empty for none.
    pub stack: String,
    /// Its routes.
    pub routes: Vec<Route>,
    /// The tasks that are canaries of an update that waits for its promotion.
    pub canaries: Vec<TaskId>,
    /// The tasks whose own spec has other ports or protocols than `routes`.
    pub upstreams: Vec<TaskUpstreams>,
}

/// Tasks of one service that take requests at the same upstreams.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskUpstreams {
    /// The tasks.
    pub tasks: Vec<TaskId>,
    /// One for each of the service's routes.
    pub upstreams: Vec<Upstream>,
}

/// A certificate for routers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServedCertificate {
    /// The host name, as in routes.
    pub host: String,
    /// The chain in PEM.
    pub chain_pem: String,
    /// Its key.
    pub key: PrivateKey,
}

/// What a node tells the leader about its router, after each [`RoutingUpdate`] and whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouterStatus {
    /// The index of the last update that is in force.
    pub index: u64,
    /// Whether the node should run a router and has had none that answers for some seconds.
    pub failing: bool,
    /// The floating addresses that it was told to hold and cannot.
    pub refused: Vec<IpAddr>,
    /// The keys of up to [`MAX_FAILING_ROUTES`] routes that keep answering with a status of 5xx.
    pub failing_routes: Vec<String>,
    /// The addresses whose device is down or has no carrier. An address stays here after it has moved, until the
    /// device works again.
    pub unplugged: Vec<IpAddr>,
    /// The addresses with [`HeldAddress::finishes`] that can move now.
    pub finished: Vec<IpAddr>,
    /// The outcomes for the addresses with [`HeldAddress::only_probes`].
    pub probed: Vec<ProbedAddress>,
    /// The outcomes for the addresses with [`HeldAddress::only_checks`].
    pub checked: Vec<CheckedAddress>,
    /// Which routed services the node cannot reach. Present while it holds or checks an address, and runs a router.
    pub tasks: Option<TaskChecks>,
    /// The stage of encryption that all of the node's networks have reached.
    pub encryption: Encryption,
    /// As in [`crate::encryption::Reach`], at that stage.
    pub spare_works: bool,
    /// Up to [`MAX_SILENT`] nodes that do not answer through the tunnels.
    pub silent: Vec<NodeId>,
    /// Up to [`MAX_SILENT`] nodes that answer through the tunnels in use, but not through the spare ones.
    pub blocked: Vec<NodeId>,
}

/// The most failing routes that one node reports. The leader keeps them for every node.
pub const MAX_FAILING_ROUTES: usize = 64;

/// The most silent nodes that one node reports. If more do not answer it, those nodes report it as silent in turn.
pub const MAX_SILENT: usize = 64;

/// What a daemon tells its router.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouterUpdate {
    /// All items but addresses. If it is complete, `backends` is too.
    pub routing: RoutingUpdate,
    /// Each replaces the ready tasks of one service.
    pub backends: Vec<Backends>,
    /// How connections to tasks are made.
    pub egress: Egress,
    /// Whether [`crate::route::HEALTH_PATH`] fails.
    pub is_out_of_service: bool,
}

/// The ready tasks of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backends {
    /// The service.
    pub service: ServiceId,
    /// Each task with its address on the ingress network.
    pub tasks: Vec<(TaskId, IpAddr)>,
    /// As in [`ServiceFact`](crate::network::ServiceFact).
    pub expects_task: bool,
}

/// The host's end of the ingress network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Egress {
    /// The device to which sockets are bound; none when empty.
    pub device: String,
    /// The address to which sockets are bound.
    pub source: Option<IpAddr>,
}

/// The upper bounds of the buckets of [`RouteCounters::latency`], in milliseconds.
pub const LATENCY_BOUNDS_MS: [u64; 12] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000];

/// What one router has counted for one route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteCounters {
    /// The service's name.
    pub service: String,
    /// The route's host and path, such as `shop.example.com/api`.
    pub route: String,
    /// Responses by class of status, from 1xx to 5xx.
    pub responses: [u64; 5],
    /// Responses by the time until their headers. Not cumulative; the last bucket has no bound.
    pub latency: [u64; LATENCY_BOUNDS_MS.len() + 1],
    /// The sum of those times in microseconds.
    pub latency_micros: u64,
}
