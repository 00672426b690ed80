//! `/stacks/{name}/variables`: the values that a stack's deploys take from the swarm. No other route shows them.

use super::stacks;
use crate::ApiError;
use crate::body::{self, Body, json};
use crate::router::Call;
use api_types::stack::{StackVariables, StackVariablesUpdate};
use http::{Response, StatusCode};
use model::secret_or_config::SecretOrConfigData;
use model::stack::{StackAction, StackVariable, VariableEdit};

/// Route `stack.variables`: Returns the variables of a stack, with their values.
/// - Response 200 (`stack::StackVariables`)
pub(crate) async fn read(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let stack = stacks::find(&call.api, name).await?.0;
    let all = stack.variables.iter();
    let values = all.map(|it| {
        (
            it.name.clone(),
            String::from_utf8_lossy(&it.value.0).into_owned(),
        )
    });
    Ok(json(&StackVariables {
        values: values.collect(),
    }))
}

/// Route `stack.set_variables`: Sets and removes variables of a stack, all or none. Its next deploy applies them.
/// - Query `dryRun` (`bool`): Only checks the request.
/// - Body (`stack::StackVariablesUpdate`)
/// - Response 204
pub(crate) async fn update(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let sent: StackVariablesUpdate = body::read_json(&call.headers, call.body.detach()).await?;
    let set = sent.set.into_iter().map(|(name, value)| StackVariable {
        name,
        value: SecretOrConfigData(value.as_bytes().into()),
    });
    let edit = VariableEdit {
        set: set.collect(),
        remove: sent.remove,
    };
    let after = stacks::find(&call.api, name).await?.0.number();
    let write = stacks::write(name, after, StackAction::Variables(edit));
    match call.query.boolean("dryRun")? {
        true => drop(super::services::planned(&call.api, write).await?),
        false => drop(call.api.write(write).await?),
    }
    Ok(body::empty(StatusCode::NO_CONTENT))
}
