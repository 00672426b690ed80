//! The networks and volumes of a project. They are compared by their settings, whichever tool created them.

use api_types::network::{self as api, CreateRequest, IpamConfig};
use api_types::volume::VolumeCreateRequest;

use super::{Found, UpPlan, given, labels, list};
use crate::stack::NAMESPACE;
use crate::{Error, Ipam, Network, Pool, Project, Remarks, Texts, Volume};

/// A network to create.
#[derive(Clone, Debug)]
pub struct NetworkStep {
    /// The request that creates it.
    pub request: CreateRequest,
    /// The keys in which the existing network differs; empty if there is none.
    pub changes: Vec<&'static str>,
}

fn network_request(project: &Project, key: &str, network: &Network) -> CreateRequest {
    let Network {
        name,
        driver,
        driver_opts,
        ipam,
        external: _,
        internal,
        attachable,
        labels,
        enable_ipv4,
        enable_ipv6,
    } = network.clone();
    let pool = |Pool {
                    subnet,
                    gateway,
                    ip_range,
                    aux_addresses,
                }| IpamConfig {
        subnet,
        gateway,
        ip_range,
        aux_address: aux_addresses,
    };
    CreateRequest {
        // Standalone containers can join an overlay only if it is attachable.
        attachable: attachable || driver == "overlay",
        ipam: given(ipam).map(
            |Ipam {
                 driver,
                 config,
                 options,
             }| api::Ipam {
                driver,
                options: given(options),
                config: list(config.into_iter().map(pool)),
            },
        ),
        options: driver_opts,
        labels: labels::with(project, &labels, &[(labels::NETWORK, key)]),
        name,
        driver,
        internal,
        enable_ipv4,
        enable_ipv6,
        ..CreateRequest::default()
    }
}

fn volume_request(project: &Project, key: &str, volume: &Volume) -> VolumeCreateRequest {
    let Volume {
        name,
        driver,
        driver_opts,
        external: _,
        labels,
    } = volume.clone();
    VolumeCreateRequest {
        labels: labels::with(
            project,
            &labels,
            &[
                (labels::VOLUME, key),
                (labels::DIRECTORY, &project.directory),
            ],
        ),
        name,
        driver,
        driver_opts,
    }
}

pub(super) fn plan_networks(
    project: &Project,
    found: &Found,
    plan: &mut UpPlan,
) -> Result<(), Error> {
    for (key, network) in &project.networks {
        let name = &network.name;
        let changes = match found.networks.get(name) {
            // A worker does not see an overlay until a container is on it.
            None if network.external && !found.is_worker => return Err(missing("network", name)),
            Some(there) if !network.external && there.labels.contains_key(NAMESPACE) => {
                return Err(Error::new(format!(
                    "network {name} belongs to the stack {}: choose another project name with -p, or run a command in \
                     the stack with 'starling service exec'",
                    there.labels[NAMESPACE]
                )));
            }
            Some(there) if there.driver == "overlay" && !there.attachable => {
                return Err(Error::new(format!(
                    "network {name} is only for the cluster's services: use another, or make it attachable"
                )));
            }
            _ if network.external => continue,
            _ if plan.networks.iter().any(|step| step.request.name == *name) => continue,
            None => Vec::new(),
            Some(there) => {
                let changes = network_changes(network, there);
                if changes.is_empty() {
                    continue;
                }
                let differs = format!(
                    "network {name} differs from the file in {}",
                    changes.join(", ")
                );
                if labels::get(&there.labels, labels::PROJECT) != project.name {
                    return Err(Error::new(format!(
                        "{differs}, and does not belong to this project: remove it, or set external: true"
                    )));
                }
                let is_own = |id: &String| found.containers.iter().any(|it| it.summary.id == *id);
                if let Some((_, other)) = there.containers.iter().find(|(id, _)| !is_own(id)) {
                    return Err(Error::new(format!(
                        "{differs}, and cannot be recreated while {} is on it: disconnect that container first",
                        other.name
                    )));
                }
                changes
            }
        };
        plan.networks.push(NetworkStep {
            request: network_request(project, key, network),
            changes,
        });
    }
    Ok(())
}

fn network_changes(wanted: &Network, there: &api::Network) -> Vec<&'static str> {
    let is_there = |pool: &Pool| {
        there.ipam.config.iter().flatten().any(|has| {
            fits(&pool.subnet, &has.subnet)
                && fits(&pool.gateway, &has.gateway)
                && fits(&pool.ip_range, &has.ip_range)
                && within(&pool.aux_addresses, &has.aux_address)
        })
    };
    differing_keys([
        ("driver", fits(&wanted.driver, &there.driver)),
        ("driver_opts", within(&wanted.driver_opts, &there.options)),
        ("ipam", wanted.ipam.config.iter().all(is_there)),
        ("internal", wanted.internal == there.internal),
        (
            "enable_ipv4",
            wanted.enable_ipv4.is_none_or(|on| on == there.enable_ipv4),
        ),
        (
            "enable_ipv6",
            wanted.enable_ipv6.is_none_or(|on| on == there.enable_ipv6),
        ),
        ("labels", within(&wanted.labels, &there.labels)),
    ])
}

pub(super) fn plan_volumes(
    project: &Project,
    found: &Found,
    plan: &mut UpPlan,
) -> Result<(), Error> {
    let mut remarks = Remarks::new("volumes", &mut plan.warnings);
    for (key, volume) in &project.volumes {
        let name = &volume.name;
        match found.volumes.get(name) {
            None if volume.external => return Err(missing("volume", name)),
            None => plan.volumes.push(volume_request(project, key, volume)),
            Some(_) if volume.external => {}
            Some(there) => {
                let labels = there.labels.clone().unwrap_or_default();
                let changes = differing_keys([
                    ("driver", fits(&volume.driver, &there.driver)),
                    (
                        "driver_opts",
                        volume.driver_opts == there.options.clone().unwrap_or_default(),
                    ),
                    ("labels", within(&volume.labels, &labels)),
                ]);
                if let Some(stack) = labels.get(NAMESPACE) {
                    remarks.warn(key, format!("{name} was created by the stack {stack} and is used as it is; another host may have newer data"));
                } else if labels::get(&labels, labels::PROJECT) != project.name {
                    remarks.warn(key, format!("{name} was not created by this project and is used as it is; declare it with external: true"));
                } else if !changes.is_empty() {
                    let changes = changes.join(", ");
                    remarks.warn(key, format!("{name} differs from the file in {changes} and stays as it is, with its data; remove it to have it recreated"));
                }
            }
        }
    }
    Ok(())
}

fn missing(kind: &str, name: &str) -> Error {
    Error::new(format!(
        "{kind} {name} declared as external, but could not be found: create it with '{kind} create {name}'"
    ))
}

fn differing_keys<const N: usize>(keys: [(&'static str, bool); N]) -> Vec<&'static str> {
    keys.into_iter().filter(|it| !it.1).map(|it| it.0).collect()
}

/// An unset value matches anything, and different spellings of one address match.
fn fits(wanted: &str, has: &str) -> bool {
    let address = |text: &str| {
        let (address, length) = text.split_once('/').unwrap_or((text, ""));
        Some((
            address.parse::<core::net::IpAddr>().ok()?,
            length.to_owned(),
        ))
    };
    wanted.is_empty() || wanted == has || address(wanted).is_some_and(|it| Some(it) == address(has))
}

fn within(wanted: &Texts, has: &Texts) -> bool {
    wanted
        .iter()
        .all(|(name, value)| has.get(name) == Some(value))
}
