//! Secrets and configs as objects.

use super::{Invalid, cluster, invalid, name};
use crate::secret_or_config::{SecretOrConfigKind, SecretOrConfigSpec, TEMPLATING_GOLANG};

/// Validates the spec of a new secret or config.
///
/// # Errors
/// Fails with Docker's text if the spec is invalid.
pub fn secret_or_config(
    kind: SecretOrConfigKind,
    spec: &SecretOrConfigSpec,
) -> Result<(), Invalid> {
    name::secret_or_config_name(&spec.name)?;
    cluster::labels(&format!("the {}", kind.name()), &spec.labels)?;
    if let Some(driver) = &spec.driver {
        return invalid(format!(
            "{} driver {:?} is not supported: the cluster stores secrets itself",
            kind.name(),
            driver.name
        ));
    }
    if let Some(templating) = &spec.templating
        && templating.name != TEMPLATING_GOLANG
    {
        return invalid(format!(
            "unrecognized template driver {:?}: use {TEMPLATING_GOLANG:?}",
            templating.name
        ));
    }
    let bytes = spec.data.0.len();
    if bytes == 0 || bytes >= kind.max_bytes() {
        return invalid(format!(
            "{} data must be larger than 0 and less than {} bytes",
            kind.name(),
            kind.max_bytes()
        ));
    }
    Ok(())
}
