//! Converts cluster networks and published ports in both directions.

use super::{invalid, labels, timestamp, unless};
use crate::ApiError;
use api_types::Version;
use api_types::network as json;
use api_types::service::PortConfig;
use model::network::{Attachment, Port, Protocol, PublishMode, SubnetSpec};
use model::{Driver, Network, NetworkSpec};
use std::net::IpAddr;
use std::str::FromStr;

/// Converts a request to create a cluster network.
pub(crate) fn network_spec(asked: json::CreateRequest) -> Result<NetworkSpec, ApiError> {
    unless(asked.config_only, "--config-only (ConfigOnly)")?;
    unless(
        asked.config_from.is_some_and(|c| !c.network.is_empty()),
        "--config-from (ConfigFrom)",
    )?;
    if asked.enable_ipv4 == Some(false) {
        return Err(invalid("IPv4 cannot be disabled in a Swarm scoped network"));
    }
    let ipam = asked.ipam.unwrap_or_default();
    unless(
        !matches!(ipam.driver.as_str(), "" | "default"),
        "--ipam-driver (IPAM.Driver)",
    )?;
    let subnets = ipam.config.unwrap_or_default().into_iter();
    Ok(NetworkSpec {
        name: asked.name,
        labels: labels(asked.labels),
        driver: Driver {
            name: asked.driver,
            options: labels(asked.options),
        },
        ipv6: asked.enable_ipv6.unwrap_or_default(),
        internal: asked.internal,
        attachable: asked.attachable,
        ingress: asked.ingress,
        subnets: subnets.map(subnet).collect::<Result<_, _>>()?,
    })
}

fn subnet(asked: json::IpamConfig) -> Result<SubnetSpec, ApiError> {
    unless(
        !asked.aux_address.is_empty(),
        "--aux-address (AuxiliaryAddresses) on an overlay network",
    )?;
    let range = (!asked.ip_range.is_empty()).then_some(asked.ip_range);
    let gateway = (!asked.gateway.is_empty()).then_some(asked.gateway);
    Ok(SubnetSpec {
        net: parse("subnet", &asked.subnet, "invalid CIDR block notation")?,
        range: range
            .map(|range| parse("ip-range", &range, "invalid CIDR block notation"))
            .transpose()?,
        gateway: gateway
            .map(|gateway| parse("gateway", &gateway, "invalid address"))
            .transpose()?,
    })
}

pub(super) fn parse<T: FromStr>(what: &str, text: &str, why: &str) -> Result<T, ApiError> {
    text.trim().parse().map_err(|_| {
        invalid(format!(
            "invalid network config:\ninvalid {what} {text}: {why}"
        ))
    })
}

/// A network as the engine's API shows it.
pub(crate) fn network(network: &Network) -> json::Network {
    let spec = &network.spec;
    let config = network.subnets.iter().map(|subnet| json::IpamConfig {
        subnet: subnet.net.to_string(),
        ip_range: match subnet.range == subnet.net {
            true => String::new(),
            false => subnet.range.to_string(),
        },
        gateway: subnet.gateway.to_string(),
        ..Default::default()
    });
    let mut options = spec.driver.options.clone();
    let number = "com.docker.network.driver.overlay.vxlanid_list";
    options.insert(number.to_owned(), network.vni.to_string());
    json::Network {
        name: spec.name.clone(),
        id: network.id.to_string(),
        created: timestamp(network.meta.created_at),
        scope: "swarm".into(),
        driver: spec.driver.name.clone(),
        enable_ipv4: true,
        enable_ipv6: spec.ipv6,
        ipam: json::Ipam {
            driver: "default".into(),
            options: None,
            config: Some(config.collect()),
        },
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: spec.ingress,
        options,
        labels: spec.labels.clone(),
        ..Default::default()
    }
}

/// A network as tasks on it show it.
pub(crate) fn swarm_network(network: &Network) -> json::SwarmNetwork {
    let driver = |name: &str| api_types::Driver {
        name: name.to_owned(),
        ..Default::default()
    };
    let ipam = |configs| json::SwarmIpamOptions {
        driver: driver("default"),
        configs,
    };
    let given = network.subnets.iter().map(|subnet| json::SwarmIpamConfig {
        subnet: subnet.net.to_string(),
        gateway: subnet.gateway.to_string(),
        ..Default::default()
    });
    let spec = &network.spec;
    json::SwarmNetwork {
        id: network.id.to_string(),
        version: Version {
            index: network.meta.changed,
        },
        created_at: timestamp(network.meta.created_at),
        updated_at: timestamp(network.meta.updated_at),
        spec: json::SwarmNetworkSpec {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            driver_configuration: Some(driver(&spec.driver.name)),
            ipv6_enabled: spec.ipv6,
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: spec.ingress,
            scope: "swarm".into(),
            ..Default::default()
        },
        driver_state: driver(&spec.driver.name),
        ipam_options: Some(ipam(given.collect())),
    }
}

/// A task's network attachment. Only the network's ID is known here.
pub(super) fn attachment(attachment: &Attachment) -> json::NetworkAttachment {
    json::NetworkAttachment {
        network: json::SwarmNetwork {
            id: attachment.network.to_string(),
            ..Default::default()
        },
        addresses: attachment
            .addresses
            .iter()
            .map(ToString::to_string)
            .collect(),
    }
}

/// Converts a port. Docker treats unknown values as the default; Starling reports them as errors.
pub(super) fn port(asked: PortConfig) -> Result<Port, ApiError> {
    let number = |number: u32| {
        u16::try_from(number)
            .map_err(|_| invalid(format!("invalid port {number}: it is above 65535")))
    };
    Ok(Port {
        name: asked.name,
        protocol: match asked.protocol.to_ascii_lowercase().as_str() {
            "" | "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            "sctp" => Protocol::Sctp,
            other => {
                return Err(invalid(format!(
                    "invalid protocol {other:?}: use tcp, udp or sctp"
                )));
            }
        },
        target: number(asked.target_port)?,
        published: number(asked.published_port)?,
        mode: match asked.publish_mode.as_str() {
            "" | "ingress" => PublishMode::Ingress,
            "host" => PublishMode::Host,
            other => {
                return Err(invalid(format!(
                    "invalid publish mode {other:?}: use ingress or host"
                )));
            }
        },
        address: match asked.host_ip.as_str() {
            "" => None,
            text => {
                let address: IpAddr = text.parse().map_err(|_| {
                    invalid(format!(
                        "invalid HostIP {text:?}: it is not a valid IP address"
                    ))
                })?;
                unless(address.is_ipv6(), "HostIP of IPv6")
                    .map_err(|it| it.about(model::reason::Field::HostIp))?;
                Some(address).filter(|address| !address.is_unspecified())
            }
        },
    })
}

pub(super) fn port_out(port: &Port) -> PortConfig {
    PortConfig {
        name: port.name.clone(),
        protocol: port.protocol.name().into(),
        target_port: port.target.into(),
        host_ip: port.address.map(|a| a.to_string()).unwrap_or_default(),
        published_port: port.published.into(),
        publish_mode: match port.mode {
            PublishMode::Ingress => "ingress",
            PublishMode::Host => "host",
        }
        .into(),
    }
}
