//! Tells a client whether this manager can serve it, and which others there are.

use crate::ApiError;
use crate::backend::LocalState;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::managers::{ManagerEndpoint, Quorum};
use http::Response;

/// Route `system.ping`: Tests the connection.
/// - Query `managers` (`bool`): In a swarm, fails unless this is a manager with a quorum, and lists the managers.
/// - Response 200 (`managers::Quorum`): The body is JSON only with `managers`, in a swarm.
pub(crate) async fn ping(call: Call) -> Result<Response<Body>, ApiError> {
    if !call.query.boolean("managers")? || call.api.swarm.local().state == LocalState::Inactive {
        return Ok(super::system::ping(&call, false));
    }
    let cluster = super::swarm::cluster(&call.api).await?;
    let local = call.api.swarm.local();
    let endpoint = |(node_id, address): (String, String)| {
        let host = match (address.rsplit_once(':'), cluster.spec.api_port) {
            (None, _) | (_, 0) => String::new(),
            (Some((host, _)), port) => format!("tcp://{host}:{port}"),
        };
        ManagerEndpoint { node_id, host }
    };
    let last = call.api.swarm.last_request().map_or(0, |id| id.0);
    Ok(json(&Quorum {
        cluster_id: cluster.id.to_string(),
        node_id: local.node_id,
        managers: local.managers.into_iter().map(endpoint).collect(),
        last_request: format!("{last:032x}"),
    }))
}
