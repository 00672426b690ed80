//! Gives up the claim of a volume that its node is about to remove.

use super::VolumeService;
use crate::Connector;
use crate::control::LocalControl;
use model::change::RequestId;
use model::control::{ControlError, Write, WriteRequest};
use model::{Actor, NodeId};
use std::sync::Arc;
use tonic::{Request, Response, Status};
use wire::pb::volume_moves::volume_moves_client::VolumeMovesClient;
use wire::pb::volume_moves::volume_moves_server::VolumeMoves;
use wire::pb::volume_moves::{Removal, Told};

impl Connector {
    /// Gives up the claim of a volume that this node is to remove.
    ///
    /// # Errors
    /// `FailedPrecondition` with the reason if a service needs the volume.
    pub async fn give_up_unused(
        &self,
        leader: &str,
        volume: &str,
        force: bool,
    ) -> Result<(), Status> {
        let mut moves = VolumeMovesClient::new(self.channel(leader).await?);
        let volume = volume.to_owned();
        moves.release(Removal { volume, force }).await.map(drop)
    }
}

#[async_impl::async_impl]
impl VolumeMoves for VolumeService {
    async fn release(&self, request: Request<Removal>) -> Result<Response<Told>, Status> {
        let node = self.caller(&request)?;
        serve(&self.here, node, request.into_inner()).await?;
        Ok(Response::new(Told {}))
    }
}

/// The leader's end of [`Connector::give_up_unused`].
async fn serve(
    here: &LocalControl,
    node: NodeId,
    Removal { volume, force }: Removal,
) -> Result<(), Status> {
    // The claim is checked before the write, so that a node cannot fill the audit log with names of its choice.
    let claim = here.machine.view().claim(&volume).cloned();
    if claim.is_none_or(|claim| claim.node != node) {
        return Err(Status::aborted("the claim has changed: try again"));
    }
    let request = WriteRequest {
        id: RequestId(u128::from_ne_bytes(pki::random::bytes())),
        actor: Arc::new(Actor::root()),
        write: Write::GiveUpUnused {
            volume,
            node,
            force,
        },
        retry_after: None,
    };
    match here.driver.write(request).await {
        Ok(_) => Ok(()),
        Err(ControlError::FailedPrecondition(why)) => Err(Status::failed_precondition(why)),
        Err(error) => Err(Status::unavailable(error.to_string())),
    }
}
