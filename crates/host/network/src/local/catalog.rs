//! Creates, finds and removes networks.

use super::addresses::{choose, overlap};
use super::error::{NetworkError, Result, fault, note};
use super::network::GATEWAY_BRIDGE;
use super::options::Options;
use super::{AddressPool, Driver, LocalNetworks, Network, Pool, store};
use crate::dns::Upstreams;
use crate::kernel::{KernelError, Kind, Links, Mac, sysctl};
use futures_util::future::BoxFuture;
use ipnet::IpNet;
use model::task::BRIDGE_NETWORK_ID;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// Nanoseconds since 1970.
pub(super) fn now() -> i64 {
    let since = UNIX_EPOCH.elapsed().unwrap_or_default();
    since.as_nanos().try_into().unwrap_or(i64::MAX)
}

/// The ranges that no bridge may cover because the host needs them: its routes, addresses and name servers.
pub(crate) async fn subnets_in_use(
    links: &Links,
    upstreams: &Upstreams,
) -> std::result::Result<Vec<IpNet>, KernelError> {
    let mut used = links.routed().await?;
    used.retain(|route| route.prefix_len() >= crate::host_routes::WIDEST_ROUTE);
    used.extend(links.addresses().await?.iter().map(|owned| owned.address));
    used.extend(
        upstreams
            .servers()
            .iter()
            .map(|server| IpNet::from(server.ip())),
    );
    Ok(used)
}

impl LocalNetworks {
    /// The address pools in the daemon's settings.
    pub(crate) fn address_pools(&self) -> &[AddressPool] {
        &self.0.settings.defaults.pools
    }

    /// All networks.
    pub fn list(&self) -> Vec<Arc<Network>> {
        let mut all = self.all();
        all.retain(|network| network.id != GATEWAY_BRIDGE);
        all
    }

    pub(super) fn all(&self) -> Vec<Arc<Network>> {
        self.shown().networks.values().cloned().collect()
    }

    pub(super) fn get(&self, id: &str) -> Result<Arc<Network>> {
        let network = self.shown().networks.get(id).cloned();
        network.ok_or_else(|| NetworkError::unknown(id))
    }

    pub(super) fn put(&self, network: Network) -> Arc<Network> {
        let network = Arc::new(network);
        self.shown()
            .networks
            .insert(network.id.clone(), Arc::clone(&network));
        network
    }

    /// The network with this ID or name.
    pub fn named(&self, text: &str) -> Option<Arc<Network>> {
        let all = self.list();
        let by_id = all.iter().find(|network| network.id == text);
        by_id
            .or_else(|| all.iter().find(|network| network.name == text))
            .cloned()
    }

    /// The network with this ID, name or ID prefix.
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn find(&self, text: &str) -> Result<Arc<Network>> {
        if let Some(network) = self.named(text) {
            return Ok(network);
        }
        // The IDs of predefined networks start with words, and `hostnet` must not match the host network.
        let least = |network: &Network| if network.is_predefined() { 12 } else { 1 };
        let mut all = self.list();
        all.retain(|network| text.len() >= least(network) && network.id.starts_with(text));
        match all.len() {
            0 | 1 => all.pop().ok_or_else(|| NetworkError::unknown(text)),
            many => Err(NetworkError::Invalid(format!(
                "network {text} is ambiguous ({many} matches found based on ID prefix)"
            ))),
        }
    }

    /// The subnets of all networks, including those that have no device yet.
    pub(crate) fn subnets(&self) -> Vec<IpNet> {
        self.subnets_but("")
    }

    fn subnets_but(&self, id: &str) -> Vec<IpNet> {
        let all = self.all();
        let others = all.iter().filter(|network| network.id != id);
        others
            .flat_map(|network| &network.pools)
            .map(|pool| *pool.subnet)
            .collect()
    }

    /// The addresses at which containers reach this host.
    ///
    /// # Errors
    /// When the default bridge cannot be created.
    pub async fn host_gateway(&self) -> Result<Vec<IpAddr>> {
        let given = &self.0.settings.defaults.host_gateway;
        if !given.is_empty() {
            return Ok(given.clone());
        }
        let mut state = self.0.state.lock().await;
        let (network, _) = self.activate(&mut state, BRIDGE_NETWORK_ID).await?;
        Ok(network.pools.iter().map(Pool::gateway).collect())
    }

    /// Assigns a network its ID and any missing subnets, and stores it durably.
    ///
    /// # Errors
    /// Fails if the network is invalid, conflicts with another, or cannot be stored. Nothing changes in that case.
    pub fn create(&self, mut network: Network) -> BoxFuture<'_, Result<Arc<Network>>> {
        Box::pin(async move {
            (network.id, network.created_at) = (store::new_id(), now());
            let (ipv4, ipv6) = (network.ipv4, network.ipv6);
            (network.pools, network.unused_pools) = std::mem::take(&mut network.pools)
                .into_iter()
                .partition(|pool| if pool.is_v4() { ipv4 } else { ipv6 });
            let sizes = network.pools.extract_if(.., |pool| pool.is_only_a_size());
            let sizes: Vec<Pool> = sizes.collect();
            // Each size costs a search of the address pools.
            if sizes.len() > usize::from(ipv4) + usize::from(ipv6) {
                return Err(NetworkError::Invalid(
                    "too many subnets without an address: give one for each family, and name the others".into(),
                ));
            }
            network.check()?;
            if ipv6 && !sysctl::has_v6() {
                return Err(NetworkError::Invalid(
                    "this host's kernel has no IPv6".into(),
                ));
            }
            let mut state = self.0.state.lock().await;
            if self.named(&network.name).is_some() {
                return Err(NetworkError::Conflict(format!(
                    "network with name {} already exists",
                    network.name
                )));
            }
            let mut taken = self.subnets();
            for pool in &network.pools {
                if taken.iter().any(|other| overlap(other, &pool.subnet)) {
                    return Err(NetworkError::Forbidden(
                        "invalid pool request: Pool overlaps with other one on this address space"
                            .into(),
                    ));
                }
                taken.push(*pool.subnet);
            }
            network.borrows_device = self.check_device(&network).await?;
            if self.displaces_tasks_gateway(&network) {
                self.remove_tasks_gateway(&network).await?;
            }
            self.check_addresses(&network).await?;
            self.allocate_sizes(&mut network, &sizes).await?;
            self.complete(&mut network, &[]).await?;
            let options = Options::of(&network)?;
            let is_closed = network.driver == Driver::Bridge && network.internal;
            for pool in &mut network.pools {
                pool.lacks_gateway =
                    is_closed && pool.gateway.is_none() && !options.is_gateway_of(pool);
            }
            let (path, stored) = (
                store::file(&self.0.settings.data_dir, &network.id),
                network.clone(),
            );
            self.0
                .host
                .run(move || store::save(&path, &stored, true))
                .await??;
            let network = self.put(network);
            if state.creates_early(&network) {
                // It is a problem of the host from now on, and is tried again.
                let activated = self.activate(&mut state, &network.id).await;
                state.faults.extend(fault(activated));
            }
            self.emit(network.event("create"));
            Ok(network)
        })
    }

    /// Validates the network's device. Returns whether it already exists and was not created by Starling.
    async fn check_device(&self, network: &Network) -> Result<bool> {
        let options = Options::of(network)?;
        let name = &options.device;
        if let Some(other) = self.other_network_on(network, name) {
            if network.driver == other.driver && network.driver != Driver::Bridge {
                return Ok(other.borrows_device);
            }
            return Err(NetworkError::Forbidden(format!(
                "cannot create network {}: conflicts with network {} ({name}): networks have same bridge name or parent",
                network.name, other.name
            )));
        }
        let wire = match options.vlan() {
            Some((wire, _)) => self.device(wire).await?,
            None => None,
        };
        match self.device(name).await? {
            Some(device) if !options.has_parent && device.kind != Kind::Bridge => Err(
                NetworkError::Forbidden(format!("existing interface {name} is not a bridge")),
            ),
            None if options.has_parent && wire.is_none() => Err(NetworkError::Invalid(format!(
                "parent interface {name} was not found on the host; a VLAN is named like eth0.10"
            ))),
            device => {
                Ok(device.is_some_and(|device| !device.mac.is_some_and(Mac::is_local_bridge)))
            }
        }
    }

    /// Rejects a bridge in another device's subnet, which would cut the host off from that device's neighbours.
    pub(super) async fn check_addresses(&self, network: &Network) -> Result<()> {
        let options = Options::of(network)?;
        let own = self.device(&options.device).await?.map(|link| link.index);
        let mut others = self.0.links.addresses().await?;
        others.retain(|owned| Some(owned.device) != own);
        for pool in network
            .pools
            .iter()
            .filter(|pool| options.is_gateway_of(pool))
        {
            if let Some(other) = others
                .iter()
                .find(|other| pool.subnet.contains(&other.address.addr()))
            {
                return Err(NetworkError::Forbidden(format!(
                    "the subnet {} of network {} overlaps this host's address {}: choose another subnet",
                    pool.subnet, network.name, other.address
                )));
            }
        }
        Ok(())
    }

    /// Another network with this device.
    fn other_network_on(&self, network: &Network, device: &str) -> Option<Arc<Network>> {
        let mut others = self
            .all()
            .into_iter()
            .filter(|other| other.id != network.id);
        others.find(|other| Options::of(other).is_ok_and(|options| options.device == device))
    }

    /// Allocates a subnet with the family and the size of each of these pools.
    async fn allocate_sizes(&self, network: &mut Network, sizes: &[Pool]) -> Result<()> {
        for asked in sizes {
            let mut taken = subnets_in_use(&self.0.links, &self.0.upstreams).await?;
            taken.extend(self.subnets());
            taken.extend(network.pools.iter().map(|pool| *pool.subnet));
            let size = Some(asked.subnet.prefix_len()).filter(|size| *size > 0);
            let (pools, random) = (self.address_pools(), backoff::random());
            let subnet = choose(pools, asked.is_v4(), size, &taken, random).ok_or_else(|| {
                NetworkError::Invalid(format!(
                    "no address pool has a free subnet of the size of {}: ask for a smaller one, or name a subnet",
                    asked.subnet
                ))
            })?;
            network.pools.push(Pool::of(subnet));
            network.check()?;
        }
        Ok(())
    }

    /// Allocates a subnet for each family that lacks one, from `preferred` if one of those is still free.
    pub(super) async fn complete(&self, network: &mut Network, preferred: &[Pool]) -> Result<()> {
        let mut taken = subnets_in_use(&self.0.links, &self.0.upstreams).await?;
        taken.extend(self.subnets_but(&network.id));
        for v4 in network.families() {
            if network.pools_of(v4).next().is_some() {
                continue;
            }
            let mut preferred = preferred
                .iter()
                .filter(|pool| pool.is_v4() == v4)
                .map(|pool| *pool.subnet);
            let subnet = preferred.find(|subnet| !taken.iter().any(|other| overlap(subnet, other)));
            let pools = &self.0.settings.defaults.pools;
            let Some(subnet) =
                subnet.or_else(|| choose(pools, v4, None, &taken, backoff::random()))
            else {
                return Err(NetworkError::Invalid("all predefined address pools have been fully subnetted: remove a network, specify a subnet, or set the daemon's default-address-pools".into()));
            };
            network.pools.push(Pool::of(subnet));
        }
        network.pools.sort_by_key(|pool| !pool.is_v4());
        Ok(())
    }

    /// Removes the network with this ID, its device and its rules. Stopped containers do not prevent this.
    ///
    /// # Errors
    /// When it is predefined, or in use.
    pub fn remove<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut state = self.0.state.lock().await;
            let network = self.get(id)?;
            let name = &network.name;
            if network.is_predefined() {
                return Err(NetworkError::Forbidden(format!(
                    "{name} is a pre-defined network and cannot be removed"
                )));
            }
            let users = state.endpoints_on(id);
            let users: Vec<String> = users
                .map(|(place, e)| format!("name:{:?} id:\"{:.12}\"", place.request.name, e.id))
                .collect();
            if !users.is_empty() {
                return Err(NetworkError::Forbidden(format!(
                    "error while removing network: network {name} has active endpoints ({})",
                    users.join(", ")
                )));
            }
            // Remove the file last: as long as it exists, the rest can be found.
            let device = Options::of(&network)?.device;
            if !network.borrows_device && self.other_network_on(&network, &device).is_none() {
                self.delete_device(device).await?;
            }
            state.names.remove(id);
            state.used.remove(id);
            if state.active.remove(id) {
                note(self.filter(&mut state).await);
            }
            let path = store::file(&self.0.settings.data_dir, id);
            self.0.host.run(move || store::remove(&path)).await??;
            self.shown().networks.remove(id);
            self.emit(network.event("destroy"));
            Ok(())
        })
    }
}
