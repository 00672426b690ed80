//! Applies a request with an ID only once, whichever managers receive it.
//!
//! Its writes get IDs that are derived from it, and the replicated state remembers those. Responses are not stored: a
//! repeat runs its handler again where that is harmless, or gets a response that is made from the write's result.

use super::Call;
use super::route::{Action, Resource, Route};
use crate::ApiError;
use crate::backend::Swarm;
use crate::body::{self, Body};
use api_types::managers::{REPEAT_AFTER, REQUEST_ID};
use api_types::service::ServiceUpdateResponse;
use http::{HeaderMap, Response, StatusCode};
use model::Actor;
use model::change::RequestId;
use model::control::{ControlError, Write, WriteRequest, Written};
use model::reason::Code;
use ring::digest::{SHA256, digest};
use serde_json::json;
use std::sync::Arc;

/// The IDs for the writes of one request.
pub struct WriteIds {
    /// A refused write uses up no ID, because handlers try again after a conflict.
    next: tokio::sync::Mutex<RequestId>,
    repeat_after: Option<RequestId>,
}

impl WriteIds {
    pub(crate) async fn write(
        &self,
        swarm: &dyn Swarm,
        actor: Arc<Actor>,
        write: Write,
    ) -> Result<Written, ControlError> {
        // The access that a record describes happens each time.
        if matches!(write, Write::Record { .. }) {
            return swarm.write(actor, write).await;
        }
        let mut next = self.next.lock().await;
        let request = WriteRequest {
            id: *next,
            actor,
            write,
            retry_after: self.repeat_after,
        };
        let written = swarm.write_once(request).await?;
        next.0 = next.0.wrapping_add(1);
        Ok(written)
    }
}

/// Calls the handler of an admitted request.
pub(super) async fn handle(
    mut call: Call,
    route: &'static Route,
    parameter: String,
) -> Result<Response<Body>, ApiError> {
    let is_local = matches!(
        route.resource,
        Resource::Container | Resource::Image | Resource::Build
    );
    let sent = header(&call.headers, REQUEST_ID)?;
    let Some(sent) = sent.filter(|_| route.action == Action::Write && !is_local) else {
        return (route.handler)(call, parameter).await;
    };
    let repeat_after = header(&call.headers, REPEAT_AFTER)?;
    let query = call.uri.query().unwrap_or_default();
    let id = derive(sent, &call.api.actor.name, [route.name, &parameter, query]);
    call.api.write_ids = Some(Arc::new(WriteIds {
        next: id.into(),
        repeat_after,
    }));
    let swarm = Arc::clone(&call.api.swarm);
    let is_repeat = repeat_after.is_some();
    if !may_run_again(route)
        && let Some(written) = applied(&*swarm, id, is_repeat).await?
    {
        return response(route.name, written);
    }
    let error = match (route.handler)(call, parameter).await {
        Ok(response) => return Ok(response),
        Err(error) => error,
    };
    if error.status.is_server_error() && error.code != Some(Code::OutOfSequence) {
        return Err(error);
    }
    // The handler may have failed on the effect of the first attempt, such as a missing object or a new version.
    match applied(&*swarm, id, is_repeat).await? {
        Some(written) => response(route.name, written),
        None => Err(error),
    }
}

async fn applied(
    swarm: &dyn Swarm,
    id: RequestId,
    is_repeat: bool,
) -> Result<Option<Written>, ControlError> {
    match swarm.applied(id).await {
        // A first attempt also works outside a swarm.
        Err(ControlError::NotManager(_)) if !is_repeat => Ok(None),
        found => found,
    }
}

/// Whether the handler's only effect is one write.
fn may_run_again(route: &Route) -> bool {
    matches!(
        route.resource,
        Resource::Service | Resource::Secret | Resource::Config | Resource::Node
    ) || matches!(route.name, "network.create" | "receiver.create")
}

fn header(headers: &HeaderMap, name: &str) -> Result<Option<RequestId>, ApiError> {
    let Some(value) = headers.get(name) else {
        return Ok(None);
    };
    let digits = value
        .to_str()
        .ok()
        .filter(|it| it.len() == 32 && !it.starts_with('+'));
    match digits.and_then(|it| u128::from_str_radix(it, 16).ok()) {
        Some(id) => Ok(Some(RequestId(id))),
        None => Err(ApiError::bad_request(format!(
            "invalid header {name}: send 32 hexadecimal digits"
        ))),
    }
}

/// The ID in the replicated state. No user can suppress another's write with it, or read the result.
fn derive(sent: RequestId, user: &str, target: [&str; 3]) -> RequestId {
    let text = json!([sent.0.to_string(), user, target]).to_string();
    let mut id = [0; 16];
    id.copy_from_slice(&digest(&SHA256, text.as_bytes()).as_ref()[..16]);
    RequestId(u128::from_be_bytes(id))
}

/// The response to a request whose first write has been applied, without its warnings.
fn response(route: &str, written: Written) -> Result<Response<Body>, ApiError> {
    let created = |answer: serde_json::Value| body::json_with(StatusCode::CREATED, &answer);
    Ok(match written {
        Written::Service(id) if route == "service.create" => created(json!({"ID": id.to_string()})),
        Written::Service(id) if route == "service.run" => created(json!({"ID": id.to_string()})),
        Written::SecretOrConfig(id) => created(json!({"ID": id.to_string()})),
        Written::Network(id) if route == "network.create" => {
            created(json!({"Id": id.to_string(), "Warning": ""}))
        }
        _ => match route {
            "service.update" => body::json(&ServiceUpdateResponse::default()),
            "service.remove" | "service.promote" | "service.restart" | "node.update"
            | "node.remove" | "secret.update" | "config.update" | "user.update" => {
                body::empty(StatusCode::OK)
            }
            "secret.remove"
            | "config.remove"
            | "network.remove"
            | "stack.forget"
            | "stack.set_variables"
            | "user.remove"
            | "receiver.remove"
            | "address.move"
            | "address.remove"
            | "route.resume"
            | "swarm.remove_token"
            | "swarm.backup_saved"
            | "swarm.schedule_backup"
            | "swarm.remove_schedule"
            | "swarm.run_backup"
            | "volume.cancel_move"
            | "volume.release_claim"
            | "volume.set_backup_target"
            | "volume.remove_backup_target"
            | "volume.backup"
            | "volume.cancel_backup" => body::empty(StatusCode::NO_CONTENT),
            "address.create" => body::empty(StatusCode::CREATED),
            "route.renew" => body::empty(StatusCode::ACCEPTED),
            _ => {
                let text = "this request has taken effect already, at least in part, but its response is lost: inspect the result before you try again";
                return Err(
                    ApiError::new(StatusCode::CONFLICT, text).with_code(Code::FailedPrecondition)
                );
            }
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_belongs_to_one_user_and_one_target() {
        let id = |sent, user, name| derive(RequestId(sent), user, ["service.remove", name, ""]);
        assert_eq!(id(1, "ann", "web"), id(1, "ann", "web"));
        for other in [id(2, "ann", "web"), id(1, "bob", "web"), id(1, "ann", "db")] {
            assert_ne!(id(1, "ann", "web"), other);
        }
    }
}
