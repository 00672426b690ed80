//! Operations that read a repository. They run on this host, or a manager sends them to `/repositories` of a node, together
//! with the key and the credentials for that one repository.

use super::{backend, has_no_swarm, settings, time};
use crate::backend::StoredBackups;
use crate::body::{self, Body, json, read_json};
use crate::router::Call;
use crate::routes::backup::{s3_access, s3_shown};
use crate::routes::{copies, node_engine, nodes};
use crate::{Api, ApiError};
use api_types::volume_backup as types;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::BodyExt;
use model::actor::UserRole;
use model::control::Query;
use model::validate::is_volume_name;
use model::volume::backup::{
    Access, Destination, Hold, IMAGES_REPOSITORY, KeyBytes, Location, Owner, StoredBackup,
};
use model::{Node, NodeState};
use std::sync::Arc;

/// Refuses a name that could lead out of the destination, or out of a node's route.
pub(super) fn check_name(name: &str) -> Result<(), ApiError> {
    match is_volume_name(name) {
        true => Ok(()),
        false => Err(ApiError::bad_request(format!(
            "{:?} is not the name of a volume: see 'starling volume backup ls'",
            model::audit::object_name(name)
        ))),
    }
}

/// The location and the keys of a volume's repository. The destination may be paused, because a clone may read the backups
/// of its original.
pub(super) async fn access(api: &Api, volume: &str) -> Result<Access, ApiError> {
    check_name(volume)?;
    Ok(access_and_destination(api, volume).await?.0)
}

/// As [`access`], also for the repository of images.
pub(super) async fn access_and_destination(
    api: &Api,
    name: &str,
) -> Result<(Access, Destination), ApiError> {
    check_repository(name)?;
    let destination = settings(api).await?.destination.ok_or_else(|| {
        let text = "no destination for backups is set: run 'starling backup set'";
        ApiError::new(StatusCode::CONFLICT, text)
    })?;
    Ok((backend(api)?.access(&destination, name), destination))
}

fn check_repository(name: &str) -> Result<(), ApiError> {
    match name {
        IMAGES_REPOSITORY => Ok(()),
        _ => check_name(name),
    }
}

/// What a manager tells the node that restores a backup about the volume.
pub(super) struct Wanted {
    /// Whose backups are preferred.
    pub(super) owner: Owner,
    /// Whether the restore replaces that volume, and may write to its repository.
    pub(super) keeps_history: bool,
}

/// The access that a manager has sent, and what it wants of a restore.
pub(super) async fn received(call: &mut Call) -> Result<(Access, Wanted), ApiError> {
    let sent: types::Access = read_json(&call.headers, call.body.detach()).await?;
    check_repository(&sent.name)?;
    let decode = |key: &str| {
        let key = STANDARD.decode(key);
        key.map_err(|_| ApiError::bad_request("MasterKey or KeyFile is not base64"))
    };
    let access = Access {
        master_key: KeyBytes(decode(&sent.master_key.0)?),
        key_file: decode(&sent.key_file.0)?,
        location: Location {
            destination: sent.destination,
            s3: sent.s3.map(s3_access),
        },
        name: sent.name,
    };
    let (swarm, lineage) = (sent.swarm, sent.lineage);
    let (owner, keeps_history) = (Owner { swarm, lineage }, sent.keeps_history);
    Ok((
        access,
        Wanted {
            owner,
            keeps_history,
        },
    ))
}

/// The access to a repository as it is sent to a node. Only a repair needs the key file, because it may have to write one.
pub(super) fn to_send(access: &Access, with_key_file: bool) -> types::Access {
    let key_file = access.key_file.as_slice();
    types::Access {
        destination: access.location.destination.clone(),
        s3: access.location.s3.as_ref().map(|s3| api_types::backup::S3 {
            access_key: s3.access_key.clone(),
            secret_key: s3.secret_key.as_str().into(),
            ..s3_shown(s3)
        }),
        name: access.name.clone(),
        master_key: STANDARD.encode(&access.master_key.0).into(),
        key_file: STANDARD
            .encode(if with_key_file { key_file } else { &[] })
            .into(),
        ..types::Access::default()
    }
}

/// Sends the request to `/repositories/VOLUME/ACTION` of a node. The caller has checked the volume's name.
pub(super) async fn send(
    call: &Call,
    node: &Node,
    volume: &str,
    action: &str,
    sent: &types::Access,
) -> Result<Response<Body>, ApiError> {
    let host = node.hostname();
    let query = call.uri.query().unwrap_or_default();
    let uri = format!("/repositories/{volume}/{action}?{query}").parse();
    let mut request = Request::new(body::json_bytes(sent));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = uri.map_err(|_| ApiError::bad_request("the query is too long"))?;
    *request.headers_mut() = call.headers.clone();
    for of_body in [
        header::CONTENT_LENGTH,
        header::CONTENT_TYPE,
        header::TRANSFER_ENCODING,
    ] {
        request.headers_mut().remove(of_body);
    }
    let response = node_engine::exchange(&call.api, &node.id, request).await?;
    node_engine::refuse_redirect(host, response.status())?;
    Ok(response.map(|body| body.map_err(std::io::Error::other).boxed_unsync()))
}

/// The node that lists, checks or repairs a repository, unless that is this host. The default is the node of the claim: if
/// the destination is a directory, that node is the one that has written the backups there.
pub(super) async fn reader(call: &Call, volume: &str) -> Result<Option<Arc<Node>>, ApiError> {
    let api = &call.api;
    let node = match call.query.get("node") {
        "" if has_no_swarm(api) => None,
        "" => {
            let found = api.swarm.query(Query::Claims).await?;
            let holder = copies::claim_of(&found, volume).map(|claim| &claim.node);
            let mut nodes = found.nodes.iter().map(|it| &it.node);
            let node = nodes.find(|node| Some(&node.id) == holder).cloned();
            node.filter(|it| it.status.state == NodeState::Ready)
        }
        named => Some(nodes::find(api, named).await?.node),
    };
    Ok(node.filter(|node| node.id.as_str() != api.swarm.local().node_id))
}

/// A repository's backups, oldest first.
pub(super) async fn stored(
    api: &Api,
    access: Access,
    is_patient: bool,
) -> Result<StoredBackups, ApiError> {
    let is_per_host = access.location.s3.is_none() && !has_no_swarm(api);
    backend(api)?
        .list(access, is_patient)
        .await
        .map_err(|error| {
            let mut error = ApiError::from(error);
            if is_per_host && error.status == StatusCode::NOT_FOUND {
                error.message +=
                    "; the destination is a directory, so another host may have it: use --node";
            }
            error
        })
}

/// A backup without its labels.
pub(super) fn shown(backup: &StoredBackup) -> types::Backup {
    types::Backup {
        id: backup.id.clone(),
        time: time(backup.at),
        host: backup.host.clone(),
        size: backup.bytes,
        added: backup.added,
        swarm: backup.swarm.clone(),
        run: backup.run.clone(),
        taken_with: backup.taken_with.clone(),
        hold: match backup.hold {
            Some(Hold::Manual) => "manual",
            Some(Hold::Shrunk) => "shrunk",
            Some(Hold::PassedOver) => "passed-over",
            None => "",
        }
        .into(),
        ..types::Backup::default()
    }
}

/// Route `volume.list_backups`: Lists the backups in a volume's repository, oldest first. The volume need not exist.
/// - Query `node` (`String`): The node that reads. The default is the node of the claim if it is ready, or else this host.
/// - Query `damaged` (`bool`): Also lists the snapshot files that cannot be read.
/// - Response 200 (`Vec<volume_backup::Backup>`)
pub(crate) async fn list(call: Call, volume: &str) -> Result<Response<Body>, ApiError> {
    if !call.query.get("node").is_empty() && call.api.actor.grant.role != UserRole::Admin {
        let why = "only an admin may choose the node, which gets the repository's key: omit --node";
        return Err(access::denied(&call.api.actor, why).into());
    }
    let access = access(&call.api, volume).await?;
    match reader(&call, volume).await? {
        Some(node) => send(&call, &node, volume, "list", &to_send(&access, false)).await,
        None => list_here(&call, access).await,
    }
}

/// Route `repository.list`: Lists a repository for a manager. Clients are refused.
/// - Query `damaged` (`bool`): Also lists the snapshot files that cannot be read.
/// - Body (`volume_backup::Access`)
/// - Response 200 (`Vec<volume_backup::Backup>`)
pub(crate) async fn list_for_manager(mut call: Call) -> Result<Response<Body>, ApiError> {
    let (access, _) = received(&mut call).await?;
    list_here(&call, access).await
}

async fn list_here(call: &Call, access: Access) -> Result<Response<Body>, ApiError> {
    let found = stored(&call.api, access, false).await?;
    let damaged = found
        .damaged
        .into_iter()
        .filter(|_| call.query.flag("damaged"));
    let damaged = damaged.map(|id| types::Backup {
        id,
        damaged: true,
        ..types::Backup::default()
    });
    let intact = found.backups.iter().map(|backup| types::Backup {
        labels: backup.labels.clone(),
        ..shown(backup)
    });
    Ok(json(&Vec::from_iter(damaged.chain(intact))))
}
