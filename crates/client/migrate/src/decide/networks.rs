//! Turns Docker's networks into requests.

use super::Swarms;
use crate::report::{Level, Report};
use api_types::network::{CreateRequest, Network};
use ipnet::IpNet;

/// The option in which Docker records the VXLAN IDs that it has allocated.
const VXLAN_IDS: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// The request that creates a network, or `None` if it exists or cannot be created.
pub(crate) fn request(
    swarms: &Swarms,
    network: &Network,
    report: &mut Report,
) -> Option<CreateRequest> {
    let object = format!("network {}", network.name);
    let mut options = network.options.clone();
    options.remove(VXLAN_IDS);
    if network.ingress {
        let mut own = swarms.target.cluster.spec.starling.iter();
        if options.remove("encrypted").is_some() && !own.any(|it| it.encrypt.value() == Some(&true))
        {
            report.refuse(
                &object,
                "ingress",
                "it is encrypted, and Starling's is not: run 'starling swarm update --encrypt'",
            );
        }
        if !options.is_empty() {
            let keys = Vec::from_iter(options.into_keys()).join(", ");
            report.add(Level::Note, &object, format!("Starling keeps its own ingress network, so these options are not copied: {keys}"));
        }
        return None;
    }
    if let Some(ours) = swarms
        .target
        .networks
        .iter()
        .find(|it| it.name == network.name)
    {
        let kind = |it: &Network| {
            (
                it.driver.clone(),
                it.internal,
                it.attachable,
                is_encrypted(it),
            )
        };
        if kind(ours) != kind(network) {
            report.add(Level::Error, &object, "Starling has a network of this name that differs in its driver, or in being internal, attachable or encrypted: remove it");
        }
        return None;
    }
    if network.driver != "overlay" {
        report.add(Level::Error, &object, format!(
            "it has the driver {}, but services in Starling use overlays or the host's network: deploy its services without it",
            network.driver
        ));
        return None;
    }
    // Subnets are kept, because lists of trusted clients name them.
    let mut ipam = network.ipam.clone();
    let others = swarms
        .target
        .networks
        .iter()
        .filter(|it| it.scope == "swarm" && !it.ingress);
    for other in others.filter(|other| overlap(network, other)) {
        report.add(
            Level::Note,
            &object,
            format!(
                "it gets another subnet, because Starling's network {} overlaps its own",
                other.name
            ),
        );
        ipam.config = None;
    }
    Some(CreateRequest {
        name: network.name.clone(),
        driver: network.driver.clone(),
        enable_ipv6: network.enable_ipv6.then_some(true),
        ipam: Some(ipam),
        internal: network.internal,
        attachable: network.attachable,
        options,
        labels: network.labels.clone(),
        ..CreateRequest::default()
    })
}

/// What to request after a refusal, if the subnet may be the cause. The ingress network gives way only while unused.
pub(crate) fn fallback(swarms: &Swarms, request: &CreateRequest) -> Option<CreateRequest> {
    let mut request = request.clone();
    let asked = Network {
        ipam: request.ipam.clone()?,
        ..Network::default()
    };
    request.ipam.as_mut()?.config = None;
    let mut ours = swarms.target.networks.iter();
    ours.any(|it| it.ingress && overlap(&asked, it))
        .then_some(request)
}

fn is_encrypted(network: &Network) -> bool {
    network.options.contains_key("encrypted")
}

fn overlap(a: &Network, b: &Network) -> bool {
    let [a, b] = [a, b].map(|network| {
        let pools = network.ipam.config.iter().flatten();
        Vec::from_iter(pools.filter_map(|it| it.subnet.parse::<IpNet>().ok()))
    });
    a.iter()
        .any(|a| b.iter().any(|b| a.contains(b) || b.contains(a)))
}
