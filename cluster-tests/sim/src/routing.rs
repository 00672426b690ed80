//! Routes and floating addresses in some seeds: an operator who changes them, and hosts that keep what they are told.
//! Their rules are in `checks::routing`.

use super::events::{Event, Id, UpMessage};
use super::rng::Rng;
use super::world::World;
use super::{HOSTS, MANAGERS};
use model::address::AddressSpec;
use model::control::Write;
use model::route::{self, ROUTE_LABEL};
use model::routing::{
    RouterStatus, RoutingChange, RoutingItem, RoutingKey, RoutingUpdate, RoutingWrite,
};
use model::secret_or_config::{SecretOrConfigData, SecretOrConfigSpec};
use model::site_certificate::{CertificateChange, Issued, PrivateKey, SiteCertificate};
use model::{Change, Proposal, SecretOrConfigKind, ServiceSpec, TaskId, Timestamp};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The pause between two steps of the operator.
const TICK: Duration = Duration::from_secs(7);
/// The services with a route. `web` also publishes a port, and `mail` has canaries.
const ROUTED: [&str; 3] = ["web", "api", "mail"];
/// The floating addresses, each with its constraints.
const ADDRESSES: [(&str, &[&str]); 3] = [
    ("192.0.2.10/24", &[]),
    ("2001:db8::10/64", &[]),
    ("192.0.2.11/24", &["node.labels.zone==a"]),
];
/// The constraints for routers.
const ROUTERS: [&[&str]; 3] = [&[], &["engine.labels.rack==0"], &["node.labels.zone!=b"]];
/// The secret for basic authentication. Other requests remove it now and then.
const USERS: &str = "users";

/// The operator's state, and what the rules remember.
pub(super) struct Routing {
    pub(super) is_on: bool,
    rng: Rng,
    /// When each running task ceased to be wanted.
    pub(super) dismissed_at: BTreeMap<TaskId, Timestamp>,
    /// When each manager last probed each host that it could not reach.
    pub(super) missed_at: [[Option<Timestamp>; HOSTS]; MANAGERS],
    /// Whether each manager last heard that each host's router fails.
    pub(super) heard_failing: [[bool; HOSTS]; MANAGERS],
}

/// A host's router and addresses. They outlive its daemon.
#[derive(Default)]
pub(super) struct Router {
    pub(super) items: BTreeMap<RoutingKey, RoutingItem>,
    /// The session of the last update.
    pub(super) session: Option<usize>,
    index: u64,
    is_failing: bool,
}

impl Routing {
    /// A fifth of the seeds have routes. Some of those have slow hosts, and some a change of leader after each entry.
    pub(super) fn new(seed: u64) -> Routing {
        Routing {
            is_on: seed % 10 >= 8,
            rng: Rng::new(seed ^ 0x407e),
            dismissed_at: BTreeMap::new(),
            missed_at: Default::default(),
            heard_failing: Default::default(),
        }
    }
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|it| (*it).to_owned()).collect()
}

impl World {
    pub(super) fn plan_routing(&mut self) {
        if !self.routing.is_on {
            return;
        }
        self.after(TICK, Event::RoutingTick);
    }

    /// Gives a service its route, or changes it. A service gets none later, which would replace its tasks.
    pub(super) fn set_route(&mut self, spec: &mut ServiceSpec) {
        if !self.routing.is_on || spec.mode.is_job() || !ROUTED.contains(&spec.name.as_str()) {
            return;
        }
        let (rng, view) = (&mut self.routing.rng, &self.checker.reference);
        // Services share the host names, and so their certificates.
        let mut text = format!("https://{}.test/{},port=80", rng.below(2), spec.name);
        let secret = view.secret_or_config_by_name(SecretOrConfigKind::Secret, USERS);
        if let Some(secret) = secret.filter(|_| rng.chance(40)) {
            text = format!("{text},auth={}", secret.spec.name);
        }
        spec.labels.insert(ROUTE_LABEL.into(), text);
        match route::of_labels(&spec.labels) {
            Ok(routes) => spec.routes = routes,
            Err(invalid) => self.fail(|| format!("the route is refused: {invalid:?}")),
        }
    }

    pub(super) fn routing_tick(&mut self) {
        if self.calm {
            return (0..HOSTS).for_each(|host| self.set_failing(host, false));
        }
        self.after(TICK, Event::RoutingTick);
        let Some(cluster) = self.checker.reference.cluster().cloned() else {
            return;
        };
        self.create_users();
        let rng = &mut self.routing.rng;
        let (text, constraints) = *rng.pick(&ADDRESSES);
        let spec = AddressSpec {
            address: text.parse().unwrap_or_default(),
            constraints: texts(constraints),
            ..AddressSpec::default()
        };
        let address = spec.address.addr();
        let write = match rng.below(12) {
            _ if cluster.routing.address(address).is_none() => RoutingWrite::AddAddress(spec),
            0 => RoutingWrite::RemoveAddress(address),
            1 => RoutingWrite::MoveAddress { address, to: None },
            2 | 3 => {
                let mut spec = cluster.spec.clone();
                spec.routing.router_constraints = texts(rng.pick::<&[&str]>(&ROUTERS));
                return self.send_new_request(Write::UpdateCluster {
                    version: cluster.meta.version,
                    spec,
                    rotate_worker_token: false,
                    rotate_manager_token: false,
                });
            }
            4..=7 => {
                let (host, is_failing) = (rng.below(HOSTS), rng.chance(40));
                return self.set_failing(host, is_failing);
            }
            _ => return self.issue_certificate(),
        };
        self.send_new_request(Write::Routing(Box::new(write)));
    }

    fn create_users(&mut self) {
        let (view, kind) = (&self.checker.reference, SecretOrConfigKind::Secret);
        if view.secret_or_config_by_name(kind, USERS).is_none() {
            let line = format!("ann:$2y$05${}", ".".repeat(53));
            let spec = Arc::new(SecretOrConfigSpec {
                name: USERS.into(),
                data: SecretOrConfigData(line.into_bytes().into()),
                ..SecretOrConfigSpec::default()
            });
            self.send_new_request(Write::CreateSecretOrConfig { kind, spec });
        }
    }

    /// Issues or renews a certificate. No route has the last name.
    fn issue_certificate(&mut self) {
        let Some(leader) = self.log.leader else {
            return;
        };
        let host = format!("{}.test", self.routing.rng.below(3));
        let old = self.checker.reference.site_certificate(&host);
        let issued = Issued {
            key: PrivateKey(self.routing.rng.next().to_string()),
            ..Issued::default()
        };
        let put = CertificateChange::Put {
            expected: old.map_or(0, |it| it.meta.changed),
            certificate: Box::new(SiteCertificate {
                host,
                issued: Some(issued),
                ..SiteCertificate::default()
            }),
        };
        let proposal = Proposal {
            request: None,
            at: self.now,
            changes: vec![Change::Routing(Box::new(RoutingChange::Certificate(put)))],
        };
        self.managers[leader].queue.push((None, proposal));
        self.submit(leader);
    }

    fn set_failing(&mut self, host: Id, is_failing: bool) {
        self.trace(|| format!("router {host} fails: {is_failing}"));
        self.hosts[host].router.is_failing = is_failing;
        self.report_router(host);
    }

    /// An update arrives at a host.
    pub(super) fn follow_routing(&mut self, host: Id, session: usize, update: &RoutingUpdate) {
        let router = &mut self.hosts[host].router;
        if router.session.replace(session) != Some(session) && !update.complete {
            return self.fail(|| format!("the first routes of host {host} are not complete"));
        }
        if update.complete {
            router.items.clear();
        }
        router.items.retain(|key, _| !update.removed.contains(key));
        let put = update.put.iter().map(|item| (item.key(), item.clone()));
        router.items.extend(put);
        router.index = update.index;
        self.report_router(host);
    }

    fn report_router(&mut self, host: Id) {
        let router = &self.hosts[host].router;
        let status = RouterStatus {
            index: router.index,
            failing: router.is_failing,
            ..RouterStatus::default()
        };
        if let Some(session) = router.session.filter(|it| self.sessions[*it].agent_open) {
            self.send_up(session, UpMessage::Router(status));
        }
    }
}
