//! The copies of claimed volumes on all nodes: how they are shown, and claiming one of them.

use super::volume_backups::history::{Files, Replacement};
use super::{claims, nodes};
use crate::body::{self, Body};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::{Timestamp, starling as json};
use http::{Response, StatusCode};
use model::control::{Found, FoundNode, Query, Write};
use model::problem::Problem;
use model::volume::copies::{Doubt, Usage, VolumeCopy};
use model::volume::moves::{Leftover, SPARE_LIFE};
use model::{Claim, Mark, Node, NodeState};
use std::collections::BTreeMap;
use std::sync::Arc;

/// All copies, each with its node.
pub(super) fn all(nodes: &[FoundNode]) -> impl Iterator<Item = (&Node, &VolumeCopy)> {
    let nodes = nodes.iter().map(|found| found.node.as_ref());
    nodes.flat_map(|node| node.copies.list.iter().map(move |copy| (node, copy)))
}

/// The claim of a volume in the answer to [`Query::Claims`].
pub(crate) fn claim_of<'a>(found: &'a Found, volume: &str) -> Option<&'a Arc<Claim>> {
    let at = (found.claims).binary_search_by(|claim| claim.volume.as_str().cmp(volume));
    found.claims.get(at.ok()?)
}

/// The copies in the answer to [`Query::Claims`]. `here` is this node's ID.
pub(super) fn shown(found: &Found, here: &str) -> Vec<json::VolumeCopy> {
    let show = |(node, copy): (&Node, &VolumeCopy)| {
        let state = match claim_of(found, &copy.volume) {
            _ if copy.is_retired() => "retired",
            _ if !copy.is_settled => "unclaimed",
            Some(claim) if claim.node == node.id => "claimed",
            Some(claim) if claim.mark.as_str() == copy.mark => "unclaimed",
            _ => "released",
        };
        json::VolumeCopy {
            name: copy.name.clone(),
            volume: copy.volume.clone(),
            state: state.into(),
            node_id: node.id.to_string(),
            host: node.hostname().into(),
            status: claims::status(node).into(),
            local: node.id.as_str() == here,
            relation: (claim_of(found, &copy.volume))
                .map_or("", |claim| relation(claim, node, copy))
                .into(),
            expires_at: (claim_of(found, &copy.volume))
                .and_then(|claim| claim.spare(leftover(claim, node, copy)?))
                .map(|it| Timestamp::from_unix_nanos((it.since + SPARE_LIFE).0)),
            ..measured(copy.usage)
        }
    };
    // The copies of standbys are left out. They are not retired, and are shown with their claims.
    let is_standby = |copy: &VolumeCopy| {
        let state = claim_of(found, &copy.volume).and_then(|it| it.standbys.as_deref());
        let mut members = (state.into_iter()).flat_map(|it| it.members.iter().chain(&it.dropped));
        copy.is_settled && members.any(|it| copy.is_standby(&it.id))
    };
    let copies = all(&found.nodes).filter(|(_, copy)| !is_standby(copy));
    copies.map(show).collect()
}

fn leftover<'a>(claim: &'a Claim, node: &Node, copy: &VolumeCopy) -> Option<&'a Leftover> {
    let mut retired = claim.retired.iter();
    retired.find(|it| it.node == node.id && it.name(&claim.volume) == copy.name)
}

/// Whether a copy is `older` or `newer` than the claimed one; empty if that is unknown. The chain of marks alone cannot
/// show that a copy is older: the copy that a failover leaves behind comes earlier in the chain, but may have later writes.
fn relation(claim: &Claim, node: &Node, copy: &VolumeCopy) -> &'static str {
    if !copy.is_settled && copy.follows.iter().any(|mark| mark == claim.mark.as_str()) {
        return "newer";
    }
    let Some(left) = leftover(claim, node, copy) else {
        return "";
    };
    let failover = claim.standbys.as_ref().and_then(|it| it.failover.as_ref());
    let Some(failover) = failover.filter(|_| claim.spare(left).is_none()) else {
        return "older";
    };
    // Only the last move and the last failover are recorded, so nothing is known of the steps before the last one.
    let was_moved = claim.moved.as_ref().is_some_and(|it| it.id == left.id);
    let had_all_writes = failover.id == left.id && left.is_handed_over;
    match left.id.as_str() == claim.mark.as_str() && (was_moved || had_all_writes) {
        true => "older",
        false => "",
    }
}

/// A volume and its retired copies on a host without a swarm, measured now.
pub(super) async fn without_swarm(
    call: &Call,
    volume: &str,
) -> Result<json::StarlingVolumeList, ApiError> {
    let (engine, volume) = (call.engine()?, volume.to_owned());
    let measure = move || {
        let mut copies = Vec::new();
        for own in engine.volumes().into_iter().map(|view| view.volume) {
            let state = match own.labels.get(json::RETIRED_LABEL) {
                _ if own.name == volume => "claimed",
                Some(former) if *former == volume => "retired",
                _ => continue,
            };
            let usage = engine.volume_usage(&own.name);
            copies.push(json::VolumeCopy {
                name: own.name,
                volume: volume.clone(),
                state: state.into(),
                status: NodeState::Ready.name().into(),
                local: true,
                ..measured(usage)
            });
        }
        copies
    };
    let copies = isolation::spawn_blocking(measure).await;
    Ok(json::StarlingVolumeList {
        claims: Vec::new(),
        copies: copies.map_err(|error| ApiError::internal(error.to_string()))?,
    })
}

/// A copy with only its size and time.
fn measured(usage: Option<Usage>) -> json::VolumeCopy {
    json::VolumeCopy {
        size: usage.map_or(-1, |it| i64::try_from(it.bytes).unwrap_or(i64::MAX)),
        written_at: usage.map(|it| Timestamp::from_unix_nanos(it.written_at.0)),
        ..json::VolumeCopy::default()
    }
}

/// A finding for each volume whose tasks cannot start until an operator has chosen a copy.
fn findings(found: &Found) -> Vec<Problem> {
    let mut unsettled: BTreeMap<&str, Vec<(&str, &VolumeCopy)>> = BTreeMap::new();
    for (node, copy) in all(&found.nodes).filter(|(_, copy)| !copy.is_settled) {
        let of_volume = unsettled.entry(&copy.volume).or_default();
        of_volume.push((node.hostname(), copy));
    }
    let mut findings = Vec::new();
    for (volume, copies) in unsettled {
        if let Some(doubt) = Doubt::of(claim_of(found, volume).map(AsRef::as_ref), &copies) {
            findings.push(problems::in_doubt(volume, &doubt));
        }
    }
    findings
}

/// The [`findings`] as warnings for `info`, which has read the `nodes` already.
pub(super) async fn warnings(api: &Api, nodes: &[FoundNode]) -> Vec<String> {
    if all(nodes).all(|(_, copy)| copy.is_settled) {
        return Vec::new();
    }
    // An error is ignored, because the rest of `info` reports a missing leader.
    let found = claims::query(api).await.unwrap_or_default();
    findings(&found)
        .into_iter()
        .map(problems::warning)
        .collect()
}

/// The mark of a new claim.
pub(super) fn new_mark(api: &Api) -> Mark {
    format!("{:032x}", api.host.random()).into()
}

/// Route `volume.claim`: Gives the claim to the copy on a node, even if others are newer.
/// - Query `node` (`Required<String>`): The node that has the copy.
/// - Response 204
pub(crate) async fn claim(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let node = match call.query.get("node") {
        "" => return Err(ApiError::bad_request("name the node that has the copy")),
        node => nodes::find(&call.api, node).await?.node,
    };
    let found = call.api.swarm.query(Query::Claims).await?;
    let claim = claim_of(&found, volume).filter(|claim| claim.node == node.id);
    let mut copies = node.copies.list.iter();
    let copy = copies.find(|copy| copy.name == volume && !copy.is_retired());
    let mark = match (claim, copy) {
        // A claim that stays needs no new mark, so its tasks may keep running.
        (Some(claim), Some(copy)) if claim.mark.as_str() == copy.mark => claim.mark.clone(),
        (Some(claim), _) if claim.state == model::ClaimState::Adopted => claim.mark.clone(),
        (_, Some(_)) => new_mark(&call.api),
        (_, None) if node.copies.named.iter().any(|it| it.has_data(volume)) => new_mark(&call.api),
        (_, None) => {
            return Err(ApiError::not_found(format!(
                "no copy of volume {volume} is known on {}: choose one from 'starling volume copies {volume}' with 'starling volume use'",
                node.hostname()
            )));
        }
    };
    let write = |mark: Mark| Write::ClaimVolume {
        volume: volume.into(),
        node: node.id.clone(),
        mark,
        replace: true,
    };
    // The claim gets a new mark in two cases. If another copy is newer, only a new mark can succeed that copy's. If the
    // claim stays and no copy is in doubt, the operator must be asking to reopen a copy that an interrupted move has left
    // closed, which also takes a new mark. The leader refuses a new mark while a task runs, and the claim is then written
    // with `mark`.
    let is_in_doubt = all(&found.nodes).any(|(_, it)| it.volume == volume && !it.is_settled);
    let is_kept = claim.is_some_and(|it| it.mark == mark);
    let is_behind = all(&found.nodes)
        .any(|(_, it)| it.volume == volume && it.follows.iter().any(|old| old == mark.as_str()));
    let replacement = match is_kept {
        true => Replacement::default(),
        false => {
            Replacement::begin(&call.api, volume, copy.map_or(Files::Other, Files::Copy)).await
        }
    };
    let renews = is_behind || (is_kept && copy.is_some() && !is_in_doubt);
    if !renews || call.api.write(write(new_mark(&call.api))).await.is_err() {
        call.api.write(write(mark)).await?;
    }
    for warning in replacement.end().await {
        tracing::warn!("{warning}");
    }
    Ok(body::empty(StatusCode::NO_CONTENT))
}
