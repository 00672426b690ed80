//! `GET /stacks/{name}/protection`: what a client must know to choose how a stack's data is protected.

use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::stack::StackProtection;
use futures_util::future::join_all;
use http::Response;
use model::control::{Query, Selector};
use model::{Availability, Feature, Node, NodeState};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The nodes whose distance is measured.
const MAX_MEASURED: usize = 16;
/// The connections to each. The fastest counts, because load only ever adds time.
const CONNECTIONS: usize = 5;
/// The time limit of one, which is above any round trip on earth.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);

/// Route `stack.protection`: Returns the facts from which `stack deploy --protect` decides.
/// - Response 200 (`stack::StackProtection`)
pub(crate) async fn facts(call: Call, stack: &str) -> Result<Response<Body>, ApiError> {
    let api = &call.api;
    let cluster = super::swarm::cluster(api).await?;
    let found = api.swarm.query(Query::Nodes(Selector::All)).await?.nodes;
    let nodes = Vec::from_iter(found.iter().map(|it| &*it.node));
    let claims = api.swarm.query(Query::Claims).await?.claims;
    let named = nodes.iter().flat_map(|node| &node.copies.named);
    let named = named.flat_map(|it| it.list.iter());
    let named = named.filter(|it| !it.is_empty).map(|it| &it.name);
    let prefix = format!("{stack}_");
    let mut volumes = BTreeSet::from_iter(named.chain(claims.iter().map(|it| &it.volume)));
    let may_see = !crate::scope::is_deployer(&api.actor) || api.actor.grant.has_stack(stack);
    volumes.retain(|name| may_see && name.starts_with(&prefix));
    let mut active = nodes.clone();
    active.retain(|node| node.spec.availability == Availability::Active);
    let here = api.swarm.local().node_id;
    let ready = active
        .iter()
        .filter(|it| it.status.state == NodeState::Ready);
    let others = ready.filter(|it| it.id.as_str() != here);
    let times = join_all(others.take(MAX_MEASURED).map(|node| round_trip(node))).await;
    let mut times = Vec::from_iter(times.into_iter().flatten());
    times.sort_unstable();
    let median = times.get(times.len() / 2).copied().unwrap_or_default();
    let outdated = nodes.iter().find(|node| !node.has(Feature::ProjectFiles));
    Ok(json(&StackProtection {
        has_claims: cluster.spec.volume_claims,
        has_backups: cluster.volume_backups.destination.is_some(),
        outdated: outdated.map(|it| it.hostname().into()).unwrap_or_default(),
        hosts: active.len() as u64,
        round_trip: i64::try_from(median.as_nanos()).unwrap_or(i64::MAX),
        volumes: volumes.into_iter().cloned().collect(),
    }))
}

/// The time in which a node's kernel accepts a connection.
async fn round_trip(node: &Node) -> Option<Duration> {
    let address = SocketAddr::new(node.status.addr.parse().ok()?, node.status.presence_port?);
    let mut fastest = CONNECT_LIMIT;
    for _ in 0..CONNECTIONS {
        let (start, connect) = (Instant::now(), tokio::net::TcpStream::connect(address));
        tokio::time::timeout(CONNECT_LIMIT, connect)
            .await
            .ok()?
            .ok()?;
        fastest = fastest.min(start.elapsed());
    }
    Some(fastest)
}
