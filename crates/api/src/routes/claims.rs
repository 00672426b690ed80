//! Volume claims: listing them and giving them up, and related warnings for operators.

use super::system::CLUSTER_WAIT;
use crate::body::{self, Body};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::starling::{RetiredCopy, StarlingVolumeList, VolumeClaim};
use api_types::volume_backup::State;
use http::{Response, StatusCode};
use model::control::{ControlError, Found, Query, Selector, Write};
use model::volume::backup::Wait;
use model::{Availability, Claim, Node, NodeState, Service, ServiceId, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

/// The status of a claim whose node no longer exists.
const REMOVED: &str = "removed";
/// The most slots of one service for which the names of volumes are expanded. A job may have a million slots.
const MAX_SLOTS: u64 = 1_000;

/// Route `volume.release_claim`: Gives up a volume's claim. To remove a copy, use `DELETE /nodes/NODE/engine/volumes/NAME`.
/// - Response 204
pub(crate) async fn give_up(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    let write = Write::GiveUpClaim(volume.into());
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Queries with a timeout. The results are part of other responses, which must not wait for a leaderless cluster.
pub(super) async fn query_with_timeout(api: &Api, query: Query) -> Result<Found, ControlError> {
    let answer = tokio::time::timeout(CLUSTER_WAIT, api.swarm.query(query)).await;
    answer.unwrap_or_else(|_| Err(ControlError::no_leader()))
}

/// The claims, and the nodes that have claims or copies.
pub(super) async fn query(api: &Api) -> Result<Found, ControlError> {
    query_with_timeout(api, Query::Claims).await
}

/// A node's state, or why it accepts no tasks although it is ready.
pub(super) fn status(node: &Node) -> &'static str {
    match (node.status.state, node.spec.availability) {
        (NodeState::Ready, Availability::Pause | Availability::Drain) => {
            node.spec.availability.name()
        }
        (state, _) => state.name(),
    }
}

/// All claims and copies.
pub(super) async fn list(api: &Api) -> Result<StarlingVolumeList, ControlError> {
    let (found, here) = (query(api).await?, api.swarm.local().node_id);
    Ok(StarlingVolumeList {
        claims: shown(&found, &here, api),
        copies: super::copies::shown(&found, &here),
    })
}

/// The names of the local volumes that the slots of a service mount. A claim on such a volume ties the slot to a node.
pub(super) fn mounted_by(service: &Service) -> BTreeSet<String> {
    let (spec, id) = (&service.spec, &service.id);
    let total = (spec.completions()).map_or(spec.replicas(), |(_, total)| total);
    let per_slot = spec.local_volumes(id).iter().any(|it| it.per_slot);
    let slots = match per_slot && service.held_back().is_none() {
        true => total.max(spec.stopped.unwrap_or(0)),
        false => 1,
    };
    let volumes = (1..=slots.clamp(1, MAX_SLOTS)).flat_map(|slot| spec.volumes_of_slot(id, slot));
    volumes.map(|volume| volume.name).collect()
}

/// Adds the names of the services that mount each volume.
pub(super) async fn add_services(
    api: &Api,
    claims: &mut [VolumeClaim],
) -> Result<(), ControlError> {
    let found = query_with_timeout(api, Query::Services(Selector::All)).await?;
    let mut mounters: BTreeMap<String, BTreeSet<&str>> = BTreeMap::new();
    for service in &found.services {
        for volume in mounted_by(service) {
            let services = mounters.entry(volume).or_default();
            services.insert(&service.spec.name);
        }
    }
    for claim in claims {
        let names = mounters.get(&claim.volume).into_iter().flatten();
        claim.services = names.map(|name| (*name).to_owned()).collect();
    }
    Ok(())
}

fn waits_for(Wait { reason, behind, .. }: &Wait) -> String {
    match behind.as_slice() {
        [] => reason.clone(),
        [volume] => format!("{reason} (volume {volume})"),
        volumes => format!("{reason} (volumes {})", volumes.join(", ")),
    }
}

fn shown(found: &Found, here: &str, api: &Api) -> Vec<VolumeClaim> {
    let now = model::Timestamp(api.host.now());
    let nodes = BTreeMap::from_iter(found.nodes.iter().map(|it| (&it.node.id, it.node.as_ref())));
    let groups = found.standbys.iter();
    let heard =
        BTreeMap::from_iter(groups.flat_map(|it| it.volumes.iter().map(move |name| (name, it))));
    let waits = BTreeMap::from_iter(found.backup_waits.iter().map(|it| (&it.volume, it)));
    let shown = |claim: &Claim| {
        let node = nodes.get(&claim.node).copied();
        let status = node.map_or(REMOVED, status);
        VolumeClaim {
            volume: claim.volume.clone(),
            node_id: claim.node.to_string(),
            host: node.map_or(claim.host.as_str(), |n| n.hostname()).into(),
            status: status.into(),
            service: claim.service.clone(),
            local: claim.node.as_str() == here,
            moved: claim.moved.as_deref().map(super::moves::shown),
            retired: Vec::from_iter(claim.retired.iter().map(|copy| RetiredCopy {
                host: copy.host.clone(),
                volume: copy.name(&claim.volume),
            })),
            services: Vec::new(),
            unprotected: problems::is_unprotected(claim),
            backups: (claim.backups.as_deref()).map(|backups| State {
                waits_for: waits
                    .get(&claim.volume)
                    .map(|wait| waits_for(wait))
                    .unwrap_or_default(),
                ..super::volume_backups::shown(backups, now)
            }),
            standbys: (claim.standbys.as_deref())
                .and_then(|it| crate::convert::standbys(it, heard.get(&claim.volume).copied())),
        }
    };
    found.claims.iter().map(|claim| shown(claim)).collect()
}

async fn claims_enabled(api: &Api) -> Result<bool, ControlError> {
    let cluster = query_with_timeout(api, Query::Cluster).await?.cluster;
    Ok(cluster.is_some_and(|cluster| cluster.spec.volume_claims))
}

/// Warnings for a service that now has several replicas writing to one claimed volume. The write has already succeeded,
/// so if the cluster does not respond, only the warnings are lost.
pub(super) async fn warnings(api: &Api, id: &ServiceId, spec: &ServiceSpec) -> Vec<String> {
    let mut shared = spec.local_volumes(id);
    shared.retain(|volume| spec.replicas() > 1 && volume.writable && !volume.per_slot);
    if shared.is_empty() || claims_enabled(api).await != Ok(true) {
        return Vec::new();
    }
    let Ok(StarlingVolumeList { claims, .. }) = list(api).await else {
        return Vec::new();
    };
    let claims = std::collections::BTreeMap::from_iter(claims.iter().map(|it| (&*it.volume, it)));
    let claimed = shared.iter().filter_map(|volume| claims.get(&*volume.name));
    let warning = |claim: &&VolumeClaim| {
        format!(
            "volume {} is claimed on host {}: all replicas run there and share it",
            claim.volume, claim.host
        )
    };
    claimed.map(warning).collect()
}
