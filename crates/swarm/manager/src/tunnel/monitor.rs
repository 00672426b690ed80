//! Connections from the monitor sockets of workers. The worker only relays bytes: this manager's API serves them with
//! the monitor's rights.

use super::{TunnelBroker, pump};
use crate::control::LocalControl;
use model::NodeId;
use std::time::Duration;
use store::Store;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};
use wire::pb::tunnel::Chunk;

/// How often an open connection is checked again. Checking at each change would cost more in a busy cluster.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Whether `node` has a task with a monitor socket that has not ended.
fn has_monitor_task(view: &Store, node: &NodeId) -> bool {
    let mut tasks = view.tasks_on_node(node);
    view.node(node).is_some()
        && tasks.any(|task| {
            task.spec.container.monitor_socket.is_some() && !task.status.state.is_terminal()
        })
}

/// A manager without a leader can answer nothing about the cluster, and another one may.
fn has_leader(here: &LocalControl) -> bool {
    here.raft.leadership().borrow().leader.is_some()
}

/// Completes when `node` has lost its right, or this manager had no leader at two checks in a row.
async fn ended(here: &LocalControl, node: &NodeId) {
    let mut had_leader = true;
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        let has_leader = has_leader(here);
        if !(has_leader || had_leader) || !has_monitor_task(&here.machine.view(), node) {
            return;
        }
        had_leader = has_leader;
    }
}

impl TunnelBroker {
    /// Passes future monitor connections to `api`.
    pub(crate) fn serve_monitors(&self, api: mpsc::Sender<DuplexStream>) {
        self.monitors.send_replace(Some(api));
    }

    /// Connects a call of `node` to the API, and returns the chunks to send back.
    pub(super) async fn admit_monitor(
        &self,
        node: NodeId,
        incoming: Streaming<Chunk>,
    ) -> Result<mpsc::Receiver<Chunk>, Status> {
        if !has_monitor_task(&self.here.machine.view(), &node) {
            return Err(Status::permission_denied(format!(
                "Permission denied: node {node} has no task with a monitor socket"
            )));
        }
        if !has_leader(&self.here) {
            return Err(Status::unavailable("the swarm does not have a leader"));
        }
        let not_serving = || Status::unavailable("this manager is starting or stopping");
        let api = self.monitors.borrow().clone().ok_or_else(not_serving)?;
        let (near, far) = pump::ends();
        api.send(near).await.map_err(|_| not_serving())?;
        let (outgoing, chunks) = mpsc::channel(pump::QUEUE);
        let here = self.here.clone();
        isolation::plain::spawn(async move {
            tokio::select! {
                () = pump::pump(far, incoming, outgoing) => {}
                () = ended(&here, &node) => {}
            }
        });
        Ok(chunks)
    }
}
