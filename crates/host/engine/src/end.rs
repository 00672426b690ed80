//! Handles the exit of a run, and waiting for it.

use crate::container::Container;
use crate::engine::Engine;
use crate::error::FindError;
use crate::events::ContainerAction;
use crate::record::{ContainerView, Phase, State};
use futures_util::future::Either;
use sandbox::{Exit, Started};
use std::sync::Arc;
use std::time::Duration;

/// A condition to wait for. Removing the container ends every wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitCondition {
    /// The container is not up, or its run exits.
    NotRunning,
    /// The next exit, even if a restart follows.
    NextExit,
    /// The container is removed or [dead](State::dead).
    Removed,
}

impl Engine {
    /// Waits until the container has run and exited, and returns its state at the exit.
    ///
    /// # Errors
    /// When there is no such container, or it is removed before it has run.
    pub async fn wait(&self, reference: &str) -> Result<State, FindError> {
        let container = self.0.find(reference)?;
        let next = container.wait(WaitCondition::NextExit);
        let mut state = container.view().state;
        if state.phase != Phase::Exited {
            state = next.await;
        }
        match state.finished_at {
            0 => Err(FindError::NotFound(reference.into())),
            _ => Ok(state),
        }
    }

    /// Returns the state in which the condition is met. The wait starts with this call, not at the first poll, because
    /// clients request the wait and then the start. Others start first, so a recently removed container counts.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn wait_for(
        &self,
        reference: &str,
        condition: WaitCondition,
    ) -> Result<impl Future<Output = State> + use<>, FindError> {
        let (id, met) = match (self.0.find(reference), self.0.removed.exited(reference)) {
            (Err(FindError::NotFound(_)), Some(ContainerView { record, state })) => {
                (record.id.clone(), Either::Left(std::future::ready(state)))
            }
            (found, _) => {
                let container = found?;
                let met = container.wait(condition);
                (container.id.clone(), Either::Right(met))
            }
        };
        let engine = Arc::downgrade(&self.0);
        Ok(async move {
            let state = met.await;
            if let (WaitCondition::Removed, Some(engine)) = (condition, engine.upgrade()) {
                Engine(engine).hide_removed(&id);
            }
            state
        })
    }

    /// Waits for a start that is in progress. Docker locks a container meanwhile, so its clients never see that it has
    /// not run yet. A task may wait long for its volume, and no client starts one.
    pub async fn finish_starting(&self, reference: &str) {
        if let Ok(container) = self.0.find(reference)
            && !container.record().config.managed
        {
            let _ = container.is_starting.subscribe().wait_for(|it| !it).await;
        }
    }

    /// Handles an exit reported by the supervisor, possibly a duplicate. Notifies all waiters and persists the exit
    /// before the supervisor may drop it. The caller holds `busy`.
    pub(crate) async fn exited(&self, container: &Arc<Container>, mut exit: Exit) {
        let run = exit.run;
        // The reply to its start may have gone to an earlier daemon.
        let started = Started {
            pid: 0,
            start_time: 0,
            started_at: exit.finished_at,
        };
        self.now_running(container, run, started);
        if container.state.borrow().is_in(run) {
            // A program often exits at its first I/O error, before the daemon has noticed the server's end.
            if exit.exit_code != 0 && exit.error.is_empty() {
                exit.error = self.server_failure(container).await.unwrap_or_default();
            }
            self.remember_cluster_networks(container).await;
            self.release(container).await;
            self.publish_exit(container, &exit);
        }
        if container.state.borrow().run > run {
            return self.acknowledge(&container.id, run).await;
        }
        container.pending().unacknowledged = Some(run);
        self.remove_if_automatic(container).await;
        if container.phase() == Phase::Exited
            && let Err(error) = container.write().await
        {
            tracing::error!(container = container.id, %error, "cannot persist the container's exit");
            return;
        }
        self.acknowledge_end(container).await;
    }

    fn publish_exit(&self, container: &Arc<Container>, exit: &Exit) {
        let mut state = container.view().state;
        let has_unreported_oom = crate::oom::settle(&mut state, exit);
        let is_first_oom = state.oom_kills == 0;
        state.end(exit);
        let ran = Duration::from_nanos(state.finished_at.saturating_sub(state.started_at));
        if !notation::reason::released::stopped_with_host(&exit.error) {
            self.plan_restart(container, &mut state, ran);
        }
        container.state.send_replace(state);
        if has_unreported_oom {
            self.0.report_oom(container, is_first_oom);
        }
        let exit_code = exit.exit_code;
        self.0
            .emit(container, ContainerAction::Die { exit_code, ran });
        if std::mem::take(&mut container.pending().stop) {
            self.0.emit(container, ContainerAction::Stop);
        }
        container.wake_waiters();
    }

    /// Lets the supervisor drop the last exit if it still holds it. This works even if the exit could not be persisted,
    /// so that a full disk does not prevent removal.
    pub(crate) async fn acknowledge_end(&self, container: &Container) {
        let run = container.pending().unacknowledged.take();
        if let Some(run) = run {
            self.acknowledge(&container.id, run).await;
        }
    }

    /// Acknowledges an exit. If the supervisor connection is lost first, the exit is reported again.
    pub(crate) async fn acknowledge(&self, id: &str, run: u64) {
        if let Err(error) = self.0.supervisor().acknowledge(id, run).await {
            tracing::debug!(container = id, %error, "cannot acknowledge the exit");
        }
    }
}

impl Container {
    /// See [`Engine::wait_for`].
    pub(crate) fn wait(
        self: &Arc<Self>,
        condition: WaitCondition,
    ) -> impl Future<Output = State> + use<> {
        let mut ends = self.ends.subscribe();
        let mut state = self.view().state;
        let is_gone = |state: &State| state.phase == Phase::Removed || state.dead;
        let mut is_met =
            is_gone(&state) || (condition == WaitCondition::NotRunning && !state.is_up());
        let container = Arc::clone(self);
        async move {
            // Keeps the channel open.
            let _container = container;
            while !is_met && ends.changed().await.is_ok() {
                state = ends.borrow_and_update().clone();
                is_met = condition != WaitCondition::Removed || is_gone(&state);
            }
            state
        }
    }

    /// Wakes the waiters after an exit or a removal.
    pub(crate) fn wake_waiters(&self) {
        self.ends.send_replace(self.view().state);
    }
}
