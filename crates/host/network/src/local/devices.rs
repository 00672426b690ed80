//! A network's device and rules on the host. They are repaired after external changes.

use super::error::{Result, fault};
use super::gateway::TASKS_GATEWAY;
use super::network::{BUILT_IN, GATEWAY_BRIDGE};
use super::options::{Mode, Options};
use super::recovery::USED;
use super::{Driver, LocalNetworks, Network, Pool, Shared, State};
use crate::firewall;
use crate::kernel::{Changed, Changes, KernelContext, Link, Mac, delete_now, sysctl};
use crate::nft::{Bridge, LOCAL_TABLE, LocalRules};
use crate::plane::{parts, prepare_host};
use ipnet::IpNet;
use model::doctor::Problem;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// The delay between a change and the check for differences. Changes come in bursts, which include our own.
const PAUSE: Duration = Duration::from_millis(500);

impl State {
    /// Whether the network has its device even without containers. A borrowed device may come later in a boot, and
    /// nothing shows the address of the hidden bridge.
    pub(super) fn creates_early(&self, network: &Network) -> bool {
        self.is_eager
            && matches!(
                network.driver,
                Driver::Bridge | Driver::Macvlan | Driver::Ipvlan
            )
            && !network.borrows_device
            && network.id != GATEWAY_BRIDGE
            && network.name != TASKS_GATEWAY
    }
}

impl LocalNetworks {
    /// Whether the data plane creates its bridge before a task needs it.
    pub(crate) fn is_eager(&self) -> bool {
        self.0.settings.defaults.is_eager
    }

    pub(super) async fn device(&self, name: &str) -> Result<Option<Link>> {
        Ok(self.0.links.some([name.to_owned()]).await?.remove(name))
    }

    pub(super) async fn delete_device(&self, name: String) -> Result<()> {
        Ok(self.0.host.run(move || delete_now(&name)).await??)
    }

    /// Like [`LocalNetworks::activate`], and lets the host forward the network's traffic.
    pub(super) async fn activate_for_container(
        &self,
        state: &mut State,
        id: &str,
    ) -> Result<(Arc<Network>, Link)> {
        let (network, device) = self.activate(state, id).await?;
        if !state.used.insert(id.to_owned()) {
            return Ok((network, device));
        }
        let options = Options::of(&network)?;
        let raised = self.raise(state, &network, &options, Some(device)).await;
        if raised.is_err() {
            state.used.remove(id);
        }
        Ok((network, raised?))
    }

    /// Creates the missing parts of a network, and returns it with its device.
    pub(super) async fn activate(
        &self,
        state: &mut State,
        id: &str,
    ) -> Result<(Arc<Network>, Link)> {
        let mut network = self.get(id)?;
        let options = Options::of(&network)?;
        let there = self.device(&options.device).await?;
        let was_active = state.active.contains(id);
        if let Some(device) = there.as_ref().filter(|device| was_active && device.up) {
            return Ok((network, device.clone()));
        }
        if there.is_none() && state.endpoints_on(id).next().is_none() {
            // Its subnet may have been taken while it had no device.
            if BUILT_IN.contains(&id) {
                network = self.renumber(&network).await?;
            }
            self.check_addresses(&network).await?;
        }
        state.active.insert(id.to_owned());
        let device = self.raise(state, &network, &options, there).await;
        if device.is_err() && !was_active {
            state.active.remove(id);
        }
        Ok((network, device?))
    }

    /// Gives a built-in bridge the subnets from the daemon's settings, or else free ones.
    pub(super) async fn renumber(&self, old: &Network) -> Result<Arc<Network>> {
        let mut new = old.clone();
        new.pools.clone_from(&self.0.settings.defaults.subnets);
        new.pools.retain(|_| old.is_default());
        self.complete(&mut new, &old.pools).await?;
        Ok(self.put(new))
    }

    /// Creates the network's device and rules, keeping what already exists.
    pub(super) async fn raise(
        &self,
        state: &mut State,
        network: &Network,
        options: &Options,
        there: Option<Link>,
    ) -> Result<Link> {
        let (links, name) = (&self.0.links, &options.device);
        if state.guard.is_none() {
            let used = self.0.settings.run_dir.join(USED);
            std::fs::write(&used, "").tried(|| format!("write {}", used.display()))?;
            let changes = Changes::of(&self.0.host, LOCAL_TABLE).await?;
            let guard = isolation::plain::spawn(guard(changes, Arc::downgrade(&self.0)));
            state.guard = Some(AbortOnDropHandle::new(guard));
        }
        // Write the rules first, so that the network is never unprotected.
        self.filter(state).await?;
        if there.is_none() {
            if let Some((wire, id)) = options.vlan() {
                links.make_vlan(name, &links.named(wire).await?, id).await?;
            } else if options.stacked.is_some() && !options.has_parent {
                links.make_dummy(name).await?;
            } else if !options.has_parent {
                let gateways: Vec<IpAddr> = network.pools.iter().map(Pool::gateway).collect();
                links
                    .make_bridge(name, Mac::of_local_bridge(&gateways))
                    .await?;
            }
        }
        let mut device = links.named(name).await?;
        if !network.borrows_device && !options.has_parent && device.mtu != options.mtu {
            links.set_mtu(&device, options.mtu).await?;
            device.mtu = options.mtu;
        }
        let is_used = state.used.contains(&network.id);
        if network.driver == Driver::Bridge {
            if is_used {
                self.forward(network).await?;
            }
            self.configure_bridge(network, options, &device).await?;
        }
        match (device.up, network.borrows_device) {
            (true, _) => {}
            (false, true) => links.bring_up(&device).await?,
            (false, false) => links.bring_up_silently(&device).await?,
        }
        if is_used && network.driver == Driver::Bridge && !options.icc && !network.borrows_device {
            device.filtered = links.pin_filtering(&device).await?;
        }
        let veths: BTreeMap<String, bool> = state
            .endpoints_on(&network.id)
            .map(|(place, e)| (e.veth_name(), place.needs_hairpin(&device)))
            .collect();
        for veth in links
            .some(Vec::from_iter(veths.keys().cloned()))
            .await?
            .values()
        {
            // Versions up to 0.2 left this out.
            links.ignore_routers(veth).await?;
            if veth.bridge != Some(device.index) {
                links.set_bridge(veth, device.index).await?;
            }
            if !options.icc {
                match veths[&veth.name] {
                    true => links.allow_hairpin(veth).await?,
                    false => links.isolate_port(veth).await?,
                }
            }
        }
        Ok(device)
    }

    async fn forward(&self, network: &Network) -> Result<()> {
        let host = &self.0.host;
        prepare_host(host, &self.0.links.all().await?, None).await?;
        if network.ipv6 {
            host.run(sysctl::forward_v6).await??;
        }
        Ok(())
    }

    async fn configure_bridge(
        &self,
        network: &Network,
        options: &Options,
        bridge: &Link,
    ) -> Result<()> {
        let (links, host) = (&self.0.links, &self.0.host);
        let (name, ipv6, is_own) = (bridge.name.clone(), network.ipv6, !network.borrows_device);
        let set = move || {
            if ipv6 {
                sysctl::allow_v6(&name)?;
            }
            if is_own {
                // No container may pose as the host's router.
                sysctl::set_if_exists(&format!("ipv6/conf/{name}/accept_ra"), "0")?;
            }
            sysctl::enable_route_localnet(&name)
        };
        host.run(set).await??;
        for pool in &network.pools {
            if !options.is_gateway_of(pool) {
                continue;
            }
            links
                .add_address(bridge, *pool.with_length(pool.gateway()))
                .await?;
            // The kernel sends neighbour solicitations from this address when it forwards packets.
            if let Some(mac) = bridge.mac.filter(|_| is_own && !pool.is_v4()) {
                links
                    .add_address(bridge, IpNet::new_assert(mac.link_local().into(), 64))
                    .await?;
            }
        }
        Ok(())
    }

    /// Writes the host's table if it would change.
    pub(super) async fn filter(&self, state: &mut State) -> Result<()> {
        let mut rules = LocalRules::default();
        for id in &state.active {
            let network = self.get(id)?;
            if network.driver == Driver::Bridge {
                rules.bridges.push(bridge_rules(&network)?);
            }
        }
        rules.forwards.extend(
            state
                .sandboxes
                .values()
                .flat_map(|sandbox| sandbox.forwards()),
        );
        if state.rules.take().is_none_or(|old| old != rules) {
            let new = rules.clone();
            parts::write(&self.0.host, &mut state.filter, move |filter| {
                filter.follow_local(&new)
            })
            .await?;
        }
        state.rules = Some(rules);
        Ok(())
    }

    /// The currently known problems of this host's local networks.
    pub async fn problems(&self) -> Vec<Problem> {
        let state = self.0.state.lock().await;
        let of_networks = state.faults.iter().map(|fault| {
            let problem = format!("a network of this host is not set up completely ({fault})");
            Problem::warning("host", problem, "remove the cause, and restart the daemon")
        });
        let of_containers = state.sandboxes.values().filter_map(|sandbox| {
            let (name, fault) = (&sandbox.place.request.name, sandbox.fault.as_ref()?);
            let problem = format!(
                "container {name} lost its ports or DNS names when the daemon started ({fault})"
            );
            Some(Problem::warning(
                "host",
                problem,
                "remove the cause, and restart the container",
            ))
        });
        let mut problems: Vec<Problem> = of_networks.chain(of_containers).collect();
        let mut used = self.all();
        used.retain(|it| it.driver == Driver::Bridge && !it.internal);
        used.retain(|it| state.endpoints_on(&it.id).next().is_some());
        let options = used.iter().filter_map(|it| Options::of(it).ok());
        let bridges: Vec<String> = options.map(|options| options.device).collect();
        drop(state);
        if !bridges.is_empty() {
            problems.extend(firewall::problems(&self.0.host, bridges).await);
        }
        problems
    }

    /// Returns whether a device, address or route was missing.
    async fn repair(&self, is_filter_changed: bool) -> bool {
        let mut state = self.0.state.lock().await;
        let made = self.0.links.made();
        if is_filter_changed {
            state.rules = None;
            state.filter.distrust();
        }
        let mut faults = Vec::from_iter(fault(self.filter(&mut state).await));
        for network in self.all() {
            let is_used = state.endpoints_on(&network.id).next().is_some();
            if (is_used && !network.borrows_device) || state.creates_early(&network) {
                faults.extend(fault(self.activate(&mut state, &network.id).await));
            }
        }
        state.faults = faults;
        self.0.links.made() > made
    }
}

fn bridge_rules(network: &Network) -> Result<Bridge> {
    let options = Options::of(network)?;
    let pools = network.pools.iter();
    let unprotected = pools
        .clone()
        .filter(|pool| options.mode(pool) == Mode::Unprotected);
    Ok(Bridge {
        subnets: pools.map(|pool| *pool.subnet).collect(),
        unprotected: unprotected.map(|pool| *pool.subnet).collect(),
        internal: network.internal,
        icc: options.icc,
        masquerade: options.masquerade,
        sources: options.sources,
        device: options.device,
    })
}

/// Repairs networks after changes. The future is boxed because the repair code may start it recursively.
fn guard(changes: Changes, shared: Weak<Shared>) -> futures_util::future::BoxFuture<'static, ()> {
    Box::pin(async move {
        loop {
            let first = changes.next().await;
            let mut is_filter = !matches!(first, Ok(Changed::Devices));
            let mut is_external = matches!(first, Ok(Changed::Filter));
            if !is_filter {
                sleep(PAUSE).await;
            }
            let end = Instant::now() + PAUSE;
            while Instant::now() < end
                && let Ok(next) = timeout(Duration::ZERO, changes.next()).await
            {
                is_filter |= !matches!(next, Ok(Changed::Devices));
                is_external |= matches!(next, Ok(Changed::Filter));
            }
            match shared.upgrade() {
                Some(shared) => is_external |= LocalNetworks(shared).repair(is_filter).await,
                None => return,
            }
            if is_external {
                metrics::RECORDED.network_repairs.inc();
            }
            if is_filter {
                sleep(PAUSE).await;
            }
        }
    })
}
