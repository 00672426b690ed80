//! Converts secrets and configs in both directions. The data of a secret is never printed.

use super::{invalid, labels, timestamp, unless};
use crate::ApiError;
use api_types::secret_or_config as json;
use api_types::{Driver, Version};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::secret_or_config::{
    SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
};

/// Converts the spec of a secret or a config. A config's JSON is the same as a secret's, without the driver.
pub(crate) fn secret_or_config_spec(
    kind: SecretOrConfigKind,
    spec: json::SecretSpec,
) -> Result<SecretOrConfigSpec, ApiError> {
    unless(
        spec.driver.is_some() && kind == SecretOrConfigKind::Secret,
        "Driver (external secret stores)",
    )?;
    let data = STANDARD.decode(&spec.data).map_err(|error| {
        ApiError::bad_request(format!("invalid JSON: Data is not base64: {error}"))
    })?;
    let templating = spec.templating.map(|d| model::Driver {
        name: d.name,
        options: d.options,
    });
    if templating.as_ref().is_some_and(|t| t.name.is_empty()) {
        return Err(invalid("Templating: a name must be provided"));
    }
    Ok(SecretOrConfigSpec {
        name: spec.name,
        labels: labels(spec.labels),
        data: SecretOrConfigData(data.into()),
        driver: None,
        templating,
    })
}

fn templating(spec: &SecretOrConfigSpec) -> Option<Driver> {
    spec.templating.as_ref().map(|d| Driver {
        name: d.name.clone(),
        options: d.options.clone(),
    })
}

/// A secret without its data.
pub(crate) fn secret(secret_or_config: &SecretOrConfig) -> json::Secret {
    json::Secret {
        id: secret_or_config.id.to_string(),
        version: Version {
            index: secret_or_config.meta.version,
        },
        created_at: timestamp(secret_or_config.meta.created_at),
        updated_at: timestamp(secret_or_config.meta.updated_at),
        spec: json::SecretSpec {
            name: secret_or_config.spec.name.clone(),
            labels: secret_or_config.spec.labels.clone(),
            templating: templating(&secret_or_config.spec),
            ..Default::default()
        },
    }
}

/// A config with its data.
pub(crate) fn config(secret_or_config: &SecretOrConfig) -> json::Config {
    json::Config {
        id: secret_or_config.id.to_string(),
        version: Version {
            index: secret_or_config.meta.version,
        },
        created_at: timestamp(secret_or_config.meta.created_at),
        updated_at: timestamp(secret_or_config.meta.updated_at),
        spec: json::ConfigSpec {
            name: secret_or_config.spec.name.clone(),
            labels: secret_or_config.spec.labels.clone(),
            data: STANDARD.encode(&secret_or_config.spec.data.0),
            templating: templating(&secret_or_config.spec),
        },
    }
}
