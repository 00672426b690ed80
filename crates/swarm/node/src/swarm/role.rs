//! Promotes or demotes this node while its containers keep running.
//!
//! The state on disk is consistent after a crash at any point: a manager's Raft state is written before its certificate
//! and removed after it.

use super::init::with_port;
use super::local_node::LocalNode;
use super::restart::Found;
use super::state::{RaftState, State};
use super::{Phase, Swarm, SwarmError, ca_client, repair};
use model::{ClusterSpec, Role};
use pki::random;
use pki::{Credentials, Identity};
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
        let Some(local_node) = self.local_node() else {
            return Ok(());
        };
        match desired {
            Some(Role::Manager) if local_node.manager.is_none() => {
                self.become_manager(&local_node).await
            }
            Some(Role::Worker) if local_node.manager.is_some() => {
                self.become_worker(&local_node).await
            }
            _ => Ok(()),
        }
    }

    async fn become_manager(&self, local_node: &Arc<LocalNode>) -> Result<(), SwarmError> {
        let _renewals = local_node.renewals.lock().await;
        let managers = local_node.state().managers.clone();
        let identity = ca_client::renew(&local_node.identity(), &managers).await?;
        must_be(&identity, Role::Manager)?;
        let mut state = local_node.state().clone();
        // Bind before changing anything, because the port may be in use.
        let listener = manager::listen(&state.listen_addr)
            .await
            .map_err(SwarmError::refused)?;
        let listen = listener.local_addr().map_err(SwarmError::refused)?;
        if let Ok(advertise) = state.advertise_addr.parse() {
            state.advertise_addr = with_port(advertise, listen).to_string();
        }
        state.listen_addr = listen.to_string();
        let paths = self.inner.config.paths();
        // Raft IDs are never reused, so any log from an earlier time as a manager belongs to another ID.
        super::state::remove_dir(&paths.raft()).map_err(SwarmError::refused)?;
        super::autolock::prepare(&paths, &identity, &managers).await?;
        let spec = ClusterSpec::default();
        state.raft = Some(RaftState::new(random::number(), false, &spec));
        state.store(&paths).map_err(SwarmError::refused)?;
        paths
            .store_identity(&identity)
            .map_err(SwarmError::refused)?;
        let credentials = Arc::clone(local_node.credentials());
        credentials.replace(identity).map_err(SwarmError::refused)?;
        local_node.stop().await;
        let (config, known) = (&self.inner.config, Arc::clone(&credentials));
        let taken = LocalNode::take(config, known, state.clone(), Some(listener)).await;
        let new = match taken {
            Ok(new) => new,
            Err(error) => {
                tracing::error!(%error, "this node cannot become a manager yet");
                let found = Found {
                    credentials,
                    state,
                    unwritten: None,
                };
                self.try_later(error.to_string(), None, Some(found));
                return Ok(());
            }
        };
        if let Err(error) = new.join_group().await {
            // A background task keeps retrying.
            tracing::warn!(%error, "the managers have not added this one to the Raft group yet");
        }
        tracing::info!("this node is a manager now");
        self.enter(new);
        Ok(())
    }

    async fn become_worker(&self, local_node: &Arc<LocalNode>) -> Result<(), SwarmError> {
        let _renewals = local_node.renewals.lock().await;
        let identity =
            ca_client::renew(&local_node.identity(), &local_node.managers_to_ask()).await?;
        must_be(&identity, Role::Worker)?;
        self.settle_as_worker(local_node, identity).await;
        Ok(())
    }

    async fn settle_as_worker(&self, local_node: &Arc<LocalNode>, identity: Identity) {
        let managers = local_node.other_managers();
        local_node.stop().await;
        let mut state = local_node.state().clone();
        (state.raft, state.managers) = (None, managers);
        let credentials = Arc::clone(local_node.credentials());
        self.settle(credentials, state, identity).await;
    }

    /// Switches to the role of `identity` immediately. State that cannot be written now (the disk is full) is written
    /// later.
    pub(super) async fn settle(
        &self,
        credentials: Arc<Credentials>,
        state: State,
        identity: Identity,
    ) {
        let role = identity.role().name();
        if let Err(error) = credentials.replace(identity.clone()) {
            tracing::error!(%error, "the new {role} certificate is unusable");
        }
        let mut found = Some(Found {
            credentials,
            state,
            unwritten: Some(identity),
        });
        match self.start(&mut found).await {
            Ok(()) => tracing::info!("this node is a {role} now"),
            Err(error) => {
                tracing::error!(%error, "this node cannot become a {role} yet");
                self.try_later(error.to_string(), None, found);
            }
        }
    }

    /// The node may have been promoted again before it learned of its demotion.
    async fn take_role_after_removal(&self, local_node: &Arc<LocalNode>) -> Result<(), SwarmError> {
        let _renewals = local_node.renewals.lock().await;
        let identity =
            ca_client::renew(&local_node.identity(), &local_node.managers_to_ask()).await?;
        let others = local_node.other_managers();
        if identity.role() == Role::Manager && repair::is_left_out(&identity, &others).await? {
            local_node.stop().await;
            let mut found = Found::of(local_node);
            found.state.managers = others;
            let dir = self.inner.config.paths().raft();
            let remove = || super::state::remove_dir(&dir);
            return self.start_over(found, identity, remove).await;
        }
        must_be(&identity, Role::Worker)?;
        self.settle_as_worker(local_node, identity).await;
        Ok(())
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
            let is_removed = match self.take_role_after_removal(local_node).await {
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

fn must_be(identity: &Identity, role: Role) -> Result<(), SwarmError> {
    if identity.role() == role {
        return Ok(());
    }
    let text = format!(
        "the CA does not know yet that this node is a {}",
        role.name()
    );
    Err(SwarmError::Refused(text))
}
