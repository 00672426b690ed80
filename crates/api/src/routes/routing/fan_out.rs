//! Sends one request to every node that runs a router.

use crate::routes::{node_engine, swarm};
use crate::{Api, ApiError, body};
use api_types::routing::UnansweredNode;
use futures_util::stream::{self, BoxStream, StreamExt};
use http::{Request, header};
use http_body_util::{BodyExt, Limited};
use model::control::{Query, Selector};
use model::{Node, NodeState};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The nodes that are asked at a time. Each takes a tunnel, and memory for its answer.
const AT_ONCE: usize = 32;
/// The time for one node. It is below [`TOTAL_TIME`], so that silent nodes do not keep the others from their turn.
const NODE_TIME: Duration = Duration::from_secs(2);
/// The time for all nodes, after which a user would rather see a partial answer.
const TOTAL_TIME: Duration = Duration::from_secs(5);
/// The bytes of one node's answer: the counters of 20,000 routes, or the most lines of a log at 4 KiB each.
const MAX_ANSWER_BYTES: usize = 4 << 20;

/// A node, with its answer or the reason that it gave none.
pub(super) type Answer<T> = (Arc<Node>, Result<T, String>);

/// The name of a node for users.
pub(crate) fn hostname(node: &Node) -> String {
    let described = node.description.as_ref().map(|it| it.hostname.clone());
    described.unwrap_or_else(|| node.id.to_string())
}

pub(super) fn unanswered(node: &Node, reason: String) -> UnansweredNode {
    UnansweredNode {
        id: node.id.to_string(),
        hostname: hostname(node),
        reason,
    }
}

/// The answers to `GET uri`, as they arrive.
pub(super) async fn ask<T: DeserializeOwned + Send + 'static>(
    api: &Api,
    uri: String,
) -> Result<BoxStream<'static, Answer<T>>, ApiError> {
    let nodes = api.swarm.query(Query::Nodes(Selector::All));
    let (nodes, cluster) = tokio::join!(nodes, swarm::cluster(api));
    let (nodes, cluster) = (nodes?.nodes.into_iter().map(|it| it.node), cluster?);
    let routes = |it: &Arc<Node>| cluster.spec.routing.admits(it);
    let nodes = Vec::from_iter(nodes.filter(routes));
    let (api, end) = (api.clone(), Instant::now() + TOTAL_TIME);
    let answers = stream::iter(nodes).map(move |node| {
        let (api, uri) = (api.clone(), uri.clone());
        async move {
            let deadline = end.min(Instant::now() + NODE_TIME);
            let answer = timeout_at(deadline, get(&api, &node, &uri)).await;
            let late = |_| Err("it did not answer in time".to_owned());
            (node, answer.unwrap_or_else(late))
        }
    });
    Ok(answers.buffer_unordered(AT_ONCE).boxed())
}

/// Sends the request to one node. The reason for a failure quotes nothing that the node has sent, because deployers read it too.
async fn get<T: DeserializeOwned>(api: &Api, node: &Node, uri: &str) -> Result<T, String> {
    if node.status.state == NodeState::Down {
        return Err("it is down".into());
    }
    let request = Request::get(uri).header(header::HOST, "node");
    let request = request.body(body::full("")).map_err(|it| it.to_string())?;
    let response = node_engine::exchange(api, &node.id, request).await;
    let response = response.map_err(|it| it.message)?;
    if !response.status().is_success() {
        return Err(format!("it responded with {}", response.status()));
    }
    let body = Limited::new(response.into_body(), MAX_ANSWER_BYTES).collect();
    let bytes = body
        .await
        .map_err(|_| "its answer is incomplete or too large")?;
    serde_json::from_slice(&bytes.to_bytes()).map_err(|_| "its answer is malformed".into())
}
