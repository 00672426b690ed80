//! `/swarm/usage`, `/swarm/relocations` and `/swarm/balance`: how full the hosts are, and how volumes go between them.

use super::services;
use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::{Timestamp, hosts as types};
use http::Response;
use model::control::Query;
use model::usage::NodeUsage;
use model::volume::relocation::Relocation;
use std::time::Duration;

/// Route `swarm.usage`: Lists the memory and disk of the nodes that have reported them to the leader.
/// - Response 200 (`Vec<hosts::NodeUsage>`)
pub(crate) async fn usage(call: Call) -> Result<Response<Body>, ApiError> {
    let shown = |NodeUsage { node, usage, load }| types::NodeUsage {
        node_id: node.to_string(),
        memory_total: usage.memory_total,
        memory_available: usage.memory_available,
        memory_load: load,
        disk_total: usage.disk_total,
        disk_available: usage.disk_available,
        largest: Vec::from_iter(usage.largest.into_iter().map(|it| types::MemoryUser {
            name: it.name,
            bytes: it.bytes,
        })),
    };
    let found = call.api.swarm.query(Query::Usage).await?;
    Ok(json(&Vec::from_iter(found.usage.into_iter().map(shown))))
}

/// Route `swarm.relocations`: Lists the last 2,000 failovers and moves of volumes, oldest first. A deployer gets those of its stacks.
/// - Response 200 (`Vec<hosts::Relocation>`)
pub(crate) async fn relocations(call: Call) -> Result<Response<Body>, ApiError> {
    let nanos = |time: Duration| i64::try_from(time.as_nanos()).unwrap_or(i64::MAX);
    let shown = |it: &Relocation| types::Relocation {
        id: it.id.to_string(),
        volume: it.volume.clone(),
        stack: it.stack.clone(),
        at: Timestamp::from_unix_nanos(it.at.0),
        kind: if it.is_failover { "failover" } else { "move" }.into(),
        from: it.from.clone(),
        to: it.to.clone(),
        cause: it.cause.name().into(),
        reason: it.why(),
        pause: it.pause.map(nanos),
        age: nanos(it.age),
        loss: it.loss(),
    };
    let found = call.api.swarm.query(Query::Relocations).await?;
    Ok(json(&Vec::from_iter(
        found.relocations.iter().map(|it| shown(it)),
    )))
}

/// Route `swarm.balance`: Lists the moves of volumes that would even out the hosts after a rebalance of the tasks. It changes nothing.
/// - Query `service` (`Vec<String>`): Only the volumes of these services, by name or ID.
/// - Response 200 (`Vec<hosts::SuggestedMove>`)
pub(crate) async fn balance(call: Call) -> Result<Response<Body>, ApiError> {
    let mut ids = Vec::new();
    for reference in call.query.all("service") {
        ids.push(services::find(&call.api, &reference).await?.id.clone());
    }
    let found = call.api.swarm.query(Query::Balance(ids)).await?;
    let moves = found
        .suggested_moves
        .into_iter()
        .map(|it| types::SuggestedMove {
            volumes: it.volumes,
            from_node_id: it.from.to_string(),
            to_node_id: it.to.to_string(),
        });
    Ok(json(&Vec::from_iter(moves)))
}
