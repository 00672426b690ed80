//! Restarts, on request and by a container's restart policy.

use crate::RestartPolicy;
use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::RestartError;
use crate::events::ContainerAction;
use crate::record::{Phase, State};
use crate::stop::StopOptions;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Delay before the first restart, as in Docker. It doubles with each further restart.
const FIRST_DELAY: Duration = Duration::from_millis(100);
/// Maximum delay, as in Docker.
const MAX_DELAY: Duration = Duration::from_secs(60);
/// A run of at least this length was not a crash at startup, and resets the delay.
const STEADY_RUN: Duration = Duration::from_secs(10);

/// Whether the policy restarts a container that exited with this state.
fn is_due(policy: &RestartPolicy, state: &State) -> bool {
    match *policy {
        _ if state.stopped_by_hand => false,
        RestartPolicy::No => false,
        RestartPolicy::Always | RestartPolicy::UnlessStopped => true,
        RestartPolicy::OnFailure { max } => {
            state.exit_code != 0 && (max == 0 || state.restart_count < max)
        }
    }
}

/// Whether a starting daemon starts a container that it finds in this state.
fn is_due_at_open(policy: &RestartPolicy, state: &State) -> bool {
    state.phase == Phase::Exited
        && (state.restarting || *policy == RestartPolicy::Always || is_due(policy, state))
}

fn next_delay(last: Option<Duration>, ran: Duration) -> Duration {
    let last = last.filter(|_| ran < STEADY_RUN);
    last.map_or(FIRST_DELAY, |last| (last * 2).min(MAX_DELAY))
}

impl Engine {
    /// Stops a container if it is up, and starts it. Runs to completion even if the caller is cancelled.
    ///
    /// # Errors
    /// When one of the two fails.
    pub fn restart<'a>(
        &'a self,
        reference: &'a str,
        options: StopOptions,
    ) -> BoxFuture<'a, Result<(), RestartError>> {
        Box::pin(async move {
            let (engine, container) = (self.clone(), self.0.find(reference)?);
            run_to_completion(async move {
                container.pending().restarts += 1;
                let stopped = engine.stop_run(&container, options).await;
                let _busy = container.busy.lock().await;
                container.pending().restarts -= 1;
                stopped?;
                engine.start_manually(&container).await?;
                engine.0.emit(&container, ContainerAction::Restart);
                Ok(())
            })
            .await
        })
    }

    /// Schedules a restart if the policy requires one. `state` is the container's next state and `ran` the length of
    /// the run. The caller holds `busy`.
    pub(crate) fn plan_restart(
        &self,
        container: &Arc<Container>,
        state: &mut State,
        ran: Duration,
    ) {
        state.restarting = is_due(&container.record().config.restart, state);
        if state.restarting {
            state.restart_count += 1;
            let delay = next_delay(container.pending().restart_delay, ran);
            container.pending().restart_delay = Some(delay);
            self.restart_after(container, delay);
        }
    }

    /// Schedules a restart, superseding any scheduled earlier.
    fn restart_after(&self, container: &Arc<Container>, delay: Duration) {
        let (engine, container) = (Arc::downgrade(&self.0), Arc::clone(container));
        container.pending().plan += 1;
        let plan = container.pending().plan;
        isolation::plain::spawn(async move {
            let mut states = container.state.subscribe();
            // Stop waiting on removal, so that this task does not keep the container's layers.
            let removed = states.wait_for(|state| state.phase == Phase::Removed);
            drop(tokio::time::timeout(delay, removed).await);
            let _busy = container.busy.lock().await;
            let stands = container.pending().plan == plan && container.state.borrow().restarting;
            if let Some(engine) = engine.upgrade().filter(|_| stands) {
                Engine(engine).restart_by_policy(&container).await;
            }
        });
    }

    /// A failed start counts as a failed run, because a network or a disk may only be late at boot.
    async fn restart_by_policy(&self, container: &Arc<Container>) {
        if self.0.closing.load(Ordering::Acquire) {
            return;
        }
        // The policy may have been removed in the meantime.
        if container.record().config.restart != RestartPolicy::No {
            let Err(error) = self.run(container).await else {
                return;
            };
            tracing::warn!(container = container.id, %error, "cannot restart the container");
        }
        let mut state = container.view().state;
        self.plan_restart(container, &mut state, Duration::ZERO);
        container.state.send_replace(state);
        container.write_later();
        container.wake_waiters();
    }

    /// At daemon startup, auto-removes or restarts stopped containers as needed.
    pub(crate) async fn resume(&self) {
        for container in self.0.all() {
            let _busy = container.busy.lock().await;
            self.remove_if_automatic(&container).await;
            if is_due_at_open(&container.record().config.restart, &container.view().state) {
                container.state.send_modify(|state| {
                    state.restarting = true;
                    state.stopped_by_hand = false;
                });
                self.restart_after(&container, Duration::ZERO);
            }
        }
    }
}

impl Container {
    /// Persists a manual start or stop, which determines what the policy does after a power loss. Errors are only
    /// logged, so that a full disk prevents neither.
    pub(crate) async fn write_for_policy(self: &Arc<Self>) {
        if self.record().config.restart != RestartPolicy::No
            && let Err(error) = self.write().await
        {
            tracing::error!(container = self.id, %error, "cannot persist a change to this container");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RestartPolicy::{Always, No, OnFailure, UnlessStopped};

    #[test]
    fn policies_apply_after_an_exit_and_at_daemon_startup() {
        for (policy, exit_code, restart_count, stopped_by_hand, expected) in [
            (No, 1, 0, false, (false, false)),
            (Always, 0, 99, false, (true, true)),
            (Always, 0, 0, true, (false, true)),
            (UnlessStopped, 0, 0, false, (true, true)),
            (UnlessStopped, 137, 0, true, (false, false)),
            (OnFailure { max: 0 }, 0, 0, false, (false, false)),
            (OnFailure { max: 0 }, 1, 99, false, (true, true)),
            (OnFailure { max: 0 }, 137, 0, true, (false, false)),
            (OnFailure { max: 2 }, 1, 1, false, (true, true)),
            (OnFailure { max: 2 }, 1, 2, false, (false, false)),
        ] {
            let state = State {
                phase: Phase::Exited,
                exit_code,
                restart_count,
                stopped_by_hand,
                ..State::default()
            };
            let decided = (is_due(&policy, &state), is_due_at_open(&policy, &state));
            assert_eq!(decided, expected, "{policy:?} {state:?}");
        }
        assert!(!is_due_at_open(&Always, &State::default()));
    }

    #[test]
    fn the_delay_doubles_until_a_run_lasts_long_enough() {
        assert_eq!(next_delay(None, Duration::ZERO), FIRST_DELAY);
        assert_eq!(
            next_delay(Some(FIRST_DELAY), Duration::ZERO),
            FIRST_DELAY * 2
        );
        assert_eq!(next_delay(Some(MAX_DELAY), Duration::ZERO), MAX_DELAY);
        assert_eq!(next_delay(Some(MAX_DELAY), STEADY_RUN), FIRST_DELAY);
    }
}
