//! What happens before a node's first session with a cluster that was restored from a backup.

use super::DispatcherService;
use crate::clock::wall;
use crate::driver::ProposalError;
use leader::recovery::{adopt, copies_of_tasks, stopped_tasks};
use model::assignment::Inventory;
use model::backup::RecoveryChange;
use model::{Change, NodeId};
use tonic::Status;

impl DispatcherService {
    /// The cluster's epoch; 0 if it was never restored.
    pub(super) fn epoch(&self) -> u64 {
        self.machine.view().recovery().map_or(0, |it| it.epoch)
    }

    pub(super) fn is_unheard(&self, node: &NodeId) -> bool {
        let view = self.machine.view();
        view.recovery().is_some_and(|it| it.unheard.contains(node))
    }

    /// Records what a node runs. If this is interrupted, the node's next attempt continues it.
    pub(super) async fn hear(
        &self,
        node: &NodeId,
        inventory: Option<Inventory>,
    ) -> Result<(), Status> {
        let _turn = self.adopting.lock().await;
        let failed = |error: ProposalError| Status::unavailable(error.to_string());
        if let Some(inventory) = &inventory {
            let changes = stopped_tasks(&self.machine.view(), node, inventory, wall());
            if !changes.is_empty() {
                self.driver.propose(changes).await.map_err(failed)?;
            }
            for (task, held) in &inventory.tasks {
                let changes = adopt(&self.machine.view(), node, held, wall());
                let Some(changes) = changes else { continue };
                match self.driver.propose(changes).await {
                    Ok(()) => {}
                    Err(ProposalError::Refused(why)) => {
                        tracing::warn!(%node, %task, %why, "cannot adopt a task that is newer than the backup");
                    }
                    Err(error) => return Err(failed(error)),
                }
            }
        }
        let heard = Change::Recovery(RecoveryChange::Heard(node.clone()));
        let inventory = inventory.unwrap_or_default();
        let copies = copies_of_tasks(&self.machine.view(), node, &inventory);
        let changes = copies.into_iter().chain([heard]).collect();
        self.driver.propose(changes).await.map_err(failed)
    }
}
