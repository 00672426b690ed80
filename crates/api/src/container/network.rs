//! A container's networks, ports and links.

use crate::ApiError;
use api_types::container::{self as json, CreateRequest};
use api_types::network::EndpointSettings;
use engine::{ContainerConfig, ContainerView, Engine, JoinedNetwork, NetworkMode};
use model::network::endpoint_mac_text;
use std::collections::BTreeMap;

pub(crate) fn read(request: &CreateRequest, config: &mut ContainerConfig) -> Result<(), ApiError> {
    config.network = match request.host_config.network_mode.as_str() {
        "host" => NetworkMode::Host,
        "" | "default" | "none" => NetworkMode::Loopback,
        other => return Err(ApiError::not_built(&format!("--network {other}"))),
    };
    Ok(())
}

pub(crate) fn show(_: &Engine, view: &ContainerView, shown: &mut json::Container) {
    let mode = &view.record.config.network;
    shown.host_config.get_or_insert_default().network_mode = network_name(mode).into();
    shown.network_settings.get_or_insert_default().networks = networks(mode);
}

pub(crate) fn summarize(_: &Engine, view: &ContainerView, shown: &mut json::Summary) {
    let mode = &view.record.config.network;
    shown.host_config.network_mode = network_name(mode).into();
    shown.network_settings.get_or_insert_default().networks = networks(mode);
}

fn network_name(mode: &NetworkMode) -> &'static str {
    match mode {
        NetworkMode::Host => "host",
        NetworkMode::Loopback => "none",
        // Docker's word for a container that has networks with names.
        NetworkMode::Joined { .. } => "default",
    }
}

/// By the names of the networks.
fn networks(mode: &NetworkMode) -> BTreeMap<String, EndpointSettings> {
    match mode {
        NetworkMode::Joined { networks, .. } if !networks.is_empty() => {
            let networks = networks.iter();
            networks.map(|n| (n.name.clone(), endpoint(n))).collect()
        }
        // Docker's name of the way outside.
        NetworkMode::Joined { .. } => {
            BTreeMap::from([("bridge".to_owned(), EndpointSettings::default())])
        }
        _ => BTreeMap::from([(network_name(mode).to_owned(), EndpointSettings::default())]),
    }
}

fn endpoint(network: &JoinedNetwork) -> EndpointSettings {
    let of_family = |v4: bool| {
        let mut addresses = network.addresses.iter();
        let address = addresses.find(|(address, _)| address.is_ipv4() == v4);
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
