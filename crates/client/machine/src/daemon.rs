//! A machine's daemon, and its health.

use crate::failed;
use crate::progress::{Progress, in_time};
use crate::ssh::{Failure, SOCKET};
use crate::store::{Machine, Store};
use api_types::swarm::Node;
use api_types::system::Info;
use client::{Client, Error, Result};
use console::session::object;
use std::time::{Duration, Instant};

/// A daemon that cannot list the nodes for this long is taken to be in no quorum. An election is over sooner.
const SILENCE: Duration = Duration::from_secs(15);

/// A daemon that has responded.
pub(crate) struct Daemon {
    pub(crate) client: Client,
    pub(crate) info: Info,
}

impl Daemon {
    pub(crate) async fn connect(machine: &Machine) -> Result<Daemon> {
        machine.check_running()?;
        let mut client = Client::new(machine.host()?.unattended(), None);
        // A machine of any release must be listed, upgraded and removed.
        client.accept_any_release();
        match (
            in_time(client.get("/info", &[])).await,
            machine.driver.login(),
        ) {
            (Ok(info), _) => Ok(Daemon { client, info }),
            // A closed connection has no reason. The same call from a shell has one.
            (Err(Error::Transport(lost)), Some(login)) => {
                match login
                    .run(&format!("starling -H unix://{SOCKET} version"))
                    .await
                {
                    Err(Failure::Command(why)) => {
                        Err(failed(format!("its daemon does not respond: {why}")))
                    }
                    Err(failure) => Err(failure.into()),
                    Ok(_) => Err(Error::Transport(lost)),
                }
            }
            (Err(err), _) => Err(err),
        }
    }

    /// Whether it is in a swarm, even if it is locked or has failed.
    pub(crate) fn is_member(&self) -> bool {
        !matches!(self.info.swarm.local_node_state.as_str(), "inactive" | "")
    }

    pub(crate) fn is_manager(&self) -> bool {
        self.info.swarm.control_available
    }

    /// Fails if it is in a swarm without taking part in it.
    pub(crate) fn check_state(&self, name: &str) -> Result<()> {
        let swarm = &self.info.swarm;
        match swarm.local_node_state.as_str() {
            "" | "inactive" | "active" => Ok(()),
            "locked" => Err(failed(format!(
                "it is locked: run 'starling --context {name} swarm unlock'"
            ))),
            state => Err(failed(
                format!("its swarm state is {state}. {}", swarm.error).trim(),
            )),
        }
    }

    pub(crate) async fn nodes(&self) -> Result<Vec<Node>> {
        self.client.get("/nodes", &[]).await
    }

    pub(crate) async fn node(&self, id: &str) -> Result<Node> {
        self.client.get(&object("/nodes", id, "")?, &[]).await
    }
}

/// Returns another machine's daemon that manages this node. An error means that one of them may do so, but cannot tell.
pub(crate) async fn manager_of(
    store: &Store,
    machine: &Machine,
    node: &str,
) -> Result<Option<Daemon>> {
    let mut others = store.others(&machine.name)?;
    others.sort_by_key(|other| other.swarm != machine.swarm);
    let mut doubt = None;
    for other in others {
        let manages = async {
            let daemon = Daemon::connect(&other).await?;
            daemon.check_state(&other.name)?;
            let has_node =
                daemon.is_manager() && daemon.nodes().await?.iter().any(|it| it.id == node);
            Ok(has_node.then_some(daemon))
        };
        match in_time(manages).await {
            Ok(Some(daemon)) => return Ok(Some(daemon)),
            Err(err) if other.swarm == machine.swarm => {
                doubt = Some(failed(format!("machine {}: {err}", other.name)))
            }
            Ok(None) | Err(_) => {}
        }
    }
    doubt.map_or(Ok(None), Err)
}

/// Fails unless the node is ready and, if it is to be a manager, takes part in Raft.
pub(crate) fn check_node(node: &Node) -> Result<()> {
    let (host, state) = (&node.description.hostname, &node.status.state);
    if state != "ready" {
        return Err(failed(format!("node {host} is {state}")));
    }
    if node.spec.role == "manager" && !is_reachable(node) {
        return Err(failed(format!("manager {host} is not reachable")));
    }
    Ok(())
}

/// Returns the daemon if it responds, and its swarm, if it has one, counts it as ready. A worker whose managers are not
/// among the machines is judged by its own state.
pub(crate) async fn healthy(store: &Store, machine: &Machine) -> Result<Daemon> {
    let daemon = Daemon::connect(machine).await?;
    daemon.check_state(&machine.name)?;
    let id = &daemon.info.swarm.node_id;
    if daemon.is_manager() {
        check_node(&daemon.node(id).await?)?;
    } else if daemon.is_member()
        && let Some(manager) = manager_of(store, machine, id).await?
    {
        check_node(&manager.node(id).await?)?;
    }
    Ok(daemon)
}

/// Waits until the machine is healthy.
pub(crate) async fn await_health(
    progress: &mut Progress<'_>,
    store: &Store,
    machine: &Machine,
) -> Result<Daemon> {
    progress
        .until("it is healthy", async || healthy(store, machine).await)
        .await
}

/// Waits, if the machine is a manager, until all other managers are healthy, since the quorum may depend on them while it
/// restarts. Its own health does not count, because the restart may be the repair.
pub(crate) async fn await_other_managers(
    progress: &mut Progress<'_>,
    machine: &Machine,
) -> Result<()> {
    let mut answered = Instant::now();
    let check = async || {
        if answered.elapsed() >= SILENCE {
            return Ok(());
        }
        let daemon = Daemon::connect(machine).await?;
        if !daemon.is_manager() {
            return Ok(());
        }
        let nodes = daemon.nodes().await?;
        answered = Instant::now();
        other_managers(&nodes, &daemon.info.swarm.node_id).try_for_each(check_node)
    };
    progress.until("it can be restarted safely", check).await
}

/// Returns the members of the Raft group other than this node.
pub(crate) fn other_managers<'a>(nodes: &'a [Node], id: &str) -> impl Iterator<Item = &'a Node> {
    nodes
        .iter()
        .filter(move |node| node.manager_status.is_some() && node.id != id)
}

pub(crate) fn is_reachable(node: &Node) -> bool {
    node.manager_status
        .as_ref()
        .is_some_and(|it| it.reachability == "reachable")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_manager_is_healthy_only_as_a_reachable_member() {
        for (state, role, manager, is_healthy) in [
            ("ready", "worker", json!(null), true),
            ("disconnected", "worker", json!(null), false),
            ("ready", "manager", json!(null), false),
            (
                "ready",
                "manager",
                json!({"Reachability": "unreachable"}),
                false,
            ),
            (
                "ready",
                "manager",
                json!({"Reachability": "reachable"}),
                true,
            ),
        ] {
            let node = json!({"Status": {"State": state}, "Spec": {"Role": role}, "ManagerStatus": manager});
            let node: Node = serde_json::from_value(node).unwrap();
            assert_eq!(check_node(&node).is_ok(), is_healthy, "{node:?}");
        }
    }
}
