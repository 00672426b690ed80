//! A stack's secrets and configs: finds the version that matches the files, and removes superseded versions.

use client::{DRY_RUN, Error, Result};
use notation::mounts::KEPT_FILES_LABEL;
use notation::reason::Code;
use std::collections::BTreeSet;

use api_types::secret_or_config::{Secret, SecretSpec};
use api_types::service::Service;
use api_types::task::Task;
use api_types::{Filters, IdResponse};
use compose::stack::{Found, Kind, Stack, WantedSecretOrConfig};

use super::{about, filtered, history, parts};
use api_types::task::ended;
use console::session::{Session, object};

/// A version to create or relabel.
pub(super) struct Write {
    pub(super) kind: Kind,
    /// The name of the first version.
    pub(super) first: String,
    pub(super) spec: SecretSpec,
    pub(super) current: Option<Secret>,
}

/// The planned changes to secrets and configs.
#[derive(Default)]
pub(super) struct SecretsAndConfigs {
    pub(super) writes: Vec<Write>,
    /// The versions whose content differs from the files.
    superseded: Vec<(Kind, Secret)>,
}

pub(super) fn path(kind: Kind) -> String {
    format!("/{}s", kind.name())
}

async fn update(
    session: &Session,
    kind: Kind,
    current: &Secret,
    spec: &SecretSpec,
    more: &[(&str, &str)],
) -> Result<()> {
    let version = current.version.index.to_string();
    let query = [more, &[("version", &version)]].concat();
    session
        .client
        .post(
            &object(&path(kind), &current.id, "/update")?,
            &query,
            Some(spec),
        )
        .await
        .map(drop)
}

impl Write {
    /// Sends the write and returns the ID, which is empty for the dry run of a new version.
    pub(super) async fn send(&self, session: &Session, query: &[(&str, &str)]) -> Result<String> {
        let id = match &self.current {
            Some(current) => update(session, self.kind, current, &self.spec, query)
                .await
                .map(|()| current.id.clone()),
            None => {
                let made = session
                    .client
                    .post_json(&(path(self.kind) + "/create"), query, Some(&self.spec))
                    .await;
                made.map(|it: IdResponse| it.id)
            }
        };
        id.map_err(about(self.kind.name(), &self.spec.name))
    }
}

async fn has_content(
    session: &Session,
    wanted: &WantedSecretOrConfig,
    version: &Secret,
) -> Result<bool> {
    match wanted.kind {
        _ if wanted.is_external => Ok(true),
        _ if version.spec.templating != wanted.spec.templating => Ok(false),
        Kind::Config => Ok(version.spec.data == wanted.spec.data),
        Kind::Secret => match update(
            session,
            wanted.kind,
            version,
            &wanted.named(&version.spec.name),
            &[DRY_RUN],
        )
        .await
        {
            Err(Error::Api {
                code: Some(Code::Immutable),
                ..
            }) => Ok(false),
            answer => answer
                .map(|()| true)
                .map_err(about("secret", &version.spec.name)),
        },
    }
}

impl SecretsAndConfigs {
    /// Records in `found` which versions the services use.
    pub(super) async fn survey(
        session: &Session,
        stack: &Stack,
        found: &mut Found,
    ) -> Result<Self> {
        let mut secrets_and_configs = Self::default();
        for kind in Kind::ALL {
            let of_kind = || {
                stack
                    .secrets_and_configs
                    .iter()
                    .filter(|it| it.kind == kind)
            };
            let mut filters = Filters::new();
            for wanted in of_kind() {
                filters.add("name", wanted.stem());
            }
            if filters.is_empty() {
                continue;
            }
            let all: Vec<Secret> = filtered(session, &path(kind), &filters).await?;
            for wanted in of_kind() {
                let version = secrets_and_configs.choose(session, wanted, &all).await?;
                found
                    .secrets_and_configs
                    .insert((kind, wanted.spec.name.clone()), version);
            }
        }
        Ok(secrets_and_configs)
    }

    /// Returns the name and ID of the version to use.
    async fn choose(
        &mut self,
        session: &Session,
        wanted: &WantedSecretOrConfig,
        all: &[Secret],
    ) -> Result<(String, String)> {
        let (kind, first) = (wanted.kind, wanted.spec.name.clone());
        let mut current = None;
        if let Some(name) = &wanted.version {
            let stored = object(&path(kind), name, "")?;
            let stored: Secret =
                (session.client.get(&stored, &[]).await).map_err(about(kind.name(), name))?;
            return Ok((stored.spec.name, stored.id));
        }
        // Only the leader will have all of its content.
        let is_complete = !wanted.spec.labels.contains_key(KEPT_FILES_LABEL);
        for version in wanted.versions(all) {
            if current.is_none() && is_complete && has_content(session, wanted, version).await? {
                current = Some(version);
            } else if wanted.owns(version) {
                self.superseded.push((kind, version.clone()));
            }
        }
        let spec = match current {
            Some(current) => wanted.named(&current.spec.name),
            None if wanted.is_external => {
                let kind = kind.name();
                return Err(Error::Failed(format!(
                    "{kind} not found: {first}: it is declared as external, so create it with `{kind} create`"
                )));
            }
            None => {
                let planned = self
                    .writes
                    .iter()
                    .filter(|it| it.kind == kind)
                    .map(|it| &it.spec);
                wanted.next(
                    all.iter()
                        .map(|it| &it.spec)
                        .chain(planned)
                        .map(|it| it.name.as_str()),
                )
            }
        };
        let version = (
            spec.name.clone(),
            current.map(|it| it.id.clone()).unwrap_or_default(),
        );
        if current.is_none_or(|it| wanted.owns(it) && it.spec.labels != spec.labels) {
            self.writes.push(Write {
                kind,
                first,
                spec,
                current: current.cloned(),
            });
        }
        Ok(version)
    }

    /// Removes the superseded versions that no service uses or would roll back to, and that no task or revision of the
    /// stack uses.
    pub(super) async fn sweep(&self, session: &mut Session, stack: &str) -> Result<()> {
        if self.superseded.is_empty() {
            return Ok(());
        }
        let services: Vec<Service> = session.client.get("/services", &[]).await?;
        let tasks: Vec<Task> = parts(session, "/tasks", stack).await?;
        let specs = services
            .iter()
            .flat_map(|it| it.previous_spec.iter().chain([&it.spec]));
        let living = tasks
            .iter()
            .filter(|it| !ended(&it.status.state))
            .map(|it| &it.spec);
        let routed = specs
            .clone()
            .flat_map(|it| compose::routes::secrets(&it.labels));
        let routed = BTreeSet::from_iter(routed);
        let kept = history::find(session, stack, &[])
            .await?
            .unwrap_or_default()
            .kept;
        let mut needed = BTreeSet::from_iter(&kept);
        for container in specs
            .map(|it| &it.task_template)
            .chain(living)
            .flat_map(|it| &it.container_spec)
        {
            needed.extend(container.secrets.iter().map(|it| &it.secret_id));
            needed.extend(container.configs.iter().map(|it| &it.config_id));
        }
        for (kind, version) in self
            .superseded
            .iter()
            .filter(|it| !needed.contains(&it.1.id))
            .filter(|it| it.0 != Kind::Secret || !routed.contains(it.1.spec.name.as_str()))
        {
            match session
                .client
                .delete(&object(&path(*kind), &version.id, "")?, &[])
                .await
            {
                Ok(_) => session.console.line(format!(
                    "Removing {} {}",
                    kind.name(),
                    version.spec.name
                ))?,
                // The version is still in use elsewhere, or was already removed.
                Err(Error::Api {
                    status: 400 | 404, ..
                }) => {}
                Err(err) => return Err(err),
            }
        }
        Ok(())
    }
}
