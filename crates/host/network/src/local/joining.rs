//! Connects containers to networks.

use super::error::{NetworkError, Result, note};
use super::network::GATEWAY_BRIDGE;
use super::options::Options;
use super::succession::Duty;
use super::veths::NamespaceHandle;
use super::{
    Cidr, Driver, Endpoint, EndpointConfig, Joining, Lease, LocalNetworks, Network, NetworkSandbox,
    Request, Sandbox, State, addresses, store,
};
use crate::kernel::{Link, Mac};
use crate::plane::overlay_bridge;
use futures_util::future::BoxFuture;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

impl State {
    pub(super) fn endpoints_on<'a>(
        &'a self,
        network: &'a str,
    ) -> impl Iterator<Item = (&'a NetworkSandbox, &'a Endpoint)> {
        self.sandboxes
            .values()
            .filter_map(move |Sandbox { place, .. }| {
                Some((
                    place,
                    place.endpoints.iter().find(|e| e.network_id == network)?,
                ))
            })
    }

    pub(super) fn sandbox(&mut self, container: &str) -> Result<&mut Sandbox> {
        let ended = || NetworkError::Conflict(format!("container {container} is not running"));
        self.sandboxes.get_mut(container).ok_or_else(ended)
    }
}

impl LocalNetworks {
    /// Creates the namespace for a run of a container, connects it to its networks and publishes its ports.
    ///
    /// # Errors
    /// When a network is missing, or an address or a port is in use. Nothing is left behind in that case.
    pub fn join(
        &self,
        request: Request,
        mut networks: Vec<Joining>,
    ) -> BoxFuture<'_, Result<Arc<NetworkSandbox>>> {
        Box::pin(async move {
            let (container, id) = (request.container.clone(), store::new_id());
            self.leave(&container).await;
            let namespace = self.0.settings.run_dir.join(&id);
            let place = NetworkSandbox {
                id,
                namespace,
                request,
                ..NetworkSandbox::default()
            };
            let inside = NamespaceHandle::make(&place.namespace).await;
            let inside = inside.inspect_err(|_| self.sweep_later(place.clone()))?;
            let mut sandbox = Sandbox {
                place,
                namespace: inside.namespace.clone(),
                resolver: None,
                held: Vec::new(),
                fault: None,
            };
            networks.sort_by_key(|joining| Reverse(joining.config.priority));
            let mut state = self.0.state.lock().await;
            if state.sandbox(&sandbox.place.request.succeeds).is_ok() {
                sandbox.place.duty = Duty::Waiting;
            }
            state.sandboxes.insert(container.clone(), sandbox);
            let joined = self.extend(&mut state, &container, networks, &inside).await;
            if joined.is_err() {
                self.vacate(&mut state, &container).await;
            }
            joined
        })
    }

    /// Connects a running container to another network.
    ///
    /// # Errors
    /// Fails if the container cannot be connected. It is left unchanged in that case.
    pub fn connect<'a>(
        &'a self,
        container: &'a str,
        joining: Joining,
    ) -> BoxFuture<'a, Result<Arc<NetworkSandbox>>> {
        Box::pin(async move {
            let mut state = self.0.state.lock().await;
            let sandbox = state.sandbox(container)?;
            let old = sandbox.place.endpoints.clone();
            let inside = NamespaceHandle::of(sandbox.namespace.clone()).await?;
            let joined = self
                .extend(&mut state, container, vec![joining], &inside)
                .await;
            if joined.is_err() {
                note(
                    self.reduce(&mut state, container, |e| !old.contains(e))
                        .await,
                );
            }
            joined
        })
    }

    /// Adds endpoints, if any, and updates everything that depends on the container's endpoints.
    pub(super) async fn extend(
        &self,
        state: &mut State,
        container: &str,
        networks: Vec<Joining>,
        inside: &NamespaceHandle,
    ) -> Result<Arc<NetworkSandbox>> {
        let old = state.sandbox(container)?.place.clone();
        let requested: Vec<String> = networks
            .iter()
            .filter_map(|j| Some(j.config.device()?.to_owned()))
            .collect();
        let mut new = Vec::new();
        for Joining {
            config,
            lease,
            reserved,
        } in networks
        {
            let (endpoint, device) = match lease {
                Some(lease) => self.on_overlay(lease, config).await?,
                None => {
                    self.on_local(state, &self.find(&config.network)?.id, config, reserved)
                        .await?
                }
            };
            new.push((
                admit(&mut state.sandbox(container)?.place, endpoint, &requested)?,
                device,
            ));
        }
        let place = &state.sandbox(container)?.place;
        if place.needs_gateway_bridge()
            && !place.endpoints.iter().any(Endpoint::is_on_gateway_bridge)
        {
            let (endpoint, device) = self
                .on_local(
                    state,
                    GATEWAY_BRIDGE,
                    EndpointConfig::default(),
                    BTreeSet::new(),
                )
                .await?;
            new.push((
                admit(&mut state.sandbox(container)?.place, endpoint, &requested)?,
                device,
            ));
        }
        self.bind(state, container).await?;
        let place = &mut state.sandbox(container)?.place;
        // Its processes keep sending queries to that resolver.
        place.request.needs_resolver = place.has_resolver();
        let place = Arc::new(place.clone());
        self.save(&place)?;
        for (endpoint, device) in &new {
            self.displace(state, endpoint).await;
            self.plug(&place, endpoint, device, inside).await?;
        }
        inside.route(&old, &place).await?;
        self.serve_names(state, container).await?;
        state.update_zones(&place.endpoints);
        self.publish(state, container).await?;
        self.shown()
            .places
            .insert(container.into(), Arc::clone(&place));
        for endpoint in place.endpoints().filter(|e| !old.endpoints.contains(e)) {
            self.emit(endpoint.event("connect", container));
        }
        Ok(place)
    }

    pub(super) fn save(&self, place: &NetworkSandbox) -> Result<()> {
        Ok(store::save(
            &store::file(&self.0.settings.run_dir, &place.id),
            place,
            false,
        )?)
    }

    async fn on_overlay(&self, lease: Lease, config: EndpointConfig) -> Result<(Endpoint, Link)> {
        if !config.mac.is_empty() {
            return Err(NetworkError::NotBuilt(
                "a fixed MAC address on an overlay network".into(),
            ));
        }
        let bridge = self
            .0
            .links
            .named(&overlay_bridge(&lease.id.as_str().into()))
            .await?;
        let endpoint = Endpoint {
            network_id: lease.id,
            network: lease.name,
            driver: Driver::Overlay,
            internal: lease.internal,
            addresses: lease
                .addresses
                .into_iter()
                .map(Cidr)
                .filter(|a| a.addr().is_ipv4() || crate::has_ipv6())
                .collect(),
            device: "eth".into(),
            config,
            ..Endpoint::default()
        };
        Ok((endpoint, bridge))
    }

    async fn on_local(
        &self,
        state: &mut State,
        id: &str,
        config: EndpointConfig,
        mut taken: BTreeSet<IpAddr>,
    ) -> Result<(Endpoint, Link)> {
        let network = self.get(id)?;
        if matches!(network.driver, Driver::Host | Driver::Null) {
            return Err(NetworkError::Invalid(format!(
                "network {} cannot be combined with other networks",
                network.name
            )));
        }
        config.check(Some(&network))?;
        let (network, device) = self.activate_for_container(state, id).await?;
        let used = state.endpoints_on(id).flat_map(|(_, e)| &e.addresses);
        taken.retain(|reserved| !config.addresses.contains(reserved));
        taken.extend(used.map(|a| a.addr()));
        let mut endpoint = allot(&network, config, &taken)?;
        if let Some(mac) = device.mac.filter(|_| network.driver == Driver::Ipvlan) {
            endpoint.mac = mac.to_string();
        }
        Ok((endpoint, device))
    }
}

/// Builds an endpoint with its addresses, its gateways and the prefix of its device name.
fn allot(network: &Network, config: EndpointConfig, used: &BTreeSet<IpAddr>) -> Result<Endpoint> {
    let options = Options::of(network)?;
    let internal = network.internal || options.stacked.is_some() && !options.has_parent;
    let (mut addresses, mut gateways) = (Vec::new(), Vec::new());
    for v4 in network.families() {
        let (mut pools, family) = (network.pools_of(v4), if v4 { "IPv4" } else { "IPv6" });
        let (pool, address) = match config.addresses.iter().find(|a| a.is_ipv4() == v4) {
            Some(fixed) => {
                let pool = pools.find(|pool| pool.is_free(*fixed, used));
                let pool = pool.ok_or_else(|| {
                    NetworkError::Forbidden(format!("Address already in use: {fixed}"))
                })?;
                (pool, pool.with_length(*fixed))
            }
            None => pools
                .find_map(|pool| Some((pool, pool.next(used)?)))
                .ok_or_else(|| {
                    NetworkError::Failed(format!(
                        "no available {family} addresses on this network's address pools: {} ({})",
                        network.name, network.id
                    ))
                })?,
        };
        addresses.push(address);
        let other = pool.reserved.get(&format!("DefaultGateway{family}"));
        match options.stacked {
            _ if internal => {}
            Some(stacked) if stacked.is_routed() => gateways.push(addresses::any(v4)),
            _ => gateways.push(other.copied().unwrap_or(pool.gateway())),
        }
    }
    Ok(Endpoint {
        network_id: network.id.clone(),
        network: network.name.clone(),
        driver: network.driver,
        device: options.prefix,
        mac: config.mac.clone(),
        id: String::new(),
        internal,
        config,
        addresses,
        gateways,
    })
}

/// Adds an endpoint to a sandbox, with an ID, a MAC address, and a device name. Generated names avoid `requested`.
fn admit(
    place: &mut NetworkSandbox,
    mut endpoint: Endpoint,
    requested: &[String],
) -> Result<Endpoint> {
    if place.on(&endpoint.network_id).is_some() {
        return Err(NetworkError::Forbidden(format!(
            "endpoint with name {} already exists in network {}",
            place.request.name, endpoint.network
        )));
    }
    let is_taken = |name: &str| place.endpoints.iter().any(|other| other.device == name);
    endpoint.device = match endpoint.config.device() {
        Some(name) if is_taken(name) => {
            return Err(NetworkError::Forbidden(format!(
                "the container already has a device {name}"
            )));
        }
        Some(name) => name.to_owned(),
        None => {
            let mut names = (0..u16::MAX).map(|number| format!("{}{number}", endpoint.device));
            names
                .find(|name| !is_taken(name) && !requested.contains(name))
                .unwrap_or_default()
        }
    };
    let mac = Mac::parse(&endpoint.mac).or(Mac::of_endpoint(&endpoint.ips()));
    endpoint.mac = mac.map(|mac| mac.to_string()).unwrap_or_default();
    endpoint.id = store::new_id();
    place.endpoints.push(endpoint.clone());
    Ok(endpoint)
}
