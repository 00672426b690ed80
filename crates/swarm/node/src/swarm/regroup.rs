//! Forms a Raft group with only this manager, and handles the managers that were left out.

use super::local_node::{LocalNode, RETRY_DELAY};
use super::state::{Deposed, State};
use super::{SwarmConfig, SwarmError};
use consensus::{Member, force_new_group};
use manager::Manager;
use model::{NodeId, NodeState};
use pki::Identity;
use std::sync::Arc;
use std::time::Duration;
use store::{Changed, Event};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::sleep;

/// How long a session must last to count. An agent calls all managers at once, and drops this session if the leader of
/// its old group answers first.
const SESSION_PROOF: Duration = Duration::from_secs(5);

/// Completes `--force-new-cluster` by forming a Raft group with only this member. It uses a new ID, so that messages
/// from the lost members are not addressed to it. Does nothing if no recovery is pending.
pub(super) async fn form_new_group(
    config: &SwarmConfig,
    identity: &Identity,
    state: &mut State,
) -> Result<(), SwarmError> {
    let Some(raft) = &mut state.raft else {
        return Ok(());
    };
    let Some(id) = raft.forced_id else {
        return Ok(());
    };
    let me = Member {
        raft_id: id,
        node_id: identity.node().to_string(),
        addr: state.advertise_addr.clone(),
        voter: true,
    };
    let paths = config.paths();
    match force_new_group(&paths.raft(), raft.id, me, paths.raft_wrapping()).await {
        Ok(others) => {
            (raft.id, raft.joined, raft.forced_id) = (id, true, None);
            state.deposed.extend(others.into_iter().map(Deposed::from));
            state.store(&paths).map_err(SwarmError::refused)
        }
        Err(error) => {
            if !error.is_temporary() {
                // Retrying would fail forever. The old membership may still work when the others return.
                (raft.forced_id, state.alone) = (None, false);
                state.store(&paths).map_err(SwarmError::refused)?;
            }
            Err(SwarmError::refused(error))
        }
    }
}

impl LocalNode {
    /// Demotes the managers that were left out of the new group.
    pub(super) async fn depose_others(&self) -> Result<(), SwarmError> {
        if let Some(manager) = &self.manager {
            manager.lead_alone().await.map_err(SwarmError::refused)?;
        }
        self.update(|state| state.alone = false);
        Ok(())
    }

    /// Retries the demotion until it succeeds, after a restart.
    pub(super) async fn settle_alone(self: Arc<Self>) {
        while self.state().alone
            && let Err(error) = self.depose_others().await
        {
            tracing::warn!(%error, "the managers that were lost are not workers yet");
            sleep(RETRY_DELAY).await;
        }
    }

    /// Notifies a manager that was left out as soon as it is back, unless it comes back as a worker.
    pub(super) async fn dismiss(self: Arc<Self>, manager: Manager, deposed: Deposed) {
        let node = NodeId::from(deposed.node.as_str());
        let (raft, member) = (manager.raft(), deposed.member());
        let notify = async {
            match super::restore::connector_as(&manager, &node) {
                Some(connector) => raft.dismiss_through(member, Arc::new(connector)).await,
                None => raft.dismiss(member).await,
            }
        };
        tokio::select! {
            notified = notify => if !notified {
                return;
            },
            () = is_settled(&manager, &node) => {}
        }
        tracing::info!(
            %node,
            "a manager that was left behind knows that it is no longer a manager"
        );
        self.update(|state| state.deposed.retain(|other| *other != deposed));
    }
}

/// Completes when the node was removed, or keeps a session, from which it learns its role.
async fn is_settled(manager: &Manager, id: &NodeId) {
    let mut events = manager.all_events();
    let is_ready = |node: &Arc<model::Node>| node.status.state == NodeState::Ready;
    loop {
        match events.recv().await {
            Ok(batch) if batch.events.iter().any(|event| settles(event, id)) => {
                sleep(SESSION_PROOF).await;
                if manager.local(|view| view.node(id).is_none_or(is_ready)) {
                    return;
                }
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => std::future::pending().await,
        }
    }
}

fn settles(event: &Event, node: &NodeId) -> bool {
    let Event::Node(Changed { id, old, new, .. }) = event else {
        return false;
    };
    let is_ready = |node: &Arc<model::Node>| node.status.state == NodeState::Ready;
    let comes = !old.as_ref().is_some_and(is_ready) && new.as_ref().is_some_and(is_ready);
    id == node && (new.is_none() || comes)
}
