//! `swarm init`.

use super::local_node::{LocalNode, credentials};
use super::state::{self, RaftState, State};
use super::{Phase, Swarm, SwarmError};
use lifecycle::Command;
use model::cluster::{JoinSecret, RootCa};
use model::node::{ManagerStatus, NodeStatus};
use model::{
    Availability, Cluster, ClusterId, ClusterSpec, IdSource, Meta, Node, NodeId, NodeSpec, Role,
    id, validate,
};
use pki::random::{self, OsIds};
use pki::{CertificateAuthority, Identity, Issued, new_key, own_root, roots, signing_request};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::net::TcpListener;

/// The options of `swarm init`.
#[derive(Clone, Debug)]
pub struct Init {
    /// The listen address of the node server. Port 0 selects a free port.
    pub listen: SocketAddr,
    /// The address advertised to other nodes. Port 0 means the listen port.
    pub advertise: SocketAddr,
    /// The address for overlay traffic, or `None` for the address at which managers reach this host.
    pub data_path: Option<IpAddr>,
    /// The cluster's settings.
    pub spec: ClusterSpec,
    /// The operator's own root, not checked yet. Without it, a root is generated.
    pub root: Option<RootCa>,
    /// The first value of `ForceRotate`.
    pub force_rotate: u64,
    /// This node's availability.
    pub availability: Availability,
}

impl Swarm {
    /// Creates a cluster with this node as its first manager. Returns once the cluster is serving.
    ///
    /// # Errors
    /// Fails if the node is already in a swarm, an address is invalid or in use, or a write fails. Leaves no state.
    pub async fn init(&self, request: Init) -> Result<NodeId, SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.init_now(request).await }).await
    }

    async fn init_now(&self, mut request: Init) -> Result<NodeId, SwarmError> {
        let _turn = self.inner.changing.lock().await;
        self.must_be_outside()?;
        validate::cluster(&request.spec).map_err(|e| SwarmError::Invalid(e.to_string()))?;
        let root = request
            .root
            .take()
            .map(|own| own_root::read(&own, [].into_iter()));
        request.root = root
            .transpose()
            .map_err(|e| SwarmError::Invalid(e.to_string()))?;
        // Bind before creating anything, so that a port in use changes nothing.
        let listener = manager::listen(&request.listen.to_string())
            .await
            .map_err(SwarmError::refused)?;
        let listen = listener.local_addr().map_err(SwarmError::refused)?;
        let advertise = with_port(request.advertise, listen).to_string();
        self.inner.phase.send_replace(Phase::Pending);
        let mut state = State::new(listen.to_string(), advertise.clone(), vec![advertise]);
        state.data_path = request.data_path;
        match self.found(request, listener, state).await {
            Ok(local_node) => {
                let node = local_node.node();
                self.enter(local_node);
                Ok(node)
            }
            Err(error) => {
                self.inner.phase.send_replace(Phase::Outside);
                Err(error)
            }
        }
    }

    /// Checks that this node may create or join a swarm. [`Swarm::init`] and [`Swarm::join`] also check this; call it
    /// to report this error before any other.
    ///
    /// # Errors
    /// Fails with Docker's text if the node is already in a swarm.
    pub fn must_be_outside(&self) -> Result<(), SwarmError> {
        self.inner.phase.borrow().admit(Command::Enter).map(drop)
    }

    async fn found(
        &self,
        request: Init,
        listener: TcpListener,
        mut state: State,
    ) -> Result<Arc<LocalNode>, SwarmError> {
        let config = &self.inner.config;
        let paths = config.paths();
        state::wipe(&paths).map_err(SwarmError::refused)?;
        let founding = InitialCredentials::new(&request.spec, request.root)?;
        if let Some(key) = super::autolock::unlock_key(&request.spec)? {
            paths.set_lock(&key)?;
        }
        paths
            .store_identity(&founding.identity)
            .map_err(SwarmError::refused)?;
        let raft_id = random::number();
        state.raft = Some(RaftState::new(raft_id, true, &request.spec));
        let manager_status = ManagerStatus {
            raft_id,
            addr: state.advertise_addr.clone(),
        };
        let identity = founding.identity.clone();
        let local_node = LocalNode::take(
            config,
            credentials(identity)?,
            state.clone(),
            Some(listener),
        )
        .await?;
        let manager = local_node.manager.clone();
        let manager = manager.expect("the founder's certificate is a manager's");
        let mut node = founding.node(request.availability, manager_status);
        let key = founding.identity.key_digest();
        let mut cluster = founding.cluster(request.spec);
        cluster.trust.force_rotate = request.force_rotate;
        node.certificate = Some(roots::current_record(&cluster, key));
        let founded = manager.initialize(cluster, node).await;
        let founded = founded.map_err(SwarmError::refused);
        // Writing the state file commits the node to the swarm.
        let founded = founded.and_then(|()| state.store(&paths).map_err(SwarmError::refused));
        if let Err(error) = founded {
            local_node.stop().await;
            if let Err(error) = state::wipe(&paths) {
                tracing::warn!(%error, "cannot clean up after a failed swarm init");
            }
            return Err(error);
        }
        Ok(local_node)
    }
}

/// Fills in the listen port if `advertise` has port 0.
pub(super) fn with_port(mut advertise: SocketAddr, listen: SocketAddr) -> SocketAddr {
    if advertise.port() == 0 {
        advertise.set_port(listen.port());
    }
    advertise
}

/// The CA and the first identity of a new cluster.
pub(super) struct InitialCredentials {
    pub(super) ca: RootCa,
    pub(super) identity: Identity,
}

impl InitialCredentials {
    pub(super) fn new(
        spec: &ClusterSpec,
        own: Option<RootCa>,
    ) -> Result<InitialCredentials, SwarmError> {
        let ca = own.map_or_else(CertificateAuthority::create, Ok);
        let ca = ca.map_err(SwarmError::refused)?;
        let (cluster, node) = (
            ClusterId::generate(&mut OsIds),
            NodeId::generate(&mut OsIds),
        );
        InitialCredentials::under(ca, &cluster, &node, spec)
    }

    /// A manager of the cluster that has this CA and ID.
    pub(super) fn under(
        ca: RootCa,
        cluster: &ClusterId,
        node: &NodeId,
        spec: &ClusterSpec,
    ) -> Result<InitialCredentials, SwarmError> {
        let authority = CertificateAuthority::load(&ca).map_err(SwarmError::refused)?;
        let key = new_key().map_err(SwarmError::refused)?;
        let request = signing_request(&key).map_err(SwarmError::refused)?;
        let issued = Issued {
            node,
            role: Role::Manager,
            cluster,
            validity: spec.node_cert_expiry,
        };
        let certificate = authority
            .issue(&request, &issued)
            .map_err(SwarmError::refused)?;
        let identity = Identity::new(ca.cert_pem.clone(), certificate, key);
        Ok(InitialCredentials {
            identity: identity.map_err(SwarmError::refused)?,
            ca,
        })
    }

    fn cluster(self, spec: ClusterSpec) -> Cluster {
        let secret = || JoinSecret(id::encode(OsIds.next_id()));
        Cluster {
            encryption: model::encryption::Encryption::of(spec.encrypt),
            trust: Default::default(),
            id: self.identity.cluster().clone(),
            meta: Meta::default(),
            spec,
            ca: self.ca,
            users: Default::default(),
            backups: Default::default(),
            volume_backups: Default::default(),
            receivers: Vec::new(),
            reboots: Default::default(),
            routing: Default::default(),
            worker_token: secret(),
            manager_token: secret(),
            tokens: Vec::new(),
        }
    }

    pub(super) fn node(&self, availability: Availability, manager: ManagerStatus) -> Node {
        Node {
            certificate: None,
            copies: Default::default(),
            id: self.identity.node().clone(),
            meta: Meta::default(),
            spec: NodeSpec {
                role: Role::Manager,
                availability,
                ..NodeSpec::default()
            },
            role: Role::Manager,
            description: None,
            status: NodeStatus::default(),
            manager: Some(manager),
        }
    }
}
