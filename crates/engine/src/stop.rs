//! Signalling, stopping and pausing.

use crate::container::{Container, carried_through};
use crate::end::WaitCondition;
use crate::engine::Engine;
use crate::error::{PauseError, StopError};
use crate::events::ContainerAction;
use crate::interrupt::START_PATIENCE;
use crate::record::Phase;
use crate::signal;
use sandbox::ClientError;
use std::sync::Arc;
use std::time::Duration;

/// Time that killed processes have to end. They are usually gone in milliseconds; some wait for a disk.
pub(crate) const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// How a container is stopped, where not in its own way.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopOptions {
    /// The first signal.
    pub signal: Option<i32>,
    /// Time until SIGKILL; [`Duration::MAX`] is for ever.
    pub timeout: Option<Duration>,
}

impl Engine {
    /// Sends a signal to a running container's first process. SIGKILL goes to all of its processes, and their end is waited
    /// for. That and its stop signal count as a stop by hand; a signal that makes it reload does not.
    ///
    /// # Errors
    /// When it does not run.
    pub async fn kill(&self, reference: &str, signal: i32) -> Result<(), StopError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        carried_through(async move {
            if signal == signal::KILL {
                return engine.kill_hard(&container).await;
            }
            let _busy = container.busy.lock().await;
            match signal == container.record().process.stop_signal {
                true => engine.ask_to_end(&container, signal).await,
                false => engine.send(&container, signal).await,
            }
        })
        .await
    }

    /// Stop signal, then, after the container's own grace period or `timeout`, SIGKILL. Returns when it has ended; a
    /// container that does not run is no error. Once begun it is carried through even when the caller goes away.
    ///
    /// # Errors
    /// When there is no such container, or its processes do not end.
    pub async fn stop(&self, reference: &str, timeout: Option<Duration>) -> Result<(), StopError> {
        let signal = None;
        self.stop_with(reference, StopOptions { signal, timeout })
            .await
    }

    /// [`Engine::stop`], maybe with another signal.
    ///
    /// # Errors
    /// As there.
    pub async fn stop_with(&self, reference: &str, options: StopOptions) -> Result<(), StopError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        carried_through(async move { engine.stop_run(&container, options).await }).await
    }

    pub(crate) async fn stop_run(
        &self,
        container: &Arc<Container>,
        options: StopOptions,
    ) -> Result<(), StopError> {
        let grace = options.timeout.or(container.record().config.stop_timeout);
        let grace = grace.unwrap_or(crate::DEFAULT_STOP_TIMEOUT);
        let (busy, _) = container.lock_to_end(grace.max(START_PATIENCE)).await?;
        let (record, state) = (container.record(), container.view().state);
        if !state.is_up() {
            return Ok(());
        }
        let mut ended = std::pin::pin!(container.wait(WaitCondition::NextExit));
        let first = options.signal.unwrap_or(record.process.stop_signal);
        self.ask_to_end(container, first).await?;
        if state.restarting {
            self.0.emit(container, ContainerAction::Stop);
            return Ok(());
        }
        container.pending().stop = true;
        drop(busy);
        if tokio::time::timeout(grace, &mut ended).await.is_ok() {
            settled(container).await;
            return Ok(());
        }
        let busy = container.busy.lock().await;
        // A later run is not this stop's to end.
        if container.state.borrow().is_in(state.run) {
            self.ask_to_end(container, signal::KILL).await?;
        }
        drop(busy);
        killed(container, ended).await
    }

    /// Kills all processes and waits until they are gone.
    pub(crate) async fn kill_hard(&self, container: &Arc<Container>) -> Result<(), StopError> {
        let (busy, interrupted) = container.lock_to_end(START_PATIENCE).await?;
        if interrupted && !container.state.borrow().is_up() {
            return Ok(());
        }
        let ended = container.wait(WaitCondition::NextExit);
        self.ask_to_end(container, signal::KILL).await?;
        drop(busy);
        killed(container, ended).await
    }

    /// Sends a signal that is meant to end it for good. The caller holds `busy`.
    async fn ask_to_end(&self, container: &Arc<Container>, number: i32) -> Result<(), StopError> {
        let before = container.view().state;
        if !before.is_up() {
            return Err(StopError::NotRunning(container.id.clone()));
        }
        container.state.send_modify(|state| {
            state.stopped_by_hand = true;
            state.restarting = false;
        });
        if !before.stopped_by_hand {
            container.write_for_policy().await;
        }
        if before.restarting {
            container.wake_waiters();
            return Ok(());
        }
        self.send(container, number).await?;
        // What is frozen takes no signal.
        if before.paused
            && let Err(error) = self.freeze(container, false).await
        {
            tracing::debug!(container = container.id, %error, "not thawed: it may have ended");
        }
        Ok(())
    }

    async fn send(&self, container: &Container, number: i32) -> Result<(), StopError> {
        let id = &container.id;
        if container.phase() != Phase::Running {
            return Err(StopError::NotRunning(id.clone()));
        }
        let supervisor = self.0.supervisor();
        unless_ended(match number {
            signal::KILL => supervisor.kill_all(id).await,
            _ => supervisor.signal(id, number).await,
        })?;
        self.0
            .emit(container, ContainerAction::Kill { signal: number });
        Ok(())
    }

    /// Freezes all processes of a container.
    ///
    /// # Errors
    /// When it does not run, or is paused already.
    pub async fn pause(&self, reference: &str) -> Result<(), PauseError> {
        self.set_paused(reference, true).await
    }

    /// Lets them run again.
    ///
    /// # Errors
    /// When it is not paused.
    pub async fn unpause(&self, reference: &str) -> Result<(), PauseError> {
        self.set_paused(reference, false).await
    }

    async fn set_paused(&self, reference: &str, paused: bool) -> Result<(), PauseError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        carried_through(async move {
            let _busy = container.busy.lock().await;
            let (id, state) = (container.id.clone(), container.view().state);
            let action = match (paused, state.paused) {
                (false, false) => return Err(PauseError::NotPaused(id)),
                (false, true) => ContainerAction::Unpause,
                (true, true) => return Err(PauseError::Paused(id)),
                _ if state.restarting => return Err(PauseError::Restarting(id)),
                _ if !state.is_up() => return Err(PauseError::NotRunning(id)),
                _ => ContainerAction::Pause,
            };
            match engine.freeze(&container, paused).await {
                Err(ClientError::NoSuchContainer(_)) => return Err(PauseError::NotRunning(id)),
                other => other?,
            }
            engine.0.emit(&container, action);
            Ok(())
        })
        .await
    }

    async fn freeze(&self, container: &Arc<Container>, frozen: bool) -> Result<(), ClientError> {
        let supervisor = self.0.supervisor();
        match frozen {
            true => supervisor.freeze(&container.id).await?,
            false => supervisor.thaw(&container.id).await?,
        }
        container.state.send_modify(|state| state.paused = frozen);
        Ok(())
    }
}

/// It may have ended just now; its end is on its way then.
fn unless_ended(result: Result<(), ClientError>) -> Result<(), ClientError> {
    match result {
        Err(ClientError::NoSuchContainer(_)) => Ok(()),
        other => other,
    }
}

async fn killed(container: &Container, ended: impl Future) -> Result<(), StopError> {
    if tokio::time::timeout(KILL_TIMEOUT, ended).await.is_err() {
        return Err(StopError::StillRuns(container.id.clone()));
    }
    settled(container).await;
    Ok(())
}

/// Who has stopped a container that removes itself may use its name at once.
async fn settled(container: &Container) {
    if container.record().config.auto_remove {
        drop(container.busy.lock().await);
    }
}
