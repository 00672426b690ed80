//! `GET /stacks`: which stacks a pattern covers, which of them are disposable, and the volumes that go with those.

use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::stack::{DisposableVolume, StackSummary};
use http::Response;
use model::control::{Query, Selector};
use model::{NodeState, stack};
use std::collections::BTreeMap;

/// The names and patterns in one request. Each service is compared with each of them.
const MAX_NAMES: usize = 1_000;

/// Route `stack.list`: Lists the stacks that have services, are disposable, or still have volumes to delete.
/// - Query `names` (`String`): Only these names, or patterns such as `pr-*`, separated by commas.
/// - Response 200 (`Vec<stack::StackSummary>`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let (api, names) = (&call.api, call.query.get("names"));
    let names = Vec::from_iter(names.split_terminator(','));
    if names.len() > MAX_NAMES {
        let text = format!("names has more than {MAX_NAMES} entries: ask in several requests");
        return Err(ApiError::bad_request(text));
    }
    let is_wanted = |name: &str| {
        (names.is_empty() || stack::is_among(&names, name))
            && (!crate::scope::is_deployer(&api.actor) || api.actor.grant.has_stack(name))
    };
    let cluster = super::swarm::cluster(api).await?;
    let services = api
        .swarm
        .query(Query::Services(Selector::All))
        .await?
        .services;
    let mut all = BTreeMap::<&str, StackSummary>::new();
    let members = services.iter().filter(|it| !it.spec.is_one_off_job());
    let of_services = members.filter_map(|it| stack::of(&it.spec.labels));
    for name in of_services.filter(|it| is_wanted(it)) {
        all.entry(name).or_default().services += 1;
    }
    // The stack of each stamp, and whether it was removed.
    let mut stamps = BTreeMap::new();
    for (name, stamp) in cluster.users.disposable.iter().filter(|it| is_wanted(it.0)) {
        all.entry(name).or_default().disposable = true;
        stamps.insert(stamp, (name, false));
    }
    let disposed = cluster.users.disposed.iter().filter(|it| is_wanted(it.1));
    stamps.extend(disposed.map(|(stamp, name)| (stamp, (name, true))));
    if !stamps.is_empty() {
        for found in api.swarm.query(Query::Nodes(Selector::All)).await?.nodes {
            let node = &found.node;
            for volume in node.copies.named.iter().flat_map(|it| it.list.iter()) {
                if let Some(&(name, is_due)) = stamps.get(&volume.stamp) {
                    all.entry(name).or_default().volumes.push(DisposableVolume {
                        name: volume.name.clone(),
                        host: node.hostname().into(),
                        host_is_down: node.status.state == NodeState::Down,
                        is_due,
                    });
                }
            }
        }
    }
    let named = all.into_iter().map(|(name, summary)| StackSummary {
        name: name.into(),
        ..summary
    });
    Ok(json(&Vec::from_iter(named)))
}
