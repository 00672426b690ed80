//! The calls of a node to the leader's directory.

use crate::Connector;
use model::NodeId;
use tokio::sync::watch;
use tokio_stream::wrappers::WatchStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use wire::pb::image_directory::image_directory_client::ImageDirectoryClient;
use wire::pb::image_directory::{Fetcher, Holdings, Orders, Sources, WhichImage};

impl Connector {
    async fn directory(&self, leader: &str) -> Result<ImageDirectoryClient<Channel>, Status> {
        // A busy leader that keeps its sessions must keep these calls too, or it would forget who holds what.
        let channel = self.leader_channel(leader).await;
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(ImageDirectoryClient::new(channel))
    }

    /// The ID of an image, given as an ID or a reference, and the nodes from which this node can fetch it.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead.
    /// `PermissionDenied` if this node does not need the image, and `NotFound` if a reference has no known ID.
    pub async fn find_image(&self, leader: &str, image: &str) -> Result<Sources, Status> {
        let image = image.to_owned();
        let mut directory = self.directory(leader).await?;
        Ok(directory.find(WhichImage { image }).await?.into_inner())
    }

    /// Sends `holdings` now and after each change, and returns the leader's orders.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead.
    pub async fn follow_images(
        &self,
        leader: &str,
        holdings: watch::Receiver<Holdings>,
    ) -> Result<Streaming<Orders>, Status> {
        let mut directory = self.directory(leader).await?;
        let orders = directory.follow(WatchStream::new(holdings)).await?;
        Ok(orders.into_inner())
    }

    /// Waits until the pinned image with this ID has its copies, or until no more can be made.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or stops leading.
    pub async fn await_copies(&self, leader: &str, id: &str) -> Result<(), Status> {
        let image = id.to_owned();
        let mut directory = self.directory(leader).await?;
        directory.await_copies(WhichImage { image }).await.map(drop)
    }

    /// Whether `node` may fetch the image with this ID.
    ///
    /// # Errors
    /// `Unavailable` if `leader` is unreachable or does not lead.
    pub async fn may_fetch(&self, leader: &str, node: &NodeId, id: &str) -> Result<bool, Status> {
        let fetcher = Fetcher {
            node: node.to_string(),
            id: id.to_owned(),
        };
        let mut directory = self.directory(leader).await?;
        Ok(directory.may_fetch(fetcher).await?.into_inner().granted)
    }
}
