//! Connects the transfers of images and volumes between nodes to this node's port, engine and leader.

use crate::Swarm;
use crate::membership::Parts;
use agent::{AgentStatus, ProgressFn};
use async_impl::async_impl;
use executor::{NotSent, OtherNodes};
use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use images::ImageId;
use manager::Connector;
use model::NodeId;
use model::doctor::Problem;
use peers::{Directory, Limits, Peers};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use volume_agent::{Grants, Moves, StandbyState, VolumeLink};
use wire::pb::image_directory::Sources;

/// Asks the leader with which the agent has its session where images are, and which nodes may fetch them.
struct LeadersDirectory {
    managers: Connector,
    /// Set once the agent runs.
    agent: OnceLock<watch::Receiver<AgentStatus>>,
}

impl LeadersDirectory {
    fn leader(&self) -> Result<String, Status> {
        let leader = self.agent.get().and_then(|it| it.borrow().leader.clone());
        leader.ok_or_else(|| Status::unavailable("the node has no session with a leader"))
    }
}

#[async_impl]
impl Directory for LeadersDirectory {
    async fn find(&self, image: &str) -> Result<Sources, Status> {
        self.managers.find_image(&self.leader()?, image).await
    }

    async fn may_fetch(&self, node: &NodeId, id: &str) -> Result<bool, Status> {
        self.managers.may_fetch(&self.leader()?, node, id).await
    }
}

/// Fetches images from other nodes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Fetcher(Peers);

impl OtherNodes for Fetcher {
    fn fetch<'a>(
        &'a self,
        image: &'a str,
        say: &'a ProgressFn,
    ) -> BoxFuture<'a, Result<Option<ImageId>, NotSent>> {
        Box::pin(self.0.fetch(image, say).map_err(|error| NotSent {
            text: error.text,
            is_port_closed: error.is_port_closed,
        }))
    }
}

/// The transfers of one membership.
pub(crate) struct Transfers {
    peers: Peers,
    directory: Arc<LeadersDirectory>,
    grants: Arc<Grants>,
    pub(crate) standbys: Arc<StandbyState>,
    swarm: Swarm,
    /// The port and its server, unless the port could not be bound.
    server: Option<(u16, AbortOnDropHandle<()>)>,
}

impl Transfers {
    /// Starts serving images and volumes to other nodes. A node that cannot bind its port reports a problem, and can still fetch.
    pub(crate) fn start(parts: &Parts, node: &NodeId, managers: &Connector) -> Transfers {
        let directory = Arc::new(LeadersDirectory {
            managers: managers.clone(),
            agent: OnceLock::new(),
        });
        let (images, credentials) = (parts.engine.images().clone(), managers.credentials());
        let peers = Peers::new(images, credentials, directory.clone(), Limits::default());
        let grants = Arc::new(Grants::new(parts.engine.clone()));
        let data_root = &parts.host.settings().data_root;
        let standbys = Arc::new(StandbyState::open(
            parts.engine.clone(),
            node.clone(),
            grants.clone(),
            data_root,
        ));
        let peers = peers
            .with_volumes(grants.clone())
            .with_standbys(standbys.clone());
        let addr = parts.host.settings().peer_addr;
        let server = peers::channel::listen(addr).and_then(|listener| {
            let port = listener.local_addr()?.port();
            let serving = isolation::plain::spawn(peers.clone().serve(listener));
            Ok((port, AbortOnDropHandle::new(serving)))
        });
        let problem = server.as_ref().err().map(|error| {
            tracing::warn!(%addr, %error, "other nodes cannot get images from this one");
            let port = addr.port();
            Problem::warning(
                "images",
                format!("other nodes cannot get images from this one, because it cannot listen on TCP port {port}: {error}"),
                "free the port or change the daemon's peer-addr, then restart the daemon",
            )
        });
        parts.swarm.note_peer_port(problem);
        Transfers {
            peers,
            directory,
            grants,
            standbys,
            swarm: parts.swarm.clone(),
            server: server.ok(),
        }
    }

    /// Sends all later questions to this agent's leader.
    pub(crate) fn follow(&self, agent: watch::Receiver<AgentStatus>) {
        self.directory.agent.get_or_init(|| agent);
    }

    /// The port on which images are served, or 0.
    pub(crate) fn port(&self) -> u16 {
        self.server.as_ref().map_or(0, |(port, _)| *port)
    }

    pub(crate) fn fetcher(&self) -> Fetcher {
        Fetcher(self.peers.clone())
    }

    pub(crate) fn moves(&self, parts: &Parts, link: VolumeLink) -> Moves {
        let (engine, grants) = (parts.engine.clone(), Arc::clone(&self.grants));
        Moves::new(engine, link, self.peers.clone(), grants)
    }

    /// Gives the standbys their last rounds, after this host's tasks have stopped.
    pub(crate) async fn hand_over_volumes(&self) {
        self.standbys.hand_over(&self.peers).await;
    }

    /// Call it while the streams of standbys still run.
    pub(crate) async fn end_early_answers(&self) {
        self.standbys.end_early_answers().await;
    }

    /// Returns once the port is free for the next membership.
    pub(crate) async fn stop(self) {
        self.swarm.note_peer_port(None);
        self.grants.keep_only(&[]);
        if let Some((_, serving)) = self.server {
            serving.abort();
            drop(serving.await);
        }
        self.standbys.close().await;
    }
}
