//! A manager that has started without its unlock key.
//!
//! It is not in the Raft group and answers no request about the cluster. Its agent runs with the standby identity, which
//! has a worker's rights, so its tasks and networks are maintained like those of any other node.

use super::key_source::KeySource;
use super::keys::LockFile;
use super::local_node::{self, RETRY_DELAY};
use super::restart::Found;
use super::state::State;
use super::{Membership, Phase, Swarm, SwarmError, ca_client};
use backoff::Backoff;
use model::Role;
use pki::{Credentials, WrappingKey};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::{sleep, timeout};

/// The delay before the key's file or command is tried again. It doubles with each attempt.
const RETRY: Duration = Duration::from_secs(1);
/// The maximum delay, which bounds how long an operator waits after fixing the cause.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// How long the daemon's start waits for the first attempt, so that clients do not see a lock that is about to open.
const FIRST_ATTEMPT_WAIT: Duration = Duration::from_secs(1);
/// The maximum interval between checks of the standby certificate's expiry, in case the clock was changed.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// Why a manager was not unlocked. The texts start with Docker's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnlockError {
    /// The node needs no key.
    #[error("swarm is not locked")]
    NotLocked,
    /// The text is not an unlock key.
    #[error("invalid key string: an unlock key is SWMKEY-1- and 43 more characters")]
    Malformed,
    /// The key is not the one that this manager was locked with.
    #[error(
        "swarm could not be unlocked: invalid key provided: its fingerprint is {given}, not {needed}. If the key was \
         rotated while this manager was down or locked, this manager needs the previous key"
    )]
    WrongKey {
        /// The fingerprint of the key that was tried.
        given: String,
        /// The fingerprint of the right key.
        needed: String,
    },
    /// The key may be right, but the manager did not start.
    #[error(transparent)]
    Failed(#[from] SwarmError),
}

impl Swarm {
    /// Whether this node is a manager that waits for its unlock key.
    pub fn is_locked(&self) -> bool {
        matches!(&*self.inner.phase.borrow(), Phase::Locked { .. })
    }

    /// Starts a locked manager.
    ///
    /// # Errors
    /// Fails if the node is not locked or the key is wrong. A manager that cannot start with the right key retries.
    pub async fn unlock(&self, key: &str) -> Result<(), UnlockError> {
        let key = WrappingKey::parse(key).ok_or(UnlockError::Malformed)?;
        let swarm = self.clone();
        Self::uninterrupted(async move { Ok(swarm.unlock_now(&key).await) }).await?
    }

    async fn unlock_now(&self, key: &WrappingKey) -> Result<(), UnlockError> {
        let _turn = self.inner.changing.lock().await;
        let paths = self.inner.config.paths();
        let file = self.is_locked().then(|| paths.closed_lock()).transpose()?;
        let file = file.flatten().ok_or(UnlockError::NotLocked)?;
        if !paths.open_lock(&file, key) {
            let (given, needed) = (key.fingerprint(), file.fingerprint);
            return Err(match given == needed {
                true => SwarmError::Refused(SwarmError::LOCK_DAMAGED.into()).into(),
                false => UnlockError::WrongKey { given, needed },
            });
        }
        tracing::info!("this manager was unlocked");
        Ok(self.start_from(None).await?)
    }

    async fn start_from(&self, mut found: Option<Found>) -> Result<(), SwarmError> {
        let started = self.start(&mut found).await;
        started.inspect_err(|error| self.try_later(error.to_string(), None, found))
    }

    /// Enters the locked state, because the keys on disk need the unlock key.
    pub(super) fn enter_locked(&self, file: LockFile, state: State) {
        let paths = self.inner.config.paths();
        tracing::warn!(
            key = file.fingerprint,
            "this manager is locked: it needs the unlock key"
        );
        self.inner.fingerprint.send_replace(Some(file.fingerprint));
        self.inner
            .phase
            .send_replace(Phase::Locked { problem: None });
        let standby = paths.load_standby().map_err(SwarmError::refused);
        let standby = standby.and_then(|found| found.map(local_node::credentials).transpose());
        let standby = standby.unwrap_or_else(|error| {
            tracing::error!(%error, "this manager cannot run tasks until it is unlocked");
            None
        });
        if let Some(credentials) = &standby {
            self.publish(credentials, &state);
        }
        isolation::plain::spawn(self.clone().while_locked(standby, state));
    }

    /// Waits briefly for the first attempt with the key's file or command.
    pub(super) async fn await_first_attempt(&self) {
        if self.inner.config.unlock_key.is_some() {
            let mut phase = self.inner.phase.subscribe();
            let tried = phase.wait_for(|now| !matches!(now, Phase::Locked { problem: None }));
            drop(timeout(FIRST_ATTEMPT_WAIT, tried).await);
        }
    }

    async fn while_locked(self, standby: Option<Arc<Credentials>>, state: State) {
        let work = async {
            let source = async {
                if let Some(source) = &self.inner.config.unlock_key {
                    self.unlock_from(source).await;
                }
            };
            let standby = async {
                if let Some(credentials) = &standby {
                    self.keep_standby(credentials, state).await;
                }
            };
            tokio::join!(source, standby);
        };
        let mut phase = self.inner.phase.subscribe();
        let is_over = |now: &Phase| !matches!(now, Phase::Locked { .. });
        tokio::select! {
            () = work => {}
            () = async { drop(phase.wait_for(is_over).await) } => {}
        }
    }

    async fn unlock_from(&self, source: &KeySource) {
        let mut backoff = Backoff::new(RETRY, RETRY_MAX);
        while let Err(why) = self.try_source(source).await {
            let why = format!("{source}: {why}");
            self.inner.phase.send_if_modified(|phase| match phase {
                Phase::Locked { problem } if problem.as_ref() != Some(&why) => {
                    tracing::warn!("{why}; trying again");
                    *problem = Some(why);
                    true
                }
                _ => false,
            });
            sleep(backoff.next_pause()).await;
        }
    }

    async fn try_source(&self, source: &KeySource) -> Result<(), String> {
        let mut failure = "it gives no unlock key (SWMKEY-1-...)".to_owned();
        for key in source.keys().await? {
            match self.unlock(&key).await {
                Ok(()) | Err(UnlockError::NotLocked) => return Ok(()),
                Err(error) => failure = error.to_string(),
            }
        }
        Err(failure)
    }

    /// Records what the agent of a locked manager has learned, and stores it for the next start.
    pub(super) fn note_while_locked(&self, change: impl FnOnce(&mut Membership)) {
        let mut is_news = false;
        if self.is_locked() {
            // This is not a reason to start the agent again.
            self.inner.membership.send_if_modified(|membership| {
                if let Some(known) = membership {
                    let before = (known.epoch, known.managers.clone());
                    change(known);
                    is_news = before != (known.epoch, known.managers.clone());
                }
                false
            });
        }
        if is_news {
            isolation::plain::spawn(self.clone().store_while_locked());
        }
    }

    async fn store_while_locked(self) {
        // Without a turn, this could write the file again after a leave has removed it.
        let _turn = self.inner.changing.lock().await;
        if !self.is_locked() {
            return;
        }
        let paths = self.inner.config.paths();
        let store = |state| self.with_news(state).store(&paths);
        if let Err(error) = State::load(&paths).and_then(|found| found.map_or(Ok(()), store)) {
            tracing::error!(%error, "cannot write the state of the swarm");
        }
    }

    /// Adds what [`Swarm::note_while_locked`] has recorded.
    fn with_news(&self, mut state: State) -> State {
        if let Some(known) = &*self.inner.membership.borrow() {
            state.managers.clone_from(&known.managers);
            state.epoch = state.epoch.max(known.epoch);
        }
        state
    }

    /// An announced leader, and the other managers that are known now.
    fn managers_for_standby(&self, state: &State) -> Vec<String> {
        let hint = self.inner.config.hint.borrow().clone();
        let known = self.with_news(state.clone()).managers;
        let all = hint.into_iter().chain(known);
        all.filter(|addr| *addr != state.advertise_addr).collect()
    }

    /// Renews the standby certificate when that is due, the CA is rotated or the node was demoted, until the CA issues a worker's.
    async fn keep_standby(&self, credentials: &Arc<Credentials>, state: State) {
        let managers = || self.managers_for_standby(&state);
        let mut role = self.inner.role.subscribe();
        loop {
            let identity = credentials.get().identity.clone();
            let due = identity.renew_in(SystemTime::now(), 0.0);
            let is_due = due.is_zero() || *role.borrow_and_update() == Some(Role::Worker);
            if !is_due {
                let connector = state.connector(credentials);
                let until_due = timeout(due.min(MAX_CHECK_INTERVAL), role.changed());
                tokio::select! {
                    () = ca_client::until_outdated(&identity, &connector, managers) => {}
                    _ = until_due => continue,
                }
            }
            let renewed = ca_client::renew(&identity, &managers()).await;
            let kept = match renewed {
                Ok(renewed) if renewed.is_standby() => self.use_standby(credentials, renewed).await,
                Ok(worker) => {
                    let (swarm, state) = (self.clone(), state.clone());
                    Self::uninterrupted(swarm.become_worker_without_key(worker, state)).await
                }
                Err(error) => Err(error),
            };
            if kept.is_ok() && !is_due {
                continue;
            }
            if let Err(error) = kept {
                tracing::warn!(%error, "the standby certificate was not renewed; trying again");
            }
            // If this host's clock is far ahead, a renewal is always due, and a rotation must not wait for that to end.
            let identity = credentials.get().identity.clone();
            drop(ca_client::report(&identity, None, &managers()).await);
            sleep(RETRY_DELAY).await;
        }
    }

    async fn use_standby(
        &self,
        credentials: &Credentials,
        renewed: pki::Identity,
    ) -> Result<(), SwarmError> {
        let _turn = self.inner.changing.lock().await;
        if !self.is_locked() {
            return Ok(());
        }
        let replaced = credentials.replace(renewed.clone());
        replaced.map_err(SwarmError::refused)?;
        self.inner.config.paths().store_standby(&renewed)
    }

    /// A worker needs nothing that is locked, so the standby key becomes the node's key.
    async fn become_worker_without_key(
        self,
        identity: pki::Identity,
        state: State,
    ) -> Result<(), SwarmError> {
        let _turn = self.inner.changing.lock().await;
        if !self.is_locked() {
            return Ok(());
        }
        tracing::info!("this manager was demoted while it was locked");
        let mut state = self.with_news(state);
        state.managers.retain(|addr| *addr != state.advertise_addr);
        state.raft = None;
        let found = Found {
            credentials: local_node::credentials(identity.clone())?,
            state,
            unwritten: Some(identity),
        };
        self.start_from(Some(found)).await
    }
}
