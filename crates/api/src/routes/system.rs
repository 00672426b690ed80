//! `/_ping`, `/version`, `/info`.

use super::claims::query_with_timeout;
use crate::ApiError;
use crate::backend::LocalState;
use crate::body::{self, Body, full, json};
use crate::convert;
use crate::router::Call;
use ::problems::warning;
use api_types::swarm;
use http::{HeaderValue, Response, header};
use model::control::{Query, Selector};
use std::time::Duration;

/// The value of a ping's `Swarm` header: the state, with the role if it is active.
fn swarm_header(call: &Call) -> &'static str {
    let local = call.api.swarm.local();
    match local.state {
        LocalState::Active if local.control_available => "active/manager",
        LocalState::Active => "active/worker",
        other => other.name(),
    }
}

pub(crate) fn ping(call: &Call, head: bool) -> Response<Body> {
    let mut response = Response::new(full(if head { "" } else { "OK" }));
    let headers = response.headers_mut();
    headers.insert(
        header::CACHE_CONTROL,
        HeaderValue::from_static("no-cache, no-store, must-revalidate"),
    );
    headers.insert(header::PRAGMA, HeaderValue::from_static("no-cache"));
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    headers.insert("Swarm", HeaderValue::from_static(swarm_header(call)));
    if call.api.builds.is_some() {
        // With this header, old CLIs send only changed files and can pass secrets.
        headers.insert("Builder-Version", HeaderValue::from_static("2"));
    }
    response
}

pub(crate) fn version(call: &Call) -> Response<Body> {
    body::json(&call.api.host.version())
}

pub(crate) async fn info(call: Call) -> Result<Response<Body>, ApiError> {
    let mut info = call.api.host.info();
    let containers = call
        .api
        .engine
        .as_ref()
        .map(engine::Engine::list)
        .unwrap_or_default();
    let count = |state: &str| {
        containers
            .iter()
            .filter(|c| c.state.name() == state)
            .count() as i64
    };
    info.containers = containers.len() as i64;
    info.containers_running = count("running");
    info.containers_paused = count("paused");
    info.containers_stopped = info.containers - info.containers_running - info.containers_paused;
    info.images = call.api.images.list().len() as i64;
    let generic = call.api.host.generic_resources();
    info.generic_resources = (!generic.is_empty()).then(|| convert::generic_resources(&generic));
    if let Some(engine) = &call.api.engine {
        let problems = engine.network_problems().await.into_iter();
        for warning in problems.chain(engine.snapshot_problems()) {
            info.warnings
                .get_or_insert_default()
                .push(format!("WARNING: {warning}"));
        }
    }
    info.swarm = swarm_info(&call).await;
    crate::scope::trim_info(&call.api.actor, &mut info);
    Ok(json(&info))
}

/// This host's local swarm state, plus the cluster's on a manager. A cluster without a leader must not make `/info`
/// fail.
async fn swarm_info(call: &Call) -> swarm::Info {
    let local = call.api.swarm.local();
    let mut info = swarm::Info {
        node_id: local.node_id,
        node_addr: local.node_addr,
        local_node_state: local.state.name().into(),
        control_available: local.control_available,
        error: local.error,
        remote_managers: None,
        warnings: local.warnings,
        starling: local.reach.map(|it| api_types::starling::StarlingTunnels {
            encrypted: it.is_encrypted,
            port: it.port,
            silent: (it.silent.iter())
                .filter(|(_, address)| Some(*address) != it.own_host)
                .map(|(_, address)| address.to_string())
                .collect(),
        }),
        ..Default::default()
    };
    if !local.managers.is_empty() {
        let peers = local
            .managers
            .into_iter()
            .map(|(node_id, addr)| swarm::Peer { node_id, addr });
        info.remote_managers = Some(peers.collect());
    }
    if !info.control_available {
        return info;
    }
    let asked = async {
        tokio::join!(
            call.api.swarm.query(Query::Cluster),
            call.api.swarm.query(Query::Nodes(Selector::All))
        )
    };
    let Ok(answers) = tokio::time::timeout(CLUSTER_WAIT, asked).await else {
        info.error = NO_LEADER.into();
        return info;
    };
    match answers {
        (Ok(cluster), Ok(nodes)) => {
            info.nodes = nodes.nodes.len() as i64;
            info.managers = nodes
                .nodes
                .iter()
                .filter(|n| n.node.manager.is_some())
                .count() as i64;
            if cluster
                .cluster
                .as_ref()
                .is_some_and(|c| !c.spec.volume_claims)
            {
                match query_with_timeout(&call.api, Query::Services(Selector::All)).await {
                    Ok(found) => {
                        let risk = problems::claims_off(found.services.iter().map(AsRef::as_ref));
                        info.warnings.extend(risk.map(warning));
                    }
                    Err(error) => info.error = error.to_string(),
                }
            } else {
                let warnings = super::copies::warnings(&call.api, &nodes.nodes).await;
                info.warnings.extend(warnings);
            }
            let others = nodes.nodes.iter().map(|found| &*found.node);
            let others = others.filter(|node| node.id.as_str() != info.node_id);
            let full = full_disks(others);
            info.warnings.extend(full);
            match query_with_timeout(&call.api, Query::HeldBack).await {
                Ok(found) => {
                    let held = found
                        .services
                        .iter()
                        .filter_map(|it| problems::held_back(it));
                    info.warnings.extend(held.map(warning));
                }
                Err(error) => info.error = error.to_string(),
            }
            let all = nodes.nodes.iter().map(|found| &*found.node);
            let rotation = cluster
                .cluster
                .as_ref()
                .and_then(|c| c.rotation_problem(all));
            info.warnings
                .extend(rotation.map(|problem| format!("WARNING: {problem}")));
            let all = Vec::from_iter(nodes.nodes.iter().map(|found| &*found.node));
            let backups = cluster
                .cluster
                .iter()
                .flat_map(|it| problems::of_backups(it, &all));
            info.warnings.extend(backups.map(warning));
            info.cluster = cluster
                .cluster
                .map(|c| convert::cluster_info(&c, call.api.swarm.tls_info(&c, None)));
            if info.managers == 2 {
                info.warnings.push(TWO_MANAGERS.into());
            }
        }
        (Err(error), _) | (_, Err(error)) => info.error = error.to_string(),
    }
    info
}

/// A warning about the nodes that get no tasks for lack of space.
fn full_disks<'a>(nodes: impl Iterator<Item = &'a model::Node>) -> Option<String> {
    /// More names than this do not fit in a line.
    const NAMED: usize = 5;
    let full =
        nodes.filter(|it| it.disk_nearly_full() && it.status.state == model::NodeState::Ready);
    let names = notation::text::listed(full.map(model::Node::hostname), NAMED);
    (!names.is_empty()).then(|| {
        format!(
            "WARNING: no new tasks go to {names}, where the disk is nearly full: `starling swarm doctor` tells how much to free"
        )
    })
}

/// The timeout of cluster queries. `/info` is used to diagnose problems, so it must not wait for a response that may
/// never come.
pub(super) const CLUSTER_WAIT: Duration = Duration::from_secs(2);

/// Docker's message for a cluster that does not respond.
const NO_LEADER: &str = "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online.";

const TWO_MANAGERS: &str = "WARNING: Running Swarm in a two-manager configuration. This configuration provides\n         no fault tolerance, and poses a high risk to lose control over the cluster.\n         Add a third manager to survive the loss of one.";
