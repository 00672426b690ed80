//! This node's place in a swarm: making one, joining, leaving, and finding it again after a restart.

pub(crate) mod addr;
mod enter;
mod error;
mod info;
mod init;
mod join;
mod leave;
mod place;
mod recover;
mod regroup;
mod renew;
mod requests;
mod restore;
mod role;
mod state;

pub use error::SwarmError;
pub use info::{Info, LocalState, join_tokens, labelled_token};
pub use init::Init;
pub use join::Join;
pub use recover::{Addresses, Recover};

use crate::connector::Connector;
use crate::credentials::Credentials;
use crate::leader;
use crate::manager::{End, Manager};
use model::{ClusterId, NodeId, Role};
use place::Place;
use restore::{Found, RAN_WELL};
use state::{Paths, State};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex as Lock, PoisonError};
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// What a node needs to be in a swarm.
#[derive(Clone, Debug)]
pub struct SwarmConfig {
    /// Where everything of the swarm lies: `data-root/swarm`.
    pub dir: PathBuf,
    /// Times of the Raft group.
    pub raft: RaftTiming,
    /// Bounds of the leader.
    pub limits: leader::Limits,
}

/// Times of the Raft group; the same on all managers.
#[derive(Clone, Copy, Debug)]
pub struct RaftTiming {
    /// Time between heartbeats of the leader.
    pub heartbeat: Duration,
    /// Least election time-out.
    pub election_min: Duration,
    /// Longest election time-out.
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
    /// The defaults, for a swarm that lies in `dir`.
    pub fn new(dir: impl Into<PathBuf>) -> SwarmConfig {
        SwarmConfig {
            dir: dir.into(),
            raft: RaftTiming::default(),
            limits: leader::Limits::default(),
        }
    }

    fn paths(&self) -> Paths {
        Paths {
            dir: self.dir.clone(),
        }
    }
}

/// What an agent needs of the swarm that its node is in.
#[derive(Clone)]
pub struct Membership {
    /// This node.
    pub node: NodeId,
    /// Its role.
    pub role: Role,
    /// The cluster.
    pub cluster: ClusterId,
    /// Managers to begin with, `host:port`.
    pub managers: Vec<String>,
    /// The way to managers.
    pub connector: Connector,
}

/// This node's place in a swarm, or outside. Cheap to clone.
#[derive(Clone)]
pub struct Swarm {
    inner: Arc<Inner>,
}

struct Inner {
    config: SwarmConfig,
    /// Held while the place changes: one init, join or leave at a time.
    changing: Mutex<()>,
    phase: watch::Sender<Phase>,
    membership: watch::Sender<Option<Membership>>,
    /// What the leader says that this node is.
    role: watch::Sender<Option<Role>>,
    /// Why the node has not taken the role that the leader says, while that is so.
    held_back: Lock<Option<String>>,
    /// Pause before a place that could not be taken up, or whose manager stopped, is tried next.
    pause: Lock<Duration>,
}

#[derive(Clone, Default)]
enum Phase {
    #[default]
    Outside,
    /// On the way in.
    Pending,
    Inside(Arc<Place>),
    /// There is a place on disk, but it cannot be taken up, or was lost.
    Failed {
        error: String,
        /// What is left of it: its manager does not run any more.
        place: Option<Arc<Place>>,
        /// It is tried again, by the [`Swarm::restore_later`] of this number.
        again: Option<u64>,
    },
}

impl Swarm {
    /// The place is taken.
    fn enter(&self, place: Arc<Place>) {
        place.keep();
        let before = self
            .inner
            .phase
            .send_replace(Phase::Inside(Arc::clone(&place)));
        if let Phase::Failed {
            place: Some(old), ..
        } = before
        {
            old.retire();
        }
        let state = place.state().clone();
        self.publish(place.credentials(), &state);
        let swarm = self.clone();
        tokio::spawn(async move {
            let mut phase = swarm.inner.phase.subscribe();
            let moved_on = |now: &Phase| !matches!(now, Phase::Inside(p) if Arc::ptr_eq(p, &place));
            tokio::select! {
                end = place.halted() => swarm.manager_ended(&place, end).await,
                () = async { drop(phase.wait_for(moved_on).await) } => {}
            }
        });
    }

    /// A manager that was removed has its place no more; one whose disk or state failed is started again.
    async fn manager_ended(&self, place: &Arc<Place>, end: End) {
        match end {
            End::Removed(reason) => {
                if !self.was_demoted(place).await {
                    self.fail(reason, Some(Arc::clone(place)), None);
                    place.stop().await;
                }
            }
            End::Failed(reason) => {
                let _turn = self.inner.changing.lock().await;
                if self.is_taken(place) {
                    tracing::error!(
                        reason,
                        "the manager of this node stopped; it is started again"
                    );
                    place.stop_manager().await;
                    if place.ran_for() > RAN_WELL {
                        self.reset_pause();
                    }
                    self.try_later(reason, Some(Arc::clone(place)), Some(Found::of(place)));
                }
            }
        }
    }

    fn is_taken(&self, place: &Arc<Place>) -> bool {
        matches!(&*self.inner.phase.borrow(), Phase::Inside(p) if Arc::ptr_eq(p, place))
    }

    /// Tells the agent.
    fn publish(&self, credentials: &Arc<Credentials>, state: &State) {
        let identity = &credentials.get().identity;
        self.inner.membership.send_replace(Some(Membership {
            node: identity.node().clone(),
            role: identity.role(),
            cluster: identity.cluster().clone(),
            managers: state.managers.clone(),
            connector: state.connector(credentials),
        }));
    }

    /// Something is wrong. The node is in the swarm nevertheless, and its agent finds other managers.
    fn fail(&self, error: String, place: Option<Arc<Place>>, again: Option<u64>) {
        self.inner.phase.send_replace(Phase::Failed {
            error,
            place,
            again,
        });
    }

    /// Does `work` to its end, also when whoever asked for it goes away meanwhile: a place is not taken by halves.
    async fn uninterrupted<T: Send + 'static>(
        work: impl Future<Output = Result<T, SwarmError>> + Send + 'static,
    ) -> Result<T, SwarmError> {
        let done = tokio::spawn(work).await;
        done.unwrap_or_else(|error| Err(SwarmError::refused(error)))
    }

    /// Where packets of networks come to this host, when that is not where managers reach it.
    pub fn data_path(&self) -> Option<IpAddr> {
        let state = State::load(&self.inner.config.paths());
        let state = state.ok().flatten()?;
        // The only manager goes on with any address when its advertised one is gone.
        let is_alone = state.managers == [state.advertise_addr.as_str()];
        let is_gone =
            |own: &IpAddr| is_alone && state.advertised() == Some(*own) && !addr::is_local(*own);
        state.data_path.filter(|own| !is_gone(own))
    }

    fn place(&self) -> Option<Arc<Place>> {
        match &*self.inner.phase.borrow() {
            Phase::Inside(place) => Some(Arc::clone(place)),
            _ => None,
        }
    }

    /// What an agent needs; none outside of a swarm. Changes when the node enters one, leaves it or was removed, not
    /// at [`Swarm::shutdown`]. It may be sent again for the same node, when its manager has started.
    pub fn membership(&self) -> watch::Receiver<Option<Membership>> {
        self.inner.membership.subscribe()
    }

    /// The node says something else of itself than before: its agent begins a new session, while its tasks run on.
    pub fn introduce_again(&self) {
        let membership = &self.inner.membership;
        membership.send_if_modified(|membership| membership.is_some());
    }

    /// The manager that runs on this node, if it is one.
    pub fn manager(&self) -> Option<Manager> {
        self.place()?.manager.clone()
    }

    /// The agent knows better which managers there are (on workers): kept for the next start.
    pub fn note_managers(&self, addrs: Vec<String>) {
        if let Some(place) = self.place()
            && !addrs.is_empty()
        {
            place.update(|state| state.managers = addrs);
        }
    }

    /// The managers have refused this node for good: it was removed from the swarm.
    pub fn note_removed(&self, reason: &str) {
        if let Some(place) = self.place() {
            self.fail(reason.into(), Some(Arc::clone(&place)), None);
            self.inner.membership.send_replace(None);
            tokio::spawn(async move { place.stop().await });
        }
    }

    /// Stops, after the agent: a leader hands over, the Raft log is closed. The place is taken up again by [`Swarm::open`].
    pub async fn shutdown(&self) {
        let _turn = self.inner.changing.lock().await;
        let place = match &*self.inner.phase.borrow() {
            Phase::Inside(place) => Some(Arc::clone(place)),
            Phase::Failed { place, .. } => place.clone(),
            Phase::Outside | Phase::Pending => None,
        };
        if let Some(place) = place {
            if let Some(manager) = &place.manager {
                manager.raft().step_down().await;
            }
            place.stop().await;
        }
        self.inner.phase.send_replace(Phase::Outside);
    }
}

#[cfg(test)]
impl Swarm {
    /// Renews the certificate as if it were time.
    pub(crate) async fn renew_now(&self) -> Result<(), SwarmError> {
        let place = match &*self.inner.phase.borrow() {
            Phase::Inside(place)
            | Phase::Failed {
                place: Some(place), ..
            } => Arc::clone(place),
            Phase::Outside | Phase::Pending | Phase::Failed { .. } => panic!("in no swarm"),
        };
        place.renew().await
    }
}
