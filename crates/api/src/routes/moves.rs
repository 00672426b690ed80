//! Moves of claimed volumes: beginning and canceling one, and how they are shown.

use super::nodes;
use crate::ApiError;
use crate::body::{self, Body};
use crate::router::Call;
use api_types::starling::{MoveBegun, VolumeMove};
use http::{Response, StatusCode};
use model::control::{Query, Write};
use model::volume::moves::Move;

/// Route `volume.move`: Starts to move a claimed volume. Follow it in the claim's `Move` in `GET /volumes?claims=1`.
/// - Query `node` (`String`): The new host. Without it, the scheduler chooses one.
/// - Query `avoid` (`Vec<String>`): Nodes that the scheduler must not choose.
/// - Response 202 (`starling::MoveBegun`)
pub(crate) async fn begin(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let receiver = match call.query.get("node") {
        "" => None,
        node => Some(nodes::find(&call.api, node).await?.node.id.clone()),
    };
    let mut avoid = Vec::new();
    for node in call.query.all("avoid") {
        avoid.push(nodes::find(&call.api, &node).await?.node.id.clone());
    }
    let write = Write::MoveVolume {
        volume: volume.into(),
        receiver,
        avoid,
    };
    let plan = Query::Plan(call.api.actor.clone(), Box::new(write.clone()));
    let warnings = match call.api.swarm.query(plan).await {
        Ok(found) => found.plan.unwrap_or_default().notes,
        // An error is reported by the write below, which fails in the same way.
        Err(_) => Vec::new(),
    };
    call.api.write(write).await?;
    let claims = call.api.swarm.query(Query::Claims).await?.claims;
    let claim = claims.iter().find(|claim| claim.volume == volume);
    let Some(moved) = claim.and_then(|claim| claim.moved.as_ref()) else {
        return Err(ApiError::not_found(format!(
            "volume {volume} has been given up"
        )));
    };
    let id = moved.id.to_string();
    Ok(body::json_with(
        StatusCode::ACCEPTED,
        &MoveBegun { id, warnings },
    ))
}

/// Route `volume.cancel_move`: Cancels the move of a volume.
/// - Response 204
pub(crate) async fn cancel(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    call.api.write(Write::CancelMove(volume.into())).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

pub(super) fn shown(moved: &Move) -> VolumeMove {
    let pause = moved.pause().unwrap_or_default();
    VolumeMove {
        id: moved.id.to_string(),
        from: moved.from.clone(),
        to: moved.to.clone(),
        avoid: match &moved.undoes {
            Some(undone) => undone.node.to_string(),
            None if moved.may_succeed_elsewhere() => moved.receiver.to_string(),
            None => String::new(),
        },
        undoes: moved
            .undoes
            .as_ref()
            .map(|undone| undone.id.to_string())
            .unwrap_or_default(),
        undone_because: moved
            .undoes
            .as_ref()
            .map(|undone| undone.error.clone())
            .unwrap_or_default(),
        phase: moved.phase.name().into(),
        bytes: moved.progress.bytes,
        total: moved.progress.total,
        error: moved.error.clone(),
        pause: i64::try_from(pause.as_nanos()).unwrap_or(i64::MAX),
    }
}
