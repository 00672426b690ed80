//! Checks whether the host's own firewall blocks outbound traffic from containers.

use crate::kernel::{Links, Namespace};
use crate::nft::{Flow, forward_chains};
use crate::plane::PlaneError;
use model::doctor::Problem;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Arbitrary public addresses, used only to evaluate routes and rules; nothing is sent. Firewalls often block the
/// ranges reserved for documentation.
const PUBLIC_V4: Ipv4Addr = Ipv4Addr::new(1, 2, 3, 4);
const PUBLIC_V6: Ipv6Addr = Ipv6Addr::new(0x2a00, 1, 2, 3, 0, 0, 0, 4);

/// Returns one problem for each third-party chain that drops traffic from these bridges.
pub(crate) async fn problems(host: &Namespace, bridges: Vec<String>) -> Vec<Problem> {
    examine(host, bridges).await.unwrap_or_else(|error| {
        // Without nftables there are no chains. The consequences are reported when a container starts.
        tracing::debug!(%error, "the host's firewall cannot be read");
        Vec::new()
    })
}

async fn examine(host: &Namespace, bridges: Vec<String>) -> Result<Vec<Problem>, PlaneError> {
    let chains = host.run(forward_chains).await??;
    if chains.is_empty() {
        return Ok(Vec::new());
    }
    // Use a separate connection: each runs only one dump at a time, and other work continues meanwhile.
    let flows = flows(&Links::open(host).await?, bridges).await?;
    let trace = move || {
        let mut problems = Vec::new();
        for chain in chains {
            let mut blocked = BTreeSet::new();
            for flow in &flows {
                if chain.blocks(flow)? {
                    blocked.insert(flow.input.0.as_str());
                }
            }
            if !blocked.is_empty() {
                let (chain, bridges) = (chain.name(), Vec::from_iter(blocked).join(", "));
                problems.push(Problem::severe(
                    "firewall",
                    format!("the chain \"{chain}\" in this host's firewall drops unmatched packets, which blocks container traffic"),
                    format!("add rules that accept traffic to and from {bridges}"),
                ));
            }
        }
        Ok(problems)
    };
    host.run(trace).await?
}

/// One flow from each subnet of the bridges to the Internet.
async fn flows(links: &Links, bridges: Vec<String>) -> Result<Vec<Flow>, PlaneError> {
    let (all, addresses) = (links.all().await?, links.addresses().await?);
    let mut flows = Vec::new();
    for bridge in bridges.iter().filter_map(|name| all.get(name)) {
        for own in addresses.iter().filter(|own| own.device == bridge.index) {
            let destination: IpAddr = match own.address.addr() {
                IpAddr::V4(_) => PUBLIC_V4.into(),
                IpAddr::V6(own) if own.is_unicast_link_local() => continue,
                IpAddr::V6(_) => PUBLIC_V6.into(),
            };
            let uplink = links.device_towards(destination).await;
            let uplink = all.values().find(|link| Some(link.index) == uplink);
            flows.push(Flow {
                input: (bridge.name.clone(), bridge.index),
                output: uplink
                    .map(|link| (link.name.clone(), link.index))
                    .unwrap_or_default(),
                source: own.address.hosts().nth(2).unwrap_or(own.address.addr()),
                destination,
            });
        }
    }
    Ok(flows)
}
