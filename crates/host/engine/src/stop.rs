//! Signalling, stopping and pausing.

use crate::container::{Container, run_to_completion};
use crate::end::WaitCondition;
use crate::engine::Engine;
use crate::error::{PauseError, StopError};
use crate::events::ContainerAction;
use crate::interrupt::START_PATIENCE;
use crate::record::Phase;
use crate::signal;
use futures_util::future::BoxFuture;
use sandbox::ClientError;
use std::sync::Arc;
use std::time::Duration;

/// Time for killed processes to exit. That usually takes milliseconds, but some wait for a disk.
pub(crate) const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Overrides for a container's stop settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StopOptions {
    /// The first signal.
    pub signal: Option<i32>,
    /// Time until SIGKILL; [`Duration::MAX`] waits forever.
    pub timeout: Option<Duration>,
}

impl Engine {
    /// Sends a signal to a running container's first process. SIGKILL goes to all of its processes and waits for them
    /// to exit. SIGKILL and the stop signal count as a manual stop; other signals, such as one for reloading, do not.
    ///
    /// # Errors
    /// When the container is not running.
    pub fn kill<'a>(
        &'a self,
        reference: &'a str,
        signal: i32,
    ) -> BoxFuture<'a, Result<(), StopError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            run_to_completion(async move {
                let ends = [signal::KILL, container.record().process.stop_signal].contains(&signal);
                if ends && container.state.borrow().is_up() {
                    engine.keep_stopped(&container).await;
                }
                if signal == signal::KILL {
                    return engine.kill_hard(&container).await;
                }
                let _busy = container.busy.lock().await;
                match signal == container.record().process.stop_signal {
                    true => engine.send_stop_signal(&container, signal).await,
                    false => engine.send(&container, signal).await,
                }
            })
            .await
        })
    }

    /// Sends the stop signal, then SIGKILL after `timeout` or the container's grace period, and waits for the exit.
    /// Succeeds if the container is not running. Runs to completion even if the caller is cancelled.
    ///
    /// # Errors
    /// When there is no such container, or its processes do not exit.
    pub async fn stop(&self, reference: &str, timeout: Option<Duration>) -> Result<(), StopError> {
        let signal = None;
        self.stop_with(reference, StopOptions { signal, timeout })
            .await
    }

    /// Like [`Engine::stop`], optionally with another signal.
    ///
    /// # Errors
    /// As [`Engine::stop`].
    pub fn stop_with<'a>(
        &'a self,
        reference: &'a str,
        options: StopOptions,
    ) -> BoxFuture<'a, Result<(), StopError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            run_to_completion(async move {
                engine.keep_stopped(&container).await;
                engine.stop_run(&container, options).await
            })
            .await
        })
    }

    /// Like [`Engine::stop`], but SIGKILL follows when `grace` ends. That is first polled after the stop signal.
    ///
    /// # Errors
    /// As [`Engine::stop`].
    pub fn stop_until<'a>(
        &'a self,
        reference: &'a str,
        grace: BoxFuture<'static, ()>,
    ) -> BoxFuture<'a, Result<(), StopError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            run_to_completion(async move {
                engine.keep_stopped(&container).await;
                let options = StopOptions::default();
                engine
                    .stop_run_until(&container, options, Some(grace))
                    .await
            })
            .await
        })
    }

    pub(crate) async fn stop_run(
        &self,
        container: &Arc<Container>,
        options: StopOptions,
    ) -> Result<(), StopError> {
        self.stop_run_until(container, options, None).await
    }

    async fn stop_run_until(
        &self,
        container: &Arc<Container>,
        options: StopOptions,
        until: Option<BoxFuture<'static, ()>>,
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
        self.send_stop_signal(container, first).await?;
        if state.restarting {
            self.0.emit(container, ContainerAction::Stop);
            return Ok(());
        }
        container.pending().stop = true;
        drop(busy);
        let until = until.unwrap_or_else(|| Box::pin(tokio::time::sleep(grace)));
        let has_ended = tokio::select! {
            biased;
            _ = &mut ended => true,
            () = until => false,
        };
        if has_ended {
            settled(container).await;
            return Ok(());
        }
        let busy = container.busy.lock().await;
        // This stop must not kill a later run.
        if container.state.borrow().is_in(state.run) {
            self.send_stop_signal(container, signal::KILL).await?;
        }
        drop(busy);
        killed(self, container, ended).await
    }

    /// Kills all processes and waits until they are gone.
    pub(crate) async fn kill_hard(&self, container: &Arc<Container>) -> Result<(), StopError> {
        let (busy, interrupted) = container.lock_to_end(START_PATIENCE).await?;
        if interrupted && !container.state.borrow().is_up() {
            return Ok(());
        }
        let ended = container.wait(WaitCondition::NextExit);
        self.send_stop_signal(container, signal::KILL).await?;
        drop(busy);
        killed(self, container, ended).await
    }

    /// Kills a container that cannot go on. Its restart policy applies.
    pub(crate) async fn kill_as_failed(&self, container: &Arc<Container>) -> Result<(), StopError> {
        if container.record().config.managed || container.view().state.paused {
            return self.kill_hard(container).await;
        }
        let ended = container.wait(WaitCondition::NextExit);
        self.send(container, signal::KILL).await?;
        killed(self, container, ended).await
    }

    /// Sends a signal that stops the container without a restart. The caller holds `busy`.
    async fn send_stop_signal(
        &self,
        container: &Arc<Container>,
        number: i32,
    ) -> Result<(), StopError> {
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
        // Without its lease, it must not run to handle a signal.
        let is_fenced = container.fencing_of(before.run).since.is_some();
        let number = if is_fenced { signal::KILL } else { number };
        self.send(container, number).await?;
        // Paused processes do not handle signals.
        if before.paused
            && let Err(error) = self.pause_or_resume(container, false).await
        {
            tracing::debug!(container = container.id, %error, "cannot resume the container: it may have exited");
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

    /// Pauses all processes of a container.
    ///
    /// # Errors
    /// When it does not run, or is paused already.
    pub fn pause<'a>(&'a self, reference: &'a str) -> BoxFuture<'a, Result<(), PauseError>> {
        Box::pin(async move { self.set_paused(reference, true).await })
    }

    /// Resumes all processes of a container.
    ///
    /// # Errors
    /// When no user has paused it, or it stays paused for lack of a lease.
    pub fn unpause<'a>(&'a self, reference: &'a str) -> BoxFuture<'a, Result<(), PauseError>> {
        Box::pin(async move { self.set_paused(reference, false).await })
    }

    async fn set_paused(&self, reference: &str, paused: bool) -> Result<(), PauseError> {
        let (engine, container) = (self.clone(), self.0.find(reference)?);
        run_to_completion(async move {
            let _busy = container.busy.lock().await;
            let (id, state) = (container.id.clone(), container.view().state);
            let action = match (paused, state.paused) {
                (false, false) if state.lacks_lease => return Err(PauseError::NoLease(id)),
                (false, false) => return Err(PauseError::NotPaused(id)),
                (false, true) => ContainerAction::Unpause,
                (true, true) => return Err(PauseError::Paused(id)),
                _ if state.restarting => return Err(PauseError::Restarting(id)),
                _ if !state.is_up() => return Err(PauseError::NotRunning(id)),
                _ => ContainerAction::Pause,
            };
            match engine.pause_or_resume(&container, paused).await {
                Err(ClientError::NoSuchContainer(_) | ClientError::NotRunning(_)) => {
                    return Err(PauseError::NotRunning(id));
                }
                other => other?,
            }
            engine.0.emit(&container, action);
            match !paused && state.lacks_lease {
                true => Err(PauseError::NoLease(id)),
                false => Ok(()),
            }
        })
        .await
    }

    async fn pause_or_resume(
        &self,
        container: &Arc<Container>,
        paused: bool,
    ) -> Result<(), ClientError> {
        let supervisor = self.0.supervisor();
        match paused {
            true => supervisor.freeze(&container.id).await?,
            false => supervisor.thaw(&container.id).await?,
        }
        container.state.send_modify(|state| state.paused = paused);
        Ok(())
    }
}

/// Ignores a missing container: it has just exited, and the exit event will follow.
fn unless_ended(result: Result<(), ClientError>) -> Result<(), ClientError> {
    match result {
        Err(ClientError::NoSuchContainer(_)) => Ok(()),
        other => other,
    }
}

async fn killed(
    engine: &Engine,
    container: &Arc<Container>,
    ended: impl Future,
) -> Result<(), StopError> {
    if tokio::time::timeout(KILL_TIMEOUT, ended).await.is_err() {
        let (engine, stuck) = (engine.clone(), Arc::clone(container));
        isolation::plain::spawn_blocking(move || engine.abort_servers(&stuck));
        return Err(StopError::StillRuns(container.id.clone()));
    }
    settled(container).await;
    Ok(())
}

/// Waits for auto-removal, so that the caller can reuse the container's name immediately.
async fn settled(container: &Container) {
    if container.record().config.auto_remove {
        drop(container.busy.lock().await);
    }
}
