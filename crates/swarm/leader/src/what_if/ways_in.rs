//! Services that run after a loss, but that visitors can no longer reach.

use super::effects::serving;
use super::loss::Loss;
use model::network::Port;
use model::what_if::{Effect, EffectKind};
use model::{NodeId, Service};
use std::collections::BTreeSet;
use store::Store;

fn ports(service: &Service) -> impl Iterator<Item = &Port> {
    service.spec.endpoint.iter().flat_map(|it| &it.ports)
}

pub(super) fn has_ports(service: &Service) -> bool {
    ports(service).next().is_some()
}

pub(super) fn takes_requests(service: &Service) -> bool {
    has_ports(service) || !service.spec.routes.is_empty()
}

fn is_loopback(port: &Port) -> bool {
    port.address.is_some_and(|it| it.is_loopback())
}

fn is_public(service: &Service) -> bool {
    !service.spec.routes.is_empty() || ports(service).any(|it| !is_loopback(it))
}

/// Whether it has the socket through which a proxy reads its host's containers.
fn reads_containers(service: &Service) -> bool {
    let mut mounts = service.spec.task.container.mounts.iter();
    takes_requests(service) && mounts.any(|it| it.source.ends_with("/docker.sock"))
}

/// Whether it tells such a proxy of itself, as Traefik, Caddy and nginx-proxy expect. Labels of the service are for a proxy
/// that reads the whole swarm.
fn asks_for_proxy(service: &Service) -> bool {
    let is_rule = |key: &String| {
        let of_traefik = key.starts_with("traefik.") && key.ends_with(".rule");
        of_traefik || key == "caddy" || key.starts_with("caddy_")
    };
    let container = &service.spec.task.container;
    let is_named = container.labels.keys().any(is_rule)
        || (container.env.iter()).any(|it| it.starts_with("VIRTUAL_HOST="));
    is_named && !service.spec.labels.keys().any(is_rule) && !reads_containers(service)
}

fn hosts<'a>(view: &'a Store, service: &'a Service) -> BTreeSet<&'a NodeId> {
    serving(view, service)
        .filter_map(|it| it.placed_on())
        .collect()
}

/// The proxies that read their hosts' containers, and the stacks that have another way in.
pub(super) struct Proxies<'a> {
    services: Vec<&'a Service>,
    reachable: BTreeSet<&'a str>,
}

impl<'a> Proxies<'a> {
    pub(super) fn of(view: &'a Store) -> Proxies<'a> {
        let all = view.services().map(AsRef::as_ref);
        let (services, others): (Vec<&Service>, _) =
            (all.filter(|it: &&Service| !it.is_idle())).partition(|it| reads_containers(it));
        let public = others.into_iter().filter(|it| is_public(it));
        Proxies {
            services,
            reachable: (public.filter_map(|it| model::stack::of(&it.spec.labels))).collect(),
        }
    }
}

impl Loss<'_> {
    /// The effect for a service whose stack has no way in that follows its tasks to another host.
    pub(super) fn of_way_in(&self, service: &Service, proxies: &Proxies<'_>) -> Option<Effect> {
        let (view, lost) = (self.before.view, &self.node.id);
        let stack = model::stack::of(&service.spec.labels)?;
        if proxies.reachable.contains(stack) {
            return None;
        }
        let was_only_here = || hosts(view, service) == BTreeSet::from([lost]);
        let reason = if asks_for_proxy(service) {
            let proxies = || proxies.services.iter();
            let (own, mut fronts) = (hosts(view, service), proxies().map(|it| hosts(view, it)));
            let is_affected = own.contains(lost) || fronts.any(|it| it.contains(lost));
            let then = hosts(&self.after, service);
            let is_found = match proxies().next() {
                // A proxy outside the swarm stays on its host.
                None => !was_only_here(),
                Some(_) => proxies().any(|it| {
                    let fronts = hosts(&self.after, it);
                    !fronts.is_empty() && fronts.is_subset(&then)
                }),
            };
            (is_affected && !own.is_empty() && !is_found).then(|| {
                "its proxy reads the containers of one host, and would not find it".to_owned()
            })?
        } else {
            let is_own = |it: &&Service| model::stack::of(&it.spec.labels) == Some(stack);
            let port = ports(service).find(|it| is_loopback(it))?;
            let (address, number) = (port.address?, port.published);
            let address = std::net::SocketAddr::new(address, number);
            (was_only_here() && !(proxies.services.iter()).any(|it| is_own(it) && is_public(it)))
                .then(|| format!("its stack is reached only at {address} of this host"))?
        };
        let (name, kind) = (&service.spec.name, EffectKind::Service);
        let remedy =
            format!("give service {name} a route, as with 'stack deploy --protect --https'");
        Some(Effect::new(kind, name, None, reason, remedy))
    }
}
