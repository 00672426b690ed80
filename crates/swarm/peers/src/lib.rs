//! Bulk transfers between the nodes of a swarm: the [`channel`], serving and fetching images, and the streams of
//! volumes that move or have standbys.
//!
//! The leader knows who has an image and who may get it ([`Directory`]). A node serves an image to two others at a
//! time, and lets them wait while it is still fetching that image itself. Nodes that need an image together therefore
//! form a binary tree, and only verified data is passed on.
//!
//! # Invariants
//!
//! Bulk data has its own port and connections, whose send buffers follow the link's speed, so no heartbeat queues
//! behind it.
//!
//! Neither side trusts the other. The sender of an image asks the leader for each connection, and serves nothing
//! without an answer. The receiver trusts only the image's ID, takes no name from the sender, and passes on only images
//! that it has verified.
//!
//! A volume is served only to the node that the leader's order names, on one connection, and only while that order
//! stands (`volume_agent::moves`, `volume_agent::standbys`).
//!
//! A receiver that waits holds no upload that another image needs. Two nodes never wait for each other; a longer cycle
//! ends with the time limit of a wait.
#![forbid(unsafe_code)]

pub mod channel;
mod compressed;
mod fetch;
mod flights;
mod serve;
mod standbys;
mod volumes;

pub use fetch::FetchError;
pub use standbys::StandbyHost;
pub use volumes::{VolumeConnection, VolumeSource};

use async_trait::async_trait;
use images::Images;
use model::NodeId;
use pki::Credentials;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;
use wire::pb::image_directory::Sources;

/// The default TCP port, next to that of the managers.
pub const PORT: u16 = 2378;

/// The leader's knowledge about images. The codes of errors are those of `proto/image_directory.proto`.
#[async_trait]
pub trait Directory: Send + Sync {
    /// The ID of an image, and the nodes that have it or are fetching it.
    async fn find(&self, image: &str) -> Result<Sources, Status>;
    /// Whether `node` may get the image `id`.
    async fn may_fetch(&self, node: &NodeId, id: &str) -> Result<bool, Status>;
}

/// The time limits of transfers.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long a source or the leader may send nothing. It exceeds several retransmissions.
    pub stall: Duration,
    /// How long a fetch is retried while no source can serve. Nodes report to a new leader well within this time.
    pub retry: Duration,
    /// How long a node waits for its turn at one source, or for a leader. A slow node delays others no longer.
    pub wait: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            stall: Duration::from_secs(10),
            retry: Duration::from_secs(10),
            wait: Duration::from_secs(60),
        }
    }
}

/// This node's end of image transfers. Cheap to clone.
#[derive(Clone)]
pub struct Peers {
    images: Images,
    credentials: Arc<Credentials>,
    directory: Arc<dyn Directory>,
    limits: Limits,
    flights: Arc<flights::Flights>,
    uploads: Arc<serve::Uploads>,
    volumes: Option<Arc<dyn VolumeSource>>,
    standbys: Option<Arc<dyn StandbyHost>>,
}

impl Peers {
    /// Each connection uses the certificate and the roots that `credentials` has at that time.
    pub fn new(
        images: Images,
        credentials: Arc<Credentials>,
        directory: Arc<dyn Directory>,
        limits: Limits,
    ) -> Peers {
        Peers {
            images,
            credentials,
            directory,
            limits,
            flights: Arc::default(),
            uploads: Arc::default(),
            volumes: None,
            standbys: None,
        }
    }

    /// Limits the time of a call to the leader.
    async fn ask<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
        let answer = tokio::time::timeout(self.limits.stall, call).await;
        answer.unwrap_or_else(|_| Err(Status::unavailable("the leader does not answer")))
    }
}
