//! A place that has to be taken up: after a restart of the daemon the one on disk, and one that could not be taken when
//! the role changed.

use super::place::{self, Place};
use super::state::{self, State};
use super::{Inner, Phase, Swarm, SwarmConfig, SwarmError, enter, regroup};
use crate::ca::Identity;
use crate::credentials::Credentials;
use crate::{files, random};
use std::sync::{Arc, Mutex as Lock, PoisonError};
use std::time::{Duration, SystemTime};
use tokio::sync::{Mutex, watch};

/// First pause before a place that could not be taken up (its port is in use, its address is not there yet, the disk is
/// full) is tried again; it doubles.
const RETRY: Duration = Duration::from_secs(2);
/// Longest pause: an operator who has made room does not wait for longer.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// A manager that ran for longer than this before it stopped is started again after the shortest pause.
pub(super) const RAN_WELL: Duration = Duration::from_secs(60);

/// A place to be taken up.
pub(super) struct Found {
    pub(super) credentials: Arc<Credentials>,
    pub(super) state: State,
    /// What the disk does not hold yet: the identity, and with it the state.
    pub(super) unwritten: Option<Identity>,
}

impl Found {
    /// The place of a manager that stopped.
    pub(super) fn of(place: &Place) -> Found {
        Found {
            credentials: Arc::clone(place.credentials()),
            state: place.state().clone(),
            unwritten: None,
        }
    }

    /// Nobody else renews the certificate while the place is not taken.
    async fn renew(&mut self) {
        let identity = self.credentials.get().identity.clone();
        if !identity.renew_in(SystemTime::now(), 0.0).is_zero() {
            return;
        }
        let renewed = enter::renew(&identity, &self.state.managers).await;
        let renewed = renewed.and_then(|renewed| {
            // A role that changes comes with its own certificate, when the place is taken.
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

    fn write(&mut self, paths: &state::Paths) -> Result<(), SwarmError> {
        if let Some(identity) = &self.unwritten {
            let stored = identity.store(&paths.certificates());
            stored.map_err(SwarmError::refused)?;
            self.state.store(paths).map_err(SwarmError::refused)?;
            if self.state.raft.is_none() {
                files::remove_dir(&paths.raft()).map_err(SwarmError::refused)?;
            }
            self.unwritten = None;
        }
        Ok(())
    }
}

impl Swarm {
    /// Finds the swarm that this node was in before, if any. When it cannot be taken up (a manager's port is in use),
    /// the node is in [`LocalState::Error`] and tries again; its agent can work meanwhile.
    pub async fn open(config: SwarmConfig) -> Swarm {
        let swarm = Swarm {
            inner: Arc::new(Inner {
                config,
                changing: Mutex::new(()),
                phase: watch::Sender::default(),
                membership: watch::Sender::default(),
                role: watch::Sender::default(),
                held_back: Lock::default(),
                pause: Lock::new(RETRY),
            }),
        };
        tokio::spawn(swarm.clone().follow_role());
        {
            let _turn = swarm.inner.changing.lock().await;
            let mut found = None;
            if let Err(error) = swarm.restore(&mut found).await {
                tracing::error!(%error, "cannot take up the place in the swarm");
                swarm.try_later(error.to_string(), None, found);
            }
        }
        swarm
    }

    /// A place that cannot be taken up now is shown as an error, and taken up when it can be. `left`: what still renews the
    /// certificate meanwhile.
    pub(super) fn try_later(&self, error: String, left: Option<Arc<Place>>, found: Option<Found>) {
        let attempt = random::number();
        self.fail(error, left.clone(), Some(attempt));
        tokio::spawn(self.clone().restore_later(attempt, left, found));
    }

    /// The next pause is the shortest one.
    pub(super) fn reset_pause(&self) {
        let pause = &self.inner.pause;
        *pause.lock().unwrap_or_else(PoisonError::into_inner) = RETRY;
    }

    fn next_pause(&self) -> Duration {
        let pause = &self.inner.pause;
        let mut pause = pause.lock().unwrap_or_else(PoisonError::into_inner);
        let next = (2 * *pause).min(RETRY_MAX);
        std::mem::replace(&mut pause, next)
    }

    /// Takes up the place that is on disk; what was read of it is kept in `found`.
    pub(super) async fn restore(&self, found: &mut Option<Found>) -> Result<(), SwarmError> {
        if found.is_none() {
            *found = self.find()?;
            if let Some(found) = found {
                self.publish(&found.credentials, &found.state);
            }
        }
        if let Some(found) = found {
            found.write(&self.inner.config.paths())?;
            let identity = found.credentials.get().identity.clone();
            regroup::make_group_anew(&self.inner.config, &identity, &mut found.state).await?;
            let (credentials, state) = (Arc::clone(&found.credentials), found.state.clone());
            let place = Place::take(&self.inner.config, credentials, state, None).await?;
            self.enter(place);
        }
        Ok(())
    }

    pub(super) fn find(&self) -> Result<Option<Found>, SwarmError> {
        let paths = self.inner.config.paths();
        let Some(state) = State::load(&paths).map_err(SwarmError::refused)? else {
            // What an attempt left that did not get through.
            state::wipe(&paths).map_err(SwarmError::refused)?;
            return Ok(None);
        };
        let identity = Identity::load(&paths.certificates()).map_err(SwarmError::refused)?;
        let missing = || SwarmError::Refused("the certificate of this node is missing".into());
        let credentials = place::credentials(identity.ok_or_else(missing)?)?;
        Ok(Some(Found {
            credentials,
            state,
            unwritten: None,
        }))
    }

    async fn restore_later(self, attempt: u64, left: Option<Arc<Place>>, mut found: Option<Found>) {
        let mut said = self.inner.role.subscribe();
        let is_over = || {
            let phase = self.inner.phase.borrow();
            !matches!(&*phase, Phase::Failed { again, .. } if *again == Some(attempt))
        };
        loop {
            tokio::select! {
                () = tokio::time::sleep(self.next_pause()) => {}
                // The leader asks for it again: at once.
                _ = said.changed() => {}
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
            match self.restore(&mut found).await {
                Ok(()) if found.is_some() => return,
                Ok(()) => {
                    self.inner.phase.send_replace(Phase::Outside);
                    return;
                }
                Err(error) => self.fail(error.to_string(), left.clone(), Some(attempt)),
            }
        }
    }
}
