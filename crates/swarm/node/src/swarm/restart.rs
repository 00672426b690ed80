//! Starts the swarm node from saved state: after a daemon restart, or after it failed to start during a role change.

use super::local_node::{self, LocalNode};
use super::state::{self, State};
use super::transition::Transition;
use super::{Inner, Phase, Swarm, SwarmConfig, SwarmError, ca_client};
use backoff::Backoff;
use futures_util::future::BoxFuture;
use isolation::Mutex;
use lifecycle::Cause;
use model::Role;
use pki::Credentials;
use pki::Identity;
use pki::random;
use std::sync::{Arc, Mutex as Lock};
use std::time::{Duration, SystemTime};
use tokio::sync::watch;

/// The initial delay before retrying a node that failed to start (its port is in use, its address does not exist yet,
/// or the disk is full). It doubles with each attempt.
pub(super) const RETRY: Duration = Duration::from_secs(2);
/// The maximum delay, which bounds how long an operator waits after fixing the cause.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// A manager that ran for longer than this before it stopped is restarted after the initial delay.
pub(super) const MIN_STABLE_UPTIME: Duration = Duration::from_secs(60);

/// The saved state from which a node can be started.
pub(super) struct Found {
    pub(super) credentials: Arc<Credentials>,
    pub(super) state: State,
    /// An identity that is not on disk yet. The state must be written along with it.
    pub(super) unwritten: Option<Identity>,
}

impl Found {
    /// The state of a node whose manager stopped.
    pub(super) fn of(local_node: &LocalNode) -> Found {
        Found {
            credentials: Arc::clone(local_node.credentials()),
            state: local_node.state().clone(),
            unwritten: None,
        }
    }

    /// Like [`Found::of`], but with the Raft ID of the state file: a repair that failed may have given up the node's.
    pub(super) fn current(local_node: &LocalNode) -> Result<Found, SwarmError> {
        let mut found = Found::of(local_node);
        if found.role() == Role::Manager
            && let Some(stored) = State::load(&local_node.paths).map_err(SwarmError::refused)?
        {
            found.state.follow_raft_id(stored);
        }
        Ok(found)
    }

    /// The role in which the node starts.
    fn role(&self) -> Role {
        let used = || self.credentials.get().identity.role();
        self.unwritten.as_ref().map_or_else(used, Identity::role)
    }

    /// Renews the certificate if due, since no background task does so while the node is not running.
    async fn renew(&mut self) {
        let identity = self.credentials.get().identity.clone();
        if !identity.renew_in(SystemTime::now(), 0.0).is_zero() {
            return;
        }
        let renewed = ca_client::renew(&identity, &self.state.managers).await;
        let renewed = renewed.and_then(|renewed| {
            // A role change gets its own certificate once the node is running.
            if renewed.role() == identity.role() {
                let replaced = self.credentials.replace(renewed.clone());
                replaced.map_err(SwarmError::refused)?;
                self.unwritten = Some(renewed);
            }
            Ok(())
        });
        if let Err(error) = renewed {
            tracing::warn!(%error, "the certificate of this node was not renewed; trying again");
        }
    }

    /// Adds the stored identity to the stored state.
    pub(super) fn read(paths: &state::Paths, state: State) -> Result<Found, SwarmError> {
        let identity = paths.load_identity().map_err(SwarmError::refused)?;
        let missing = || SwarmError::Refused("the certificate of this node is missing".into());
        Ok(Found {
            credentials: local_node::credentials(identity.ok_or_else(missing)?)?,
            state,
            unwritten: None,
        })
    }
}

impl Swarm {
    /// Restores this node's previous swarm membership, if any. If that fails (for example, a manager's port is in use),
    /// the node is in [`LocalState::Error`] and retries; its agent can work meanwhile.
    pub fn open(config: SwarmConfig) -> BoxFuture<'static, Swarm> {
        Box::pin(async move {
            let swarm = Swarm {
                inner: Arc::new(Inner {
                    config,
                    changing: Mutex::new(()),
                    phase: watch::Sender::default(),
                    membership: watch::Sender::default(),
                    role: watch::Sender::default(),
                    fingerprint: watch::Sender::default(),
                    key_unread: watch::Sender::default(),
                    held_back: Lock::default(),
                    user_port_error: Lock::default(),
                    peer_port_problem: Lock::default(),
                    backoff: Lock::new(Backoff::new(RETRY, RETRY_MAX)),
                }),
            };
            isolation::plain::spawn(swarm.clone().follow_role());
            {
                let _turn = swarm.inner.changing.lock().await;
                let mut found = None;
                if let Err(error) = swarm.start(&mut found).await {
                    tracing::error!(%error, "cannot restore the swarm membership");
                    swarm.try_later(error.to_string(), None, found);
                }
            }
            swarm.await_first_attempt().await;
            swarm
        })
    }

    /// Reports an error for a node that cannot start now, and retries in the background. `left` is the previous
    /// instance, which keeps renewing the certificate meanwhile.
    pub(super) fn try_later(
        &self,
        error: String,
        left: Option<Arc<LocalNode>>,
        found: Option<Found>,
    ) {
        let attempt = random::number();
        self.fail(error, left.clone(), Some(attempt));
        isolation::plain::spawn(self.clone().start_later(attempt, left, found));
    }

    /// Resets the retry delay to its initial value.
    pub(super) fn reset_pause(&self) {
        *isolation::lock(&self.inner.backoff) = Backoff::new(RETRY, RETRY_MAX);
    }

    fn next_pause(&self) -> Duration {
        isolation::lock(&self.inner.backoff).next_pause()
    }

    /// Starts the node from the state on disk, which is cached in `found`.
    pub(super) async fn start(&self, found: &mut Option<Found>) -> Result<(), SwarmError> {
        let cause = found.as_ref().map_or(Cause::Open, |found| Cause::Start {
            is_unstored: found.unwritten.is_some(),
            role: found.role(),
        });
        let mut transition = Transition::new(self, cause);
        transition.identity = found.as_ref().and_then(|it| it.unwritten.clone());
        transition.found = found.take();
        let started = transition.finish().await;
        *found = transition.found;
        started
    }

    pub(super) fn find(&self) -> Result<Option<Found>, SwarmError> {
        let paths = self.inner.config.paths();
        let Some(state) = State::load(&paths).map_err(SwarmError::refused)? else {
            // Remove the leftovers of an unfinished init or join.
            state::wipe(&paths).map_err(SwarmError::refused)?;
            return Ok(None);
        };
        Found::read(&paths, state).map(Some)
    }

    async fn start_later(
        self,
        attempt: u64,
        left: Option<Arc<LocalNode>>,
        mut found: Option<Found>,
    ) {
        let mut assigned = self.inner.role.subscribe();
        let is_over = || {
            let phase = self.inner.phase.borrow();
            !matches!(&*phase, Phase::Failed { again, .. } if *again == Some(attempt))
        };
        loop {
            tokio::select! {
                () = tokio::time::sleep(self.next_pause()) => {}
                // Retry immediately when the leader sends the role again.
                _ = assigned.changed() => {}
            }
            if is_over() {
                return;
            }
            if let (None, Some(found)) = (&left, &mut found) {
                found.renew().await;
            }
            let _turn = self.inner.changing.lock().await;
            if is_over() {
                return;
            }
            match self.start(&mut found).await {
                Ok(()) if found.is_some() || self.is_locked() => return,
                Ok(()) => {
                    self.inner.phase.send_replace(Phase::Outside);
                    return;
                }
                Err(error) => self.fail(error.to_string(), left.clone(), Some(attempt)),
            }
        }
    }
}
