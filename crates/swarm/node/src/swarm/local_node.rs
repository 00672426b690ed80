//! The running swarm node: its credentials, its manager if it has one, and the background tasks that maintain both.

use super::renew::Renewals;
use super::state::{Paths, RaftState, State};
use super::{SwarmConfig, SwarmError};
use consensus::Member;
use manager::Connector;
use manager::{End, Manager, ManagerConfig};
use model::{NodeId, Role};
use pki::Credentials;
use pki::Identity;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use store::Event;
use tokio::net::TcpListener;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use wire::pb::membership::{JoinRequest, LeaveRequest};

/// The delay before a failed renewal or join is retried.
pub(super) const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The timeout for joining the Raft group, which waits for other membership changes and transfers the full state.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for leaving the Raft group.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(25);

/// Credentials of this identity.
pub(super) fn credentials(identity: Identity) -> Result<Arc<Credentials>, SwarmError> {
    let credentials = Credentials::new(identity).map_err(SwarmError::refused)?;
    Ok(Arc::new(credentials))
}

/// This node, running as a member of a swarm.
pub(super) struct LocalNode {
    pub(super) paths: Paths,
    pub(super) hint: crate::announce::Hint,
    leader: watch::Receiver<Option<String>>,
    credentials: Arc<Credentials>,
    pub(super) renewals: isolation::Mutex<Renewals>,
    /// Why the CA refuses this node, or an empty string.
    pub(super) refusal: watch::Sender<String>,
    pub(super) connector: Connector,
    pub(super) manager: Option<Manager>,
    hold: super::VersionHold,
    state: Mutex<State>,
    taken: Instant,
    stop: CancellationToken,
}

impl LocalNode {
    /// Starts the node. A manager recovers its state and starts serving. Binds a listener unless one is given.
    pub(super) async fn take(
        config: &SwarmConfig,
        credentials: Arc<Credentials>,
        state: State,
        listener: Option<TcpListener>,
    ) -> Result<Arc<LocalNode>, SwarmError> {
        let identity = credentials.get().identity.clone();
        let manager = match (identity.role(), &state.raft) {
            (Role::Worker, _) => None,
            (Role::Manager, None) => {
                let repair = consensus::REPAIR;
                let text = format!("the state of this manager is incomplete: {repair}");
                return Err(SwarmError::Refused(text));
            }
            (Role::Manager, Some(raft)) => {
                let mut raft_config = raft_config(config, &identity, &state.advertise_addr, raft);
                // Whoever creates or enters a group has bound the listener first.
                raft_config.has_joined = raft.joined && listener.is_none();
                let listener = match listener {
                    Some(listener) => listener,
                    None => manager::listen(&state.listen_addr)
                        .await
                        .map_err(SwarmError::refused)?,
                };
                let config = ManagerConfig {
                    raft: raft_config,
                    listener,
                    credentials: Arc::clone(&credentials),
                    limits: config.limits,
                };
                Some(Manager::start(config).await.map_err(SwarmError::refused)?)
            }
        };
        let local_node = Arc::new(LocalNode {
            paths: config.paths(),
            hint: config.hint.clone(),
            leader: config.leader.subscribe(),
            connector: state.connector(&credentials),
            renewals: Default::default(),
            refusal: watch::Sender::default(),
            credentials,
            manager,
            hold: config.hold.clone(),
            state: Mutex::new(state),
            taken: Instant::now(),
            stop: CancellationToken::new(),
        });
        Ok(local_node)
    }

    /// Spawns the tasks that keep the certificate and the state file up to date.
    pub(super) fn keep(self: &Arc<Self>, role: watch::Sender<Option<Role>>) {
        self.spawn(Arc::clone(self).keep_renewing(role));
        if let Some(manager) = &self.manager {
            self.spawn(Arc::clone(self).remember(manager.clone()));
            self.spawn(Arc::clone(self).join_until_joined());
            self.spawn(Arc::clone(self).settle_alone());
            self.spawn(super::backups::keep_schedule(manager.clone()));
            for deposed in self.state().deposed.clone() {
                self.spawn(Arc::clone(self).dismiss(manager.clone(), deposed));
            }
        }
    }

    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        isolation::plain::spawn(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                () = work => {}
            }
        });
    }

    /// Completes with the reason when the manager stops participating. Never completes on a worker.
    pub(super) async fn halted(&self) -> End {
        match &self.manager {
            Some(manager) => manager.halted().await,
            None => std::future::pending().await,
        }
    }

    /// Stops everything. The node can be started again from its state.
    pub(super) async fn stop(&self) {
        self.retire();
        self.stop_manager().await;
    }

    /// Stops the manager only: the certificate is still renewed.
    pub(super) async fn stop_manager(&self) {
        if let Some(manager) = &self.manager {
            manager.shutdown().await;
        }
    }

    /// Stops the background tasks. Another instance maintains the certificate and the state file from now on.
    pub(super) fn retire(&self) {
        self.stop.cancel();
    }

    /// The time since the node was started.
    pub(super) fn ran_for(&self) -> Duration {
        self.taken.elapsed()
    }

    pub(super) fn credentials(&self) -> &Arc<Credentials> {
        &self.credentials
    }
    pub(super) fn identity(&self) -> Identity {
        self.credentials.get().identity.clone()
    }
    pub(super) fn node(&self) -> NodeId {
        self.identity().node().clone()
    }
    pub(super) fn role(&self) -> Role {
        self.identity().role()
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        isolation::lock(&self.state)
    }

    /// The known managers other than this one. The leader comes first, because one that was demoted as well takes
    /// seconds to find that it has no leader.
    pub(super) fn other_managers(&self) -> Vec<String> {
        let (state, leader) = (self.state(), self.leader.borrow().clone());
        let rest = state.managers.iter();
        let rest = rest.filter(|addr| Some(*addr) != leader.as_ref());
        let others = leader.iter().chain(rest);
        others
            .filter(|addr| **addr != state.advertise_addr)
            .cloned()
            .collect()
    }

    /// Modifies the state, and writes the state file if anything changed.
    pub(super) fn update(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state();
        let before = state.clone();
        change(&mut state);
        if *state != before
            && !self.stop.is_cancelled()
            && let Err(error) = state.store(&self.paths)
        {
            tracing::error!(%error, "cannot write the state of the swarm");
        }
    }

    /// Tracks the list of managers and the cluster's log compaction settings, and stores them for the next start.
    async fn remember(self: Arc<Self>, manager: Manager) {
        let (mut members, mut events) = (manager.watch_members(), manager.all_events());
        loop {
            let addrs: Vec<_> = manager.members().into_iter().map(|m| m.addr).collect();
            let spec = manager.local(|view| view.cluster().map(|c| c.spec.clone()));
            self.update(|state| {
                if !addrs.is_empty() {
                    state.managers = addrs;
                }
                if let (Some(raft), Some(spec)) = (&mut state.raft, &spec) {
                    *raft = RaftState::new(raft.id, raft.joined, spec);
                    manager.raft().set_compaction(raft.compaction());
                }
            });
            loop {
                tokio::select! {
                    changed = members.changed() => match changed {
                        Ok(()) => break,
                        Err(_) => return,
                    },
                    batch = events.recv() => match batch {
                        Ok(batch) if batch.events.iter().any(|e| matches!(e, Event::Cluster(_))) => break,
                        Ok(_) => {}
                        Err(RecvError::Lagged(_)) => break,
                        Err(RecvError::Closed) => return,
                    },
                }
            }
        }
    }

    /// Asks the known managers to add this one to the Raft group.
    pub(super) async fn join_group(&self) -> Result<(), SwarmError> {
        let (request, managers) = {
            let state = self.state();
            let Some(raft) = state.raft.as_ref().filter(|raft| !raft.joined) else {
                return Ok(());
            };
            let request = JoinRequest {
                node: self.node().to_string(),
                raft_id: raft.id,
                addr: state.advertise_addr.clone(),
                forwarded: false,
                reads: self.hold.release().format(),
            };
            (request, state.managers.clone())
        };
        let mut failure = SwarmError::Refused("no manager is known".into());
        for manager in managers.iter().filter(|addr| **addr != request.addr) {
            let joined = async {
                let channel = self.connector.join_channel(manager).await;
                let channel = channel.map_err(SwarmError::refused)?;
                if manager::is_below_floor(channel.clone()).await? {
                    let why = model::feature::refusal_below_floor(manager, "");
                    return Err(SwarmError::Refused(why));
                }
                let mut request = tonic::Request::new(request.clone());
                request.set_timeout(JOIN_TIMEOUT);
                manager::membership_client(channel).join(request).await?;
                Ok::<_, SwarmError>(())
            };
            match joined.await {
                Ok(()) => {
                    self.update(|state| {
                        if let Some(raft) = &mut state.raft {
                            raft.joined = true;
                        }
                    });
                    return Ok(());
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    /// Retries until a manager whose join was interrupted is in the group.
    async fn join_until_joined(self: Arc<Self>) {
        while let Err(error) = self.join_group().await {
            tracing::warn!(%error, "the managers have not added this one to the Raft group yet");
            sleep(RETRY_DELAY).await;
        }
    }

    /// Leaves the Raft group, so that this manager no longer counts towards the quorum. The managers are tried in turn,
    /// since this one may already have lost contact with them.
    pub(super) async fn leave_group(&self) -> Result<(), SwarmError> {
        let Some(manager) = &self.manager else {
            return Ok(());
        };
        let me = manager.raft_id();
        if manager.members().iter().all(|member| member.raft_id == me) {
            return Ok(());
        }
        let request = LeaveRequest {
            node: self.node().to_string(),
            raft_id: me,
            forwarded: false,
        };
        let leaving = manager.remove_member(&request);
        match tokio::time::timeout(LEAVE_TIMEOUT, leaving).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(SwarmError::refused(error)),
            Err(_) => Err(SwarmError::Refused("no leader answers".into())),
        }
    }
}

pub(super) fn raft_config(
    config: &SwarmConfig,
    identity: &Identity,
    addr: &str,
    raft: &RaftState,
) -> consensus::Config {
    let me = Member {
        raft_id: raft.id,
        node_id: identity.node().to_string(),
        addr: addr.into(),
        voter: true,
    };
    let defaults = consensus::Config::new(config.paths().raft(), me);
    consensus::Config {
        wrapping: config.paths().raft_wrapping(),
        heartbeat: config.raft.heartbeat,
        election_min: config.raft.election_min,
        election_max: config.raft.election_max,
        compaction: raft.compaction(),
        reads: Arc::clone(&config.hold.reads),
        ..defaults
    }
}
