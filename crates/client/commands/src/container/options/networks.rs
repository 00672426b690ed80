//! A container's networks and ports.

use super::{Parsed, list, set};
use crate::parse::publish::{Published, expose, publish};
use crate::parse::{csv, lists};
use api_types::container::{CreateRequest, Nothing};
use api_types::network::{EndpointIpamConfig, EndpointSettings};
use clap::Args;

const DEFAULT: &str = "default";

#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Network")]
pub(super) struct NetworkFlags {
    /// Publish a port on the host, e.g. 8080:80 or 127.0.0.1:53:53/udp
    #[arg(short = 'p', long, value_name = "PORT", value_parser = publish)]
    publish: Vec<Published>,
    /// Publish all exposed ports to free host ports
    #[arg(short = 'P', long)]
    publish_all: bool,
    /// Expose a port in addition to those of the image
    #[arg(long, value_name = "PORT", value_parser = expose)]
    expose: Vec<Published>,
    /// Connect to a network: NETWORK, host, none or container:NAME. The long form is name=NETWORK[,KEY=VALUE...], with
    /// the keys alias, ip, ip6, mac-address, link-local-ip, driver-opt and gw-priority
    #[arg(long, value_name = "NETWORK", alias = "net", value_parser = endpoint)]
    network: Vec<(String, EndpointSettings)>,
    /// Add an alias on the first network
    #[arg(long, value_name = "NAME", alias = "net-alias")]
    network_alias: Vec<String>,
    /// IPv4 address on the first network
    #[arg(long, value_name = "ADDRESS", value_parser = lists::ip)]
    ip: Option<String>,
    /// IPv6 address on the first network
    #[arg(long, value_name = "ADDRESS", value_parser = lists::ip)]
    ip6: Option<String>,
    /// Link-local addresses on the first network
    #[arg(long, value_name = "ADDRESS", value_parser = lists::ip)]
    link_local_ip: Vec<String>,
    /// MAC address on the first network
    #[arg(long, value_name = "ADDRESS")]
    mac_address: Option<String>,
    /// Add a link to another container (CONTAINER or CONTAINER:ALIAS)
    #[arg(long, value_name = "CONTAINER")]
    link: Vec<String>,
    /// Add a custom host-to-IP mapping; host-gateway stands for the host's address
    #[arg(long, value_name = "NAME:ADDRESS", value_parser = extra_host)]
    add_host: Vec<String>,
    /// Container domain name
    #[arg(long, value_name = "NAME")]
    domainname: Option<String>,
}

fn extra_host(text: &str) -> Parsed<String> {
    let line = lists::host(text)?;
    Ok(line.rsplit(' ').collect::<Vec<_>>().join(":"))
}

fn addresses(endpoint: &mut EndpointSettings) -> &mut EndpointIpamConfig {
    endpoint.ipam_config.get_or_insert_default()
}

fn endpoint(text: &str) -> Parsed<(String, EndpointSettings)> {
    let (mut name, mut endpoint) = (String::new(), EndpointSettings::default());
    for field in csv(text)? {
        let alone = (field == text).then_some(("name", text));
        let (key, value) = field
            .split_once('=')
            .or(alone)
            .ok_or_else(|| format!("invalid field {field}: expected key=value"))?;
        let value = value.trim().to_owned();
        match key.trim().to_ascii_lowercase().as_str() {
            "name" => name = value,
            "alias" => endpoint.aliases.get_or_insert_default().push(value),
            "ip" => addresses(&mut endpoint).ipv4_address = lists::ip(&value)?,
            "ip6" => addresses(&mut endpoint).ipv6_address = lists::ip(&value)?,
            "link-local-ip" => addresses(&mut endpoint)
                .link_local_ips
                .push(lists::ip(&value)?),
            "mac-address" => endpoint.mac_address = value,
            "driver-opt" => endpoint
                .driver_opts
                .get_or_insert_default()
                .extend([lists::key_value(&value)?]),
            "gw-priority" => {
                endpoint.gw_priority = value
                    .parse()
                    .map_err(|_| format!("invalid gw-priority ({value}): must be an integer"))?
            }
            key => return Err(format!("invalid field key {key}")),
        }
    }
    if name.is_empty() {
        return Err("network name/id is not specified".to_owned());
    }
    Ok((name, endpoint))
}

fn is_user_defined(network: &str) -> bool {
    !matches!(network, DEFAULT | "bridge" | "host" | "none") && !network.starts_with("container:")
}

/// Sets a field from its own flag, and fails if `--network` has already set it.
fn once<T: Default + PartialEq>(field: &mut T, value: T, flag: &str) -> Parsed<()> {
    if *field == T::default() {
        *field = value;
    } else if value != T::default() {
        return Err(format!(
            "conflicting options: cannot specify both --{flag} and the same within --network"
        ));
    }
    Ok(())
}

impl NetworkFlags {
    pub(super) fn apply(&self, request: &mut CreateRequest) -> Parsed<()> {
        let (config, host) = (&mut request.config, &mut request.host_config);
        let exposed = self
            .publish
            .iter()
            .chain(&self.expose)
            .flat_map(|ports| &ports.0);
        config.exposed_ports = exposed
            .map(|(port, _)| (port.clone(), Nothing {}))
            .collect();
        let bindings = host.port_bindings.get_or_insert_default();
        for (port, binding) in self.publish.iter().flat_map(|ports| ports.0.clone()) {
            bindings
                .entry(port)
                .or_default()
                .get_or_insert_default()
                .push(binding);
        }
        host.publish_all_ports = self.publish_all;
        host.links = list(&self.link);
        host.extra_hosts = list(&self.add_host);
        set(&mut config.domainname, &self.domainname);

        let first = self.network.first().cloned();
        let (name, mut first) =
            first.unwrap_or_else(|| (DEFAULT.to_owned(), EndpointSettings::default()));
        self.complete(&name, &mut first)?;
        host.network_mode.clone_from(&name);
        // The network mode alone is enough.
        if self.network.len() < 2 && first == EndpointSettings::default() {
            return Ok(());
        }
        for (name, endpoint) in
            std::iter::once((name, first)).chain(self.network.iter().skip(1).cloned())
        {
            if !is_user_defined(&name) && endpoint.aliases.is_some() {
                return Err(
                    "network-scoped aliases are only supported for user-defined networks"
                        .to_owned(),
                );
            }
            if request
                .networking_config
                .endpoints_config
                .insert(name.clone(), endpoint)
                .is_some()
            {
                return Err(format!("network {name:?} is specified multiple times"));
            }
        }
        Ok(())
    }

    /// Applies the flags for the first network.
    fn complete(&self, network: &str, endpoint: &mut EndpointSettings) -> Parsed<()> {
        let text = |flag: &Option<String>| flag.clone().unwrap_or_default();
        endpoint.links = list(&self.link).filter(|_| is_user_defined(network));
        once(
            &mut endpoint.aliases,
            list(&self.network_alias),
            "network-alias",
        )?;
        once(
            &mut endpoint.mac_address,
            text(&self.mac_address),
            "mac-address",
        )?;
        let addresses = addresses(endpoint);
        once(&mut addresses.ipv4_address, text(&self.ip), "ip")?;
        once(&mut addresses.ipv6_address, text(&self.ip6), "ip6")?;
        once(
            &mut addresses.link_local_ips,
            self.link_local_ip.clone(),
            "link-local-ip",
        )?;
        endpoint
            .ipam_config
            .take_if(|addresses| *addresses == EndpointIpamConfig::default());
        Ok(())
    }
}
