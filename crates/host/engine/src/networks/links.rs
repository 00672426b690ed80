//! Container links. On the default bridge they are `/etc/hosts` lines and environment variables. On other networks they
//! are DNS aliases visible to only one container.

use super::{NetworkError, invalid};
use crate::config::{ContainerConfig, NetworkMode};
use crate::engine::Engine;
use crate::files;
use crate::record::ContainerRecord;
use model::task::BRIDGE_NETWORK;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The `hosts` lines and variables that a container gets for its links.
#[derive(Default)]
pub(super) struct Linked {
    pub(super) hosts: Vec<String>,
    pub(super) env: Vec<String>,
}

impl Engine {
    /// The additional names of linked containers, as `/CONTAINER/ALIAS`, by their own names.
    pub fn link_names(&self) -> BTreeMap<String, Vec<String>> {
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for record in self.0.all().iter().map(|container| container.record()) {
            for (target, alias) in &record.config.networking.links {
                let name = format!("/{}/{alias}", record.config.name);
                names.entry(target.clone()).or_default().push(name);
            }
        }
        names
    }

    pub(super) fn prepare_links(&self, config: &mut ContainerConfig) -> Result<(), NetworkError> {
        let networking = &mut config.networking;
        for endpoint in networking
            .endpoints
            .iter_mut()
            .filter(|e| e.network == BRIDGE_NETWORK)
        {
            move_links(&mut endpoint.links, &mut networking.links);
        }
        if networking.links.is_empty() {
            return Ok(());
        }
        let is_on_bridge = networking
            .endpoints
            .iter()
            .any(|e| e.network == BRIDGE_NETWORK);
        let (NetworkMode::Connected(_), Some(first)) =
            (&config.network, networking.endpoints.first_mut())
        else {
            return invalid(
                "conflicting options: the network modes host, none and container can't be used with links",
            );
        };
        if !is_on_bridge {
            move_links(&mut networking.links, &mut first.links);
            return Ok(());
        }
        if !self.networks().find(BRIDGE_NETWORK)?.has_icc() {
            return Err(NetworkError::NotBuilt(
                "a link on a default bridge with icc=false".into(),
            ));
        }
        for (target, _) in &mut networking.links {
            match self.0.find(target) {
                Ok(found) => target.clone_from(&found.record().config.name),
                Err(error) => {
                    return invalid(format!("could not get container for {target}: {error}"));
                }
            }
        }
        Ok(())
    }

    pub(super) fn linked(&self, record: &ContainerRecord) -> Result<Linked, NetworkError> {
        let mut linked = Linked::default();
        for (name, alias) in &record.config.networking.links {
            // A link to a removed container is ignored.
            let Ok(target) = self.0.find(name).map(|target| target.record()) else {
                continue;
            };
            let path = format!("/{}/{alias}", record.config.name);
            let Some(address) = self.address_on_bridge(&target.id) else {
                return invalid(format!(
                    "Cannot link to a non running container, or one that is not on the default network: /{name} AS {path}"
                ));
            };
            linked
                .hosts
                .push(format!("{address}\t{}", names(alias, &target)));
            linked.env.extend(variables(alias, &path, address, &target));
        }
        Ok(linked)
    }

    fn address_on_bridge(&self, container: &str) -> Option<IpAddr> {
        Some(
            self.networks()
                .place(container)?
                .on(BRIDGE_NETWORK)?
                .address(true)?
                .addr(),
        )
    }

    /// Updates a container's address in the `hosts` files of the containers that link to it.
    pub(super) fn renew_links_to(&self, target: &ContainerRecord) {
        let Some(address) = self.address_on_bridge(&target.id) else {
            return;
        };
        for record in self.0.all().iter().map(|container| container.record()) {
            let links = record.config.networking.links.iter();
            for (_, alias) in links.filter(|(name, _)| *name == target.config.name) {
                let (dir, names) = (
                    self.0.paths.container(&record.id),
                    format!("\t{}", names(alias, target)),
                );
                if let Err(error) = files::edit_hosts(
                    &dir,
                    |line| line.ends_with(&names),
                    &[format!("{address}{names}")],
                ) {
                    tracing::warn!(container = record.id, %error, "a link keeps its old address");
                }
            }
        }
    }

    /// Updates DNS names and links after a container is renamed.
    pub(crate) async fn rename_on_networks(&self, id: &str, old: &str, new: &str) {
        self.networks().rename(id, new).await;
        for container in self.0.all() {
            if container
                .record()
                .config
                .networking
                .links
                .iter()
                .all(|(name, _)| name != old)
            {
                continue;
            }
            let changed = container.change(|record| {
                let links = record.config.networking.links.iter_mut();
                links
                    .filter(|(name, _)| name == old)
                    .for_each(|(name, _)| new.clone_into(name));
            });
            if let Err(error) = changed.await {
                tracing::warn!(container = container.id, %error, "a link keeps its old name");
            }
        }
    }
}

/// Moves links without duplicating them: clients send the same link in both fields.
fn move_links(from: &mut Vec<(String, String)>, to: &mut Vec<(String, String)>) {
    from.retain(|link| !to.contains(link));
    to.append(from);
}

fn names(alias: &str, target: &ContainerRecord) -> String {
    let (name, hostname) = (&target.config.name, &target.process.hostname);
    match name == alias {
        true => format!("{alias} {hostname}"),
        false => format!("{alias} {hostname} {name}"),
    }
}

fn variables(alias: &str, path: &str, address: IpAddr, target: &ContainerRecord) -> Vec<String> {
    let mut all = vec![format!("NAME={path}")];
    for (at, port) in target.config.networking.exposed.iter().enumerate() {
        let (number, protocol) = (port.number, port.protocol.name());
        let url = format!("{protocol}://{address}:{number}");
        if at == 0 {
            all.push(format!("PORT={url}"));
        }
        let name = format!("PORT_{number}_{}", protocol.to_uppercase());
        all.extend([
            format!("{name}={url}"),
            format!("{name}_ADDR={address}"),
            format!("{name}_PORT={number}"),
            format!("{name}_PROTO={protocol}"),
        ]);
    }
    let is_exported = |variable: &&String| {
        !["HOME=", "PATH=", "HOSTNAME="]
            .iter()
            .any(|own| variable.starts_with(own))
    };
    all.extend(
        target
            .process
            .env
            .iter()
            .filter(is_exported)
            .map(|variable| format!("ENV_{variable}")),
    );
    let prefix = alias.to_uppercase().replace('-', "_");
    all.iter()
        .map(|variable| format!("{prefix}_{variable}"))
        .collect()
}
