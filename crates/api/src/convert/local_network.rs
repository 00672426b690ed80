//! Converts local networks and their container endpoints in both directions.

use super::network::parse;
use super::unless;
use crate::ApiError;
use api_types::{Timestamp, network as json};
use engine::networks::{Driver, Endpoint, EndpointConfig, Network, NetworkError, Pool};
use http::StatusCode;
use std::net::IpAddr;

impl From<NetworkError> for ApiError {
    fn from(error: NetworkError) -> ApiError {
        ApiError::new(status(&error), error.to_string())
    }
}

pub(crate) fn status(error: &NetworkError) -> StatusCode {
    match error {
        NetworkError::Invalid(_) => StatusCode::BAD_REQUEST,
        NetworkError::NotFound(_) => StatusCode::NOT_FOUND,
        NetworkError::Forbidden(_) => StatusCode::FORBIDDEN,
        NetworkError::Conflict(_) => StatusCode::CONFLICT,
        NetworkError::NotBuilt(_) => StatusCode::NOT_IMPLEMENTED,
        NetworkError::Failed(_) => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Converts a request to create a local network.
pub(crate) fn read(asked: json::CreateRequest) -> Result<Network, ApiError> {
    let forbidden = |text: String| Err(ApiError::new(StatusCode::FORBIDDEN, text));
    unless(asked.config_only, "--config-only (ConfigOnly)")?;
    unless(
        asked.config_from.is_some_and(|c| !c.network.is_empty()),
        "--config-from (ConfigFrom)",
    )?;
    let driver = match asked.driver.as_str() {
        "" | "bridge" => Driver::Bridge,
        "macvlan" => Driver::Macvlan,
        "ipvlan" => Driver::Ipvlan,
        only @ ("host" | "null") => {
            return forbidden(format!("only one instance of {only:?} network is allowed"));
        }
        other => {
            return Err(ApiError::not_found(format!(
                "plugin {other:?} not found: the drivers are bridge, macvlan, ipvlan and overlay"
            )));
        }
    };
    match asked.scope.as_str() {
        "" | "local" => {}
        "swarm" | "global" => {
            return Err(ApiError::not_built(&format!(
                "the scope swarm with the driver {}",
                driver.name()
            )));
        }
        other => {
            return Err(ApiError::bad_request(format!(
                "invalid scope {other:?}: use local or swarm"
            )));
        }
    }
    if asked.ingress {
        return forbidden("Ingress network can only be global scope network".into());
    }
    let ipam = asked.ipam.unwrap_or_default();
    unless(
        !matches!(ipam.driver.as_str(), "" | "default"),
        "--ipam-driver (IPAM.Driver)",
    )?;
    let pools = ipam
        .config
        .into_iter()
        .flatten()
        .filter(|pool| *pool != json::IpamConfig::default());
    let option = |name: &str| {
        asked
            .options
            .get(name)
            .map(|value| matches!(value.as_str(), "true" | "1"))
    };
    Ok(Network {
        driver,
        ipv4: asked
            .enable_ipv4
            .or(option("com.docker.network.enable_ipv4"))
            .unwrap_or(true),
        ipv6: asked
            .enable_ipv6
            .or(option("com.docker.network.enable_ipv6"))
            .unwrap_or(false),
        pools: pools.map(pool).collect::<Result<_, _>>()?,
        ipam_options: ipam.options,
        name: asked.name,
        internal: asked.internal,
        attachable: asked.attachable,
        options: asked.options,
        labels: asked.labels,
        ..Network::default()
    })
}

fn pool(asked: json::IpamConfig) -> Result<Pool, ApiError> {
    let block = |what, text: &str| parse(what, text, "invalid CIDR block notation");
    let address = |what, text: &str| parse(what, text, "invalid address");
    let reserved = asked
        .aux_address
        .iter()
        .map(|(name, text)| Ok((name.clone(), address("auxiliary address", text)?)));
    Ok(Pool {
        subnet: block("subnet", &asked.subnet)?,
        range: (!asked.ip_range.is_empty())
            .then(|| block("ip-range", &asked.ip_range))
            .transpose()?,
        gateway: (!asked.gateway.is_empty())
            .then(|| address("gateway", &asked.gateway))
            .transpose()?,
        reserved: reserved.collect::<Result<_, ApiError>>()?,
        requested: true,
        lacks_gateway: false,
    })
}

/// Converts a network to JSON, without its containers.
pub(crate) fn show(network: &Network) -> json::Network {
    let pools = network
        .pools
        .iter()
        .chain(&network.unused_pools)
        .map(|pool| json::IpamConfig {
            subnet: pool.subnet.to_string(),
            ip_range: text(pool.range),
            // Tools such as Terraform compare a subnet with the one that they requested.
            gateway: match pool.requested || pool.lacks_gateway {
                true => text(pool.gateway),
                false => pool.gateway().to_string(),
            },
            aux_address: pool
                .reserved
                .iter()
                .map(|(name, address)| (name.clone(), address.to_string()))
                .collect(),
        });
    json::Network {
        name: network.name.clone(),
        id: network.id.clone(),
        created: Timestamp::from_unix_nanos(network.created_at),
        scope: "local".into(),
        driver: network.driver.name().into(),
        enable_ipv4: network.ipv4,
        enable_ipv6: network.ipv6,
        ipam: json::Ipam {
            driver: "default".into(),
            options: network.ipam_options.clone(),
            config: list(pools),
        },
        internal: network.internal,
        attachable: network.attachable,
        options: network.options.clone(),
        labels: network.labels.clone(),
        ..Default::default()
    }
}

/// Parses `NAME`, `NAME:ALIAS`, or `/NAME:/OWNER/ALIAS` as `inspect` shows it.
pub(crate) fn read_links(links: Option<&Vec<String>>) -> Result<Vec<(String, String)>, ApiError> {
    let read = |link: &String| {
        let (name, alias) = link.split_once(':').unwrap_or((link, link));
        let (name, alias) = (
            name.trim_start_matches('/'),
            alias.rsplit('/').next().unwrap_or(alias),
        );
        let is_name = |text: &str| {
            !text.is_empty()
                && text
                    .chars()
                    .all(|c| c.is_ascii_graphic() && !":=".contains(c))
        };
        match is_name(name) && is_name(alias) {
            true => Ok((name.to_owned(), alias.to_owned())),
            false => Err(ApiError::bad_request(format!(
                "bad format for links: {link}"
            ))),
        }
    };
    links.into_iter().flatten().map(read).collect()
}

/// Converts the requested settings of a container's endpoint on a network.
pub(crate) fn read_endpoint(
    network: &str,
    asked: &json::EndpointSettings,
) -> Result<EndpointConfig, ApiError> {
    let address = |what: &str, text: &str, fits: fn(&IpAddr) -> bool| {
        let invalid = || {
            ApiError::bad_request(format!(
                "invalid endpoint settings:\ninvalid {what} address: {text}"
            ))
        };
        text.parse().ok().filter(fits).ok_or_else(invalid)
    };
    let ipam = asked.ipam_config.clone().unwrap_or_default();
    let v4 = (!ipam.ipv4_address.is_empty())
        .then(|| address("IPv4", &ipam.ipv4_address, IpAddr::is_ipv4));
    let v6 = (!ipam.ipv6_address.is_empty())
        .then(|| address("IPv6", &ipam.ipv6_address, IpAddr::is_ipv6));
    let link_local = ipam
        .link_local_ips
        .iter()
        .map(|text| address("link-local IP", text, |_| true));
    Ok(EndpointConfig {
        network: network.into(),
        aliases: asked.aliases.clone().unwrap_or_default(),
        links: read_links(asked.links.as_ref())?,
        addresses: v4.into_iter().chain(v6).collect::<Result<_, _>>()?,
        link_local: link_local.collect::<Result<_, _>>()?,
        mac: if is_given_mac(asked) {
            String::new()
        } else {
            asked.mac_address.clone()
        },
        options: asked.driver_opts.clone().unwrap_or_default(),
        priority: asked.gw_priority,
    })
}

/// Whether the MAC address was copied from `inspect`. It is then derived from the IP address and must not be pinned.
fn is_given_mac(asked: &json::EndpointSettings) -> bool {
    let addresses = [&asked.ip_address, &asked.global_ipv6_address];
    let addresses: Vec<IpAddr> = addresses
        .iter()
        .filter_map(|text| text.parse().ok())
        .collect();
    model::network::endpoint_mac_text(&addresses) == asked.mac_address
}

/// Shows an endpoint's requested settings and, for a running container, its assigned ones.
pub(crate) fn show_endpoint(
    config: &EndpointConfig,
    given: Option<&Endpoint>,
) -> json::EndpointSettings {
    let fixed = |v4: bool| {
        text(
            config
                .addresses
                .iter()
                .find(|address| address.is_ipv4() == v4),
        )
    };
    let ipam = json::EndpointIpamConfig {
        ipv4_address: fixed(true),
        ipv6_address: fixed(false),
        link_local_ips: config.link_local.iter().map(ToString::to_string).collect(),
    };
    let address = |v4| given.and_then(|given| given.address(v4));
    let gateway = |v4| {
        text(
            given
                .and_then(|given| given.gateway(v4))
                .filter(|by| !by.is_unspecified()),
        )
    };
    json::EndpointSettings {
        ipam_config: (ipam != json::EndpointIpamConfig::default()).then_some(ipam),
        links: list(
            config
                .links
                .iter()
                .map(|(name, alias)| format!("{name}:{alias}")),
        ),
        aliases: list(config.aliases.iter().cloned()),
        mac_address: given.map_or(&config.mac, |given| &given.mac).clone(),
        driver_opts: (!config.options.is_empty()).then(|| config.options.clone()),
        gw_priority: config.priority,
        network_id: text(given.map(|given| &given.network_id)),
        endpoint_id: text(given.map(|given| &given.id)),
        gateway: gateway(true),
        ip_address: text(address(true).map(|address| address.addr())),
        ip_prefix_len: address(true).map_or(0, |address| address.prefix_len().into()),
        ipv6_gateway: gateway(false),
        global_ipv6_address: text(address(false).map(|address| address.addr())),
        global_ipv6_prefix_len: address(false).map_or(0, |address| address.prefix_len().into()),
        dns_names: None,
    }
}

/// A container as its network shows it.
pub(crate) fn show_member(name: &str, endpoint: &Endpoint) -> json::EndpointResource {
    json::EndpointResource {
        name: name.into(),
        endpoint_id: endpoint.id.clone(),
        mac_address: endpoint.mac.clone(),
        ipv4_address: text(endpoint.address(true)),
        ipv6_address: text(endpoint.address(false)),
    }
}

/// The value as text, or an empty string for `None`.
pub(crate) fn text(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Collects the items; an empty list becomes `null`.
pub(crate) fn list<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(items.collect::<Vec<T>>()).filter(|items| !items.is_empty())
}
