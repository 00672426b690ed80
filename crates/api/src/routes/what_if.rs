//! `/swarm/what-if`: what the loss of a host would do.

use super::nodes;
use crate::body::{Body, json};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::what_if as types;
use http::Response;
use model::control::Query;
use model::what_if::{Effect, HostLoss};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::Semaphore;

/// The leader answers one question at a time, in order. So each user asks one at a time, and cannot fill its queue.
fn turn_of(user: &str) -> Arc<Semaphore> {
    static TURNS: Mutex<BTreeMap<String, Weak<Semaphore>>> = Mutex::new(BTreeMap::new());
    let mut turns = isolation::lock(&TURNS);
    turns.retain(|_, turn| turn.strong_count() > 0);
    turns.get(user).and_then(Weak::upgrade).unwrap_or_else(|| {
        let turn = Arc::new(Semaphore::new(1));
        turns.insert(user.into(), Arc::downgrade(&turn));
        turn
    })
}

/// Route `swarm.what_if`: Predicts the outages and the lost writes if a host loses power. It changes nothing.
/// - Query `node` (`String`): The name or ID of the only node to examine.
/// - Response 200 (`what_if::WhatIf`)
pub(crate) async fn answer(call: Call) -> Result<Response<Body>, ApiError> {
    let node = match call.query.get("node") {
        "" => None,
        name => Some(nodes::find(&call.api, name).await?.node.id.clone()),
    };
    let _turn = turn_of(&call.api.actor.name).acquire_owned().await;
    let answer = ask(&call.api, Query::WhatIf(node)).await?;
    Ok(json(&answer.ok_or_else(|| {
        ApiError::internal("the managers returned no answer: try again")
    })?))
}

pub(super) async fn ask(api: &Api, query: Query) -> Result<Option<types::WhatIf>, ApiError> {
    let effect = |effect: Effect| types::Effect {
        summary: effect.summary(),
        kind: effect.kind.name().into(),
        name: effect.name,
        stack: effect.stack,
        seconds: effect.bound.map(|time| time.as_secs()),
        needs_person: effect.needs_person,
        reason: effect.reason,
        remedy: effect.remedy,
    };
    let host = |loss: HostLoss| types::HostLoss {
        node_id: loss.node.to_string(),
        host: loss.host,
        effects: loss.effects.into_iter().map(effect).collect(),
        omitted: loss.omitted,
    };
    Ok(api
        .swarm
        .query(query)
        .await?
        .what_if
        .map(|answer| types::WhatIf {
            hosts: answer.hosts.into_iter().map(host).collect(),
            unexamined: answer.unexamined,
            notes: answer.notes,
        }))
}
