//! `/secrets` and `/configs`: the same routes for both.

use crate::body::{self, Body, Update, json, json_with, malformed, read_json};
use crate::convert::own_labels::{self, Labelled};
use crate::router::Call;
use crate::{Api, ApiError, convert, filter};
use api_types::IdResponse;
use api_types::secret_or_config::SecretSpec;
use http::{Response, StatusCode};
use model::SecretOrConfig;
use model::control::{ControlError, Query, Selector, Write, Written};
use model::secret_or_config::SecretOrConfigKind;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The thread that tries out templates. It may need several times the bytes of their budget.
static EXPANDING: Semaphore = Semaphore::const_new(1);

const FILTERS: [&str; 4] = ["id", "label", "name", "names"];

async fn find(
    api: &Api,
    kind: SecretOrConfigKind,
    reference: &str,
) -> Result<Arc<SecretOrConfig>, ApiError> {
    let query = Query::SecretsAndConfigs(kind, Selector::Reference(reference.into()));
    let mut found = api.swarm.query(query).await?;
    found
        .secrets_and_configs
        .pop()
        .ok_or_else(|| ApiError::not_found(format!("{} {reference} not found", kind.name())))
}

fn answer(kind: SecretOrConfigKind, secrets_and_configs: &[Arc<SecretOrConfig>]) -> Response<Body> {
    match kind {
        SecretOrConfigKind::Secret => {
            let secrets: Vec<_> = secrets_and_configs
                .iter()
                .map(|p| convert::secret(p))
                .collect();
            json(&secrets)
        }
        SecretOrConfigKind::Config => {
            let configs: Vec<_> = secrets_and_configs
                .iter()
                .map(|p| convert::config(p))
                .collect();
            json(&configs)
        }
    }
}

pub(crate) async fn list(call: Call, kind: SecretOrConfigKind) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    let query = Query::SecretsAndConfigs(kind, Selector::All);
    let mut found = call.api.swarm.query(query).await?.secrets_and_configs;
    found.retain(|p| {
        filter::object(&filters, p.id.as_str(), &p.spec.name, &p.spec.labels)
            && filters.exact("names", &p.spec.name)
    });
    Ok(answer(kind, &found))
}

pub(crate) async fn inspect(
    call: Call,
    kind: SecretOrConfigKind,
    id: &str,
) -> Result<Response<Body>, ApiError> {
    let secret_or_config = find(&call.api, kind, id).await?;
    Ok(match kind {
        SecretOrConfigKind::Secret => json(&convert::secret(&secret_or_config)),
        SecretOrConfigKind::Config => json(&convert::config(&secret_or_config)),
    })
}

/// Route `secret.create`: Creates a secret.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
///
/// Route `config.create`: Creates a config.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
pub(crate) async fn create(
    call: Call,
    kind: SecretOrConfigKind,
) -> Result<Response<Body>, ApiError> {
    let spec: SecretSpec = read_json(&call.headers, call.body).await?;
    let spec = convert::secret_or_config_spec(kind, spec)?;
    model::validate::secret_or_config(kind, &spec)
        .map_err(|error| ControlError::InvalidArgument(error.to_string()))?;
    own_labels::check(Labelled::SecretOrConfig, &spec.labels, None)?;
    let spec = Arc::new(spec);
    if spec.templating.is_some() {
        let spec = Arc::clone(&spec);
        isolation::run_limited(&EXPANDING, move || {
            model::validate::templated_data(kind, &spec)
        })
        .await
        .map_err(|error| ControlError::InvalidArgument(error.to_string()))?;
    }
    let write = Write::CreateSecretOrConfig { kind, spec };
    if call.query.boolean("dryRun")? {
        return super::services::plan(&call.api, write, Vec::new()).await;
    }
    match call.api.write(write).await? {
        Written::SecretOrConfig(id) => Ok(json_with(
            StatusCode::CREATED,
            &IdResponse { id: id.to_string() },
        )),
        Written::Done | Written::Service(_) | Written::Network(_) => {
            Err(ApiError::internal(format!(
                "the {} was created but the leader returned no ID",
                kind.name()
            )))
        }
    }
}

/// Route `secret.update`: Updates a secret.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
///
/// Route `config.update`: Updates a config.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
pub(crate) async fn update(
    call: Call,
    kind: SecretOrConfigKind,
    id: &str,
) -> Result<Response<Body>, ApiError> {
    let version = call.query.version(kind.name())?;
    let sent = Update::read(&call.headers, call.body).await?;
    let secret_or_config = find(&call.api, kind, id).await?;
    let sent = sent.replacing([convert::secret(&secret_or_config).spec])?;
    let spec: SecretSpec = api_types::from_value(sent).map_err(malformed)?;
    let spec = convert::secret_or_config_spec(kind, spec)?;
    let stored = Some(&secret_or_config.spec.labels);
    own_labels::check(Labelled::SecretOrConfig, &spec.labels, stored)?;
    let write = Write::UpdateSecretOrConfig {
        id: secret_or_config.id.clone(),
        kind,
        version,
        spec: Arc::new(spec),
    };
    if call.query.boolean("dryRun")? {
        return super::services::plan(&call.api, write, Vec::new()).await;
    }
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::OK))
}

pub(crate) async fn remove(
    call: Call,
    kind: SecretOrConfigKind,
    id: &str,
) -> Result<Response<Body>, ApiError> {
    let secret_or_config = find(&call.api, kind, id).await?;
    let write = Write::RemoveSecretOrConfig {
        id: secret_or_config.id.clone(),
        kind,
    };
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}
