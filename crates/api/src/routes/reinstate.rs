//! `/volumes/{name}/reinstate`: an old copy becomes the volume. It is renamed on its node, so no data is copied.

use super::volume_archives::{Import, forward, import_options, loss};
use super::volume_backups::history::{Files, Replacement};
use super::{copies, nodes};
use crate::backend::LocalState;
use crate::body::{self, Body};
use crate::router::Call;
use crate::{Api, ApiError, Peer};
use api_types::starling::VolumeReinstated;
use http::{Response, StatusCode};
use http_body_util::{BodyExt, Limited};
use model::control::{Query, Selector, TaskSelector};
use model::validate::is_volume_name;
use model::{Claim, Node, constraint};

/// The bytes that are read of a node's answer, which has one volume's name.
const MAX_ANSWER_BYTES: usize = 4096;

/// Route `volume.reinstate`: Gives a retired copy the volume's name and, in a swarm, its claim. A volume of that name on
/// the same host is retired. One on another host stays as a released copy.
/// - Query `copy` (`Required<String>`): The name of the retired copy.
/// - Query `backup` (`String`): The full ID of the backup that it was restored from. The later backups are held.
/// - Query `until` (`String`): The time until which it was the volume. It then continues the backups of that time.
/// - Query `node` (`String`): The node that has it; required in a swarm.
/// - Query `force` (`bool`): Takes the claim from a node that is lost.
/// - Query `noHold` (`bool`): Neither holds backups nor records the switch, because the caller does.
/// - Query `noClaim` (`bool`): Is refused in a swarm, where the copy always gets the claim.
/// - Query `dryRun` (`bool`): Only checks that the node can take the volume. The copy need not exist yet, and a swarm's
///   tasks may still run.
/// - Response 200 (`starling::VolumeReinstated`)
pub(crate) async fn reinstate(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let copy = call.query.get("copy").to_owned();
    if !is_volume_name(name) || !is_volume_name(&copy) {
        return Err(ApiError::bad_request(
            "name a volume, and its old copy in the parameter copy",
        ));
    }
    let is_dry_run = call.query.boolean("dryRun")?;
    let is_forwarded = matches!(call.peer, Peer::Manager { .. });
    if !is_forwarded && call.api.swarm.local().state != LocalState::Inactive {
        admit(&call, name).await?;
    } else if is_dry_run {
        call.engine()?.check_volume_idle(name)?;
    }
    if is_dry_run {
        return Ok(body::json(&VolumeReinstated::default()));
    }
    let until = Some(call.query.get("until")).filter(|it| !it.is_empty());
    let until = until
        .map(|it| super::volume_backups::restore::until(&call.api, it))
        .transpose()?;
    let import = Import::with_new_claim(&mut call, name).await?;
    let files = match call.query.get("backup") {
        "" => (until
            .map(Files::Former)
            .or(import.copy(&copy).map(Files::Copy)))
        .unwrap_or(Files::Other),
        id => Files::Backup {
            id,
            is_of_swarm: false,
        },
    };
    let replacement = match is_forwarded || call.query.flag("noHold") {
        true => Replacement::default(),
        false => Replacement::begin(&call.api, name, files).await,
    };
    let retired = match import.remote_node() {
        Some(node) => {
            let response = forward(call, node).await?;
            if !response.status().is_success() {
                return Ok(response);
            }
            retired_by(response.into_body()).await
        }
        None => {
            let how = import_options(&call);
            call.engine()?.reinstate_volume(name, &copy, how).await?
        }
    };
    let claimed = import.finish(replacement).await?;
    Ok(body::json(&VolumeReinstated {
        retired: retired.unwrap_or_default(),
        claimed_on: claimed.claimed_on,
        warnings: claimed.warnings,
    }))
}

/// Reads the name of the retired copy from a node's answer. An unreadable answer is not an error: its status has said
/// that the copy is in place, so the claim must be made in any case.
async fn retired_by(answer: Body) -> Option<String> {
    let bytes = Limited::new(answer, MAX_ANSWER_BYTES)
        .collect()
        .await
        .ok()?;
    let answer: VolumeReinstated = api_types::from_json(&bytes.to_bytes()).ok()?;
    Some(answer.retired).filter(|name| is_volume_name(name))
}

/// Refuses a request before the node renames its volumes, if it would fail afterwards or leave the tasks without a node.
async fn admit(call: &Call, name: &str) -> Result<(), ApiError> {
    let refuse = |why: String| Err(ApiError::new(StatusCode::CONFLICT, why));
    let named = call.query.get("node");
    if named.is_empty() || call.query.flag("noClaim") {
        return Err(ApiError::bad_request(
            "in a swarm, name the node that has the copy, which also gets the claim",
        ));
    }
    let node = nodes::find(&call.api, named).await?.node;
    let host = node.hostname();
    let found = call.api.swarm.query(Query::Claims).await?;
    let claim = copies::claim_of(&found, name);
    if let Some(claim) = claim {
        if let Some(why) = claim.objection(model::Intent::Choose) {
            return refuse(why);
        }
        if claim.is_paused() {
            return refuse(format!(
                "the tasks of volume {name} are stopped for a backup: try again in a moment"
            ));
        }
        let stays = claim.node == node.id || loss(&found, claim).is_some();
        if !stays && !call.query.flag("dryRun") {
            ensure_unused(&call.api, claim).await?;
        }
        if let Some(lost) = loss(&found, claim).filter(|_| !call.query.flag("force")) {
            return refuse(format!(
                "volume {name} is claimed on {}, which {lost} and may still be writing: make sure that it is off, and use --force",
                claim.host
            ));
        }
    }
    match misplaced_service(&call.api, name, &node).await? {
        Some(service) => refuse(format!(
            "the constraints of service {service} exclude {host}: change them, or choose another copy or node"
        )),
        None => Ok(()),
    }
}

/// Fails if a task on the claim's node still uses the volume. The leader would then refuse to move the claim, but only
/// after the copy has got a mark that succeeds the claim's.
async fn ensure_unused(api: &Api, claim: &Claim) -> Result<(), ApiError> {
    let on_node = TaskSelector::Nodes(vec![claim.node.clone()]);
    let found = api.swarm.query(Query::Tasks(on_node)).await?;
    let (volume, host) = (&claim.volume, &claim.host);
    let mut tasks = found.tasks.iter().map(|found| &found.task);
    let user = tasks.find(|task| {
        task.holds_resources() && task.local_volumes().iter().any(|it| it.name == *volume)
    });
    user.map_or(Ok(()), |task| {
        let service = &task.service_name;
        let why = format!(
            "service {service} has a task with volume {volume} on {host}: stop it, or wait until it has ended"
        );
        Err(ApiError::new(StatusCode::CONFLICT, why))
    })
}

/// A service that mounts the volume, and whose constraints exclude the node.
async fn misplaced_service(
    api: &Api,
    volume: &str,
    node: &Node,
) -> Result<Option<String>, ApiError> {
    let found = api.swarm.query(Query::Services(Selector::All)).await?;
    let misplaced = found.services.iter().find(|service| {
        let placement = service.spec.task.placement.as_ref();
        placement.is_some_and(|it| !constraint::all_match(&it.constraints, node))
            && super::claims::mounted_by(service).contains(volume)
    });
    Ok(misplaced.map(|service| service.spec.name.clone()))
}
