//! `/volumes/{name}/export` and `/import`. A manager passes the request on to the node that has the volume.

use super::{container_files, node_engine, nodes};
use crate::body::{self, Body};
use crate::router::Call;
use crate::{Api, ApiError, Peer};
use api_types::starling::VolumeImported;
use engine::contents::VolumeImport;
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::BodyExt;
use model::control::{Query, Selector, Write};
use model::{Claim, Node};
use std::sync::Arc;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// The header in which a manager tells a node the mark of the volume's claim.
const MARK_HEADER: &str = "starling-claim";

/// The node that a request is for, and the volume's claim on any node.
struct Destination {
    node: Arc<Node>,
    claim: Option<Arc<Claim>>,
}

impl Destination {
    /// Returns `None` if the request is for this host, and the swarm has no say in it.
    async fn of(call: &Call, name: &str) -> Result<Option<Destination>, ApiError> {
        let (local, named) = (call.api.swarm.local(), call.query.get("node"));
        let ignores_claim = call.query.flag("noClaim");
        if matches!(call.peer, Peer::Manager { .. })
            || (named.is_empty() && (ignores_claim || !local.control_available))
        {
            return Ok(None);
        }
        if !local.control_available {
            let text = "--node works only on a manager: run the command there, or without --node on the volume's host";
            return Err(ApiError::bad_request(text));
        }
        let mut claim = None;
        if !ignores_claim {
            let found = call.api.swarm.query(Query::Claims).await.map_err(|error| {
                let error = ApiError::from(error);
                let text = format!("cannot look up the claim of volume {name} (--no-claim uses this host's volume): {error}");
                ApiError::new(error.status, text)
            })?;
            claim = found.claims.into_iter().find(|claim| claim.volume == name);
            if let Some(claim) = claim.as_ref().filter(|_| named.is_empty())
                && !found.nodes.iter().any(|found| found.node.id == claim.node)
            {
                return Err(conflict(format!(
                    "volume {name} is claimed on {}, which was removed: run 'starling volume release {name}' first",
                    claim.host
                )));
            }
        }
        let reference = match (named, &claim) {
            ("", Some(claim)) => claim.node.as_str(),
            ("", None) => local.node_id.as_str(),
            (named, _) => named,
        };
        let node = nodes::find(&call.api, reference).await?.node;
        Ok(Some(Destination { node, claim }))
    }

    fn is_remote(&self, api: &Api) -> bool {
        self.node.id.as_str() != api.swarm.local().node_id
    }
}

pub(crate) async fn export(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    if let Some(to) = Destination::of(&call, name)
        .await?
        .filter(|to| to.is_remote(&call.api))
    {
        return forward(call, &to.node).await;
    }
    let tar = call
        .engine()?
        .export_volume(name, call.query.flag("live"))
        .await?;
    Ok(container_files::tar(tar))
}

pub(crate) async fn import(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    if !matches!(call.peer, Peer::Manager { .. }) {
        call.headers.remove(MARK_HEADER);
    }
    let mut answer = VolumeImported::default();
    let Some(to) = Destination::of(&call, name).await? else {
        import_here(call, name).await?;
        return Ok(body::json(&answer));
    };
    let (api, host) = (call.api.clone(), to.node.hostname());
    let mut is_to_be_claimed = false;
    if let Some(claim) = &to.claim {
        if let Some(objection) = claim.objection_of_move() {
            return Err(conflict(objection));
        }
        if claim.node != to.node.id {
            return Err(conflict(format!(
                "volume {name} is claimed on {}, so no task would use it on {host}: omit --node, or run 'starling volume release {name}' first",
                claim.host
            )));
        }
        let mark = HeaderValue::from_str(claim.task.as_str());
        let mark = mark.map_err(|error| ApiError::internal(error.to_string()))?;
        call.headers.insert(MARK_HEADER, mark);
    } else if !call.query.flag("noClaim") {
        let objection = objection_to_claim(&api, name).await?;
        is_to_be_claimed = objection.is_none();
        answer.warnings.extend(objection.map(|why| {
            format!("volume {name} is not claimed, because {why}: only tasks on {host} find the imported files")
        }));
    }
    if to.is_remote(&api) {
        let response = forward(call, &to.node).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
    } else {
        import_here(call, name).await?;
    }
    if is_to_be_claimed {
        let claim = Write::ClaimVolume {
            volume: name.into(),
            node: to.node.id.clone(),
            mark: format!("{:032x}", api.host.random()).into(),
        };
        api.write(claim).await.map_err(|error| {
            conflict(format!(
                "volume {name} was imported on {host}, but not claimed: {error}; repeat the import with --force"
            ))
        })?;
    }
    if is_to_be_claimed || to.claim.is_some() {
        answer.claimed_on = host.into();
    }
    Ok(body::json(&answer))
}

async fn import_here(call: Call, name: &str) -> Result<(), ApiError> {
    let label = |text: String| {
        let (key, value) = text.split_once('=').unwrap_or((&text, ""));
        (key.to_owned(), value.to_owned())
    };
    let mark = call
        .headers
        .get(MARK_HEADER)
        .and_then(|it| it.to_str().ok());
    let how = VolumeImport {
        force: call.query.flag("force"),
        labels: call.query.all("label").into_iter().map(label).collect(),
        mark: mark.map(str::to_owned),
    };
    let engine = call.engine()?;
    let tar = SyncIoBridge::new(StreamReader::new(Box::pin(body::incoming(call.body))));
    Ok(engine.import_volume(name, how, tar).await?)
}

/// Why an imported volume gets no claim, if so. A claim would gather replicas that now have a volume on each host.
async fn objection_to_claim(api: &Api, name: &str) -> Result<Option<String>, ApiError> {
    let cluster = api.swarm.query(Query::Cluster).await?.cluster;
    if !cluster.is_some_and(|cluster| cluster.spec.volume_claims) {
        return Ok(Some("volume claims are off".into()));
    }
    let services = api
        .swarm
        .query(Query::Services(Selector::All))
        .await?
        .services;
    let spread = services.iter().find(|service| {
        let mut volumes = service.spec.local_volumes(&service.id).into_iter();
        service.spec.replicas() > 1 && volumes.any(|v| v.name == name && v.writable && !v.per_slot)
    });
    Ok(spread.map(|service| format!("each host of service {} has its own", service.spec.name)))
}

/// Sends the request to the same route of a node.
async fn forward(call: Call, node: &Node) -> Result<Response<Body>, ApiError> {
    let host = node.hostname();
    if !node.has_claims() {
        return Err(conflict(format!(
            "node {host} runs a version of starling that cannot export or import volumes: upgrade it first"
        )));
    }
    let mut request = Request::new(node_engine::streamed(call.body));
    *request.method_mut() = call.method;
    *request.uri_mut() = call.uri;
    *request.headers_mut() = call.headers;
    let response = node_engine::exchange(&call.api, &node.id, request).await?;
    node_engine::refuse_redirect(host, response.status())?;
    Ok(response.map(|body| body.map_err(std::io::Error::other).boxed_unsync()))
}

fn conflict(text: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, text)
}
