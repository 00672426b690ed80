//! Recovers the state that an earlier daemon left, and creates the devices that a reboot has removed.

use super::catalog::now;
use super::error::{Result, fault, note};
use super::network::BUILT_IN;
use super::options::Options;
use super::{
    LocalNetworks, Network, NetworkSandbox, Pool, Sandbox, Settings, Shared, State, store,
};
use crate::dns::Upstreams;
use crate::kernel::{Links, Namespace};
use model::task::BRIDGE_NETWORK_ID;
use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;
use tokio::sync::broadcast;

/// The number of events that a subscriber may lag behind.
const QUEUE: usize = 1024;
/// A marker file: this daemon has set up a network since boot. Without it, devices with our names
/// belong to another daemon.
pub(super) const USED: &str = "bridges.used";

impl LocalNetworks {
    /// Loads the networks and adopts all sandboxes. Call [`LocalNetworks::leave`] for containers that have exited.
    /// The calling thread's network namespace is used as the host's.
    ///
    /// # Errors
    /// When the directories or the kernel's network cannot be used.
    pub async fn open(settings: Settings) -> Result<LocalNetworks> {
        // Do this before any await, which may move the task to another thread.
        let host = Namespace::current()?;
        let stored: Vec<Network> = store::load(&settings.data_dir, store::PRESENT)?;
        let built_in = Network::built_in(&settings.defaults).map(|network| Network {
            created_at: now(),
            ..network
        });
        let networks = LocalNetworks(Arc::new(Shared {
            links: Links::open(&host).await?,
            settings,
            host,
            upstreams: Upstreams::of_file("/etc/resolv.conf".into()),
            shown: Default::default(),
            state: Default::default(),
            events: broadcast::Sender::new(QUEUE),
        }));
        for network in stored.into_iter().chain(built_in) {
            networks.put(network);
        }
        let mut state = networks.0.state.lock().await;
        networks.recover_sandboxes(&mut state).await?;
        for id in BUILT_IN {
            note(networks.find_subnets(&state, id).await);
        }
        state.is_eager = networks.is_eager() && !networks.is_beside_another_daemon().await;
        networks.resume(&mut state).await;
        drop(state);
        networks.start_patrol();
        Ok(networks)
    }

    async fn recover_sandboxes(&self, state: &mut State) -> Result<()> {
        let dir = &self.0.settings.run_dir;
        let mut left: Vec<NetworkSandbox> = store::load(dir, store::LEFT)?;
        for place in store::load::<NetworkSandbox>(dir, store::PRESENT)? {
            let Some(namespace) = Namespace::open(&place.namespace)? else {
                left.push(place);
                continue;
            };
            let mut sandbox = Sandbox {
                place,
                namespace,
                resolver: None,
                held: Vec::new(),
                fault: None,
            };
            sandbox.fault = fault(self.bind_again(&mut sandbox).await);
            let container = sandbox.place.request.container.clone();
            self.shown()
                .places
                .insert(container.clone(), Arc::new(sandbox.place.clone()));
            state.sandboxes.insert(container, sandbox);
        }
        // A namespace is created before its sandbox file is saved, and is empty until then.
        for path in fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
        {
            if path.extension().is_none() && !path.with_extension(store::PRESENT).exists() {
                note(Namespace::remove(&path));
            }
        }
        for place in left {
            state
                .lingering
                .insert(place.id.clone(), place.endpoints.clone());
            self.sweep_later(place);
        }
        Ok(())
    }

    fn was_used(&self) -> bool {
        self.0.settings.run_dir.join(USED).exists()
    }

    async fn is_beside_another_daemon(&self) -> bool {
        let bridge = self.get(BRIDGE_NETWORK_ID).and_then(|it| Options::of(&it));
        match bridge {
            Ok(bridge) if !self.was_used() => {
                !matches!(self.device(&bridge.device).await, Ok(None))
            }
            _ => false,
        }
    }

    /// A built-in bridge keeps its subnets while it has containers. Otherwise it follows the daemon's settings.
    async fn find_subnets(&self, state: &State, id: &str) -> Result<()> {
        let mut network = Network::clone(&*self.get(id)?);
        let Some((_, endpoint)) = state.endpoints_on(id).next() else {
            return self.renew_unused(state, network).await;
        };
        let pools = endpoint.addresses.iter().map(|address| {
            let gateway = endpoint.gateway(address.addr().is_ipv4());
            let mut given = network.pools.iter();
            let given = given
                .find(|pool| *pool.subnet == address.trunc() && Some(pool.gateway()) == gateway);
            given.cloned().unwrap_or(Pool {
                gateway,
                ..Pool::of(address.trunc())
            })
        });
        let (pools, ipv6): (Vec<Pool>, _) = (pools.collect(), endpoint.address(false).is_some());
        if ipv6 != network.ipv6 || network.pools.iter().any(|given| !pools.contains(given)) {
            tracing::warn!(
                "the default bridge keeps its addresses: stop its containers and restart the daemon to change them"
            );
        }
        (network.pools, network.ipv6) = (pools, ipv6);
        self.put(network);
        Ok(())
    }

    /// Containers on other networks may use the default bridge's address to reach the host, so the address is kept
    /// while any container runs, unless the settings specify another one.
    async fn renew_unused(&self, state: &State, mut network: Network) -> Result<()> {
        let name = Options::of(&network)?.device;
        if self.was_used()
            && let Some(device) = self.device(&name).await?
        {
            let mut owned = self.0.links.addresses().await?;
            owned.retain(|owned| owned.device == device.index);
            let there = |v4: bool| {
                let mut addresses = owned.iter().map(|owned| owned.address);
                match network.pools_of(v4).next() {
                    Some(given) => addresses
                        .any(|a| a == given.with_length(given.gateway()).0)
                        .then(|| given.clone()),
                    None => addresses
                        .find(|a| a.addr().is_ipv4() == v4)
                        .map(Pool::around),
                }
            };
            let pools: Option<Vec<Pool>> = network.families().map(there).collect();
            if let Some(pools) = pools
                && network.is_default()
                && !state.sandboxes.is_empty()
            {
                network.pools = pools;
                self.put(network);
                return Ok(());
            }
            self.delete_device(name).await?;
        }
        if network.is_default() {
            self.renumber(&network).await?;
        }
        Ok(())
    }

    async fn resume(&self, state: &mut State) {
        if !state.is_eager && !self.was_used() && state.sandboxes.is_empty() {
            return;
        }
        // Collect all networks before writing the table, so that none is ever missing from it.
        let (mut found, mut faults) = (Vec::new(), Vec::new());
        for network in self.all() {
            let Ok(options) = Options::of(&network) else {
                continue;
            };
            let device = self.device(&options.device).await.unwrap_or_default();
            let is_used = state.endpoints_on(&network.id).next().is_some();
            state.used.extend(is_used.then(|| network.id.clone()));
            let is_present = is_used || (device.is_some() && !network.borrows_device);
            if !is_present && !state.creates_early(&network) {
                continue;
            }
            // The host may have got an address in its subnet.
            if !is_present && let Some(fault) = fault(self.check_addresses(&network).await) {
                faults.push(fault);
                continue;
            }
            state.active.insert(network.id.clone());
            found.push((network, options, device));
        }
        faults.extend(fault(self.filter(state).await));
        for (network, options, device) in found {
            faults.extend(fault(self.raise(state, &network, &options, device).await));
        }
        state.faults = faults;
        let (places, mut seen) = (self.places(), BTreeSet::new());
        let mut endpoints: Vec<_> = places
            .iter()
            .flat_map(|place| place.endpoints.clone())
            .collect();
        endpoints.retain(|endpoint| seen.insert(endpoint.network_id.clone()));
        state.update_zones(&endpoints);
        for place in places {
            let container = &place.request.container;
            let names = fault(self.serve_names(state, container).await);
            let ports = fault(self.publish(state, container).await);
            if let Ok(sandbox) = state.sandbox(container) {
                sandbox.fault = sandbox.fault.take().or(names).or(ports);
            }
        }
    }
}
