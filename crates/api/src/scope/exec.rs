//! A deployer's requests to a node's engine. The node sees only a manager, so the manager checks them.

use crate::body::{self, Body, MAX_JSON, RequestBody};
use crate::routes::node_engine;
use crate::{Api, ApiError, router};
use api_types::exec::{ExecCreateRequest, ExecInspect};
use http::{HeaderMap, Request, Uri, header};
use http_body_util::{BodyExt, Limited};
use model::control::{Query, Selector, TaskSelector};
use model::{NodeId, SecretOrConfigKind, Task};

const PRIVILEGED: &str = "run a privileged exec: omit --privileged";

/// Admits the object of a request for `uri` on `node`, and returns the body to send there. The role has admitted its route.
pub(crate) async fn admit(
    api: &Api,
    node: &NodeId,
    uri: &Uri,
    headers: &mut HeaderMap,
    sent: RequestBody,
) -> Result<Body, ApiError> {
    if !super::is_deployer(&api.actor) {
        return Ok(node_engine::streamed(sent));
    }
    let segments = router::segments(uri);
    let segments: Vec<&str> = segments.iter().map(String::as_str).collect();
    match segments[..] {
        ["_ping"] => {}
        ["containers", id, "exec"] => {
            container(api, node, id).await?;
            let request: ExecCreateRequest = body::read_json(headers, sent).await?;
            if request.privileged {
                super::admins_only(&api.actor, PRIVILEGED)?;
            }
            // The node gets what was checked, not bytes that another version might read differently.
            headers.remove(header::CONTENT_LENGTH);
            headers.remove(header::TRANSFER_ENCODING);
            return Ok(body::json_bytes(&request));
        }
        ["containers", id, _] => {
            container(api, node, id).await?;
        }
        ["tasks", id, _] => {
            let is_meant = |it: &Task| it.id.as_str() == id && it.spec.one_off_of().is_some();
            let missing = format!("your stacks have no one-off task with the id {id}");
            task(api, node, &is_meant, missing).await?;
        }
        ["exec", id, _] => {
            let exec = inspect(api, node, id).await?;
            container(api, node, &exec.container_id).await?;
            if exec.process_config.privileged {
                super::admins_only(&api.actor, PRIVILEGED)?;
            }
        }
        _ => super::admins_only(
            &api.actor,
            "use a node's engine for more than the containers of tasks",
        )?,
    }
    Ok(node_engine::streamed(sent))
}

/// Checks that the container with this full ID belongs to a task that the deployer could have created.
async fn container(api: &Api, node: &NodeId, id: &str) -> Result<(), ApiError> {
    let is_meant = |it: &Task| it.status.container.as_ref().is_some_and(|it| it.id == id);
    let missing = format!("no task of your stacks has a container with the id {id}");
    task(api, node, &is_meant, missing).await
}

/// Checks that the deployer could have created a task of the node.
async fn task(
    api: &Api,
    node: &NodeId,
    is_meant: &(dyn Fn(&Task) -> bool + Sync),
    missing: String,
) -> Result<(), ApiError> {
    let on_node = Query::Tasks(TaskSelector::Nodes(vec![node.clone()]));
    let tasks = api.swarm.query(on_node).await?.tasks;
    let mut tasks = tasks.iter().map(|found| &found.task);
    let task = tasks.find(|task| is_meant(task));
    let task = task.ok_or_else(|| ApiError::not_found(missing))?;
    let mut found = api.swarm.query(Query::Networks(Selector::All)).await?;
    let service = Query::Services(Selector::Id(task.service.clone()));
    found.services = api.swarm.query(service).await?.services;
    for id in model::secret_or_config::used_by(&task.spec.container) {
        for kind in [SecretOrConfigKind::Secret, SecretOrConfigKind::Config] {
            let query = Query::SecretsAndConfigs(kind, Selector::Id(id.clone()));
            let more = api.swarm.query(query).await?.secrets_and_configs;
            found.secrets_and_configs.extend(more);
        }
    }
    Ok(access::admit_exec(&api.actor, task, &found)?)
}

/// Asks the node about an exec. An admin may have created it, and a container's `ExecIDs` reveal its ID.
async fn inspect(api: &Api, node: &NodeId, id: &str) -> Result<ExecInspect, ApiError> {
    let missing = || ApiError::not_found(format!("No such exec instance: {id}"));
    if !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(missing());
    }
    let request = Request::get(format!("/exec/{id}/json")).header(header::HOST, "node");
    let request = request.body(body::full("")).map_err(|_| missing())?;
    let response = node_engine::exchange(api, node, request).await?;
    if !response.status().is_success() {
        return Err(missing());
    }
    let unreadable =
        || ApiError::internal(format!("cannot read the answer of node {node}: try again"));
    let bytes = Limited::new(response.into_body(), MAX_JSON).collect().await;
    let bytes = bytes.map_err(|_| unreadable())?.to_bytes();
    api_types::from_json(&bytes).map_err(|_| unreadable())
}
