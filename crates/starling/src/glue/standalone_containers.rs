//! Containers that are no tasks on the cluster's networks: the engine's wishes, brought to the leader.
//!
//! What is to be given back is written down nowhere: it is what the managers say that this node has, and no container uses.

use super::networks::Roster;
use agent::AgentStatus;
use engine::Engine;
use engine::networks::{ClusterNetworks, Lease, LeaseRequest, NetworkError};
use futures_util::future::{BoxFuture, FutureExt, try_join_all};
use manager::{Connector, StandaloneContainerClient};
use model::control::ControlError;
use model::doctor::Problem;
use model::{Network, NetworkId, NodeId};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, RwLock, watch};
use tokio::time::{sleep, timeout};

/// Time for a container to get onto a network, as in Docker: an election fits into it many times.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause before the leader is asked again for that.
const JOIN_PAUSE: Duration = Duration::from_millis(100);
/// So long the end of a container waits until its addresses are free for the next one. It takes one commit.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause before it is tried again to give addresses back.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);

/// A container's id, and a network.
type Visit = (String, NetworkId);

/// It lasts as long as the daemon: agents come and go while containers join.
#[derive(Default)]
pub(crate) struct StandaloneContainers {
    link: watch::Sender<Option<Arc<Link>>>,
    /// What containers have, or are getting.
    in_use: Mutex<BTreeSet<Visit>>,
    /// Held for writing while what is unused is given back, so that nothing comes into use meanwhile.
    sweeping: RwLock<()>,
    /// Something is not in use any more.
    unused: Notify,
}

/// The way to the leader, while one agent runs.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    pub(crate) connector: Connector,
    pub(crate) status: watch::Receiver<AgentStatus>,
    pub(crate) roster: Roster,
}

impl Link {
    async fn leader(&self) -> Result<StandaloneContainerClient, ControlError> {
        let leader = self.status.borrow().leader.clone();
        StandaloneContainerClient::connect(&self.connector, &leader.ok_or_else(no_leader)?).await
    }

    /// False when some may be left.
    async fn give_back(&self, visits: &[Visit]) -> bool {
        visits.is_empty() || matches!(timeout(LEAVE_TIMEOUT, self.leave(visits)).await, Ok(Ok(())))
    }

    async fn leave(&self, visits: &[Visit]) -> Result<(), ControlError> {
        let leader = self.leader().await?;
        let mut each = Vec::new();
        for (container, network) in visits {
            each.push(leader.clone().leave(network, container).boxed());
        }
        try_join_all(each).await?;
        for (container, network) in visits {
            // Or its next start would take the old facts for its own.
            self.roster.clone().lacks(network, container).await;
        }
        Ok(())
    }
}

fn no_leader() -> ControlError {
    ControlError::Unavailable("this node has no session with a leader".into())
}

impl StandaloneContainers {
    fn in_use(&self) -> MutexGuard<'_, BTreeSet<Visit>> {
        self.in_use.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn link(&self) -> Option<Arc<Link>> {
        self.link.borrow().clone()
    }

    /// This node is in a swarm: containers that ask for its networks wait for a link from now on.
    pub(crate) fn offer_to(self: &Arc<Self>, engine: &Engine) {
        if self.link().is_none() {
            let mut in_use = self.in_use();
            let networks: Arc<StandaloneContainers> = Arc::clone(self);
            engine.set_cluster_networks(Some(networks));
            let leases = engine.leases().into_iter();
            *in_use = leases
                .map(|(container, network)| (container, NetworkId::from(network)))
                .collect();
        }
    }

    /// Uses this link, and gives back what was left behind, until the link's networks end.
    pub(crate) async fn serve(self: Arc<Self>, link: Link) {
        let (mut roster, link) = (link.roster.clone(), Arc::new(link));
        self.link.send_replace(Some(Arc::clone(&link)));
        loop {
            while !self.sweep(&link).await {
                sleep(SWEEP_PAUSE).await;
            }
            tokio::select! {
                () = self.unused.notified() => {}
                changed = roster.changed() => if changed.is_none() { return },
            }
        }
    }

    async fn sweep(&self, link: &Link) -> bool {
        let _alone = self.sweeping.write().await;
        let mut unused = link.roster.standalone_containers_of(&link.node);
        unused.retain(|visit| !self.in_use().contains(visit));
        link.give_back(&unused).await
    }

    /// This node leaves its swarm: its containers run on, without the cluster's networks.
    pub(crate) async fn send_away(&self, engine: &Engine) {
        engine.set_cluster_networks(None);
        for (container, network) in engine.leases() {
            if let Err(error) = engine.disconnect(&container, &network).await {
                tracing::warn!(container, %error, "it keeps a device that leads nowhere");
            }
        }
        if let Some(link) = self.link.send_replace(None) {
            // What the leader does not hear goes when this node is removed.
            link.give_back(&link.roster.standalone_containers_of(&link.node))
                .await;
        }
    }

    /// Notes in `begun` what was not in use before.
    async fn try_join(
        &self,
        wish: &LeaseRequest,
        begun: &mut Vec<Visit>,
    ) -> Result<Lease, ControlError> {
        let link = self.link().ok_or_else(no_leader)?;
        let leader = link.leader().await?;
        let network = leader.clone().find(&wish.network).await?;
        let visit = (wish.container.clone(), network.id.clone());
        if !begun.contains(&visit) {
            let _no_sweep = self.sweeping.read().await;
            if !self.in_use().insert(visit.clone()) {
                return Err(ControlError::AlreadyExists(
                    "the container is on it already".into(),
                ));
            }
            begun.push(visit);
        }
        let standalone_container = leader
            .join(&network.id, &wish.container, &wish.names, &wish.addresses)
            .await?;
        link.roster
            .clone()
            .carries(&network.id, &standalone_container)
            .await
            .ok_or_else(no_leader)?;
        Ok(Lease {
            id: network.id.to_string(),
            name: network.spec.name.clone(),
            addresses: standalone_container.addresses,
            internal: network.spec.internal,
        })
    }

    async fn lease(&self, wish: LeaseRequest) -> Result<Lease, NetworkError> {
        let mut begun = Vec::new();
        let mut last = ControlError::Unavailable("the leader does not answer".into());
        let attempts = async {
            loop {
                match self.try_join(&wish, &mut begun).await {
                    Err(error @ ControlError::Unavailable(_)) => last = error,
                    answer => return answer,
                }
                sleep(JOIN_PAUSE).await;
            }
        };
        let lease = timeout(JOIN_TIMEOUT, attempts).await;
        lease.unwrap_or(Err(last)).map_err(|error| {
            begun.iter().for_each(|visit| self.forget(visit));
            let text = format!("Could not attach to network {}: {error}", wish.network);
            match error {
                ControlError::NotFound(text) => NetworkError::NotFound(text),
                ControlError::InvalidArgument(_) => NetworkError::Invalid(text),
                ControlError::FailedPrecondition(_) | ControlError::AlreadyExists(_) => {
                    NetworkError::Forbidden(text)
                }
                _ => NetworkError::Failed(text),
            }
        })
    }

    fn forget(&self, visit: &Visit) {
        self.in_use().remove(visit);
        self.unused.notify_one();
    }
}

impl ClusterNetworks for StandaloneContainers {
    fn join(&self, wish: LeaseRequest) -> BoxFuture<'_, Result<Lease, NetworkError>> {
        self.lease(wish).boxed()
    }

    fn carried(&self) -> Vec<Arc<Network>> {
        self.link()
            .map(|link| link.roster.networks())
            .unwrap_or_default()
    }

    fn problems(&self) -> BoxFuture<'_, Vec<Problem>> {
        Box::pin(async move {
            match self.link() {
                Some(link) => link.roster.problems().await,
                None => Vec::new(),
            }
        })
    }

    fn leave(&self, container: String, network_id: String) -> BoxFuture<'_, ()> {
        let visits = [(container, NetworkId::from(network_id))];
        Box::pin(async move {
            if let Some(link) = self.link() {
                link.give_back(&visits).await;
            }
            self.forget(&visits[0]);
        })
    }
}
