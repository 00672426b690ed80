//! Copies configs, and secrets from files or running tasks. A secret's content stays in memory.

use super::{Run, finding};
use crate::docker::ExecAllowed;
use crate::report::Level;
use api_types::secret_or_config::{Secret, SecretSpec};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::{Error, Result};
use console::content_warnings;
use std::collections::BTreeSet;
use std::io::ErrorKind;

/// The content in the dry run of a secret that `--check` does not read.
const PLACEHOLDER: &[u8] = b"-";

impl Run<'_> {
    pub(super) async fn secrets_and_configs(&mut self, needs: &BTreeSet<String>) -> Result<()> {
        let (source, target) = (&self.swarms.source, &self.swarms.target);
        for spec in source.configs.iter().map(|it| &it.spec) {
            let object = format!("config {}", spec.name);
            if !self.takes(&object, needs) {
                continue;
            }
            let done = match target.configs.iter().find(|it| it.spec.name == spec.name) {
                None => self.create(&object, "/configs/create", spec).await,
                Some(ours) if ours.spec.data == spec.data => self.unchanged(&object),
                Some(_) => Err(Error::Failed("Starling has one of this name with other content: remove it, and the services that use it".into())),
            };
            self.record(&object, done)?;
        }
        for secret in &source.secrets {
            let object = format!("secret {}", secret.spec.name);
            if !self.takes(&object, needs) {
                continue;
            }
            if let Some(ours) = target
                .secrets
                .iter()
                .find(|it| it.spec.name == secret.spec.name)
            {
                if ours.created_at < secret.created_at {
                    let text = "Starling's is older than Docker's, and may have other content: remove it, and the services that use it";
                    self.report.refuse(&object, &secret.spec.name, text);
                }
                self.session.console.line(format!("{object}: exists"))?;
            } else if let Err(error) = self.secret(&object, secret).await {
                let (level, prefix) = match needs.contains(&object) {
                    true => (Level::Error, ""),
                    false => (Level::Note, "no service uses it, and it is not copied: "),
                };
                self.report
                    .add(level, &object, format!("{prefix}{}", finding(error)?));
            }
        }
        Ok(())
    }

    async fn secret(&mut self, object: &str, secret: &Secret) -> Result<()> {
        let mut spec = SecretSpec {
            driver: None,
            ..secret.spec.clone()
        };
        let content = match self.secret_of_file(object, &spec.name)? {
            Some(content) => content,
            None => self.secret_of_task(secret).await?,
        };
        if let Some(driver) = &secret.spec.driver {
            self.report.add(
                Level::Note,
                object,
                format!(
                    "Starling stores its content, which Docker gets from the driver {}",
                    driver.name
                ),
            );
        }
        spec.data = STANDARD.encode(content);
        self.create(object, "/secrets/create", &spec).await
    }

    fn secret_of_file(&mut self, object: &str, name: &str) -> Result<Option<Vec<u8>>> {
        // The name comes from another daemon, and must not lead out of the directory.
        if name.contains('/') {
            return Ok(None);
        }
        let Some(directory) = &self.args.secrets else {
            return Ok(None);
        };
        let path = directory.join(name);
        let content = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(Error::file(format!("cannot read {}", path.display())))?,
        };
        for warning in content_warnings::find("secret", &content) {
            self.report.add(Level::Note, object, warning);
        }
        Ok(Some(content))
    }

    async fn secret_of_task(&self, secret: &Secret) -> Result<Vec<u8>> {
        let remedy = format!(
            "put it into the file DIR/{} and pass --secrets DIR",
            secret.spec.name
        );
        let mounts = self.swarms.source.mounts_of_secret(&secret.id);
        let why = if secret.spec.templating.is_some() {
            "it is a template, and tasks have only the result".into()
        } else if mounts.is_empty() {
            "Docker's API does not return secrets, and no running task on a host of --from has it"
                .into()
        } else if !self.args.secrets_from_tasks {
            return Err(Error::Failed(format!(
                "Docker's API does not return secrets: pass --secrets-from-tasks, or {remedy}"
            )));
        } else if let Some(allowed) = ExecAllowed::by(self.args) {
            let mut why = String::new();
            for (host, container, path) in mounts {
                match self.dockers[host]
                    .read_by_exec(&allowed, container, &path)
                    .await
                {
                    Ok(content) => return Ok(content),
                    Err(error) => why = error.to_string(),
                }
            }
            why
        } else {
            return Ok(PLACEHOLDER.to_vec());
        };
        Err(Error::Failed(format!("{why}: {remedy}")))
    }
}
