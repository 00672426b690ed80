//! Networks, their attachments, and published ports.

use api_types::network::{self as api, CreateRequest, NetworkAttachmentConfig};
use api_types::service::PortConfig;

use super::{given, labelled, or};
use crate::load::port_range;
use crate::{Attachment, Error, Ipam, Network, Pool, Port, Project, Remarks, Service, Warning};

/// A network that services of a stack are on.
#[derive(Clone)]
pub struct WantedNetwork {
    /// The request that creates the network.
    pub request: CreateRequest,
    /// Whether the network must already exist.
    pub is_external: bool,
}

/// Whether each node has a network of this name, which tasks may join.
pub fn is_predefined(name: &str) -> bool {
    matches!(name, "host" | "bridge")
}

impl WantedNetwork {
    /// Finds the network's ID among the daemon's networks. Returns `None` if it has to be created.
    pub fn find(
        &self,
        all: &[api::Network],
        warnings: &mut Vec<Warning>,
    ) -> Result<Option<String>, Error> {
        let (wanted, name) = (&self.request, &self.request.name);
        let found = all
            .iter()
            .filter(|it| it.name == *name)
            .max_by_key(|it| it.scope == "swarm");
        let Some(found) = found else {
            let why = format!(
                "network {name:?} is declared as external, but could not be found: create it with `network create -d overlay`"
            );
            return if self.is_external {
                Err(Error::new(why))
            } else {
                Ok(None)
            };
        };
        if found.scope != "swarm" {
            return Err(Error::new(format!(
                "network {name:?} is local to this host, and a stack needs an overlay: remove it (`compose down`, if Compose created it) or use another name"
            )));
        }
        let mut pools = wanted.ipam.iter().flat_map(|it| it.config.iter().flatten());
        let differences = [
            ("internal", wanted.internal != found.internal),
            ("attachable", wanted.attachable != found.attachable),
            (
                "enable_ipv6",
                wanted.enable_ipv6.unwrap_or(false) != found.enable_ipv6,
            ),
            (
                "driver_opts",
                wanted
                    .options
                    .iter()
                    .any(|(key, value)| found.options.get(key) != Some(value)),
            ),
            ("labels", wanted.labels != found.labels),
            (
                "ipam",
                pools.any(|pool| {
                    !found
                        .ipam
                        .config
                        .iter()
                        .flatten()
                        .any(|it| it.subnet == pool.subnet)
                }),
            ),
        ];
        let keys: Vec<&str> = differences
            .iter()
            .filter(|it| it.1)
            .map(|it| it.0)
            .collect();
        if !self.is_external && !keys.is_empty() {
            let message = format!(
                "differs from the file in {}, and stays as it is: give it a new name to get a new one",
                keys.join(", ")
            );
            warnings.push(Warning {
                about: format!("network {name}"),
                message,
            });
        }
        Ok(Some(found.id.clone()))
    }
}

pub(super) fn convert(
    project: &Project,
    warnings: &mut Vec<Warning>,
) -> Result<Vec<WantedNetwork>, Error> {
    let mut all = Vec::<WantedNetwork>::new();
    for (key, network) in &project.networks {
        let Network {
            name,
            mut driver,
            driver_opts,
            ipam,
            external,
            internal,
            attachable,
            labels,
            enable_ipv4,
            enable_ipv6,
        } = network.clone();
        let is_used = project
            .services
            .values()
            .any(|it| it.networks.contains_key(key));
        if !is_used || is_predefined(&name) || all.iter().any(|it| it.request.name == name) {
            continue;
        }
        let mut remarks = Remarks::new(format!("networks.{key}"), warnings);
        if driver == "bridge" {
            remarks.warn(
                "driver",
                "a bridge does not reach other nodes, so the network is an overlay",
            );
            driver.clear();
        }
        let driver = or(&driver, "overlay");
        remarks.refuse(
            "driver",
            &(driver != "overlay" && !external),
            "the networks of a stack are overlays",
        )?;
        remarks.ignore(
            "ipam.options",
            &ipam.options,
            "the cluster's addresses have no options",
        );
        let pool = |Pool {
                        subnet,
                        gateway,
                        ip_range,
                        aux_addresses,
                    }| api::IpamConfig {
            subnet,
            ip_range,
            gateway,
            aux_address: aux_addresses,
        };
        let ipam = given(ipam).map(
            |Ipam {
                 driver,
                 config,
                 options: _,
             }| api::Ipam {
                driver,
                options: None,
                config: Some(config.into_iter().map(pool).collect()),
            },
        );
        let (labels, options) = (labelled(project, labels), driver_opts);
        let request = CreateRequest {
            name,
            driver,
            enable_ipv4,
            enable_ipv6,
            ipam,
            internal,
            attachable,
            options,
            labels,
            ..CreateRequest::default()
        };
        all.push(WantedNetwork {
            request,
            is_external: external,
        });
    }
    Ok(all)
}

pub(super) fn attachments(
    project: &Project,
    name: &str,
    service: &Service,
    implied: &[String],
    remarks: &mut Remarks,
) -> Vec<NetworkAttachmentConfig> {
    let on = |target: &str, aliases| NetworkAttachmentConfig {
        target: target.to_owned(),
        aliases,
        ..Default::default()
    };
    let mut all = match service.network_mode.as_str() {
        mode if is_predefined(mode) => vec![on(mode, Vec::new())],
        // The loader has dropped other modes, with a warning.
        _ => Vec::new(),
    };
    for (key, attachment) in &service.networks {
        let Attachment {
            mut aliases,
            driver_opts,
            gw_priority,
            interface_name,
            ipv4_address,
            ipv6_address,
            link_local_ips,
            mac_address,
            priority,
        } = attachment.clone();
        macro_rules! ignore {
            ($why:literal: $($field:ident)*) => {
                $(remarks.ignore(&format!("networks.{key}.{}", stringify!($field)), &$field, $why);)*
            };
        }
        ignore!("the cluster gives tasks their addresses": ipv4_address ipv6_address link_local_ips mac_address);
        ignore!("the services of a swarm have no such setting": driver_opts gw_priority interface_name priority);
        let target = project.networks.get(key).map_or(key, |it| &it.name);
        if is_predefined(target) {
            ignore!("this network has no name resolution": aliases);
            aliases.clear();
        } else {
            aliases.push(name.to_owned());
            if super::names::is_private(project, key) {
                aliases.extend_from_slice(implied);
            }
        }
        all.push(on(target, aliases));
    }
    all.sort_by(|a, b| a.target.cmp(&b.target));
    all
}

pub(super) fn ports(ports: Vec<Port>, remarks: &mut Remarks) -> Result<Vec<PortConfig>, Error> {
    let mut all = Vec::new();
    // `app_protocol` is only documentation.
    for Port {
        name,
        mut mode,
        mut host_ip,
        target,
        published,
        protocol,
        app_protocol: _,
    } in ports
    {
        if matches!(host_ip.as_str(), "0.0.0.0" | "::") {
            host_ip.clear();
        }
        // Docker's stacks drop the address, which exposes a port that was meant for one host.
        if !host_ip.is_empty() && mode != "host" {
            remarks.warn("ports", format!("port {target} is published at {host_ip} with `mode: host`, only on the nodes that run a task"));
            mode = "host".to_owned();
        }
        let port = PortConfig {
            name,
            protocol,
            target_port: target.into(),
            published_port: 0,
            publish_mode: mode,
            host_ip,
        };
        let numbers =
            port_range(&or(&published, "0")).map_err(|why| remarks.error("ports", why))?;
        all.extend(numbers.map(|number| PortConfig {
            published_port: number.into(),
            ..port.clone()
        }));
    }
    all.sort_by_key(port_order);
    all.dedup();
    Ok(all)
}

pub(super) fn port_order(port: &PortConfig) -> (u32, u32, String) {
    (port.published_port, port.target_port, port.protocol.clone())
}
