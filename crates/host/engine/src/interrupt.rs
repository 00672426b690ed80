//! Interrupts a start that hangs, for example on a network share whose server does not respond. The start holds the
//! container's `busy` lock, which kill, stop and remove need.

use crate::container::Container;
use crate::engine::Engine;
use crate::error::{StartError, StopError};
use crate::record::{EXIT_NOT_STARTED, Phase};
use crate::spec::Sources;
use crate::stop::KILL_TIMEOUT;
use sandbox::Started;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{MutexGuard, OwnedRwLockReadGuard};
use tokio::time::{Instant, timeout};

/// Time for a start to complete before it is interrupted. A start takes milliseconds, and the stop then proceeds
/// normally.
pub(crate) const START_PATIENCE: Duration = Duration::from_secs(2);
/// Delay between interruptions. They repeat because a start may be between two steps, or another may be queued behind
/// it.
const REPEAT: Duration = Duration::from_millis(100);

impl Container {
    /// Locks `busy` to stop the container, interrupting a start that holds it for longer than `patience`. Also returns
    /// whether a start was interrupted.
    pub(crate) async fn lock_to_end(
        &self,
        patience: Duration,
    ) -> Result<(MutexGuard<'_, ()>, bool), StopError> {
        let mut lock = pin!(self.busy.lock());
        let (mut wait, mut first) = (patience, None::<Instant>);
        loop {
            if let Ok(busy) = timeout(wait, &mut lock).await {
                return Ok((busy, first.is_some()));
            }
            // There is no receiver when another operation holds the lock, such as a copy.
            if self.interrupt.send(()).is_ok()
                && first.get_or_insert_with(Instant::now).elapsed() > KILL_TIMEOUT
            {
                return Err(StopError::StillRuns(self.id.clone()));
            }
            wait = REPEAT;
        }
    }
}

impl Engine {
    /// Runs [`Engine::pass_gates`] until it is interrupted.
    pub(crate) async fn pass_gates_unless_interrupted(
        &self,
        container: &Container,
    ) -> Result<Vec<OwnedRwLockReadGuard<()>>, StartError> {
        let mut interrupt = container.interrupt.subscribe();
        tokio::select! {
            passed = self.pass_gates(container) => Ok(passed),
            _ = interrupt.changed() => Err(StartError::Failed {
                message: "the container was killed while it waited for a snapshot of its volumes".into(),
                exit_code: EXIT_NOT_STARTED,
            }),
        }
    }

    /// Runs [`Engine::mount_volumes`] until it is interrupted. A thread blocked in the kernel cannot be stopped, so it
    /// is abandoned and any mounts that it eventually makes are released.
    pub(crate) async fn mount_unless_interrupted(
        &self,
        container: &Arc<Container>,
    ) -> Result<Sources, StartError> {
        if !container.has_volumes() {
            return Ok(Sources::new());
        }
        let mut interrupt = container.interrupt.subscribe();
        let (engine, container) = (self.clone(), Arc::clone(container));
        let mut mounting = Box::pin({
            let (engine, container) = (engine.clone(), Arc::clone(&container));
            async move { engine.mount_volumes(&container).await }
        });
        tokio::select! {
            mounted = &mut mounting => return mounted,
            _ = interrupt.changed() => {}
        }
        isolation::plain::spawn(async move {
            drop(mounting.await);
            let _busy = container.busy.lock().await;
            let ended = container.phase() != Phase::Running;
            engine.volumes_started(&container, ended).await;
        });
        Err(StartError::Failed {
            message: "the container was killed while its volumes were being mounted".into(),
            exit_code: EXIT_NOT_STARTED,
        })
    }

    /// Starts the container through the supervisor. An interruption kills the setup, which then fails.
    pub(crate) async fn start_unless_interrupted(
        &self,
        container: &Container,
        spec: sandbox::ContainerSpec,
        order: Option<OwnedRwLockReadGuard<()>>,
    ) -> Result<Started, sandbox::StartError> {
        let (supervisor, mut interrupt) = (self.0.supervisor(), container.interrupt.subscribe());
        let mut start = pin!(supervisor.start_ordered(spec, order));
        loop {
            tokio::select! {
                started = &mut start => return started,
                _ = interrupt.changed() => {}
            }
            if let Err(error) = supervisor.kill_all(&container.id).await {
                tracing::debug!(container = container.id, %error, "no set-up to kill");
            }
        }
    }
}
