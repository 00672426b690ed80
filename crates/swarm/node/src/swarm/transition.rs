//! Carries out the effects of a [`Machine`], which decides their order and what a failure leads to.

use super::init::with_port;
use super::keys::LockFile;
use super::local_node::LocalNode;
use super::restart::Found;
use super::state::{self, RaftState, State};
use super::{Swarm, SwarmError, autolock, ca_client, regroup, repair};
use lifecycle::{Cause, Effect, End, Input, Machine, Output};
use model::ClusterSpec;
use pki::{Identity, random};
use std::sync::Arc;
use tokio::net::TcpListener;

/// A transition under way, and the values that its effects work on. The caller sets those that it has.
pub(super) struct Transition {
    swarm: Swarm,
    cause: Cause,
    machine: Machine,
    /// The node that ran before, and after [`Effect::Launch`] the new one.
    pub(super) node: Option<Arc<LocalNode>>,
    /// What the new node starts from.
    pub(super) found: Option<Found>,
    /// The new identity.
    pub(super) identity: Option<Identity>,
    /// The managers to ask.
    pub(super) managers: Vec<String>,
    pub(super) listener: Option<TcpListener>,
    stored: Option<State>,
    lock: Option<LockFile>,
    error: Option<SwarmError>,
}

fn present<T>(value: Option<T>) -> T {
    value.expect("the caller or an earlier effect has set this value")
}

impl Transition {
    pub(super) fn new(swarm: &Swarm, cause: Cause) -> Transition {
        Transition {
            swarm: swarm.clone(),
            cause,
            machine: Machine::new(cause),
            node: None,
            found: None,
            identity: None,
            managers: Vec::new(),
            listener: None,
            stored: None,
            lock: None,
            error: None,
        }
    }

    /// Only asks the managers, which needs no turn and may be canceled. Returns whether anything is left to do.
    pub(super) async fn ask(&mut self) -> Result<bool, SwarmError> {
        loop {
            match self.machine.output() {
                Output::Do(it @ (Effect::Renew | Effect::AskIfLeftOut)) => self.step(it).await,
                Output::Do(_) => return Ok(true),
                Output::End(end) => return self.conclude(end).map(|()| false),
            }
        }
    }

    /// Runs to the end. The caller holds the lock on changes of the membership.
    pub(super) async fn finish(&mut self) -> Result<(), SwarmError> {
        loop {
            match self.machine.output() {
                Output::Do(effect) => self.step(effect).await,
                Output::End(end) => return self.conclude(end),
            }
        }
    }

    async fn step(&mut self, effect: Effect) {
        // Boxed, because it is large and every command that changes the membership contains it.
        let result = Box::pin(self.perform(effect)).await;
        let input = result.unwrap_or_else(|error| {
            self.error = Some(error);
            Input::Failed
        });
        self.machine.step(input);
    }

    fn conclude(&mut self, end: End) -> Result<(), SwarmError> {
        match end {
            End::Done => {}
            End::Changed(role) => tracing::info!("this node is a {} now", role.name()),
            End::Deferred(role) => {
                let error = present(self.error.take());
                tracing::error!(%error, "this node cannot become a {} yet", role.name());
                self.swarm
                    .try_later(error.to_string(), None, self.found.take());
            }
            End::NotIssued(role) => {
                let role = role.name();
                let text = format!("the CA does not know yet that this node is a {role}");
                return Err(SwarmError::Refused(text));
            }
            End::Failed => return Err(present(self.error.take())),
        }
        Ok(())
    }

    fn state(&mut self) -> &mut State {
        &mut present(self.found.as_mut()).state
    }

    async fn perform(&mut self, effect: Effect) -> Result<Input, SwarmError> {
        let swarm = self.swarm.clone();
        let config = &swarm.inner.config;
        let paths = config.paths();
        match effect {
            Effect::ReadState => {
                self.stored = State::load(&paths).map_err(SwarmError::refused)?;
                return Ok(Input::Answer(self.stored.is_some()));
            }
            Effect::ReadLock => {
                self.lock = paths.closed_lock()?;
                return Ok(Input::Answer(self.lock.is_some()));
            }
            Effect::ReadIdentity => {
                let found = Found::read(&paths, present(self.stored.take()))?;
                swarm.publish(&found.credentials, &found.state);
                self.found = Some(found);
            }
            Effect::ReadRaftId => {
                if let Some(stored) = State::load(&paths).map_err(SwarmError::refused)? {
                    self.state().follow_raft_id(stored);
                }
            }
            Effect::Renew => return self.renew().await,
            Effect::AskIfLeftOut => {
                let identity = present(self.identity.as_ref());
                let answer = repair::is_left_out(identity, &self.managers).await;
                return answer.map(Input::Answer);
            }

            Effect::NewRaftId => {
                let spec = ClusterSpec::default();
                self.state().raft = Some(RaftState::new(random::number(), false, &spec));
            }
            Effect::DropRaftId => self.state().raft = None,
            Effect::DropForcedCluster => {
                let state = self.state();
                (state.alone, state.deposed) = (false, Vec::new());
            }
            Effect::UseIdentity => {
                let credentials = &present(self.found.as_ref()).credentials;
                let replaced = credentials.replace(present(self.identity.clone()));
                replaced.map_err(SwarmError::refused)?;
            }
            Effect::UseUnstoredIdentity => {
                let (found, identity) =
                    (present(self.found.as_mut()), present(self.identity.clone()));
                if let Err(error) = found.credentials.replace(identity.clone()) {
                    let role = identity.role().name();
                    tracing::error!(%error, "the new {role} certificate is unusable");
                }
                found.unwritten = Some(identity);
            }
            Effect::MarkStored => present(self.found.as_mut()).unwritten = None,
            Effect::ResetRetries => swarm.reset_pause(),

            Effect::StoreState => self.state().store(&paths).map_err(SwarmError::refused)?,
            Effect::StoreIdentity => {
                let stored = paths.store_identity(present(self.identity.as_ref()));
                stored.map_err(SwarmError::refused)?;
            }
            Effect::PrepareLock => {
                let identity = present(self.identity.as_ref());
                autolock::prepare(&paths, identity, &self.managers).await?;
            }
            Effect::RemoveLock => paths.remove_lock(None)?,
            Effect::RemoveLog => state::remove_dir(&paths.raft()).map_err(SwarmError::refused)?,
            Effect::SetLogAside => repair::set_aside(&paths).map_err(SwarmError::refused)?,
            Effect::Wipe => state::wipe(&paths).map_err(SwarmError::refused)?,
            Effect::CleanUp => {
                if let Err(error) = state::wipe(&paths) {
                    tracing::warn!(%error, "cannot clean up after a failed swarm join");
                }
            }
            Effect::FormGroup => {
                let found = present(self.found.as_mut());
                let identity = found.credentials.get().identity.clone();
                regroup::form_new_group(config, &identity, &mut found.state).await?;
            }

            Effect::Listen => self.listen().await?,
            Effect::Launch => {
                let found = present(self.found.as_ref());
                let (credentials, state) = (Arc::clone(&found.credentials), found.state.clone());
                let listener = self.listener.take();
                self.node = Some(LocalNode::take(config, credentials, state, listener).await?);
            }
            Effect::JoinGroup => present(self.node.as_ref()).join_group().await?,
            Effect::TryJoinGroup => {
                if let Err(error) = present(self.node.as_ref()).join_group().await {
                    tracing::warn!(%error, "the managers have not added this one to the Raft group yet");
                }
            }
            Effect::Activate => swarm.enter(present(self.node.clone())),
            Effect::Lock => {
                swarm.enter_locked(present(self.lock.take()), present(self.stored.take()))
            }
            Effect::StepDown => {
                if let Some(node) = &self.node
                    && let Some(manager) = &node.manager
                {
                    manager.raft().step_down().await;
                }
            }
            Effect::StopAgent => {
                swarm.inner.membership.send_replace(None);
                swarm.inner.role.send_replace(None);
            }
            Effect::LeaveGroup => self.leave_group().await,
            Effect::Stop => self.stop().await,
        }
        Ok(Input::Done)
    }

    async fn renew(&mut self) -> Result<Input, SwarmError> {
        let own = match &self.found {
            Some(found) => found.credentials.get().identity.clone(),
            None => present(self.node.as_ref()).identity(),
        };
        let identity = ca_client::renew(&own, &self.managers).await?;
        if matches!(self.cause, Cause::Demote | Cause::Removed) {
            // From here on, this node's own manager does not count.
            self.managers = present(self.node.as_ref()).other_managers();
        }
        let role = identity.role();
        self.identity = Some(identity);
        Ok(Input::Issued(role))
    }

    async fn listen(&mut self) -> Result<(), SwarmError> {
        let mut found = Found::of(present(self.node.as_deref()));
        let state = &mut found.state;
        let listener = manager::listen(&state.listen_addr).await;
        let listener = listener.map_err(SwarmError::refused)?;
        let listen = listener.local_addr().map_err(SwarmError::refused)?;
        if let Ok(advertise) = state.advertise_addr.parse() {
            state.advertise_addr = with_port(advertise, listen).to_string();
        }
        state.listen_addr = listen.to_string();
        (self.found, self.listener) = (Some(found), Some(listener));
        Ok(())
    }

    async fn leave_group(&mut self) {
        let Some(node) = &self.node else { return };
        let Err(error) = node.leave_group().await else {
            return;
        };
        if self.cause == Cause::Leave {
            tracing::warn!(%error, "leaving by force: this manager is still a member of the Raft group");
        } else {
            tracing::warn!(%error, "this manager may still be a member of the Raft group");
        }
    }

    /// Stops the node. Its last state becomes that of the transition, unless that has one.
    async fn stop(&mut self) {
        let Some(node) = &self.node else { return };
        node.stop().await;
        if self.found.is_none() {
            let mut found = Found::of(node);
            found.state.managers.clone_from(&self.managers);
            self.found = Some(found);
        }
    }
}
