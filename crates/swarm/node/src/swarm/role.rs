//! Promotes or demotes this node while its containers keep running.

use super::local_node::LocalNode;
use super::transition::Transition;
use super::{Phase, Swarm, SwarmError};
use lifecycle::Cause;
use model::Role;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The delay before a role change is retried. The CA may not know of it yet, or no manager may be reachable.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The number of retries at that delay, two seconds in total. After that the cause is not transient (a full disk, a
/// port in use), and each attempt makes the CA issue a certificate, so the delay doubles.
const QUICK_TRIES: u32 = 10;
/// The maximum delay, which bounds how long an operator waits after fixing the cause.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// How long a manager that was removed from the Raft group waits for its new role before it reports an error. This is
/// Docker's timeout for a role change.
const ROLE_WAIT: Duration = Duration::from_secs(16);

impl Swarm {
    /// Records the role that the leader assigned. The change happens in the background, and is retried until it
    /// succeeds or another role is assigned.
    pub fn note_role(&self, role: Role) {
        self.inner.role.send_replace(Some(role));
    }

    /// Follows [`Swarm::note_role`] as long as the swarm exists.
    pub(super) async fn follow_role(self) {
        let mut assigned = self.inner.role.subscribe();
        let mut phase = self.inner.phase.subscribe();
        let mut failures = 0;
        loop {
            let desired = *assigned.borrow_and_update();
            phase.mark_unchanged();
            let taken = self.take_role(desired).await;
            failures = if taken.is_ok() { 0 } else { failures + 1 };
            self.note_held_back(taken.err());
            let go_on = tokio::select! {
                changed = assigned.changed() => changed.is_ok(),
                // A node that failed to start before may have started with another role.
                changed = phase.changed() => changed.is_ok(),
                () = sleep(pause(failures)), if failures > 0 => true,
            };
            if !go_on {
                return;
            }
        }
    }

    /// Logs each reason once, not on every attempt.
    fn note_held_back(&self, error: Option<SwarmError>) {
        let why = error.map(|error| format!("this node has not changed its role yet: {error}"));
        let held_back = &self.inner.held_back;
        let mut known = isolation::lock(held_back);
        if *known != why {
            if let Some(why) = &why {
                tracing::warn!("{why}");
            }
            *known = why;
        }
    }

    /// The reason the node has not taken its assigned role, or an empty string.
    pub(super) fn held_back(&self) -> String {
        let held_back = &self.inner.held_back;
        let known = isolation::lock(held_back);
        known.clone().unwrap_or_default()
    }

    async fn take_role(&self, desired: Option<Role>) -> Result<(), SwarmError> {
        self.repair_manager().await?;
        let _turn = self.inner.changing.lock().await;
        let phase = self.inner.phase.borrow().clone();
        let cause = desired.and_then(|role| phase.status().role_change(role));
        match cause.zip(phase.local_node()) {
            Some((cause, local_node)) => self.change_role(cause, &local_node).await,
            None => Ok(()),
        }
    }

    async fn change_role(
        &self,
        cause: Cause,
        local_node: &Arc<LocalNode>,
    ) -> Result<(), SwarmError> {
        let _renewals = local_node.renewals.lock().await;
        let mut transition = Transition::new(self, cause);
        transition.node = Some(Arc::clone(local_node));
        transition.managers = match cause {
            Cause::Promote => local_node.state().managers.clone(),
            _ => local_node.managers_to_ask(),
        };
        transition.finish().await
    }

    /// Asks for this node's role after its removal from the group, until it has taken it or has left the swarm. A node
    /// that reaches no manager reports `reason` as an error, and keeps asking.
    pub(super) async fn follow_removal(&self, local_node: &Arc<LocalNode>, reason: String) {
        let deadline = Instant::now() + ROLE_WAIT;
        let mut leader = self.inner.config.leader.subscribe();
        for failures in 0.. {
            let turn = self.inner.changing.lock().await;
            let runs = match &*self.inner.phase.borrow() {
                Phase::Inside(it) if Arc::ptr_eq(it, local_node) => true,
                Phase::Failed {
                    local_node: Some(it),
                    again: None,
                    ..
                } if Arc::ptr_eq(it, local_node) => false,
                _ => return,
            };
            let is_removed = match self.change_role(Cause::Removed, local_node).await {
                Ok(()) => return,
                Err(SwarmError::Remote { code, .. }) if code == "FailedPrecondition" => true,
                Err(error) => {
                    tracing::debug!(%error, "cannot get this node's role from any manager");
                    false
                }
            };
            if runs && (is_removed || Instant::now() >= deadline) {
                self.fail(reason.clone(), Some(Arc::clone(local_node)), None);
                local_node.stop().await;
            }
            if is_removed {
                return;
            }
            drop(turn);
            drop(timeout(pause(failures), leader.changed()).await);
        }
    }
}

fn pause(failures: u32) -> Duration {
    let doublings = failures.saturating_sub(QUICK_TRIES).min(u32::BITS - 1);
    let factor = 1_u32 << doublings;
    RETRY_DELAY.saturating_mul(factor).min(MAX_RETRY_DELAY)
}
