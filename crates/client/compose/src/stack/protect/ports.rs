//! The ports that a network keeps private under Compose. A swarm would open them on every host.

use std::cmp::Reverse;
use std::net::IpAddr;

use api_types::service::{PortConfig, ServiceSpec};

use super::{Work, key_of};
use crate::load::port_range;
use crate::{Network, Port};

/// The address of the ports that name none.
const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";
/// With `routed`, no port of the host leads to a container.
const GATEWAY_MODE: &str = "com.docker.network.bridge.gateway_mode_ipv4";

/// Gives the ports the address that they have under Compose, and removes those that it does not publish.
pub(super) fn keep_private(work: &mut Work<'_>, spec: &mut ServiceSpec) {
    let project = work.project;
    let service = &project.services[key_of(project, spec)];
    let on = service.networks.iter();
    let on = on.filter_map(|(key, it)| Some((key, it, project.networks.get(key)?)));
    // Docker publishes through the network of the default route.
    let gateway = on.min_by_key(|(_, attachment, it)| {
        let is_dual = it.enable_ipv6 == Some(true);
        (
            it.internal,
            Reverse((attachment.gw_priority, is_dual)),
            &it.name,
        )
    });
    let ports = &mut spec.endpoint_spec.get_or_insert_default().ports;
    if ports.is_empty() {
        return;
    }
    let Some((key, _, network)) = gateway else {
        return;
    };
    if let Some(why) = why_unpublished(key, network) {
        ports.clear();
        let why = format!(
            "they are not published, as under Compose, because {why}: to publish them, add another network"
        );
        return work.warn(spec, "ports", why);
    }
    let address = network
        .driver_opts
        .get(HOST_BINDING)
        .map(|it| it.parse::<IpAddr>());
    let address = match address {
        Some(Ok(address)) if !address.is_unspecified() => address.to_string(),
        Some(Err(_)) => {
            let why = format!(
                "{HOST_BINDING} of the network {key} is not an IP address: correct or remove it"
            );
            return work.refuse(spec, "ports", why);
        }
        _ => return,
    };
    let mut bound = Vec::new();
    for port in ports.iter_mut().filter(|it| it.host_ip.is_empty()) {
        if !service.ports.iter().any(|it| opens_on_purpose(it, port)) {
            (port.host_ip, port.publish_mode) = (address.clone(), "host".into());
            bound.push(port.target_port);
        }
    }
    ports.dedup();
    bound.dedup();
    for port in bound {
        let why = format!(
            "port {port} is published at {address}, the address of the network {key}, and only on the nodes that run a task"
        );
        work.warn(spec, "ports", why);
    }
}

fn why_unpublished(key: &str, network: &Network) -> Option<String> {
    let is_routed = (network.driver_opts.get(GATEWAY_MODE)).is_some_and(|it| it == "routed");
    match network.internal {
        true => Some("all its networks are internal".into()),
        false => is_routed.then(|| format!("the network {key} is routed")),
    }
}

/// Whether the file has `port` with an address such as `0.0.0.0`, which the spec does not show.
fn opens_on_purpose(written: &Port, port: &PortConfig) -> bool {
    let number = if written.published.is_empty() {
        "0"
    } else {
        &written.published
    };
    let has_number =
        |mut all: std::ops::RangeInclusive<u16>| all.any(|it| u32::from(it) == port.published_port);
    written
        .host_ip
        .parse::<IpAddr>()
        .is_ok_and(|it| it.is_unspecified())
        && (u32::from(written.target), &written.protocol) == (port.target_port, &port.protocol)
        && port_range(number).is_ok_and(has_number)
}
