//! Routes: their index, and the rules that span services. A service holds the routes and ports of all its specs in use.

use crate::Store;
use crate::tables::Tables;
use model::network::{Port, Protocol};
use model::route::{HTTP_PORT, HTTPS_PORT, MAX_ROUTES, Route};
use model::site_certificate::SiteCertificate;
use model::{Refusal, Service, ServiceId, ServiceSpec, Task, stack};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RouteIndex {
    /// The services that hold routes.
    services: BTreeSet<ServiceId>,
    /// Those services by host name.
    hosts: BTreeMap<String, BTreeSet<ServiceId>>,
    /// The services that publish a port of the routers.
    publishers: BTreeSet<ServiceId>,
    /// The services that take part in a handover.
    handovers: BTreeSet<ServiceId>,
    /// The routes of all current specs.
    count: usize,
}

fn held(service: &Service) -> impl Iterator<Item = &Route> {
    let lent = service.handover.lent.iter().map(|it| &it.route);
    let own = service.specs_in_use().flat_map(|spec| &spec.routes);
    own.chain(lent)
}

/// The routes of `service` that `spec` cannot have. A route that `service` only lends or has ceded is free for a spec
/// of the same stack.
fn taken<'a>(
    service: &'a Service,
    spec: &ServiceSpec,
) -> impl Iterator<Item = &'a Route> + use<'a> {
    let is_foreign = stack::of(&service.spec.labels) != stack::of(&spec.labels);
    let own = service.specs_in_use().flat_map(|spec| &spec.routes);
    let lent = service.handover.lent.iter().map(|it| &it.route);
    let own = own.filter(move |it| is_foreign || !service.has_ceded(it));
    own.chain(lent.filter(move |_| is_foreign))
}

fn is_router_port(port: &Port) -> bool {
    port.protocol == Protocol::Tcp && [HTTP_PORT, HTTPS_PORT].contains(&port.published)
}

/// A port of the routers that `spec` publishes, in either mode.
fn router_port(spec: &ServiceSpec) -> Option<u16> {
    let mut ports = spec.endpoint.iter().flat_map(|it| &it.ports);
    ports.find(|it| is_router_port(it)).map(|it| it.published)
}

impl RouteIndex {
    pub(crate) fn service_changed(&mut self, old: Option<&Service>, new: Option<&Service>) {
        if let Some((old, new)) = old.zip(new)
            && (old.specs_in_use().map(Arc::as_ptr)).eq(new.specs_in_use().map(Arc::as_ptr))
            && old.handover == new.handover
        {
            return;
        }
        if let Some(old) = old {
            self.count -= old.spec.routes.len();
            self.services.remove(&old.id);
            self.publishers.remove(&old.id);
            self.handovers.remove(&old.id);
            for route in held(old) {
                if let Some(services) = self.hosts.get_mut(&route.host) {
                    services.remove(&old.id);
                    if services.is_empty() {
                        self.hosts.remove(&route.host);
                    }
                }
            }
        }
        if let Some(new) = new {
            self.count += new.spec.routes.len();
            for route in held(new) {
                self.services.insert(new.id.clone());
                let services = self.hosts.entry(route.host.clone()).or_default();
                services.insert(new.id.clone());
            }
            if !new.handover.is_empty() {
                self.handovers.insert(new.id.clone());
            }
            if new.specs_in_use().any(|spec| router_port(spec).is_some()) {
                self.publishers.insert(new.id.clone());
            }
        }
    }
}

impl Store {
    /// The services with routes in force, which are those of [`Service::routes_in_force`], by ID.
    pub fn routed_services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let all = self
            .tables
            .others(&self.tables.indexes.routes.services, None);
        all.filter(|service| !service.routes_in_force().is_empty())
    }

    /// Whether any route is in force.
    pub fn has_routes(&self) -> bool {
        self.routed_services().next().is_some()
    }

    /// The services with a route for exactly this host name in a spec in use, by ID.
    pub fn services_at<'a>(
        &'a self,
        host: &str,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        let ids = self.tables.indexes.routes.hosts.get(host);
        ids.into_iter().flatten().filter_map(|id| self.service(id))
    }

    /// Whether routers are to reach this task. For a task of an earlier spec, the service's present routes decide.
    pub fn is_routed(&self, task: &Task) -> bool {
        self.service(&task.service).is_some_and(|service| {
            match service.spec_for_tasks(task.spec_version) {
                _ if service.handover.lent_ports().next().is_some() => true,
                Some(spec) => spec.is_routed(),
                None => service.specs_in_use().any(|spec| spec.is_routed()),
            }
        })
    }

    /// The services of a stack that take part in a handover, by ID.
    pub fn handing_over<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Service>> {
        let all = self.tables.handing_over();
        all.filter(move |it| stack::of(&it.spec.labels) == Some(name))
    }

    /// The owner of the host and path of `route`, and its own route for them.
    pub fn owner_of(&self, route: &Route) -> Option<(&Arc<Service>, &Route)> {
        self.tables.owner_of(route)
    }

    /// The certificate of this host name, or the progress of getting one.
    pub fn site_certificate(&self, host: &str) -> Option<&Arc<SiteCertificate>> {
        self.tables.site_certificates.get(host)
    }

    /// The certificates of all host names, with the progress of getting them, sorted by host name.
    pub fn site_certificates(&self) -> impl ExactSizeIterator<Item = &Arc<SiteCertificate>> {
        self.tables.site_certificates.values()
    }

    /// Why the service `id`, or a new one, cannot have the routes and ports of `spec`. `name` describes another service.
    pub fn route_conflict(
        &self,
        id: Option<&ServiceId>,
        spec: &ServiceSpec,
        name: &dyn Fn(&Service) -> String,
    ) -> Option<String> {
        self.tables.conflict(id, spec, name)
    }
}

/// Describes a conflicting service without its name, because the store does not know which services the caller may see.
fn unnamed(_: &Service) -> String {
    "another service".into()
}

impl Tables {
    pub(crate) fn handing_over(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.others(&self.indexes.routes.handovers, None)
    }

    pub(crate) fn owner_of(&self, route: &Route) -> Option<(&Arc<Service>, &Route)> {
        let mut all = self.others(self.indexes.routes.hosts.get(&route.host)?, None);
        all.find_map(|it| Some((it, it.owned_route(route)?)))
    }

    fn others<'a>(
        &'a self,
        ids: &'a BTreeSet<ServiceId>,
        own: Option<&'a ServiceId>,
    ) -> impl Iterator<Item = &'a Arc<Service>> {
        let others = ids.iter().filter(move |id| Some(*id) != own);
        others.filter_map(|id| self.services.get(id))
    }

    fn conflict(
        &self,
        id: Option<&ServiceId>,
        spec: &ServiceSpec,
        name: &dyn Fn(&Service) -> String,
    ) -> Option<String> {
        let of_ports = self.conflict_of_ports(id, spec, name);
        of_ports.or_else(|| self.conflict_of_routes(id, spec, name))
    }

    fn conflict_of_ports(
        &self,
        id: Option<&ServiceId>,
        spec: &ServiceSpec,
        name: &dyn Fn(&Service) -> String,
    ) -> Option<String> {
        let port = router_port(spec)?;
        let holder = match spec.routes.is_empty() {
            true => name(self.others(&self.indexes.routes.services, id).next()?),
            false => "this service".into(),
        };
        Some(format!(
            "port {port} cannot be published while {holder} has routes, because routers listen on it: use a route instead, or publish another port"
        ))
    }

    fn conflict_of_routes(
        &self,
        id: Option<&ServiceId>,
        spec: &ServiceSpec,
        name: &dyn Fn(&Service) -> String,
    ) -> Option<String> {
        if spec.routes.is_empty() {
            return None;
        }
        let index = &self.indexes.routes;
        if let Some(other) = self.others(&index.publishers, id).next() {
            let port = other.specs_in_use().find_map(|spec| router_port(spec))?;
            return Some(format!(
                "routes need the ports {HTTP_PORT} and {HTTPS_PORT} of the hosts, and {} publishes port {port}: remove that port first",
                name(other)
            ));
        }
        let old = id.and_then(|id| self.services.get(id));
        let had = old.map_or(0, |old| old.spec.routes.len());
        if spec.routes.len() > had && index.count - had + spec.routes.len() > MAX_ROUTES {
            return Some(format!(
                "a swarm can have at most {MAX_ROUTES} routes: remove some, or use wildcards"
            ));
        }
        let mut by_host: BTreeMap<&str, BTreeMap<&str, &Route>> = BTreeMap::new();
        let stays_ceded = |route: &Route| {
            old.is_some_and(|old| {
                old.has_ceded(route)
                    && old.spec.routes.iter().any(|it| it.is_at(route))
                    && stack::of(&old.spec.labels) == stack::of(&spec.labels)
            })
        };
        for route in spec.routes.iter().filter(|it| !stays_ceded(it)) {
            let paths = by_host.entry(&route.host).or_default();
            paths.insert(&route.path, route);
        }
        let with_secret = old
            .into_iter()
            .flat_map(|old| held(old))
            .filter(|it| it.cert.is_some());
        let with_secret = BTreeSet::from_iter(with_secret.map(|it| it.host.as_str()));
        by_host.iter().find_map(|(host, paths)| {
            let mut others = self.others(index.hosts.get(*host)?, id);
            let secure = paths.values().find(|it| it.https);
            // Services are updated one by one, so each may exchange one secret for the next while the others wait.
            let may_exchange = with_secret.contains(host);
            others.find_map(|other| {
                taken(other, spec).filter(|it| it.host == *host).find_map(|theirs| {
                    if paths.contains_key(theirs.path.as_str()) {
                        return Some(format!(
                            "the route {} is already in use by {}: choose another host or path",
                            theirs.key(),
                            name(other)
                        ));
                    }
                    let differs = theirs.https && !agree(secure?, theirs, may_exchange);
                    differs.then(|| format!(
                        "{host} has one certificate, and {} routes it with other cert or issuer options: use the same ones, or remove its routes first",
                        name(other)
                    ))
                })
            })
        })
    }

    /// Checks the routes and ports of a spec that a client has written.
    pub(crate) fn routes_are_free(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
    ) -> Result<(), Refusal> {
        let conflict = self.conflict(Some(id), spec, &unnamed);
        conflict.map_or(Ok(()), |why| Err(Refusal::NotNow(why)))
    }

    /// The spec for an automatic rollback of `old` to `spec`, adjusted so that it is not refused, because no user is
    /// there to correct it. If the routes of `spec` are no longer possible, the current ones stay. Published ports that
    /// the routers have taken are dropped.
    pub(crate) fn possible_rollback(
        &self,
        old: &Service,
        spec: &Arc<ServiceSpec>,
    ) -> Arc<ServiceSpec> {
        let (id, mut spec) = (Some(&old.id), Arc::clone(spec));
        let is_known = |secret| self.secrets_and_configs.contains_key(secret);
        let has_ingress = || self.networks.values().any(|it| it.spec.ingress);
        if !spec.route_secrets().all(is_known)
            || self.conflict_of_routes(id, &spec, &unnamed).is_some()
            || (spec.is_routed() && !has_ingress())
        {
            spec = Arc::new(spec.with_routes_of(&old.spec));
        }
        if !spec.routes.is_empty() && spec.task.uses_host_network() {
            spec = Arc::new(spec.with_routes_of(&ServiceSpec::default()));
        }
        if self.conflict_of_ports(id, &spec, &unnamed).is_some()
            && let Some(endpoint) = &mut Arc::make_mut(&mut spec).endpoint
        {
            endpoint.ports.retain(|port| !is_router_port(port));
        }
        spec
    }
}

/// Whether two routes get their certificate from the same source.
fn agree(ours: &Route, theirs: &Route, any_secret: bool) -> bool {
    match (&ours.cert, &theirs.cert) {
        (Some(ours), Some(theirs)) => any_secret || ours.id == theirs.id,
        (None, None) => ours.internal == theirs.internal,
        _ => false,
    }
}
