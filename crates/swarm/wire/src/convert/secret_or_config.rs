//! Secrets and configs.

use super::enums::Enumeration;
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::secret_or_config::SecretOrConfigData;
use model::{SecretOrConfig, SecretOrConfigId, SecretOrConfigSpec};
use std::sync::Arc;

impl From<&SecretOrConfig> for pb::SecretOrConfig {
    fn from(secret_or_config: &SecretOrConfig) -> Self {
        pb::SecretOrConfig {
            id: secret_or_config.id.as_str().into(),
            kind: secret_or_config.kind.to_wire(),
            meta: Some(secret_or_config.meta.into()),
            spec: Some(secret_or_config.spec.as_ref().into()),
        }
    }
}

impl TryFrom<pb::SecretOrConfig> for SecretOrConfig {
    type Error = DecodeError;
    fn try_from(secret_or_config: pb::SecretOrConfig) -> Result<Self, DecodeError> {
        let spec = need("the spec of a secret or config", secret_or_config.spec)?;
        Ok(SecretOrConfig {
            id: SecretOrConfigId::from(secret_or_config.id),
            kind: Enumeration::from_wire(secret_or_config.kind)?,
            meta: need("the metadata of a secret or config", secret_or_config.meta)?.into(),
            spec: Arc::new(spec.into()),
        })
    }
}

impl From<&SecretOrConfigSpec> for pb::SecretOrConfigSpec {
    fn from(spec: &SecretOrConfigSpec) -> Self {
        pb::SecretOrConfigSpec {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            data: spec.data.0.to_vec().into(),
            driver: spec.driver.as_ref().map(Into::into),
            templating: spec.templating.as_ref().map(Into::into),
        }
    }
}

impl From<pb::SecretOrConfigSpec> for SecretOrConfigSpec {
    fn from(spec: pb::SecretOrConfigSpec) -> Self {
        SecretOrConfigSpec {
            name: spec.name,
            labels: spec.labels,
            data: SecretOrConfigData(Arc::from(spec.data.as_ref())),
            driver: spec.driver.map(Into::into),
            templating: spec.templating.map(Into::into),
        }
    }
}
