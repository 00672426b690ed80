//! Ending a start that hangs, as one does on a share whose server is silent. It holds the container's `busy`, which whoever
//! kills, stops or removes the container needs.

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
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout};

/// Time that a start has to complete before it is interrupted. It takes milliseconds, and the container is then ended as usual.
pub(crate) const START_PATIENCE: Duration = Duration::from_secs(2);
/// Pause between two interruptions: a start may have been between two of its steps, or another one may have waited behind it.
const REPEAT: Duration = Duration::from_millis(100);

impl Container {
    /// Takes `busy` to end the container; a start that holds it for longer than `patience` fails. Also says whether one did.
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
            // Nobody listens when something else holds the lock, a copy for example.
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
    /// [`Engine::mount_volumes`] until it is interrupted. Nothing ends a thread that waits in the kernel: it is left behind, and
    /// what it mounts in the end is given back.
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
        tokio::spawn(async move {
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

    /// Has the supervisor start it. An interruption kills the set-up, which then fails.
    pub(crate) async fn start_unless_interrupted(
        &self,
        container: &Container,
        spec: sandbox::ContainerSpec,
    ) -> Result<Started, sandbox::StartError> {
        let (supervisor, mut interrupt) = (self.0.supervisor(), container.interrupt.subscribe());
        let mut start = pin!(supervisor.start(spec));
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
