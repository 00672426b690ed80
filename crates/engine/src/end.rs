//! The end of a run, and those who wait for it.

use crate::container::Container;
use crate::engine::Engine;
use crate::error::FindError;
use crate::events::ContainerAction;
use crate::record::{Phase, State};
use sandbox::{Exit, Started};
use std::sync::Arc;
use std::time::Duration;

/// What can be waited for. The container's removal ends every wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitCondition {
    /// It is not up, or its run ends.
    NotRunning,
    /// A run ends from now on, even if another one follows.
    NextExit,
    /// It is gone, or [dead](State::dead).
    Removed,
}

impl Engine {
    /// Returns the state in which the container ended; waits until it has run.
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

    /// The state in which the condition is met. The wait begins with this call, not when its result is first polled: clients
    /// ask for it, and then for the start.
    ///
    /// # Errors
    /// When there is no such container.
    pub fn wait_for(
        &self,
        reference: &str,
        condition: WaitCondition,
    ) -> Result<impl Future<Output = State> + use<>, FindError> {
        Ok(self.0.find(reference)?.wait(condition))
    }

    /// The supervisor says that a run has ended, maybe not for the first time. Everybody is told, and it is written down
    /// before the supervisor may forget it. The caller holds `busy`.
    pub(crate) async fn exited(&self, container: &Arc<Container>, exit: Exit) {
        let run = exit.run;
        // Its start may have been answered to an earlier daemon.
        let started = Started {
            pid: 0,
            start_time: 0,
            started_at: exit.finished_at,
        };
        self.now_running(container, run, started);
        if container.state.borrow().is_in(run) {
            self.release(container).await;
            self.tell_end(container, &exit);
        }
        if container.state.borrow().run > run {
            return self.acknowledge(&container.id, run).await;
        }
        container.pending().unacknowledged = Some(run);
        self.remove_if_automatic(container).await;
        if container.phase() == Phase::Exited
            && let Err(error) = container.write().await
        {
            tracing::error!(container = container.id, %error, "its end is not written down");
            return;
        }
        self.acknowledge_end(container).await;
    }

    fn tell_end(&self, container: &Arc<Container>, exit: &Exit) {
        let mut state = container.view().state;
        state.end(exit);
        let ran = Duration::from_nanos(state.finished_at.saturating_sub(state.started_at));
        if exit.error != sandbox::STOPPED_WITH_HOST {
            self.plan_restart(container, &mut state, ran);
        }
        container.state.send_replace(state);
        if exit.oom_killed {
            self.0.emit(container, ContainerAction::Oom);
        }
        let exit_code = exit.exit_code;
        self.0
            .emit(container, ContainerAction::Die { exit_code, ran });
        if std::mem::take(&mut container.pending().stop) {
            self.0.emit(container, ContainerAction::Stop);
        }
        container.wake_waiters();
    }

    /// Lets the supervisor forget the last end if it still holds it. Also when that could not be written down: a full disk
    /// keeps no container from its removal.
    pub(crate) async fn acknowledge_end(&self, container: &Container) {
        let run = container.pending().unacknowledged.take();
        if let Some(run) = run {
            self.acknowledge(&container.id, run).await;
        }
    }

    /// A supervisor that is lost meanwhile reports the end again.
    pub(crate) async fn acknowledge(&self, id: &str, run: u64) {
        if let Err(error) = self.0.supervisor().acknowledge(id, run).await {
            tracing::debug!(container = id, %error, "not acknowledged");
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

    /// It has ended, or is removed.
    pub(crate) fn wake_waiters(&self) {
        self.ends.send_replace(self.view().state);
    }
}
