//! A service's networks and ports.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use api_types::container::{CreateRequest, Nothing, PortBinding};
use api_types::network::{EndpointIpamConfig, EndpointSettings};

use super::{given, list};
use crate::{Attachment, Error, Port, Project, Remarks, Service};

const INTERFACE_NAME: &str = "com.docker.network.endpoint.ifname";

pub(super) fn apply(
    project: &Project,
    service: &Service,
    request: &mut CreateRequest,
    remarks: &mut Remarks<'_>,
) -> Result<(), Error> {
    let CreateRequest {
        config,
        host_config: host,
        networking_config,
    } = request;
    for entry in &service.expose {
        let (ports, protocol) = entry.split_once('/').unwrap_or((entry, "tcp"));
        let ports = range(ports).ok_or_else(|| {
            remarks.error(
                "expose",
                format!("{entry:?} is not a valid PORT[-PORT][/PROTOCOL]"),
            )
        })?;
        config
            .exposed_ports
            .extend(ports.map(|port| (format!("{port}/{protocol}"), Nothing {})));
    }
    for port in service.ports.iter().cloned() {
        // The name and the application protocol are only documentation. On one host, both modes are the same.
        let Port {
            name: _,
            mode: _,
            app_protocol: _,
            host_ip,
            target,
            published,
            protocol,
        } = port;
        let key = format!("{target}/{protocol}");
        config.exposed_ports.insert(key.clone(), Nothing {});
        let bindings = host
            .port_bindings
            .get_or_insert_default()
            .entry(key)
            .or_default();
        bindings.get_or_insert_default().push(PortBinding {
            host_ip,
            host_port: published,
        });
    }
    let first = service
        .networks
        .iter()
        .min_by_key(|(_, it)| Reverse(it.priority));
    let Some((first, _)) = first else {
        host.network_mode =
            given(service.network_mode.clone()).unwrap_or_else(|| "none".to_owned());
        config.mac_address.clone_from(&service.mac_address);
        return Ok(());
    };
    host.network_mode = name(project, first);
    for (key, attachment) in &service.networks {
        let mut endpoint = endpoint(attachment.clone());
        if key == first && endpoint.mac_address.is_empty() {
            endpoint.mac_address.clone_from(&service.mac_address);
        }
        networking_config
            .endpoints_config
            .insert(name(project, key), endpoint);
    }
    Ok(())
}

fn endpoint(attachment: Attachment) -> EndpointSettings {
    let Attachment {
        aliases,
        mut driver_opts,
        gw_priority,
        interface_name,
        ipv4_address,
        ipv6_address,
        link_local_ips,
        mac_address,
        priority: _,
    } = attachment;
    driver_opts.extend(given(interface_name).map(|name| (INTERFACE_NAME.to_owned(), name)));
    EndpointSettings {
        ipam_config: given(EndpointIpamConfig {
            ipv4_address,
            ipv6_address,
            link_local_ips,
        }),
        aliases: list(aliases),
        driver_opts: given(driver_opts),
        mac_address,
        gw_priority,
        ..EndpointSettings::default()
    }
}

/// The daemon's name for a network.
pub(super) fn name(project: &Project, key: &str) -> String {
    project
        .networks
        .get(key)
        .map_or(key, |it| &it.name)
        .to_owned()
}

fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}

/// The host port, unless the daemon may choose it.
pub(super) fn fixed(port: &Port) -> Option<u16> {
    port.published.parse().ok().and_then(given)
}
