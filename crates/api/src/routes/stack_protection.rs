//! `GET /stacks/{name}/protection`: what a client must know to choose how a stack's data is protected.

use crate::ApiError;
use crate::body::{Body, json};
use crate::router::Call;
use api_types::stack::StackProtection;
use api_types::stack_record::{StackRecord, StackVolumes};
use futures_util::future::join_all;
use http::Response;
use model::container::MountKind;
use model::control::{Query, Selector};
use model::stack::{Stack, StackCause, StackRevision};
use model::volume::copies::MAX_COPIES;
use model::volume::standby::MAX_SYNC_VOLUMES;
use model::{Availability, Claim, Node, NodeState};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

/// The nodes whose distance is measured.
const MAX_MEASURED: usize = 16;
/// The connections to each. The fastest counts, because load only ever adds time.
const CONNECTIONS: usize = 5;
/// The time limit of one, which is above any round trip on earth.
const CONNECT_LIMIT: Duration = Duration::from_millis(500);

/// Route `stack.protection`: Returns the facts from which `stack deploy --protect` decides.
/// - Query `volumes` (`String`): The names of more volumes to tell about, separated by commas.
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
    let history = match may_see {
        true => api.swarm.query(Query::Stack(stack.into())).await?.stack,
        false => None,
    };
    let host_names = super::stack_host_names::of(api, stack, &nodes).await?;
    let asked = call.query.get("volumes").split_terminator(',');
    let is_admin = !crate::scope::is_deployer(&api.actor);
    let settings = history.as_ref().and_then(|it| it.settings.as_ref());
    let own = claims.iter().filter(|claim| match settings {
        Some(settings) => settings.volumes.iter().any(|it| it.name == claim.volume),
        None => may_see && claim.service.starts_with(&prefix),
    });
    let stretch = own
        .filter_map(|it| it.backups.as_ref()?.stretch())
        .max_by_key(|it| it.every);
    // The client of 0.7.0 takes a flag that is missing for a swarm that is too old.
    Ok(json(&StackProtection {
        has_auto_backups: true,
        backups_every: stretch.map_or(0, |it| {
            i64::try_from(it.every.as_nanos()).unwrap_or(i64::MAX)
        }),
        backups_stretched_by: stretch.map(|it| it.by.name().into()).unwrap_or_default(),
        data: may_see.then(|| data_of(stack, asked.collect(), is_admin, &nodes, &claims)),
        keeps_records: true,
        record: history.as_deref().and_then(record_of),
        has_claims: cluster.spec.volume_claims,
        has_backups: cluster.volume_backups.destination.is_some(),
        keeps_together: true,
        hosts: active.len() as u64,
        sync_room: sync_room(&active, &claims),
        host_names,
        round_trip: i64::try_from(median.as_nanos()).unwrap_or(i64::MAX),
        volumes: volumes.into_iter().cloned().collect(),
    }))
}

/// See [`StackProtection::sync_room`].
fn sync_room(active: &[&Node], claims: &[Arc<Claim>]) -> Option<u64> {
    let mut counts = BTreeMap::from_iter(active.iter().map(|it| (&it.id, 0)));
    for claim in claims {
        let Some(state) = claim.standbys.as_ref().filter(|it| it.policy.is_sync) else {
            continue;
        };
        for node in state.members.iter().map(|it| &it.node).chain([&claim.node]) {
            counts.entry(node).and_modify(|count| *count += 1);
        }
    }
    let mut least = Vec::from_iter(counts.into_values());
    least.sort_unstable();
    Some(MAX_SYNC_VOLUMES.saturating_sub(*least.get(1)?) as u64)
}

/// After a rollback or a return, the volumes that only the undone revisions had are out of date too, and their sources are rejected.
fn record_of(stack: &Stack) -> Option<StackRecord> {
    let mut record: StackRecord = serde_json::from_str(stack.record()).ok()?;
    let revisions = stack.revisions.iter().rev();
    let since_deploy = revisions.take_while(|it| it.cause != StackCause::Deploy);
    let went_back = since_deploy.filter(|it| it.cause != StackCause::Found);
    let restored = went_back.map(|it| it.restores).min().unwrap_or(u64::MAX);
    let volumes = |revision: &StackRevision| {
        let mounts = (revision.services.iter()).flat_map(|it| &it.spec.task.container.mounts);
        let volumes = mounts.filter(|it| matches!(it.kind, MountKind::Volume(_)));
        BTreeSet::from_iter(volumes.map(|it| it.source.clone()))
    };
    let in_use = volumes(stack.last()?);
    for undone in stack.revisions.iter().filter(|it| it.number > restored) {
        (record.superseded).extend(volumes(undone).difference(&in_use).cloned());
        let own = serde_json::from_str::<StackRecord>(&undone.source.record).unwrap_or_default();
        (record.rejected_builds).extend(own.builds.into_values().map(|it| it.sources));
    }
    Some(record)
}

/// A deployer learns only of its stack's volumes, and of the claims that it can see anyway.
fn data_of(
    stack: &str,
    asked: BTreeSet<&str>,
    is_admin: bool,
    nodes: &[&Node],
    claims: &[Arc<Claim>],
) -> StackVolumes {
    let (prefix, mut data) = (format!("{stack}_"), StackVolumes::default());
    let mut missing = asked.clone();
    // A node that has reported nothing, or its limit, may have any volume.
    let is_whole =
        |node: &&Node| (node.copies.named.as_ref()).is_some_and(|it| it.list.len() < MAX_COPIES);
    missing.retain(|_| is_admin && nodes.iter().all(is_whole));
    let named = nodes.iter().flat_map(|node| &node.copies.named);
    for volume in named.flat_map(|it| it.list.iter()) {
        let name = &volume.name;
        missing.remove(name.as_str());
        let is_own =
            volume.stack == stack || (volume.stack.is_empty() && name.starts_with(&prefix));
        if !volume.is_empty && (is_own || (is_admin && asked.contains(name.as_str()))) {
            let is_first = data.hosts.insert(name.clone(), String::new()).is_none();
            data.own.extend((is_own && is_first).then(|| name.clone()));
            let is_split = !is_first && !data.split.contains(name);
            data.split.extend(is_split.then(|| name.clone()));
        }
    }
    for claim in claims {
        let name = claim.volume.as_str();
        data.split.retain(|it| it != name);
        missing.remove(name);
        if asked.contains(name) || name.starts_with(&prefix) || data.hosts.contains_key(name) {
            let node = nodes.iter().find(|it| it.id == claim.node);
            let host = node.map_or("", |it| it.hostname());
            data.hosts.insert(name.into(), host.into());
        }
    }
    data.missing = missing.into_iter().map(str::to_owned).collect();
    data
}

/// The time in which a node's kernel accepts a connection.
async fn round_trip(node: &Node) -> Option<Duration> {
    let address = SocketAddr::new(node.status.addr.parse().ok()?, node.status.presence_port?);
    fastest_handshake(address).await
}

/// The kernel measures it, because a busy daemon learns late that it has ended.
async fn fastest_handshake(address: SocketAddr) -> Option<Duration> {
    let mut times = Vec::new();
    for _ in 0..CONNECTIONS {
        let connect = tokio::net::TcpStream::connect(address);
        let Ok(Ok(stream)) = tokio::time::timeout(CONNECT_LIMIT, connect).await else {
            break;
        };
        times.extend(engine::round_trip(stream.as_fd()).ok().flatten());
    }
    times.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_round_trip_excludes_the_time_that_the_daemon_is_busy() {
        const BUSY: Duration = Duration::from_millis(50);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        // It takes the runtime's only thread whenever the measurement waits.
        tokio::spawn(async {
            loop {
                std::thread::sleep(BUSY);
                tokio::task::yield_now().await;
            }
        });
        let measured = fastest_handshake(listener.local_addr().unwrap()).await;
        assert!(measured.unwrap() < BUSY / 10, "{measured:?}");
    }
}
