//! `swarm restore`: this host becomes the only manager of a swarm whose state comes from a backup.

mod lost;
mod own_host;
mod repositories;
mod rewrite;

pub use own_host::OwnHost;

use super::init::{InitialCredentials, with_port};
use super::local_node::{LocalNode, credentials, raft_config};
use super::state::{self, Deposed, RaftState, State};
use super::{Phase, Swarm, SwarmError, ca_client};
use crate::host::unix_nanos;
use api_types::backup::Restored;
use backup::Archive;
use engine::Engine;
use manager::{Connector, Manager};
use model::node::ManagerStatus;
use model::snapshot::Snapshot;
use model::volume::backup::Location;
use model::{Availability, Cluster, NodeId, Timestamp};
use pki::Identity;
use pki::random::{self, OsIds};
use rewrite::NewSwarm;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use wire::log::formats;

/// How long one of the backup's managers has to accept a connection, and then to show whose it is.
const LOOK_FOR_MANAGERS: Duration = Duration::from_secs(2);
/// How often a silent port is asked, so that a short stall of a stranger's host does not prevent a recovery.
const LOOK_ATTEMPTS: usize = 3;

/// The options of `swarm restore`.
pub struct Restore {
    /// The decrypted backup.
    pub archive: Vec<u8>,
    /// Whether to make a separate swarm, rather than to recover the one that was lost.
    pub clone: bool,
    /// Whether to stop before anything changes.
    pub dry_run: bool,
    /// As in [`super::Init`].
    pub listen: SocketAddr,
    /// As in [`super::Init`].
    pub advertise: SocketAddr,
    /// As in [`super::Init`].
    pub data_path: Option<IpAddr>,
    /// This node's availability.
    pub availability: Availability,
    /// How long a recovery waits for its nodes before it replaces their tasks.
    pub node_wait: Duration,
    /// Present if the former hosts are declared lost: the engine that gets the pinned images.
    pub hosts_lost: Option<Engine>,
    /// As in [`backend::Restore`].
    pub until: Option<Timestamp>,
    /// As in [`backend::Restore`].
    pub found_at: Option<Location>,
    /// The host that restores.
    pub host: OwnHost,
}

impl Swarm {
    /// Creates a swarm from a backup, with this node as its only manager. Returns once it is serving.
    ///
    /// # Errors
    /// Fails if the node is in a swarm, the backup is unusable, a manager of the swarm to recover still runs, an
    /// address is unusable, or a write fails. Leaves no state.
    pub async fn restore_backup(&self, request: Restore) -> Result<Restored, SwarmError> {
        let swarm = self.clone();
        Self::uninterrupted(async move { swarm.restore_now(request).await }).await
    }

    /// Whether this node is a manager once the change in progress has ended, such as a restore whose client has gone.
    pub async fn ends_as_manager(&self) -> bool {
        let _turn = self.inner.changing.lock().await;
        self.manager().is_some()
    }

    /// For a swarm that this host has restored from a backup of the same origin: loads the images that are still missing,
    /// and returns what else is left.
    ///
    /// # Errors
    /// Fails if the backup is unusable, or this node's swarm is another one.
    pub async fn continue_restore(
        &self,
        request: backend::Restore,
        engine: &Engine,
    ) -> Result<Restored, SwarmError> {
        let archive = request.archive;
        let (_, saved) =
            isolation::plain::blocking::<_, SwarmError>(move || read(&archive)).await?;
        // A clone has a new ID, but keeps the original's time of creation.
        let is_from_backup = |own: &Arc<Cluster>| {
            own.backups.recovery.is_some()
                && own.meta.created_at == saved.meta.created_at
                && (own.id != saved.id) == request.clone
        };
        let state = self.manager().map(|it| it.local(|view| view.snapshot()));
        let state = state.filter(|it| it.cluster.iter().any(is_from_backup));
        let (Some(state), Some(local_node)) = (state, self.local_node()) else {
            self.must_be_outside()?;
            let text = "this node has just left its swarm: repeat the command";
            return Err(SwarmError::Refused(text.into()));
        };
        let newest = repositories::newest(&state, request.until, true).await;
        let images = repositories::load_images(&state, engine, request.dry_run).await;
        let mut obstacles = images.obstacles;
        obstacles.extend(lost::obstacles(&state));
        let here = Vec::from_iter(engine.volumes().into_iter().map(|it| it.volume.name));
        Ok(Restored {
            node_id: local_node.node().to_string(),
            cluster_id: state.cluster.iter().map(|it| it.id.as_str()).collect(),
            notes: Vec::from_iter(
                repositories::note_of_destination(&state)
                    .into_iter()
                    .chain(images.note),
            ),
            without_rollback: images.without_rollback,
            hosts_lost: true,
            continued: true,
            has_target: repositories::destination(&state).is_some(),
            volumes: lost::volumes(&state, &lost::open_claims(&state), &newest, &here),
            obstacles,
            ..Restored::default()
        })
    }

    async fn restore_now(&self, mut request: Restore) -> Result<Restored, SwarmError> {
        let _turn = self.inner.changing.lock().await;
        self.must_be_outside()?;
        let archive = std::mem::take(&mut request.archive);
        let (mut saved, cluster) =
            isolation::plain::blocking::<_, SwarmError>(move || read(&archive)).await?;
        self.hold_allows(saved.format)?;
        let listener = manager::listen(&request.listen.to_string()).await;
        let listener = listener.map_err(SwarmError::refused)?;
        let listen = listener.local_addr().map_err(SwarmError::refused)?;
        let addr = with_port(request.advertise, listen).to_string();
        let founder = match request.clone {
            true => InitialCredentials::new(&cluster.spec, None)?,
            false => manager_of(&cluster, &NodeId::generate(&mut OsIds))?,
        };
        let raft_id = random::number();
        let mut state = State::new(listen.to_string(), addr.clone(), vec![addr.clone()]);
        state.data_path = request.data_path;
        state.raft = Some(RaftState::new(raft_id, true, &cluster.spec));
        if !request.clone {
            state.deposed = old_managers(&saved, &addr);
            none_runs(&state.deposed, listen, &founder.identity).await?;
        }
        let hosts_lost = request.hosts_lost.is_some();
        let relocated = repositories::relocate(&mut saved, request.found_at).await;
        let cluster = saved.cluster.clone().unwrap_or(cluster);
        let newest = repositories::newest(&saved, request.until, hosts_lost).await;
        let mut images = repositories::Images::default();
        if let Some(engine) = &request.hosts_lost {
            lost::claim_later_volumes(&mut saved, &newest, &mut OsIds);
            // Before the swarm exists, because a task without its image fails, and may not be restarted.
            images = repositories::load_images(&saved, engine, request.dry_run).await;
        }
        let saved_claims = saved.claims.clone();
        let manager = ManagerStatus {
            raft_id,
            addr: addr.clone(),
        };
        let new_swarm = NewSwarm {
            clone: request.clone,
            cluster: founder.identity.cluster().clone(),
            node: founder.node(request.availability, manager),
            key: founder.identity.key_digest(),
            ca: founder.ca,
            now: Timestamp(unix_nanos()),
            node_wait: request.node_wait,
            format: self.inner.config.hold.release().format(),
            hosts_lost,
        };
        let mut restored = Restored {
            advertise_addr: addr,
            hosts_lost,
            has_target: repositories::destination(&saved).is_some(),
            without_rollback: images.without_rollback,
            ..Restored::default()
        };
        if !(request.dry_run && request.clone) {
            restored.cluster_id = new_swarm.cluster.to_string();
        }
        let (me, here) = (
            new_swarm.node.id.clone(),
            (request.advertise.ip(), new_swarm.now),
        );
        let mut snapshot = rewrite::rewrite(saved, &cluster, new_swarm, &mut OsIds);
        if hosts_lost {
            snapshot = lost::end_tasks(snapshot, here.1).map_err(SwarmError::Refused)?;
        }
        let own_volumes = request.host.volumes.clone();
        let (snapshot, note) = own_host::add(snapshot, &me, request.host, here);
        restored.notes = rewrite::notes(&snapshot, &cluster, hosts_lost);
        let of_destination = repositories::note_of_destination(&snapshot);
        restored.notes.extend(
            [note, of_destination, relocated, images.note]
                .into_iter()
                .flatten(),
        );
        restored
            .notes
            .extend(lost::unclaimed(&saved_claims, &newest));
        let claims = match request.clone && !hosts_lost {
            true => saved_claims,
            false => lost::open_claims(&snapshot),
        };
        restored.volumes = lost::volumes(&snapshot, &claims, &newest, &own_volumes);
        if hosts_lost {
            restored.obstacles = images.obstacles;
            restored.obstacles.extend(lost::obstacles(&snapshot));
        }
        let recovery = snapshot.cluster.iter().flat_map(|it| &it.backups.recovery);
        restored.workers = (recovery.flat_map(|it| &it.awaited).map(ToString::to_string)).collect();
        if request.dry_run {
            return Ok(restored);
        }
        self.inner.phase.send_replace(Phase::Pending);
        match self
            .begin_with(snapshot, founder.identity, state, listener)
            .await
        {
            Ok(local_node) => {
                restored.node_id = local_node.node().to_string();
                self.enter(local_node);
                Ok(restored)
            }
            Err(error) => {
                if let Err(error) = state::wipe(&self.inner.config.paths()) {
                    tracing::warn!(%error, "cannot clean up after a failed swarm restore");
                }
                self.inner.phase.send_replace(Phase::Outside);
                Err(error)
            }
        }
    }

    async fn begin_with(
        &self,
        snapshot: Snapshot,
        identity: Identity,
        state: State,
        listener: TcpListener,
    ) -> Result<Arc<LocalNode>, SwarmError> {
        let config = &self.inner.config;
        let paths = config.paths();
        state::wipe(&paths).map_err(SwarmError::refused)?;
        let cluster = snapshot
            .cluster
            .as_ref()
            .expect("a restored state has a cluster");
        if let Some(key) = super::autolock::unlock_key(&cluster.spec)? {
            paths.set_lock(&key)?;
        }
        let stored = paths.store_identity(&identity);
        stored.map_err(SwarmError::refused)?;
        let raft = state.raft.as_ref().expect("a manager has a Raft state");
        let raft = raft_config(config, &identity, &state.advertise_addr, raft);
        isolation::plain::blocking::<_, SwarmError>(move || {
            let bytes = wire::log::encode_snapshot(&snapshot);
            consensus::seed_group(&raft, snapshot.index, &bytes).map_err(SwarmError::refused)
        })
        .await?;
        // Writing the state file commits the node to the swarm. No worker may connect before that.
        state.store(&paths).map_err(SwarmError::refused)?;
        let credentials = credentials(identity)?;
        let local_node = LocalNode::take(config, credentials, state, Some(listener)).await?;
        if let Err(error) = local_node.depose_others().await {
            local_node.stop().await;
            return Err(error);
        }
        Ok(local_node)
    }
}

/// A manager of `cluster`, which may be in the middle of a rotation of its CA.
fn manager_of(cluster: &Cluster, node: &NodeId) -> Result<InitialCredentials, SwarmError> {
    let signed =
        InitialCredentials::under(cluster.signer().clone(), &cluster.id, node, &cluster.spec)?;
    let own = &signed.identity;
    let (certificate, key) = (own.certificate_pem().into(), own.key_pem().into());
    let identity = Identity::new(cluster.roots(), certificate, key);
    Ok(InitialCredentials {
        ca: cluster.ca.clone(),
        identity: identity.map_err(SwarmError::refused)?,
    })
}

/// In a restored swarm, a connector with a certificate in the name of the former manager `node`, to tell that manager of
/// its removal. If it leads, it refuses the nodes that its state lacks, and so every present manager.
pub(super) fn connector_as(manager: &Manager, node: &NodeId) -> Option<Connector> {
    let cluster = manager.local(|view| view.recovery().and(view.cluster()).cloned())?;
    let issued = manager_of(&cluster, node).and_then(|it| credentials(it.identity));
    let failed = |error: &SwarmError| tracing::warn!(%node, %error, "a former manager may refuse its removal");
    issued.inspect_err(failed).ok().map(Connector::new)
}

fn read(archive: &[u8]) -> Result<(Snapshot, Arc<Cluster>), SwarmError> {
    let unusable = |why: String| SwarmError::Invalid(format!("cannot restore the backup: {why}"));
    let Archive { header, state } =
        Archive::decode(archive).map_err(|e| unusable(e.to_string()))?;
    if header.state_format > formats::NEWEST {
        return Err(unusable(format!(
            "starling {} made it, whose state this version cannot read: upgrade this host first",
            header.version
        )));
    }
    let snapshot = wire::log::decode_snapshot(state).map_err(|e| unusable(e.to_string()))?;
    let cluster = snapshot.cluster.clone();
    let cluster = cluster.ok_or_else(|| unusable("it has no swarm".into()))?;
    Ok((snapshot, cluster))
}

/// The backup's managers, except one whose address this host has taken.
fn old_managers(saved: &Snapshot, own_addr: &str) -> Vec<Deposed> {
    let managers = saved.nodes.iter().filter_map(|node| {
        let manager = node.manager.as_ref().filter(|it| it.addr != own_addr)?;
        Some(Deposed {
            raft_id: manager.raft_id,
            node: node.id.to_string(),
            addr: manager.addr.clone(),
        })
    });
    managers.collect()
}

/// Fails if one of the managers runs. It has a newer state than the backup, and a recovery would depose it.
///
/// A handshake is proof enough. It also succeeds after a rotation of the CA, when a call would be refused.
async fn none_runs(
    managers: &[Deposed],
    listen: SocketAddr,
    identity: &Identity,
) -> Result<(), SwarmError> {
    let runs = |addr| async move {
        let connected = timeout(LOOK_FOR_MANAGERS, TcpStream::connect(addr)).await;
        let peer = connected.ok()?.ok()?.peer_addr().ok()?;
        let is_bound_here = listen.ip().is_unspecified() || listen.ip() == peer.ip();
        if is_bound_here && listen.port() == peer.port() && manager::is_local(peer.ip()) {
            return None;
        }
        for _ in 0..LOOK_ATTEMPTS {
            if let Ok(answer) = timeout(LOOK_FOR_MANAGERS, ca_client::reach(identity, addr)).await {
                return answer.is_ok().then_some(addr);
            }
        }
        // A port that accepts and then stays silent may belong to an overloaded manager.
        Some(addr)
    };
    let asked: Vec<_> = managers.iter().map(|it| runs(it.addr.as_str())).collect();
    let answers = futures_util::future::join_all(asked).await;
    match answers.into_iter().flatten().next() {
        None => Ok(()),
        Some(addr) => Err(SwarmError::Refused(format!(
            "a manager of this swarm is running at {addr}: recover there with `starling swarm init --force-new-cluster`, \
             or stop it first. To make a separate swarm from the backup, use --clone"
        ))),
    }
}
