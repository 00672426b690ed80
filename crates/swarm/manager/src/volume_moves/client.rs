//! The calls of a node to the leader about moves, copies and backups of volumes.

use crate::Connector;
use model::copies::Copies;
use model::moves::{Orders, Report};
use model::{standby, volume_backup};
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use wire::pb::objects::VolumeCopies;
use wire::pb::volume_backups as backups_pb;
use wire::pb::volume_moves as pb;
use wire::pb::volume_moves::volume_moves_client::VolumeMovesClient;

/// The orders of one leader for this node.
pub struct MoveOrders(Streaming<pb::Orders>);

impl MoveOrders {
    /// The next complete list, or `None` once the manager no longer leads. Cancel-safe.
    ///
    /// # Errors
    /// Fails if the connection breaks, or if this version does not understand an order.
    pub async fn next(&mut self) -> Result<Option<Orders>, Status> {
        let orders = self.0.message().await?.map(Orders::try_from).transpose();
        orders.map_err(|error| Status::internal(error.to_string()))
    }
}

/// The orders of one leader for this node's backups.
pub struct BackupOrders(Streaming<backups_pb::Orders>);

impl BackupOrders {
    /// As [`MoveOrders::next`].
    ///
    /// # Errors
    /// Fails if the connection breaks, or if this version does not understand an order.
    pub async fn next(&mut self) -> Result<Option<volume_backup::Orders>, Status> {
        let orders = self.0.message().await?;
        let orders = orders.map(volume_backup::Orders::try_from).transpose();
        orders.map_err(|error| Status::internal(error.to_string()))
    }
}

impl Connector {
    async fn moves(&self, leader: &str) -> Result<VolumeMovesClient<Channel>, Status> {
        let channel = self.leader_channel(leader).await;
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(VolumeMovesClient::new(channel))
    }

    /// Tells the leader the port on which this node serves volumes, and returns its orders.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead, and `Unimplemented` if it is too old.
    pub async fn follow_moves(&self, leader: &str, port: u16) -> Result<MoveOrders, Status> {
        let hello = pb::Hello { port: port.into() };
        let orders = self.moves(leader).await?.follow(hello).await?;
        Ok(MoveOrders(orders.into_inner()))
    }

    /// Returns once the report is committed, or is known to be stale.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead. The report may have been committed.
    pub async fn report_move(&self, leader: &str, report: &Report) -> Result<(), Status> {
        let mut moves = self.moves(leader).await?;
        moves.tell(pb::Report::from(report)).await.map(drop)
    }

    /// Returns the leader's orders for backups of volumes.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead, and `Unimplemented` if it is too old.
    pub async fn follow_backups(&self, leader: &str) -> Result<BackupOrders, Status> {
        let mut moves = self.moves(leader).await?;
        let orders = moves.follow_backups(backups_pb::Hello {}).await?;
        Ok(BackupOrders(orders.into_inner()))
    }

    /// Returns once the report is committed, or mere progress is checked. A report of pruning is always committed.
    ///
    /// # Errors
    /// `FailedPrecondition` if the run is no longer this node's. After `Unavailable`, the report may have been
    /// committed, and may be sent again.
    pub async fn report_backup(
        &self,
        leader: &str,
        report: &volume_backup::Report,
    ) -> Result<(), Status> {
        let mut moves = self.moves(leader).await?;
        let report = backups_pb::Report::from(report);
        moves.report_backup(report).await.map(drop)
    }

    /// Returns the leader's orders about standbys, which may grant leases.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or has no quorum, and `Unimplemented` if it is too old.
    pub async fn report_standbys(
        &self,
        leader: &str,
        report: &standby::Report,
    ) -> Result<standby::Orders, Status> {
        let mut moves = self.moves(leader).await?;
        let orders = moves.tell_standbys(pb::StandbyReport::from(report)).await?;
        standby::Orders::try_from(orders.into_inner())
            .map_err(|error| Status::internal(error.to_string()))
    }

    /// Returns once the leader has recorded this node's copies of volumes.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead, and `Unimplemented` while some manager is too old.
    pub async fn report_copies(&self, leader: &str, copies: &Copies) -> Result<(), Status> {
        let mut moves = self.moves(leader).await?;
        moves
            .tell_copies(VolumeCopies::from(copies))
            .await
            .map(drop)
    }

    /// Releases the claim of a volume that this node is to remove.
    ///
    /// # Errors
    /// `FailedPrecondition` with the reason if a service needs it, and `Unimplemented` if the leader is too old.
    pub async fn release_unused(
        &self,
        leader: &str,
        volume: &str,
        force: bool,
    ) -> Result<(), Status> {
        let mut moves = VolumeMovesClient::new(self.channel(leader).await?);
        let volume = volume.to_owned();
        moves.release(pb::Removal { volume, force }).await.map(drop)
    }
}
