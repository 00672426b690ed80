//! Standalone containers on cluster networks. Forwards the engine's lease requests to the leader.
//!
//! Pending releases are not stored: they are the leases that the managers list for this node and no container uses.

use super::networks::FactsView;
use agent::AgentStatus;
use engine::Engine;
use engine::networks::{ClusterNetworks, Lease, LeaseRequest, NetworkError, NetworkIdentity};
use futures_util::future::{BoxFuture, FutureExt, try_join_all};
use manager::{Connector, StandaloneContainerClient};
use model::control::ControlError;
use model::doctor::Problem;
use model::{Network, NetworkId, NodeId};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::{Notify, RwLock, watch};
use tokio::time::{sleep, timeout};

/// The timeout for attaching a container to a network, as in Docker. It covers many elections.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay before retrying a lease request.
const JOIN_PAUSE: Duration = Duration::from_millis(100);
/// How long a container's exit waits for its addresses to be released for reuse. That takes one commit.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the leader has to name a network. That takes one round trip.
const FIND_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before retrying a release.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);

/// A container ID and a network.
type LeaseKey = (String, NetworkId);

/// The leases of this node. This lives as long as the daemon, because agents may restart while containers attach.
#[derive(Default)]
pub struct StandaloneContainers {
    link: watch::Sender<Option<Arc<Link>>>,
    /// The leases that containers hold or are requesting.
    in_use: Mutex<BTreeSet<LeaseKey>>,
    /// Write-locked while unused leases are released, so that none comes into use meanwhile.
    sweeping: RwLock<()>,
    /// Notified when a lease is no longer in use.
    unused: Notify,
}

/// Access to the leader for the lifetime of one agent.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    pub(crate) connector: Connector,
    pub(crate) status: watch::Receiver<AgentStatus>,
    pub(crate) facts_view: FactsView,
}

impl Link {
    async fn leader(&self) -> Result<StandaloneContainerClient, ControlError> {
        let leader = self.status.borrow().leader.clone();
        StandaloneContainerClient::connect(&self.connector, &leader.ok_or_else(no_leader)?).await
    }

    /// Releases leases. Returns `false` if some may remain.
    async fn release(&self, keys: &[LeaseKey]) -> bool {
        keys.is_empty() || matches!(timeout(LEAVE_TIMEOUT, self.leave(keys)).await, Ok(Ok(())))
    }

    async fn leave(&self, keys: &[LeaseKey]) -> Result<(), ControlError> {
        let leader = self.leader().await?;
        let mut each = Vec::new();
        for (container, network) in keys {
            each.push(leader.clone().leave(network, container).boxed());
        }
        try_join_all(each).await?;
        for (container, network) in keys {
            // Wait, or the container's next start would mistake the old facts for its own.
            self.facts_view.clone().lacks(network, container).await;
        }
        Ok(())
    }
}

fn no_leader() -> ControlError {
    ControlError::Unavailable("this node has no session with a leader".into())
}

impl StandaloneContainers {
    fn in_use(&self) -> MutexGuard<'_, BTreeSet<LeaseKey>> {
        isolation::lock(&self.in_use)
    }

    fn link(&self) -> Option<Arc<Link>> {
        self.link.borrow().clone()
    }

    /// Offers the swarm's networks to the engine. From now on, containers that request them wait for a link.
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

    /// Uses this link and releases leftover leases, until the link's networks are closed.
    pub(crate) async fn serve(self: Arc<Self>, link: Link) {
        let (mut facts_view, link) = (link.facts_view.clone(), Arc::new(link));
        self.link.send_replace(Some(Arc::clone(&link)));
        loop {
            while !self.sweep(&link).await {
                sleep(SWEEP_PAUSE).await;
            }
            tokio::select! {
                () = self.unused.notified() => {}
                changed = facts_view.changed() => if changed.is_none() { return },
            }
        }
    }

    async fn sweep(&self, link: &Link) -> bool {
        let _alone = self.sweeping.write().await;
        let mut unused = link.facts_view.standalone_containers_of(&link.node);
        unused.retain(|key| !self.in_use().contains(key));
        link.release(&unused).await
    }

    /// Disconnects containers from cluster networks when this node leaves its swarm. They keep running.
    pub(crate) async fn disconnect_all(&self, engine: &Engine) {
        engine.set_cluster_networks(None);
        for (container, network) in engine.leases() {
            if let Err(error) = engine.disconnect(&container, &network).await {
                tracing::warn!(container, %error, "the container keeps an interface on a network that is gone");
            }
        }
        if let Some(link) = self.link.send_replace(None) {
            // Leases that cannot be released now are released when this node is removed.
            link.release(&link.facts_view.standalone_containers_of(&link.node))
                .await;
        }
    }

    /// Makes one attempt to get a lease. Records in `begun` the leases that it newly marks as in use.
    async fn try_join(
        &self,
        request: &LeaseRequest,
        begun: &mut Vec<LeaseKey>,
    ) -> Result<Lease, ControlError> {
        let link = self.link().ok_or_else(no_leader)?;
        let leader = link.leader().await?;
        let network = leader.clone().find(&request.network).await?;
        let key = (request.container.clone(), network.id.clone());
        if !begun.contains(&key) {
            let _no_sweep = self.sweeping.read().await;
            if !self.in_use().insert(key.clone()) {
                return Err(ControlError::AlreadyExists(
                    "the container is already attached".into(),
                ));
            }
            begun.push(key);
        }
        let standalone_container = leader
            .join(
                &network.id,
                &request.container,
                &request.names,
                &request.addresses,
            )
            .await?;
        link.facts_view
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

    async fn lease(&self, request: LeaseRequest) -> Result<Lease, NetworkError> {
        let mut begun = Vec::new();
        let mut last = ControlError::Unavailable("the leader does not answer".into());
        let attempts = async {
            loop {
                match self.try_join(&request, &mut begun).await {
                    Err(error @ ControlError::Unavailable(_)) => last = error,
                    answer => return answer,
                }
                sleep(JOIN_PAUSE).await;
            }
        };
        let lease = timeout(JOIN_TIMEOUT, attempts).await;
        lease.unwrap_or(Err(last)).map_err(|error| {
            begun.iter().for_each(|key| self.forget(key));
            let text = format!("Could not attach to network {}: {error}", request.network);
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

    async fn identify(&self, network: String) -> Result<Option<NetworkIdentity>, NetworkError> {
        let asked = async {
            let leader = self.link().ok_or_else(no_leader)?.leader().await?;
            leader.find(&network).await
        };
        let found = timeout(FIND_TIMEOUT, asked).await;
        match found.unwrap_or_else(|_| Err(no_leader())) {
            Ok(found) => Ok(Some(NetworkIdentity {
                id: found.id.to_string(),
                name: found.spec.name.clone(),
            })),
            Err(error @ ControlError::Unavailable(_)) => Err(NetworkError::Failed(format!(
                "cannot look up the network {network}: {error}"
            ))),
            Err(_) => Ok(None),
        }
    }

    fn forget(&self, key: &LeaseKey) {
        self.in_use().remove(key);
        self.unused.notify_one();
    }
}

impl ClusterNetworks for StandaloneContainers {
    fn join(&self, request: LeaseRequest) -> BoxFuture<'_, Result<Lease, NetworkError>> {
        self.lease(request).boxed()
    }

    fn find(
        &self,
        network: String,
    ) -> BoxFuture<'_, Result<Option<NetworkIdentity>, NetworkError>> {
        self.identify(network).boxed()
    }

    fn carried(&self) -> Vec<Arc<Network>> {
        self.link()
            .map(|link| link.facts_view.networks())
            .unwrap_or_default()
    }

    fn problems(&self) -> BoxFuture<'_, Vec<Problem>> {
        Box::pin(async move {
            match self.link() {
                Some(link) => link.facts_view.problems().await,
                None => Vec::new(),
            }
        })
    }

    fn leave(&self, container: String, network_id: String) -> BoxFuture<'_, ()> {
        let keys = [(container, NetworkId::from(network_id))];
        Box::pin(async move {
            if let Some(link) = self.link() {
                link.release(&keys).await;
            }
            self.forget(&keys[0]);
        })
    }
}
