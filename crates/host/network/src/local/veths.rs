//! A container's devices, their addresses and its routes.

use super::error::{NetworkError, Result};
use super::options::Options;
use super::{Driver, Endpoint, LocalNetworks, NetworkSandbox, State};
use crate::kernel::{
    KernelError, Link, Links, Mac, Namespace, Neighbour, Veth, delete_now, sysctl,
};
use ipnet::IpNet;

/// A handle for configuring a container's namespace.
pub(super) struct NamespaceHandle {
    pub(super) namespace: Namespace,
    links: Links,
}

impl NamespaceHandle {
    /// Creates a namespace and brings up its loopback device.
    pub(super) async fn make(path: &std::path::Path) -> Result<NamespaceHandle> {
        let namespace = Namespace::make(path).await?;
        let links = Links::open_after(&namespace, settings).await?;
        links.bring_up(&links.named("lo").await?).await?;
        Ok(NamespaceHandle { namespace, links })
    }

    pub(super) async fn of(namespace: Namespace) -> Result<NamespaceHandle> {
        let links = Links::open(&namespace).await?;
        Ok(NamespaceHandle { namespace, links })
    }

    /// Sets the default routes that differ from those of `old`.
    pub(super) async fn route(&self, old: &NetworkSandbox, new: &NetworkSandbox) -> Result<()> {
        for v4 in [true, false] {
            let route = new.default_route(v4);
            if route != old.default_route(v4)
                && let Some((device, gateway)) = route
            {
                self.links
                    .route_all(&self.links.named(&device).await?, gateway)
                    .await?;
            }
        }
        Ok(())
    }

    async fn configure(&self, endpoint: &Endpoint) -> Result<()> {
        let (device, config) = (&endpoint.device, &endpoint.config);
        let link_local = config.link_local.iter();
        let link_local =
            link_local.map(|a| IpNet::new_assert(*a, if a.is_ipv4() { 16 } else { 64 }));
        let addresses: Vec<IpNet> = endpoint
            .addresses
            .iter()
            .map(|a| a.0)
            .chain(link_local)
            .collect();
        let mut sysctls = Vec::new();
        if addresses.iter().any(|address| address.addr().is_ipv6()) {
            let v6 = [
                ("accept_dad", "0"),
                ("ndisc_notify", "1"),
                ("disable_ipv6", "0"),
            ];
            sysctls.extend(
                v6.map(|(name, value)| (format!("ipv6/conf/{device}/{name}"), value.to_owned())),
            );
        } else if sysctl::has_v6() {
            // Not by default, because devices that the container creates, such as a VPN's, may need IPv6.
            sysctls.push((format!("ipv6/conf/{device}/disable_ipv6"), "1".into()));
        }
        sysctls.extend(config.sysctls(device).unwrap_or_default());
        if !sysctls.is_empty() {
            let set = move || {
                sysctls
                    .iter()
                    .try_for_each(|(name, value)| sysctl::set(name, value))
            };
            self.namespace.run(set).await??;
        }
        let link = self.links.named(device).await?;
        for address in addresses {
            self.links.add_address(&link, address).await?;
        }
        Ok(self.links.bring_up(&link).await?)
    }
}

fn settings() -> std::result::Result<(), KernelError> {
    // Neighbours may have cached another MAC address for the container's IP address.
    sysctl::set("ipv4/conf/all/arp_notify", "1")
}

impl NetworkSandbox {
    /// Whether the container's port on this bridge cannot be isolated: see [`Links::allow_hairpin`].
    pub(super) fn needs_hairpin(&self, bridge: &Link) -> bool {
        bridge.filtered && !self.request.ports.is_empty()
    }
}

impl LocalNetworks {
    /// Connects a container to its network's device.
    pub(super) async fn plug(
        &self,
        place: &NetworkSandbox,
        endpoint: &Endpoint,
        to: &Link,
        inside: &NamespaceHandle,
    ) -> Result<()> {
        let (links, name) = (&self.0.links, endpoint.veth_name());
        let mac = Mac::parse(&endpoint.mac);
        let mac = mac.ok_or_else(|| {
            NetworkError::Invalid(format!("invalid MAC address {}", endpoint.mac))
        })?;
        let options = match endpoint.driver {
            Driver::Overlay => None,
            _ => Some(Options::of(&*self.get(&endpoint.network_id)?)?),
        };
        if let Some(kind) = options.as_ref().and_then(|options| options.stacked) {
            // Older kernels check the name in the host's namespace, which has its own eth0.
            links
                .make_stacked(kind, &name, mac, to, &inside.namespace)
                .await?;
            inside
                .links
                .rename(&inside.links.named(&name).await?, &endpoint.device)
                .await?;
            return inside.configure(endpoint).await;
        }
        let veth = Veth {
            name: &name,
            peer: &endpoint.device,
            mac,
            mtu: to.mtu,
            bridge: to.index,
        };
        links.make_veth(&veth, &inside.namespace).await?;
        let end = links.named(&name).await?;
        if let Some(options) = options {
            if !options.icc && !place.needs_hairpin(to) {
                links.isolate_port(&end).await?;
            }
            // If bridged frames pass through netfilter, traffic to a container's own published port needs hairpin mode.
            if !place.request.ports.is_empty() {
                links.enable_hairpin(&end).await?;
            }
            for address in endpoint.ips() {
                // Usually the host has no entry for a previous owner of the address.
                let _ = links
                    .remove_neighbour(Neighbour {
                        device: to.index,
                        address,
                        mac,
                    })
                    .await;
            }
        }
        links.bring_up_silently(&end).await?;
        inside.configure(endpoint).await?;
        Ok(links.wait_until_running(&name).await?)
    }

    /// Gives an endpoint on an overlay network the present MTU of its bridge.
    pub(super) async fn fit_mtu(&self, endpoint: &Endpoint, inside: &Namespace) -> Result<()> {
        let bridge = crate::plane::overlay_bridge(&endpoint.network_id.as_str().into());
        if let (Some(bridge), Some(end)) = (
            self.device(&bridge).await?,
            self.device(&endpoint.veth_name()).await?,
        ) && end.mtu != bridge.mtu
        {
            let links = Links::open(inside).await?;
            links
                .set_mtu(&links.named(&endpoint.device).await?, bridge.mtu)
                .await?;
            self.0.links.set_mtu(&end, bridge.mtu).await?;
        }
        Ok(())
    }

    /// Disables the bridge ports of exited containers that had one of this endpoint's addresses.
    pub(super) async fn displace(&self, state: &mut State, new: &Endpoint) {
        let clashes = |old: &mut Endpoint| {
            old.network_id == new.network_id
                && (old.mac == new.mac || old.addresses.iter().any(|a| new.addresses.contains(a)))
        };
        let mut veths = Vec::new();
        for endpoints in state.lingering.values_mut() {
            veths.extend(endpoints.extract_if(.., clashes).map(|old| old.veth_name()));
        }
        for veth in veths {
            if let Ok(Some(end)) = self.device(&veth).await {
                // The kernel may be removing the device along with its namespace right now.
                let _ = self.0.links.close_port(&end).await;
            }
        }
    }

    /// Removes an endpoint's device, which takes the kernel tens of milliseconds.
    pub(super) async fn unplug(&self, endpoint: &Endpoint, inside: &Namespace) -> Result<()> {
        if matches!(endpoint.driver, Driver::Bridge | Driver::Overlay) {
            return self.delete_device(endpoint.veth_name()).await;
        }
        let names = [endpoint.device.clone(), endpoint.veth_name()];
        Ok(inside
            .run(move || names.iter().try_for_each(|name| delete_now(name)))
            .await??)
    }
}
