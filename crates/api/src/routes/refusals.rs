//! `/swarm/refusals`: what the leader would refuse the caller, so that a client need not offer it.

use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::starling::ServiceRefusals;
use http::Response;
use model::control::{Query, Selector};
use model::secret_or_config::SecretOrConfigKind;

/// Route `swarm.refusals`: Lists the services of a deployer's stacks that it may not change or enter. It is empty for an admin.
/// - Response 200 (`Vec<starling::ServiceRefusals>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let api = &call.api;
    if !crate::scope::is_deployer(&api.actor) {
        return Ok(json(&Vec::<ServiceRefusals>::new()));
    }
    let mut found = api.swarm.query(Query::Networks(Selector::All)).await?;
    found.services = api
        .swarm
        .query(Query::Services(Selector::All))
        .await?
        .services;
    for kind in [SecretOrConfigKind::Secret, SecretOrConfigKind::Config] {
        let more = api
            .swarm
            .query(Query::SecretsAndConfigs(kind, Selector::All));
        (found.secrets_and_configs).extend(more.await?.secrets_and_configs);
    }
    let refused = found.services.iter().filter_map(|service| {
        let [change, exec] = access::refusals(&api.actor.grant, service, &found);
        (change.is_some() || exec.is_some()).then(|| ServiceRefusals {
            service: service.spec.name.clone(),
            change: change.unwrap_or_default(),
            exec: exec.unwrap_or_default(),
        })
    });
    Ok(json(&Vec::from_iter(refused)))
}
