//! All that this daemon knows to be wrong on its host, for `swarm doctor`.

use super::host::Host;
use engine::Engine;
use manager::Swarm;
use model::doctor::{Problem, Reached};
use model::{Node, NodeState};
use std::net::SocketAddr;
use std::sync::Arc;

pub(super) async fn of_host(host: &Host, engine: &Engine, swarm: &Swarm) -> Vec<Problem> {
    let info = swarm.info();
    let (mut problems, address) =
        tokio::join!(engine.network_problems(), lost_address(swarm, &info));
    problems.extend(address);
    if let Some(obstacle) = sandbox::overlay_obstacle(&host.config().data_root) {
        problems.push(Problem::severe("host", "the storage is unfit", obstacle));
    }
    if !info.error.is_empty() {
        problems.push(Problem::severe(
            "node",
            "the daemon has not taken its role",
            info.error,
        ));
    }
    problems
}

/// An advertised address that a manager does not have is in order as long as it leads here.
async fn lost_address(swarm: &Swarm, info: &manager::swarm::Info) -> Option<Problem> {
    let node = info.node.as_ref()?;
    let has_come = |other: &Arc<Node>| other.id != *node && other.status.state == NodeState::Ready;
    if swarm.manager()?.local(|view| view.nodes().any(has_come)) {
        // Those nodes try the address, and a router may lead it here for them alone.
        return None;
    }
    let (_, own) = info.managers.iter().find(|(id, _)| id == node.as_str())?;
    let own: SocketAddr = own.parse().ok()?;
    if network::is_local(own.ip()) || network::doctor::connect(&[own]).await == [Reached::Answered]
    {
        return None;
    }
    let problem = format!(
        "the advertised address {} is gone, or a router does not lead it back here",
        own.ip()
    );
    Some(Problem::warning(
        "addresses",
        problem,
        super::address::NEW_ADDRESS,
    ))
}
