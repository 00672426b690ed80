//! The problems that this daemon knows of on its host, for `swarm doctor` and the leader's list.

use super::host::Host;
use crate::Swarm;
use engine::Engine;
use model::doctor::{Problem, Reached};
use model::{Node, NodeState};
use std::net::SocketAddr;
use std::sync::Arc;

pub(super) async fn of_host(host: &dyn Host, engine: &Engine, swarm: &Swarm) -> Vec<Problem> {
    let info = swarm.info();
    let (mut problems, address) =
        tokio::join!(engine.network_problems(), lost_address(swarm, &info));
    problems.extend(address);
    problems.extend(host.disk_space().problem());
    problems.extend(engine.snapshot_problems());
    problems.extend(engine.server_problems());
    problems.extend(engine.upload_problem());
    problems.extend(host.routing().problems());
    problems.extend(host.local_backups().problems());
    problems.extend(crate::backup_disk::problem(swarm, info.node.as_ref()).await);
    problems.extend(swarm.user_port_problem());
    problems.extend(swarm.peer_port_problem());
    problems.extend(swarm.set_aside_problem());
    problems.extend(swarm.long_hold_problem());
    problems.extend(engine.old_processes());
    if swarm.is_renewal_overdue() {
        problems.push(Problem::warning(
            Problem::CERTIFICATES,
            "the node's certificate is near its end or not valid yet, and was not renewed",
            "check the host's clock, and see its daemon's log",
        ));
    }
    if let Some(leader) = swarm
        .manager()
        .filter(|m| m.leadership().borrow().is_leader)
    {
        problems.extend(leader.local(|view| {
            view.cluster()?
                .rotation_problem(view.nodes().map(|node| &**node))
        }));
    }
    if let Some(obstacle) = sandbox::overlay_obstacle(&host.settings().data_root) {
        problems.push(Problem::severe(
            "host",
            "the storage is unsuitable",
            obstacle,
        ));
    }
    if !info.error.is_empty() {
        problems.push(Problem::severe(
            Problem::ROLE,
            "the daemon has not taken its role",
            info.error,
        ));
    }
    problems
}

/// Reports a lost advertised address. A non-local address is fine as long as it is routed to this host.
async fn lost_address(swarm: &Swarm, info: &crate::swarm::Info) -> Option<Problem> {
    let node = info.node.as_ref()?;
    let has_come = |other: &Arc<Node>| other.id != *node && other.status.state == NodeState::Ready;
    if swarm.manager()?.local(|view| view.nodes().any(has_come)) {
        // The other nodes probe the address, and a router may forward it only for them.
        return None;
    }
    let (_, own) = info.managers.iter().find(|(id, _)| id == node.as_str())?;
    let own: SocketAddr = own.parse().ok()?;
    if network::is_local(own.ip()) || network::doctor::connect(&[own]).await == [Reached::Answered]
    {
        return None;
    }
    let problem = format!(
        "the advertised address {} is gone, or a router does not forward it to this host",
        own.ip()
    );
    Some(Problem::warning(
        "addresses",
        problem,
        super::address::NEW_ADDRESS,
    ))
}
