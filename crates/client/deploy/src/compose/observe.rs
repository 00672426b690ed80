//! Collects a project's current state from the daemon, as input for the plan.

use super::context::{ProjectContext, ignore_not_found};
use api_types::network::Network;
use api_types::system::Info;
use client::{Error, Result};
use commands::container::{inspect_container, path};
use compose::containers::{Existing, File, Found, Template, Templates};
use console::session::object;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

impl ProjectContext {
    /// Collects everything except the images.
    pub(super) async fn observe(&self, templates: &Templates) -> Result<Found> {
        let containers = async {
            let each = self
                .containers()
                .await?
                .into_iter()
                .map(|container| async move {
                    match templates
                        .get(container.service())
                        .filter(|_| container.is_replica())
                    {
                        Some(template) => {
                            ignore_not_found(self.limited(self.details(container, template)).await)
                        }
                        None => Ok(Some(container)),
                    }
                });
            self.all(each).await
        };
        let wanted = &self.project.networks;
        let (containers, mut networks, volumes) = tokio::try_join!(
            containers,
            self.look_up::<Network>(wanted.values().map(|it| it.name.clone()), |name| object(
                "/networks",
                name,
                ""
            )),
            self.look_up(
                self.project.volumes.values().map(|it| it.name.clone()),
                |name| object("/volumes", name, "")
            ),
        )?;
        // A name such as `db` may match the ID prefix of another network.
        networks.retain(|name, found| found.name == *name || found.id == *name);
        let mut found = Found {
            containers: containers.into_iter().flatten().collect(),
            networks,
            volumes,
            ..Found::default()
        };
        if wanted
            .values()
            .any(|it| it.external && !found.networks.contains_key(&it.name))
        {
            let swarm = self.client.get::<Info>("/info", &[]).await?.swarm;
            found.is_worker = swarm.local_node_state == "active" && !swarm.control_available;
        }
        Ok(found)
    }

    /// Returns the named objects that exist.
    pub(super) async fn look_up<T: DeserializeOwned>(
        &self,
        names: impl IntoIterator<Item = String>,
        path_of: fn(&str) -> Result<String>,
    ) -> Result<BTreeMap<String, T>> {
        let each = BTreeSet::from_iter(names)
            .into_iter()
            .map(|name| async move {
                let found = self.limited(self.client.get(&path_of(&name)?, &[])).await;
                Ok(ignore_not_found(found)?.map(|found: T| (name, found)))
            });
        Ok(self.all(each).await?.into_iter().flatten().collect())
    }

    async fn details(&self, mut container: Existing, template: &Template) -> Result<Existing> {
        let found = inspect_container(&self.client, &container.summary.id).await?;
        container.config = found.config.unwrap_or_default();
        container.log_options = found.host_config.unwrap_or_default().log_config.config;
        let state = found.state.unwrap_or_default();
        container.created_at = found.created.parse().unwrap_or_default();
        container.started_at = state.started_at.parse().unwrap_or_default();
        container.exit_code = state.exit_code;
        // Compare the files by content, so that nothing derived from a secret has to be stored.
        for file in &template.files {
            match self
                .client
                .get_bytes(&path(&found.id, "/archive")?, &[("path", &file.target)])
                .await
            {
                Ok(tar) if holds(&tar, file) == Some(true) => {}
                Ok(_) | Err(Error::Api { status: 404, .. }) => {
                    container.other_files.push(file.key.clone())
                }
                Err(err) => return Err(err),
            }
        }
        Ok(container)
    }
}

fn holds(tar: &[u8], file: &File) -> Option<bool> {
    let (mut tar, mut content) = (tar::Archive::new(tar), Vec::new());
    let entry = tar.entries().ok()?.next()?.ok()?;
    entry
        .take(file.content.len() as u64 + 1)
        .read_to_end(&mut content)
        .ok()?;
    Some(content == file.content)
}
