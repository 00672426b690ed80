//! Begins the failover of a claimed volume to one of its standbys.

use super::copies::claim_of;
use super::nodes;
use crate::ApiError;
use crate::body::{self, Body};
use crate::router::Call;
use api_types::IdResponse;
use http::{Response, StatusCode};
use model::control::{ControlError, Found, Query, Write};
use model::volume::standby::{Member, STANDBY_LABEL};
use model::{Claim, NodeId};
use notation::mounts::PROTECTED_STANDBY;
use notation::units::human_duration;
use std::time::Duration;

/// Route `volume.failover`: Starts a failover to a standby, which loses the writes since its copy. Follow it in the claim's
/// `Standbys.Failover` in `GET /volumes?claims=1`.
/// - Query `node` (`String`): The standby. Without it, the reachable one with the youngest copy.
/// - Query `force` (`bool`): Says that the claim's node has stopped, or cannot serve the volume.
/// - Response 202 (`IdResponse`): The failover's ID.
pub(crate) async fn begin(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let node = match call.query.get("node") {
        "" => None,
        node => Some(nodes::find(&call.api, node).await?.node.id.clone()),
    };
    let unclaimed = || {
        ApiError::not_found(format!(
            "volume {volume} has no claim: see 'starling volume ls'"
        ))
    };
    let found = call.api.swarm.query(Query::Claims).await?;
    let claim = claim_of(&found, volume).ok_or_else(unclaimed)?;
    let (standby, age) =
        choose(&found, claim, node.as_ref()).map_err(ControlError::FailedPrecondition)?;
    let force = call.query.flag("force");
    let write = Write::FailOver {
        volume: volume.into(),
        to: standby.node.clone(),
        force,
        is_impaired: is_impaired(&found, standby),
    };
    // The operator needs the age to decide about `force`.
    let with_age = |error: ControlError| match (error, age) {
        (ControlError::FailedPrecondition(why), Some(age)) if !force => {
            let (host, age) = (&standby.host, human_duration(age).to_lowercase());
            ControlError::FailedPrecondition(format!("{why} (the copy on {host} is {age} old)"))
        }
        (error, _) => error,
    };
    call.api.write(write).await.map_err(with_age)?;
    let after = call.api.swarm.query(Query::Claims).await?;
    let begun = claim_of(&after, volume).and_then(|it| it.standbys.as_ref()?.failover.as_ref());
    let id = begun.ok_or_else(unclaimed)?.id.to_string();
    Ok(body::json_with(StatusCode::ACCEPTED, &IdResponse { id }))
}

/// Whether the primary of this standby cannot serve its volumes, or has long sent it no round.
fn is_impaired(found: &Found, standby: &Member) -> bool {
    found.standbys.iter().any(|group| {
        let copy = group.copies.iter().find(|it| it.member.id == standby.id);
        copy.is_some_and(|it| it.is_overdue || !group.obstacle.is_empty())
    })
}

/// The standby that is to take over, and the age of its copy unless that failover has begun already.
fn choose<'a>(
    found: &'a Found,
    claim: &'a Claim,
    node: Option<&NodeId>,
) -> Result<(&'a Member, Option<Duration>), String> {
    let is_wanted = |it: &Member| node.is_none_or(|node| it.node == *node);
    if let Some(failover) = claim.failing_over().filter(|it| is_wanted(&it.to)) {
        return Ok((&failover.to, None));
    }
    let volume = &claim.volume;
    let Some(standbys) = claim.standbys.as_ref().filter(|it| !it.members.is_empty()) else {
        return Err(format!(
            "volume {volume} has no standby: it needs a second node that can run its service, and 'starling stack deploy --protect' or the service's label {STANDBY_LABEL}={PROTECTED_STANDBY}"
        ));
    };
    if !standbys.members.iter().any(is_wanted) {
        let hosts = Vec::from_iter(standbys.members.iter().map(|it| it.host.as_str())).join(" or ");
        return Err(format!(
            "that node has no standby of volume {volume}: name {hosts}"
        ));
    }
    let copies = found.standbys.iter().flat_map(|it| &it.copies);
    let youngest = copies
        .filter(|it| standbys.members.iter().any(|own| own.id == it.member.id))
        .filter(|it| is_wanted(&it.member) && it.is_reachable && it.age.is_some())
        .min_by_key(|it| it.age);
    youngest.map(|it| (&it.member, it.age)).ok_or_else(|| {
        let place = node.map_or("", |_| " on that node");
        format!("no reachable standby{place} has reported a complete copy of volume {volume}: try again, or {}", model::volume::restore::advice(volume))
    })
}
