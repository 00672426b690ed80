//! The DNS names of standalone containers, and the services that they see on overlay networks.

use super::error::{Result, note};
use super::succession::Duty;
use super::{Driver, Endpoint, LocalNetworks, NetworkSandbox, State};
use crate::dns::{Names, Upstreams, Zone};
use crate::nft::{Balanced, ContainerRules, Filter, Services};
use crate::plane::{next_patrol, parts};
use crate::queue::{Gaps, Queue};
use model::NetworkId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

const DNS_PORT: u16 = 53;

/// The names and services on an overlay network.
#[derive(PartialEq)]
pub(crate) struct Overlay {
    pub(crate) names: Arc<Names>,
    pub(crate) services: Balanced,
    pub(crate) gaps: Gaps,
    /// It decides the MTU.
    pub(crate) stage: model::encryption::Encryption,
}

/// A container's resolver, and the nftables table that redirects queries to it.
pub(super) struct Resolver {
    names: parts::Names,
    asks_host: bool,
    filter: Filter,
    queue: Queue,
    services: Services,
    /// The inputs from which `services` was built, by network.
    balanced: BTreeMap<String, Balanced>,
}

impl Resolver {
    fn follow_services(&mut self, new: BTreeMap<String, Balanced>) {
        let none = Balanced::default();
        for (network, old) in &self.balanced {
            self.services.follow(old, new.get(network).unwrap_or(&none));
        }
        for (network, new) in &new {
            if !self.balanced.contains_key(network) {
                self.services.follow(&none, new);
            }
        }
        self.balanced = new;
    }
}

impl State {
    /// Updates the DNS zones of all containers on the networks of these endpoints.
    pub(super) fn update_zones(&mut self, changed: &[Endpoint]) {
        for endpoint in changed
            .iter()
            .filter(|e| e.has_names() && e.driver != Driver::Overlay)
        {
            let names = self.names_on(&endpoint.network_id, &endpoint.network);
            self.names
                .insert(endpoint.network_id.clone(), Arc::new(names));
            for sandbox in self.sandboxes.values() {
                if let (Some(resolver), Some(_)) =
                    (&sandbox.resolver, sandbox.place.on(&endpoint.network_id))
                {
                    resolver.names.follow(&self.zone(&sandbox.place));
                }
            }
        }
    }

    fn names_on(&self, id: &str, network: &str) -> Names {
        let mut addresses: BTreeMap<String, BTreeSet<IpAddr>> = BTreeMap::new();
        let mut names = Names {
            network: network.to_lowercase(),
            ..Names::default()
        };
        for (place, endpoint) in self.endpoints_on(id) {
            let called = match place.duty {
                Duty::Serving => place.request.names(&endpoint.config.aliases),
                Duty::Waiting | Duty::Relieved => vec![place.request.name.clone()],
            };
            for name in called {
                addresses
                    .entry(key(&name))
                    .or_default()
                    .extend(endpoint.ips());
            }
            for address in endpoint.ips() {
                names
                    .reverse
                    .insert(address, format!("{}.{network}", place.request.name));
            }
        }
        names.addresses = addresses
            .into_iter()
            .map(|(name, all)| (name, all.into_iter().collect()))
            .collect();
        names
    }

    /// The container's DNS zone. Its own links take precedence.
    fn zone(&self, place: &NetworkSandbox) -> Arc<Zone> {
        let (mut links, mut networks) = (Names::default(), Vec::new());
        for endpoint in place.ranked() {
            let overlay = self
                .overlays
                .get(&endpoint.network_id)
                .map(|overlay| &overlay.names);
            let Some(names) = overlay.or(self.names.get(&endpoint.network_id)) else {
                continue;
            };
            for (target, alias) in &endpoint.config.links {
                if let Some(addresses) = names.addresses.get(&key(target)) {
                    links.addresses.insert(key(alias), addresses.clone());
                }
            }
            networks.push(Arc::clone(names));
        }
        networks.insert(0, Arc::new(links));
        Arc::new(Zone(networks))
    }

    fn services(&self, place: &NetworkSandbox) -> BTreeMap<String, Balanced> {
        let services = place.endpoints().filter_map(|endpoint| {
            let overlay = self.overlays.get(&endpoint.network_id)?;
            Some((endpoint.network_id.clone(), overlay.services.clone()))
        });
        services.collect()
    }
}

fn key(name: &str) -> String {
    name.trim_end_matches('.').to_lowercase()
}

impl LocalNetworks {
    /// Starts a container's resolver if it needs one, and brings it up to date.
    pub(super) async fn serve_names(&self, state: &mut State, container: &str) -> Result<()> {
        let Some(sandbox) = state
            .sandboxes
            .get(container)
            .filter(|s| s.place.has_resolver())
        else {
            return Ok(());
        };
        let (zone, services) = (state.zone(&sandbox.place), state.services(&sandbox.place));
        let overlays = sandbox.place.endpoints();
        let overlays = overlays.filter_map(|it| state.overlays.get(&it.network_id));
        let gaps = Gaps::from_iter(overlays.flat_map(|it| it.gaps.clone()));
        let sandbox = state.sandbox(container)?;
        let (place, namespace) = (&sandbox.place, &sandbox.namespace);
        let servers = &place.request.nameservers;
        // A container without external access must not use the host's servers either: queries can leak secrets.
        let asks_host = servers.is_empty() && place.endpoints().any(|e| !e.internal);
        let (resolver, is_new) = match sandbox.resolver.take() {
            Some(resolver) if resolver.asks_host == asks_host => (resolver, false),
            old => {
                let servers = servers
                    .iter()
                    .map(|server| SocketAddr::new(*server, DNS_PORT));
                let upstreams = match asks_host {
                    true => self.0.upstreams.clone(),
                    false => Upstreams::given(servers).in_namespace(namespace.clone()),
                };
                let sockets = parts::Names::open(namespace).await?;
                let names = parts::Names::start(sockets, &zone, upstreams)?;
                let (filter, queue) = old.map(|old| (old.filter, old.queue)).unwrap_or_default();
                (
                    Resolver {
                        names,
                        asks_host,
                        filter,
                        queue,
                        services: Services::default(),
                        balanced: BTreeMap::new(),
                    },
                    true,
                )
            }
        };
        let resolver = sandbox.resolver.insert(resolver);
        resolver.names.follow(&zone);
        resolver.follow_services(services);
        let rules = ContainerRules {
            services: resolver.services.clone(),
            resolver: Some(resolver.names.port),
            ..ContainerRules::default()
        };
        resolver.queue.begin(namespace, &gaps).await;
        parts::filter(namespace, &mut resolver.filter, rules).await?;
        resolver.queue.settle(&gaps);
        if is_new && self.place(container).is_some() {
            // Processes that keep their socket would otherwise keep sending to the previous resolver's port.
            parts::forget(namespace, vec![parts::RESOLVER.into()]).await?;
        }
        Ok(())
    }

    /// Periodically restores DNS and service rules that containers have flushed, until this instance is dropped.
    pub(super) fn start_patrol(&self) {
        let shared = Arc::downgrade(&self.0);
        isolation::plain::spawn(async move {
            loop {
                tokio::time::sleep_until(next_patrol()).await;
                match shared.upgrade() {
                    Some(shared) => LocalNetworks(shared).repair_flushed().await,
                    None => return,
                }
            }
        });
    }

    async fn repair_flushed(&self) {
        let mut state = self.0.state.lock().await;
        let mut flushed = Vec::new();
        for (container, sandbox) in &mut state.sandboxes {
            if let Some(resolver) = sandbox.resolver.as_mut().filter(|r| r.filter.was_flushed()) {
                resolver.filter.distrust();
                flushed.push(container.clone());
            }
        }
        for container in flushed {
            metrics::RECORDED.network_repairs.inc();
            note(self.serve_names(&mut state, &container).await);
        }
    }

    /// Renames a container. Does nothing if it is not running.
    pub async fn rename(&self, container: &str, name: &str) {
        let mut state = self.0.state.lock().await;
        let Ok(sandbox) = state.sandbox(container) else {
            return;
        };
        name.clone_into(&mut sandbox.place.request.name);
        let place = Arc::new(sandbox.place.clone());
        note(self.save(&place));
        state.update_zones(&place.endpoints);
        self.shown().places.insert(container.into(), place);
    }

    /// Applies the current state of the overlay networks. `gone` has the addresses of removed members.
    pub(crate) async fn follow_overlays(
        &self,
        new: BTreeMap<String, Overlay>,
        gone: &BTreeMap<NetworkId, BTreeSet<IpAddr>>,
    ) {
        let mut state = self.0.state.lock().await;
        let old = std::mem::replace(&mut state.overlays, new);
        for place in self.places() {
            let container = &place.request.container;
            if place
                .endpoints()
                .all(|e| old.get(&e.network_id) == state.overlays.get(&e.network_id))
            {
                continue;
            }
            note(self.serve_names(&mut state, container).await);
            for endpoint in place.endpoints() {
                let [was, is] =
                    [&old, &state.overlays].map(|it| Some(it.get(&endpoint.network_id)?.stage));
                if was != is
                    && let Ok(sandbox) = state.sandbox(container)
                {
                    note(self.fit_mtu(endpoint, &sandbox.namespace).await);
                }
            }
            let gone: Vec<IpAddr> = place
                .endpoints()
                .filter_map(|e| gone.get(e.network_id.as_str()))
                .flatten()
                .copied()
                .collect();
            if let Ok(sandbox) = state.sandbox(container) {
                note(parts::forget(&sandbox.namespace, gone).await);
            }
        }
    }
}
