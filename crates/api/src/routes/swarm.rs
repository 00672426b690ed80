//! `/swarm`.

use super::swarm_ca;
use crate::backend::{Init, Join};
use crate::body::{self, Body, Update, json, json_with, malformed, read_json};
use crate::router::Call;
use crate::{Api, ApiError, convert};
use api_types::starling::{AddressRequest, Token};
use api_types::swarm::{InitRequest, JoinRequest, Spec, UnlockKey};
use http::{Response, StatusCode};
use model::cluster::LabelledToken;
use model::control::{ControlError, Query, Write};
use model::node::Availability;
use model::trust::CaChange;
use model::{Cluster, ClusterSpec};
use std::sync::Arc;

pub(super) async fn cluster(api: &Api) -> Result<Arc<Cluster>, ApiError> {
    let found = api.swarm.query(Query::Cluster).await?;
    found
        .cluster
        .ok_or_else(|| ControlError::NotFound("cluster not found".into()).into())
}

pub(super) fn availability(text: &str) -> Result<Availability, ApiError> {
    if text.is_empty() {
        return Ok(Availability::Active);
    }
    convert::node_availability(text)
        .ok_or_else(|| ApiError::bad_request(format!("invalid Availability: {text:?}")))
}

/// Route `swarm.inspect`: Returns the swarm.
/// - Response 200 (`swarm::Swarm`)
pub(crate) async fn inspect(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = cluster(&call.api).await?;
    let swarm = &call.api.swarm;
    let labelled = cluster.tokens.iter().map(|t| token(&call.api, &cluster, t));
    let mut answer = convert::swarm(
        &cluster,
        swarm.tls_info(&cluster, None),
        swarm.join_tokens(&cluster),
        labelled.collect(),
    );
    if cluster.encryption != model::encryption::Encryption::Off {
        answer.starling.get_or_insert_default().encryption = cluster.encryption.name().into();
    }
    if let Some(rotation) = swarm_ca::progress(&call.api, &cluster).await? {
        answer.starling.get_or_insert_default().ca_rotation = Some(rotation);
    }
    Ok(json(&answer))
}

fn token(api: &Api, cluster: &Cluster, token: &LabelledToken) -> Token {
    Token {
        name: token.name.clone(),
        role: token.role.name().into(),
        labels: token.labels.clone(),
        token: api.swarm.labelled_token(cluster, token),
    }
}

/// Without autolock the key is empty, as in Docker.
pub(crate) async fn unlock_key(call: Call) -> Result<Response<Body>, ApiError> {
    let cluster = cluster(&call.api).await?;
    let key = cluster.spec.unlock_key.as_ref().map(|key| UnlockKey {
        unlock_key: key.0.clone(),
        starling: Some(api_types::starling::StarlingUnlockKey {
            fingerprint: call.api.swarm.reveal_unlock_key(key),
        }),
    });
    Ok(json(&key.unwrap_or_default()))
}

pub(crate) async fn unlock(call: Call) -> Result<Response<Body>, ApiError> {
    let key: UnlockKey = read_json(&call.headers, call.body).await?;
    let local = call.api.swarm.local();
    if local.state == crate::backend::LocalState::Locked {
        call.api.swarm.unlock(&key.unlock_key).await?;
        return Ok(body::empty(StatusCode::OK));
    }
    if !local.control_available {
        // Any query tells why this node is not a manager.
        cluster(&call.api).await?;
    }
    Err(ApiError::new(StatusCode::CONFLICT, "swarm is not locked"))
}

/// Gives the spec an unlock key, a new one, or none.
fn set_autolock(api: &Api, spec: &mut ClusterSpec, on: bool, rotate: bool) {
    let kept = spec.unlock_key.take().filter(|_| !rotate);
    spec.unlock_key = on.then(|| kept.unwrap_or_else(|| api.swarm.new_unlock_key()));
}

/// Route `swarm.create_token`: Creates a join token that applies labels to the nodes that use it.
/// - Body (`starling::Token`)
/// - Response 201 (`starling::Token`)
pub(crate) async fn create_token(call: Call) -> Result<Response<Body>, ApiError> {
    let asked: Token = read_json(&call.headers, call.body).await?;
    if !asked.token.is_empty() {
        return Err(ApiError::bad_request(
            "Token must not be given: the manager generates it",
        ));
    }
    model::validate::token(&asked.name, &asked.labels)?;
    let write = Write::CreateToken {
        name: asked.name.clone(),
        role: convert::role(&asked.role)?,
        labels: asked.labels,
    };
    call.api.write(write).await?;
    let cluster = cluster(&call.api).await?;
    let made = cluster.tokens.iter().find(|t| t.name == asked.name);
    let made = made.ok_or_else(|| {
        ApiError::not_found(format!(
            "join token {} was removed immediately after its creation",
            asked.name
        ))
    })?;
    let answer = Token {
        name: asked.name,
        token: call.api.swarm.labelled_token(&cluster, made),
        ..Default::default()
    };
    Ok(json_with(StatusCode::CREATED, &answer))
}

/// Route `swarm.remove_token`: Removes a named join token.
/// - Response 204
pub(crate) async fn remove_token(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let write = Write::RemoveToken { name: name.into() };
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

pub(crate) async fn init(call: Call) -> Result<Response<Body>, ApiError> {
    let mut request: InitRequest = read_json(&call.headers, call.body).await?;
    request.spec.encryption_config.auto_lock_managers |= request.auto_lock_managers;
    if request.listen_addr.is_empty() {
        return Err(ApiError::bad_request(
            "ListenAddr must be given, such as 0.0.0.0:2377",
        ));
    }
    let defaults = ClusterSpec {
        networks: convert::network_defaults(&request)?,
        volume_claims: true,
        ..ClusterSpec::default()
    };
    let mut spec = convert::cluster_spec(request.spec.clone(), &defaults)?;
    let autolock = request.spec.encryption_config.auto_lock_managers;
    set_autolock(&call.api, &mut spec, autolock, false);
    model::validate::cluster(&spec)?;
    let root = swarm_ca::own_root(&request.spec.ca_config)?;
    let force_rotate = request.spec.ca_config.force_rotate;
    let encrypt = request
        .spec
        .starling
        .as_ref()
        .and_then(|it| it.encrypt.value().copied());
    // A recovered cluster keeps its settings. The request overrides only the ones that it sets.
    let requested = request.force_new_cluster.then_some(request.spec);
    let init = Init {
        encrypt,
        force_new_cluster: request.force_new_cluster,
        availability: availability(&request.availability)?,
        spec,
        root,
        force_rotate,
        listen_addr: request.listen_addr,
        advertise_addr: request.advertise_addr,
        data_path_addr: request.data_path_addr,
    };
    let node = call.api.swarm.init(init).await?;
    match requested {
        Some(requested) => {
            adjust(&call.api, requested).await?;
            super::ingress::create_if_absent(&call.api).await;
        }
        None => super::ingress::create(&call.api).await,
    }
    Ok(json(&node.as_str()))
}

/// Changes the cluster settings that `requested` sets, and nothing else.
async fn adjust(api: &Api, mut requested: Spec) -> Result<(), ApiError> {
    let current = cluster(api).await?;
    if requested.labels.is_empty() {
        requested.labels.clone_from(&current.spec.labels);
    }
    let log_driver = requested.task_defaults.log_driver.is_some();
    let autolock = requested.encryption_config.auto_lock_managers;
    let mut spec = convert::cluster_spec(requested, &current.spec)?;
    if autolock {
        set_autolock(api, &mut spec, true, false);
    }
    if !log_driver {
        spec.log_driver.clone_from(&current.spec.log_driver);
    }
    if spec == current.spec {
        return Ok(());
    }
    model::validate::cluster(&spec)?;
    let write = Write::UpdateCluster {
        version: current.meta.version,
        spec,
        rotate_worker_token: false,
        rotate_manager_token: false,
    };
    api.write(write).await?;
    Ok(())
}

pub(crate) async fn join(call: Call) -> Result<Response<Body>, ApiError> {
    let request: JoinRequest = read_json(&call.headers, call.body).await?;
    if request.remote_addrs.is_empty() {
        return Err(ApiError::bad_request(
            "at least 1 RemoteAddr is required to join",
        ));
    }
    let join = Join {
        availability: availability(&request.availability)?,
        listen_addr: request.listen_addr,
        advertise_addr: request.advertise_addr,
        data_path_addr: request.data_path_addr,
        remote_addrs: request.remote_addrs,
        token: request.join_token,
    };
    call.api.swarm.join(join).await?;
    Ok(body::empty(StatusCode::OK))
}

/// Route `swarm.change_address`: Changes this node's addresses, or names a manager to try.
/// - Body (`starling::AddressRequest`)
/// - Response 200
pub(crate) async fn change_address(call: Call) -> Result<Response<Body>, ApiError> {
    let request: AddressRequest = read_json(&call.headers, call.body).await?;
    if request == AddressRequest::default() {
        return Err(ApiError::bad_request(
            "give AdvertiseAddr, ListenAddr, DataPathAddr or Manager",
        ));
    }
    call.api.swarm.change_address(request).await?;
    Ok(body::empty(StatusCode::OK))
}

/// Route `system.end_hold`: Ends this host's `hold-version` permanently, if it has one.
/// - Response 200
pub(crate) async fn end_hold(call: Call) -> Result<Response<Body>, ApiError> {
    call.api.swarm.end_hold().await?;
    Ok(body::empty(StatusCode::OK))
}

pub(crate) async fn leave(call: Call) -> Result<Response<Body>, ApiError> {
    call.api.swarm.leave(call.query.flag("force")).await?;
    Ok(body::empty(StatusCode::OK))
}

/// Route `swarm.update`: Updates the swarm. The present root as `SigningCACert` aborts a rotation of the CA, and a
/// `ForceRotate` of 0 leaves the CA unchanged.
/// - Query `skipAbsentNodes` (`bool`): Finishes a rotation of the CA without the nodes that are down.
/// - Body (`swarm::Spec`)
/// - Response 200
pub(crate) async fn update(call: Call) -> Result<Response<Body>, ApiError> {
    let mut version = call.query.version("swarm")?;
    let rotate_unlock_key = call.query.boolean("rotateManagerUnlockKey")?;
    let skip_absent = call.query.boolean("skipAbsentNodes")?;
    let rotate_worker_token = call.query.boolean("rotateWorkerToken")?;
    let rotate_manager_token = call.query.boolean("rotateManagerToken")?;
    let sent = Update::read(&call.headers, call.body).await?;
    let current = cluster(&call.api).await?;
    let sent = sent.replacing([convert::cluster_info(&current, Default::default()).spec])?;
    let keeps_labels = convert::is_missing(&sent, "Labels");
    // A client that says nothing about encryption must not turn it off.
    let keeps_autolock = convert::is_missing(&sent, "EncryptionConfig");
    let sent: Spec = api_types::from_value(sent).map_err(malformed)?;
    let autolock = match keeps_autolock {
        true => current.spec.unlock_key.is_some(),
        false => sent.encryption_config.auto_lock_managers,
    };
    if rotate_unlock_key && !autolock {
        let text = "cannot rotate because autolock is not turned on";
        return Err(ApiError::bad_request(text));
    }
    let ca_config = sent.ca_config.clone();
    let mut spec = convert::cluster_spec(sent, &current.spec)?;
    set_autolock(&call.api, &mut spec, autolock, rotate_unlock_key);
    if keeps_labels {
        let choice = spec.encryption_choice();
        spec.labels.clone_from(&current.spec.labels);
        spec.set_encryption_choice(choice);
    }
    model::validate::cluster(&spec)?;
    let change = swarm_ca::requested(&call.api, &current, &ca_config)?;
    let skips = skip_absent && current.trust.rotation.is_some();
    if let Some(change) = change.or(skips.then_some(CaChange::Continue)) {
        // This comes first, because the leader may refuse it.
        let rotate = Write::RotateCa {
            version,
            change,
            skip_absent,
        };
        call.api.write(rotate).await?;
        let now = cluster(&call.api).await?;
        // Otherwise another client has changed the spec meanwhile, and the update below is out of sequence.
        if now.spec == current.spec {
            version = now.meta.version;
        }
    }
    let write = Write::UpdateCluster {
        version,
        spec,
        rotate_worker_token,
        rotate_manager_token,
    };
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::OK))
}
