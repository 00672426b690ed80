//! Secrets and configs (`swarmkit/manager/controlapi/{secret,config}.go`).

use super::{Planned, Rejected, RequestContext, in_sequence, invalid, not_found};
use model::control::{ControlError, Written};
use model::reason::Code;
use model::{
    Change, Meta, SecretOrConfig, SecretOrConfigId, SecretOrConfigKind, SecretOrConfigSpec,
    validate,
};
use std::sync::Arc;

pub(super) fn create(
    context: &mut RequestContext<'_>,
    kind: SecretOrConfigKind,
    spec: Arc<SecretOrConfigSpec>,
) -> Planned {
    validate::secret_or_config(kind, &spec)?;
    if context
        .view
        .secret_or_config_by_name(kind, &spec.name)
        .is_some()
    {
        let text = format!("{} {} already exists", kind.name(), spec.name);
        return Err(Rejected(ControlError::AlreadyExists(text)));
    }
    let id = SecretOrConfigId::generate(context.ids);
    let secret_or_config = SecretOrConfig {
        id: id.clone(),
        kind,
        meta: Meta::default(),
        spec,
    };
    let change = Change::CreateSecretOrConfig(Box::new(secret_or_config));
    Ok((vec![change], Written::SecretOrConfig(id)))
}

pub(super) fn update(
    context: &RequestContext<'_>,
    id: SecretOrConfigId,
    kind: SecretOrConfigKind,
    version: u64,
    spec: &SecretOrConfigSpec,
) -> Planned {
    let secret_or_config = known(context, &id, kind)?;
    in_sequence(secret_or_config.meta.version, version)?;
    let has_data = !spec.data.0.is_empty();
    if spec.name != secret_or_config.spec.name
        || (has_data && spec.data != secret_or_config.spec.data)
    {
        let text = "only updates to Labels are allowed";
        return Err(Rejected(ControlError::invalid(Code::Immutable, text)));
    }
    let labels = spec.labels.clone();
    let merged = SecretOrConfigSpec {
        labels: labels.clone(),
        ..secret_or_config.spec.as_ref().clone()
    };
    validate::secret_or_config(kind, &merged)?;
    let change = Change::UpdateSecretOrConfig {
        id,
        if_version: version,
        labels,
    };
    Ok((vec![change], Written::Done))
}

pub(super) fn remove(
    context: &RequestContext<'_>,
    id: SecretOrConfigId,
    kind: SecretOrConfigKind,
) -> Planned {
    let secret_or_config = known(context, &id, kind)?;
    let users: Vec<&str> = context
        .view
        .services_using(&id)
        .map(|service| match context.may_name(service) {
            true => service.spec.name.as_str(),
            false => super::FOREIGN_SERVICE,
        })
        .collect();
    if !users.is_empty() {
        let services = if users.len() == 1 {
            "service"
        } else {
            "services"
        };
        return invalid(format!(
            "{} '{}' is in use by the following {services}: {}",
            kind.name(),
            secret_or_config.spec.name,
            users.join(", ")
        ));
    }
    Ok((vec![Change::RemoveSecretOrConfig { id }], Written::Done))
}

fn known<'a>(
    context: &RequestContext<'a>,
    id: &SecretOrConfigId,
    kind: SecretOrConfigKind,
) -> Result<&'a Arc<SecretOrConfig>, Rejected> {
    let secret_or_config = context.view.secret_or_config(id).filter(|p| p.kind == kind);
    secret_or_config.map_or_else(|| not_found(kind.name(), id.as_str()), Ok)
}
