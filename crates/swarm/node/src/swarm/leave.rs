//! `swarm leave`. The texts are Docker's.

use super::local_node::LocalNode;
use super::state::State;
use super::transition::Transition;
use super::{Phase, Swarm, SwarmError};
use lifecycle::{Cause, Command};
use manager::Manager;
use model::Role;
use model::control::{Query, Selector};
use std::time::Duration;

/// The timeout for querying which managers are reachable, which is only needed for a warning.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

const MANAGER: &str =
    "You are attempting to leave the swarm on a node that is participating as a manager. ";
const LAST: &str = "Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ";
const MAY_LOSE: &str = "Doing so may lose the consensus of your cluster. ";
const RESTORE: &str = "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. Use `--force` to suppress this message.";

impl Swarm {
    /// Leaves the swarm and removes all local swarm state. A manager removes itself from the Raft group if it can. The
    /// agent learns of this through [`Swarm::membership`] and handles the tasks.
    ///
    /// # Errors
    /// Fails on a manager without `force`, explaining the consequences. Nothing is changed then.
    pub async fn leave(&self, force: bool) -> Result<(), SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.leave_now(force).await }).await
    }

    async fn leave_now(&self, force: bool) -> Result<(), SwarmError> {
        let _turn = self.inner.changing.lock().await;
        let command = if force {
            Command::ForceLeave
        } else {
            Command::Leave
        };
        let local_node = self.inner.phase.borrow().admit(command)?;
        if !force {
            self.check_leave(local_node.as_deref()).await?;
        }
        let mut transition = Transition::new(self, Cause::Leave);
        transition.node = local_node;
        transition.finish().await?;
        self.inner.phase.send_replace(Phase::Outside);
        Ok(())
    }

    async fn check_leave(&self, local_node: Option<&LocalNode>) -> Result<(), SwarmError> {
        match local_node {
            Some(local_node) if local_node.role() == Role::Worker => Ok(()),
            Some(LocalNode {
                manager: Some(manager),
                ..
            }) => Err(SwarmError::Refused(warning(manager).await)),
            // The node is not running in the swarm, so check on disk whether it is a manager.
            _ => match State::load(&self.inner.config.paths()) {
                Ok(Some(State { raft: None, .. })) => Ok(()),
                _ => Err(SwarmError::Refused(format!("{MANAGER}{MAY_LOSE}{RESTORE}"))),
            },
        }
    }
}

/// Describes the consequences of this manager leaving.
async fn warning(manager: &Manager) -> String {
    let asked = manager.query(Query::Nodes(Selector::All));
    let Ok(Ok(found)) = tokio::time::timeout(ASK_TIMEOUT, asked).await else {
        return format!("{MANAGER}{MAY_LOSE}{RESTORE}");
    };
    let managers = found.nodes.iter().filter(|n| n.node.manager.is_some());
    let (reachable, unreachable): (Vec<_>, Vec<_>) = managers.partition(|n| n.reachable);
    let (reachable, all) = (reachable.len(), reachable.len() + unreachable.len());
    if reachable <= 1 && unreachable.is_empty() {
        return format!("{MANAGER}{LAST}");
    }
    let consequence = if loses_quorum(reachable, all) {
        format!(
            "Removing this node leaves {} managers out of {all}. Without a Raft quorum your swarm will be inaccessible. ",
            reachable - 1
        )
    } else {
        MAY_LOSE.to_owned()
    };
    format!("{MANAGER}{consequence}{RESTORE}")
}

/// Whether the group loses its quorum if one reachable manager out of `all` stops without being removed first.
fn loses_quorum(reachable: usize, all: usize) -> bool {
    reachable > 0 && reachable - 1 < all / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_all_managers_must_remain() {
        assert!(loses_quorum(2, 2));
        assert!(!loses_quorum(3, 3));
        assert!(loses_quorum(2, 3));
        assert!(!loses_quorum(4, 5));
        assert!(loses_quorum(3, 5));
    }
}
