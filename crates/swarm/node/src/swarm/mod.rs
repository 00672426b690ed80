//! This node's swarm membership: creating a swarm, joining, leaving, and restoring it after a restart.

mod admission;
mod autolock;
pub(crate) mod backups;
mod ca_client;
mod change_address;
mod error;
mod force_new_cluster;
mod hold;
mod info;
mod init;
mod join;
mod key_source;
mod keys;
mod leave;
mod local_node;
mod locked;
mod metrics;
mod regroup;
mod renew;
mod repair;
mod requests;
mod restart;
mod restore;
mod role;
mod route;
mod stack_restores;
mod state;
mod transition;
mod user_port;

pub use backend::LocalState;
pub use ca_client::{enroll, until_outdated};
pub use error::SwarmError;
pub use force_new_cluster::{Addresses, Recover};
pub use hold::VersionHold;
pub use info::{Info, join_tokens, labelled_token};
pub use init::Init;
pub use join::Join;
pub use key_source::KeySource;
pub use locked::UnlockError;
pub use restore::{OwnHost, Restore};
pub use user_port::{UserPort, api_protocols, fingerprint};

use crate::announce::Hint;
use backoff::Backoff;
use futures_util::future::BoxFuture;
use isolation::Mutex;
use local_node::LocalNode;
use manager::Connector;
use manager::{End, Manager};
use model::doctor::Problem;
use model::{ClusterId, NodeId, Role};
use pki::Credentials;
use restart::{Found, MIN_STABLE_UPTIME};
use state::{Paths, State};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex as Lock};
use std::time::Duration;
use tokio::sync::watch;

/// The configuration of a swarm node.
#[derive(Clone, Debug)]
pub struct SwarmConfig {
    /// The directory for all swarm state: `data-root/swarm`.
    pub dir: PathBuf,
    /// The directory for a manager's standby identity, which a reboot must remove. Without it, a locked manager runs no
    /// tasks.
    pub standby_dir: Option<PathBuf>,
    /// Where a locked manager gets its unlock key by itself.
    pub unlock_key: Option<KeySource>,
    /// Decides the log format that it announces.
    pub hold: VersionHold,
    keys: keys::Keys,
    /// The Raft timeouts.
    pub raft: RaftTiming,
    /// The leader's limits.
    pub limits: leader::Limits,
    /// Where a manager may be found, besides the known addresses.
    pub hint: Hint,
    /// The address of the manager with which the agent has a session.
    leader: watch::Sender<Option<String>>,
}

/// The Raft timeouts, which must be the same on all managers.
#[derive(Clone, Copy, Debug)]
pub struct RaftTiming {
    /// Time between heartbeats of the leader.
    pub heartbeat: Duration,
    /// The minimum election timeout.
    pub election_min: Duration,
    /// The maximum election timeout.
    pub election_max: Duration,
}

impl Default for RaftTiming {
    fn default() -> RaftTiming {
        RaftTiming {
            heartbeat: consensus::HEARTBEAT,
            election_min: consensus::ELECTION_MIN,
            election_max: consensus::ELECTION_MAX,
        }
    }
}

impl SwarmConfig {
    /// The default configuration, with state stored in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> SwarmConfig {
        SwarmConfig {
            dir: dir.into(),
            standby_dir: None,
            unlock_key: None,
            hold: VersionHold::default(),
            keys: keys::Keys::default(),
            raft: RaftTiming::default(),
            limits: leader::Limits::default(),
            hint: Hint::default(),
            leader: watch::Sender::default(),
        }
    }

    fn paths(&self) -> Paths {
        Paths {
            dir: self.dir.clone(),
            standby: self.standby_dir.clone(),
            keys: self.keys.clone(),
        }
    }
}

/// The information that an agent needs about its node's swarm.
#[derive(Clone)]
pub struct Membership {
    /// The node's ID.
    pub node: NodeId,
    /// The node's role.
    pub role: Role,
    /// The cluster's ID.
    pub cluster: ClusterId,
    /// The highest epoch that the node has seen.
    pub epoch: u64,
    /// The initial managers, as `host:port`.
    pub managers: Vec<String>,
    /// The address that a manager advertises; `None` on a worker.
    pub advertised: Option<IpAddr>,
    /// Opens connections to managers.
    pub connector: Connector,
}

/// A handle to this node's swarm membership, whether or not it is in a swarm. Cheap to clone.
#[derive(Clone)]
pub struct Swarm {
    inner: Arc<Inner>,
}

struct Inner {
    config: SwarmConfig,
    /// Held while the membership changes, so that only one init, join or leave runs at a time.
    changing: Mutex<()>,
    phase: watch::Sender<Phase>,
    membership: watch::Sender<Option<Membership>>,
    /// The role that the leader assigned to this node.
    role: watch::Sender<Option<Role>>,
    /// The fingerprint of the unlock key that this node reports.
    fingerprint: watch::Sender<Option<String>>,
    /// Until when an unlock key that this node has made waits for a client to read it.
    key_unread: watch::Sender<Option<tokio::time::Instant>>,
    /// The reason the node has not yet taken its assigned role, if any.
    held_back: Lock<Option<String>>,
    /// The reason this manager cannot listen for users, if any.
    user_port_error: Lock<Option<String>>,
    /// The reason this node cannot listen for other nodes, if any.
    peer_port_problem: Lock<Option<Problem>>,
    /// The delay before the next attempt to start a node that failed to start or whose manager stopped.
    backoff: Lock<Backoff>,
}

#[derive(Clone, Default)]
enum Phase {
    #[default]
    Outside,
    /// Creating or joining a swarm.
    Pending,
    Inside(Arc<LocalNode>),
    /// A manager that waits for its unlock key.
    Locked {
        /// Why the key's file or command has not unlocked it.
        problem: Option<String>,
    },
    /// There is swarm state on disk, but the node cannot start from it or has lost its membership.
    Failed {
        error: String,
        /// The failed node, whose manager no longer runs.
        local_node: Option<Arc<LocalNode>>,
        /// Identifies the [`Swarm::start_later`] task that is retrying, if any.
        again: Option<u64>,
    },
}

impl Swarm {
    /// Makes a started node the active one.
    fn enter(&self, local_node: Arc<LocalNode>) {
        local_node.keep(self.inner.role.clone());
        let before = self
            .inner
            .phase
            .send_replace(Phase::Inside(Arc::clone(&local_node)));
        if let Phase::Failed {
            local_node: Some(old),
            ..
        } = before
        {
            old.retire();
        }
        let fingerprint = local_node.paths.fingerprint();
        self.inner.fingerprint.send_replace(fingerprint);
        let state = local_node.state().clone();
        self.publish(local_node.credentials(), &state);
        let swarm = self.clone();
        isolation::plain::spawn(async move {
            let mut phase = swarm.inner.phase.subscribe();
            let moved_on =
                |now: &Phase| !matches!(now, Phase::Inside(p) if Arc::ptr_eq(p, &local_node));
            tokio::select! {
                end = local_node.halted() => swarm.manager_ended(&local_node, end).await,
                () = swarm.follow_autolock(&local_node) => {}
                () = async { drop(phase.wait_for(moved_on).await) } => {}
            }
        });
    }

    /// Handles a stopped manager. A removed one loses its membership; one whose disk or state failed is restarted.
    async fn manager_ended(&self, local_node: &Arc<LocalNode>, end: End) {
        match end {
            End::Removed(reason) => self.follow_removal(local_node, reason).await,
            End::Failed(reason) => {
                let _turn = self.inner.changing.lock().await;
                if self.is_taken(local_node) {
                    tracing::error!(reason, "the manager of this node stopped; restarting it");
                    local_node.stop_manager().await;
                    if local_node.ran_for() > MIN_STABLE_UPTIME {
                        self.reset_pause();
                    }
                    self.try_later(
                        reason,
                        Some(Arc::clone(local_node)),
                        Some(Found::of(local_node)),
                    );
                }
            }
        }
    }

    fn is_taken(&self, local_node: &Arc<LocalNode>) -> bool {
        matches!(&*self.inner.phase.borrow(), Phase::Inside(p) if Arc::ptr_eq(p, local_node))
    }

    /// Publishes the membership to the agent.
    fn publish(&self, credentials: &Arc<Credentials>, state: &State) {
        let identity = &credentials.get().identity;
        if self.inner.membership.borrow().is_none() {
            // The agent of an earlier membership may have sent its role while it stopped.
            self.inner
                .role
                .send_if_modified(|role| role.take().is_some());
        }
        self.inner.membership.send_replace(Some(Membership {
            node: identity.node().clone(),
            role: identity.role(),
            cluster: identity.cluster().clone(),
            epoch: state.epoch,
            managers: state.managers.clone(),
            advertised: state.advertised().filter(|_| state.raft.is_some()),
            connector: state.connector(credentials),
        }));
    }

    /// Records a failure. The node stays in the swarm, and its agent connects to other managers.
    fn fail(&self, error: String, local_node: Option<Arc<LocalNode>>, again: Option<u64>) {
        self.inner.phase.send_replace(Phase::Failed {
            error,
            local_node,
            again,
        });
    }

    /// Runs `work` to completion even if the caller is canceled, so that a membership change is never left half done.
    async fn uninterrupted<T: Send + 'static>(
        work: impl Future<Output = Result<T, SwarmError>> + Send + 'static,
    ) -> Result<T, SwarmError> {
        let done = isolation::plain::spawn(work).await;
        done.unwrap_or_else(|error| Err(SwarmError::refused(error)))
    }

    /// The address for overlay traffic, if it differs from the address at which managers reach this host.
    pub fn data_path(&self) -> Option<IpAddr> {
        let state = State::load(&self.inner.config.paths());
        let state = state.ok().flatten()?;
        // A sole manager whose advertised address is gone continues with any address.
        let is_alone = state.managers == [state.advertise_addr.as_str()];
        let is_gone =
            |own: &IpAddr| is_alone && state.advertised() == Some(*own) && !manager::is_local(*own);
        state.data_path.filter(|own| !is_gone(own))
    }

    fn local_node(&self) -> Option<Arc<LocalNode>> {
        match &*self.inner.phase.borrow() {
            Phase::Inside(local_node) => Some(Arc::clone(local_node)),
            _ => None,
        }
    }

    /// Watches the membership, which is `None` outside a swarm. It changes when the node joins, leaves or is removed,
    /// but not at [`Swarm::shutdown`]. It may be sent again for the same node once its manager has started.
    pub fn membership(&self) -> watch::Receiver<Option<Membership>> {
        self.inner.membership.subscribe()
    }

    /// Makes the agent open a new session to send a changed node description. Tasks keep running.
    pub fn introduce_again(&self) {
        let membership = &self.inner.membership;
        membership.send_if_modified(|membership| membership.is_some());
    }

    /// Records why this node cannot listen for other nodes, or that nothing prevents it.
    pub(crate) fn note_peer_port(&self, problem: Option<Problem>) {
        *isolation::lock(&self.inner.peer_port_problem) = problem;
    }

    pub(crate) fn peer_port_problem(&self) -> Option<Problem> {
        isolation::lock(&self.inner.peer_port_problem).clone()
    }

    pub(crate) fn hint(&self) -> Hint {
        self.inner.config.hint.clone()
    }

    /// The manager that runs on this node, if it is one.
    pub fn manager(&self) -> Option<Manager> {
        self.local_node()?.manager.clone()
    }

    /// Stores the agent's list of managers for the next start. On workers it is the most recent one.
    pub fn note_managers(&self, addrs: Vec<String>) {
        if addrs.is_empty() {
            return;
        }
        match self.local_node() {
            Some(local_node) => local_node.update(|state| state.managers = addrs),
            None => self.note_while_locked(|known| known.managers = addrs),
        }
    }

    /// Records the agent's session. A manager that was cut off from its group knows no other way to the leader.
    pub fn note_leader(&self, addr: Option<String>) {
        let leader = &self.inner.config.leader;
        leader.send_if_modified(|known| std::mem::replace(known, addr.clone()) != addr);
    }

    /// Stores the agent's epoch for the next start.
    pub fn note_epoch(&self, epoch: u64) {
        if let Some(local_node) = self.local_node() {
            local_node.update(|state| state.epoch = state.epoch.max(epoch));
        }
        self.note_while_locked(|known| known.epoch = known.epoch.max(epoch));
        // An agent that is started again takes its epoch from here. This is not a reason to start it again.
        self.inner.membership.send_if_modified(|membership| {
            if let Some(membership) = membership {
                membership.epoch = membership.epoch.max(epoch);
            }
            false
        });
    }

    /// Records that the managers have permanently refused this node because it was removed from the swarm.
    pub fn note_removed(&self, reason: &str) {
        if let Some(local_node) = self.local_node() {
            self.fail(reason.into(), Some(Arc::clone(&local_node)), None);
            self.inner.membership.send_replace(None);
            isolation::plain::spawn(async move { local_node.stop().await });
        } else if self.is_locked() {
            self.fail(reason.into(), None, None);
            self.inner.membership.send_replace(None);
        }
    }

    /// Stops the node; call this after the agent has stopped. A leader steps down, and the Raft log is closed.
    /// [`Swarm::open`] restores the node.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _turn = self.inner.changing.lock().await;
            let local_node = self.inner.phase.borrow().local_node();
            if let Some(local_node) = local_node {
                if let Some(manager) = &local_node.manager {
                    manager.raft().step_down().await;
                }
                local_node.stop().await;
            }
            self.inner.phase.send_replace(Phase::Outside);
        })
    }
}

#[cfg(test)]
impl Swarm {
    /// Renews the certificate as if renewal were due.
    pub(crate) async fn renew_now(&self) -> Result<(), SwarmError> {
        let local_node = self.inner.phase.borrow().local_node();
        local_node.expect("in a swarm").renew(None).await
    }

    /// Stops the node as a failed repair does, but starts no task that retries.
    pub(crate) async fn stop_as_failed(&self) {
        let local_node = self.local_node().expect("in a swarm");
        self.fail("stopped".into(), Some(Arc::clone(&local_node)), Some(0));
        local_node.stop().await;
    }

    /// Replaces the node's key.
    pub(crate) async fn renew_key_now(&self) -> Result<(), SwarmError> {
        self.local_node().expect("in a swarm").renew_key().await
    }
}
