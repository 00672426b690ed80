//! Changes of secrets and configs.

use super::Run;
use crate::guard::{exists, version};
use model::{Change, Refusal, SecretOrConfig, SecretOrConfigSpec};
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn change_secret_or_config(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateSecretOrConfig(secret_or_config) => {
                if let Some(old) = self.tables.secrets_and_configs.get(&secret_or_config.id) {
                    return Err(exists(old.kind.name(), old.id.as_str()));
                }
                self.tables
                    .secret_or_config_name_is_free(secret_or_config)?;
                let mut new = SecretOrConfig::clone(secret_or_config);
                new.meta = self.new_meta();
                self.put(new);
            }
            Change::UpdateSecretOrConfig {
                id,
                if_version,
                labels,
            } => {
                let mut new = SecretOrConfig::clone(&*self.tables.known_secret_or_config(id)?);
                version(new.meta.version, *if_version)?;
                new.spec = Arc::new(SecretOrConfigSpec {
                    labels: labels.clone(),
                    ..SecretOrConfigSpec::clone(&new.spec)
                });
                self.write_spec(&mut new.meta);
                self.put(new);
            }
            Change::RemoveSecretOrConfig { id } => {
                self.tables.known_secret_or_config(id)?;
                self.tables.secret_or_config_is_unused(id)?;
                self.remove::<SecretOrConfig>(id);
            }
            _ => unreachable!("Run::one sends only changes of secrets and configs"),
        }
        Ok(())
    }
}
