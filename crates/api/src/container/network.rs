//! Converts a container's networks, ports and links in both directions.

use crate::ApiError;
use crate::convert::local_network::{list, read_endpoint, read_links, show_endpoint, text};
use api_types::container::{self as json, CreateRequest, PortBinding, PortMap};
use api_types::network::EndpointSettings;
use engine::networks::{
    Binding, ContainerPort, EndpointConfig, HostAccess, NetworkSandbox, PortConfig,
};
use engine::{ContainerConfig, ContainerRecord, ContainerView, Engine, JoinedNetwork, NetworkMode};
use model::network::endpoint_mac_text;
use model::task::{BRIDGE_NETWORK, HOST_NETWORK};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

const NO_NETWORK: &str = "none";

fn network_name(asked: &str) -> &str {
    match asked {
        "" | "default" => BRIDGE_NETWORK,
        name => name,
    }
}

pub(crate) fn read(request: &CreateRequest, config: &mut ContainerConfig) -> Result<(), ApiError> {
    let (host, networking) = (&request.host_config, &mut config.networking);
    let mode = network_name(&host.network_mode);
    for exposed in request.config.exposed_ports.keys() {
        networking.exposed.extend(read_exposed(exposed)?);
    }
    for (port, bindings) in host.port_bindings.iter().flatten() {
        let port = port.parse()?;
        // An empty list requests any host port.
        let any = bindings
            .as_ref()
            .filter(|all| all.is_empty())
            .map(|_| PortBinding::default());
        for binding in bindings.iter().flatten().chain(&any) {
            networking.ports.push(read_port(port, binding)?);
        }
    }
    networking.publish_all = host.publish_all_ports;
    networking.links = read_links(host.links.as_ref())?;
    for (network, asked) in &request.networking_config.endpoints_config {
        networking
            .endpoints
            .push(read_endpoint(network_name(network), asked)?);
    }
    config.network = match mode.strip_prefix("container:") {
        Some(other) => {
            check_shared(request, other)?;
            networking
                .endpoints
                .retain(|endpoint| endpoint.network != mode);
            NetworkMode::Container(other.into())
        }
        None if request.config.network_disabled => {
            networking.endpoints.clear();
            NetworkMode::Loopback
        }
        None => {
            read_mac(&request.config.mac_address, mode, &mut networking.endpoints);
            let is_plain = |e: &EndpointConfig| {
                *e == EndpointConfig {
                    network: mode.into(),
                    ..Default::default()
                }
            };
            match mode {
                HOST_NETWORK | NO_NETWORK if networking.endpoints.iter().all(is_plain) => {
                    networking.endpoints.clear();
                    if mode == HOST_NETWORK {
                        NetworkMode::Host
                    } else {
                        NetworkMode::Loopback
                    }
                }
                _ => NetworkMode::Connected(mode.into()),
            }
        }
    };
    Ok(())
}

/// Older clients send a single MAC address, which applies to the first network.
fn read_mac(mac: &str, mode: &str, endpoints: &mut Vec<EndpointConfig>) {
    if !mac.is_empty() {
        if endpoints.is_empty() {
            endpoints.push(EndpointConfig {
                network: mode.into(),
                ..Default::default()
            });
        }
        if let Some(first) = endpoints
            .iter_mut()
            .min_by_key(|e| e.network != mode)
            .filter(|e| e.mac.is_empty())
        {
            first.mac = mac.into();
        }
    }
}

/// Rejects settings that belong to the container whose network is shared. A generated host name, as `inspect` shows it,
/// does not conflict.
fn check_shared(request: &CreateRequest, other: &str) -> Result<(), ApiError> {
    if other.is_empty() {
        return Err(ApiError::bad_request(
            "invalid network mode: invalid container format container:<name|id>",
        ));
    }
    let (host, hostname) = (&request.host_config, &request.config.hostname);
    let has = |list: &Option<Vec<String>>| list.as_ref().is_some_and(|list| !list.is_empty());
    let is_id = hostname.len() == 12 && hostname.bytes().all(|c| c.is_ascii_hexdigit());
    let publishes = host.publish_all_ports
        || host
            .port_bindings
            .as_ref()
            .is_some_and(|all| !all.is_empty());
    let conflicts = [
        (!hostname.is_empty() && !is_id, "hostname and the"),
        (has(&host.dns), "dns and the"),
        (has(&host.extra_hosts), "custom host-to-IP mapping and the"),
        (publishes, "port publishing and the container type"),
    ];
    match conflicts.iter().find(|(is, _)| *is) {
        Some((_, what)) => Err(ApiError::bad_request(format!(
            "conflicting options: {what} network mode"
        ))),
        None => Ok(()),
    }
}

fn read_range(text: &str) -> Result<RangeInclusive<u16>, ApiError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(ApiError::bad_request(format!(
            "invalid port specification: {text:?}"
        ))),
    }
}

pub(super) fn read_exposed(text: &str) -> Result<Vec<ContainerPort>, ApiError> {
    let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    read_range(numbers)?
        .map(|number| Ok(format!("{number}/{protocol}").parse()?))
        .collect()
}

fn read_port(port: ContainerPort, asked: &PortBinding) -> Result<PortConfig, ApiError> {
    let address = match asked.host_ip.trim_matches(['[', ']']) {
        "" => None,
        text => Some(
            text.parse()
                .map_err(|_| ApiError::bad_request(format!("invalid host IP address: {text}")))?,
        ),
    };
    // Some clients repeat the protocol.
    let published = match asked.host_port.split('/').next().unwrap_or_default() {
        "" | "0" => None,
        text => Some(read_range(text)?),
    };
    Ok(PortConfig {
        port,
        address,
        published,
    })
}

fn mode(config: &ContainerConfig) -> String {
    match &config.network {
        NetworkMode::Host => HOST_NETWORK.into(),
        NetworkMode::Loopback => NO_NETWORK.into(),
        NetworkMode::Joined { .. } => "default".into(),
        NetworkMode::Connected(first) => first.clone(),
        NetworkMode::Container(other) => format!("container:{other}"),
    }
}

/// The network settings of `Config` and `HostConfig`.
pub(super) fn show_requested(config: &ContainerConfig, shown: &mut json::Container) {
    let networking = &config.networking;
    if let Some(shown) = &mut shown.config {
        shown.exposed_ports = networking
            .exposed
            .iter()
            .map(|port| (port.to_string(), json::Nothing {}))
            .collect();
        shown.mac_address = text(networking.endpoints.first().map(|first| &first.mac));
    }
    if let Some(shown) = &mut shown.host_config {
        shown.network_mode = mode(config);
        shown.port_bindings = Some(requested_ports(&networking.ports));
        shown.publish_all_ports = networking.publish_all;
        shown.links = list(
            networking
                .links
                .iter()
                .map(|(name, alias)| format!("/{name}:/{}/{alias}", config.name)),
        );
    }
}

pub(crate) fn show(engine: &Engine, view: &ContainerView, shown: &mut json::Container) {
    let record = &view.record;
    show_requested(&record.config, shown);
    let (place, task) = (engine.networks().place(&record.id), view.host_access());
    let networks = networks(engine, record, place.as_deref(), task.as_ref());
    let bridge = networks.get(BRIDGE_NETWORK).cloned().unwrap_or_default();
    let mut map = PortMap::new();
    for port in ports(&record.config, place.as_deref(), task.as_ref()) {
        let bindings = map
            .entry(format!("{}/{}", port.private_port, port.kind))
            .or_default();
        if port.public_port > 0 {
            bindings.get_or_insert_default().push(PortBinding {
                host_ip: port.ip,
                host_port: port.public_port.to_string(),
            });
        }
    }
    shown.network_settings = Some(json::NetworkSettings {
        sandbox_id: text(place.as_ref().map(|place| &place.id)),
        sandbox_key: text(place.as_ref().map(|place| place.namespace.display())),
        ports: map,
        endpoint_id: bridge.endpoint_id,
        gateway: bridge.gateway,
        ip_address: bridge.ip_address,
        ip_prefix_len: bridge.ip_prefix_len,
        ipv6_gateway: bridge.ipv6_gateway,
        global_ipv6_address: bridge.global_ipv6_address,
        global_ipv6_prefix_len: bridge.global_ipv6_prefix_len,
        mac_address: bridge.mac_address,
        networks,
        ..Default::default()
    });
}

pub(crate) fn summarize(engine: &Engine, view: &ContainerView, summary: &mut json::Summary) {
    let (place, task) = (engine.networks().place(&view.record.id), view.host_access());
    let mut networks = networks(engine, &view.record, place.as_deref(), task.as_ref());
    for shown in networks.values_mut() {
        (
            shown.links,
            shown.aliases,
            shown.driver_opts,
            shown.dns_names,
        ) = (None, None, None, None);
    }
    summary.host_config.network_mode = mode(&view.record.config);
    summary.network_settings = Some(json::SummaryNetworkSettings { networks });
    summary.ports = ports(&view.record.config, place.as_deref(), task.as_ref());
}

fn requested_ports(ports: &[PortConfig]) -> PortMap {
    let mut map = PortMap::new();
    for asked in ports {
        let host_port = text(asked.published.as_ref().map(|range| match range.len() {
            1 => range.start().to_string(),
            _ => format!("{}-{}", range.start(), range.end()),
        }));
        let bindings = map.entry(asked.port.to_string()).or_default();
        bindings.get_or_insert_default().push(PortBinding {
            host_ip: text(asked.address),
            host_port,
        });
    }
    map
}

/// Each binding, and each exposed port that has none.
fn ports(
    config: &ContainerConfig,
    place: Option<&NetworkSandbox>,
    task: Option<&HostAccess>,
) -> Vec<json::Port> {
    let bindings: Vec<Binding> = match (place, task) {
        (Some(place), _) => place.bindings.clone(),
        (None, Some(task)) => task.ports.iter().map(binding).collect(),
        (None, None) => return Vec::new(),
    };
    let exposed = config.networking.exposed.iter();
    let mut by_port = BTreeMap::from_iter(exposed.map(|port| (*port, Vec::new())));
    for binding in &bindings {
        by_port.entry(binding.port).or_default().push(binding);
    }
    let mut all = Vec::new();
    for (port, bindings) in by_port {
        let bare = json::Port {
            private_port: port.number,
            kind: port.protocol.name().into(),
            ..Default::default()
        };
        let bound = list(bindings.into_iter().map(|binding| json::Port {
            ip: binding.host.ip().to_string(),
            public_port: binding.host.port(),
            ..bare.clone()
        }));
        all.extend(bound.unwrap_or(vec![bare]));
    }
    all
}

fn binding(port: &model::network::Port) -> Binding {
    let address = port.address.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
    Binding {
        port: ContainerPort {
            number: port.target,
            protocol: port.protocol,
        },
        host: (address, port.published).into(),
    }
}

/// The container's endpoints by network name.
fn networks(
    engine: &Engine,
    record: &ContainerRecord,
    place: Option<&NetworkSandbox>,
    task: Option<&HostAccess>,
) -> BTreeMap<String, EndpointSettings> {
    let id = |name: &str| {
        text(
            engine
                .networks()
                .named(name)
                .as_ref()
                .map(|network| &network.id),
        )
    };
    let only = |name: &str| {
        [(
            name.into(),
            EndpointSettings {
                network_id: id(name),
                ..Default::default()
            },
        )]
        .into()
    };
    let endpoint = |config: &EndpointConfig| {
        let given = place.and_then(|place| place.on(&config.network));
        let mut shown = show_endpoint(config, given);
        shown.dns_names = (config.network != BRIDGE_NETWORK).then(|| record.names_on(config));
        let last = record
            .config
            .networking
            .cluster_networks
            .get(&config.network);
        let name = match (given, last) {
            (Some(given), _) => &given.network,
            (None, Some(last)) => {
                shown.network_id.clone_from(&last.id);
                &last.name
            }
            (None, None) => {
                shown.network_id = id(&config.network);
                &config.network
            }
        };
        (name.clone(), shown)
    };
    match &record.config.network {
        NetworkMode::Host if record.config.networking.left_host_network => BTreeMap::new(),
        NetworkMode::Host => only(HOST_NETWORK),
        NetworkMode::Loopback => only(NO_NETWORK),
        // Docker's name for the network that provides external connectivity.
        NetworkMode::Joined { networks, .. } if networks.is_empty() => {
            let shown = on_gateway_bridge(id(BRIDGE_NETWORK), task);
            [(BRIDGE_NETWORK.into(), shown)].into()
        }
        NetworkMode::Joined { networks, .. } => networks
            .iter()
            .map(|n| (n.name.clone(), of_task(n)))
            .collect(),
        NetworkMode::Connected(_) | NetworkMode::Container(_) => record
            .config
            .networking
            .endpoints
            .iter()
            .map(endpoint)
            .collect(),
    }
}

fn on_gateway_bridge(id: String, task: Option<&HostAccess>) -> EndpointSettings {
    let address = task.and_then(|task| task.address);
    let own = address.map(|(own, _)| (own.addr().into(), own.prefix_len()));
    let network = JoinedNetwork {
        id,
        addresses: own.into_iter().collect(),
        ..JoinedNetwork::default()
    };
    EndpointSettings {
        gateway: text(address.map(|(_, gateway)| gateway)),
        ..of_task(&network)
    }
}

fn of_task(network: &JoinedNetwork) -> EndpointSettings {
    let of_family = |v4: bool| {
        let address = network
            .addresses
            .iter()
            .find(|(address, _)| address.is_ipv4() == v4);
        address.map_or_else(Default::default, |(address, length)| {
            (address.to_string(), i64::from(*length))
        })
    };
    let ((ip_address, ip_prefix_len), (global_ipv6_address, global_ipv6_prefix_len)) =
        (of_family(true), of_family(false));
    let addresses: Vec<_> = network
        .addresses
        .iter()
        .map(|(address, _)| *address)
        .collect();
    EndpointSettings {
        network_id: network.id.clone(),
        mac_address: endpoint_mac_text(&addresses),
        ip_address,
        ip_prefix_len,
        global_ipv6_address,
        global_ipv6_prefix_len,
        ..Default::default()
    }
}
