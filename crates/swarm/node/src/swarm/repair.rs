//! Lets a manager that cannot run follow its demotion, and its promotion after that.
//!
//! It keeps its log and its Raft ID until the leader has removed it from the group. It returns only under a new ID: with
//! the old one it could vote twice in a term, or elect a leader that lacks entries which it had acknowledged.

use super::local_node::{self, LocalNode};
use super::restart::Found;
use super::state::{Paths, State};
use super::transition::Transition;
use super::{Phase, Swarm, SwarmError, ca_client};
use lifecycle::Cause;
use manager::Connector;
use model::Role;
use model::control::{Query, Selector};
use model::doctor::Problem;
use pki::Identity;
use std::io;
use std::sync::Arc;

/// A manager that has failed to start or has stopped, and is being retried.
struct Stopped {
    attempt: u64,
    /// The instance that has stopped.
    left: Option<Arc<LocalNode>>,
    /// Its list of managers has only the others.
    found: Found,
}

impl Swarm {
    /// Takes the role that the swarm has for this node, if it is a manager that cannot run and was removed from the
    /// group. It asks the managers, because its agent may have missed a role, or have no valid certificate.
    pub(super) async fn repair_manager(&self) -> Result<(), SwarmError> {
        let Some(stopped) = self.stopped_manager() else {
            return Ok(());
        };
        let Stopped {
            attempt,
            left,
            found,
        } = stopped;
        let is_over =
            |now: &Phase| !matches!(now, Phase::Failed { again, .. } if *again == Some(attempt));
        let mut phase = self.inner.phase.subscribe();
        let hint = self.inner.config.hint.borrow().clone();
        let is_joining = found.state.raft.as_ref().is_some_and(|raft| !raft.joined);
        let mut transition = Transition::new(self, Cause::Repair { is_joining });
        transition.managers = Vec::from_iter(hint.into_iter().chain(found.state.managers.clone()));
        (transition.node, transition.found) = (left, Some(found));
        let asked = tokio::select! {
            asked = transition.ask() => asked,
            () = async { drop(phase.wait_for(is_over).await) } => return Ok(()),
        };
        // Each further attempt to start the manager leads here again.
        let asked =
            asked.inspect_err(|error| tracing::debug!(%error, "no manager tells this node's role"));
        let Ok(true) = asked else {
            return Ok(());
        };
        let _turn = self.inner.changing.lock().await;
        if is_over(&phase.borrow()) {
            return Ok(());
        }
        transition.finish().await
    }

    fn stopped_manager(&self) -> Option<Stopped> {
        let Phase::Failed {
            local_node: left,
            again: Some(attempt),
            ..
        } = self.inner.phase.borrow().clone()
        else {
            return None;
        };
        let membership = self.inner.membership.borrow().clone()?;
        let credentials = membership.connector.credentials();
        if credentials.get().identity.role() != Role::Manager {
            return None;
        }
        let mut state = State::load(&self.inner.config.paths()).ok()??;
        state.epoch = state.epoch.max(membership.epoch);
        let leader = self.inner.config.leader.borrow().clone();
        let is_rest = |addr: &String| Some(addr) != leader.as_ref();
        let rest = std::mem::take(&mut state.managers)
            .into_iter()
            .filter(is_rest);
        let all = leader.clone().into_iter().chain(rest);
        state.managers = all.filter(|addr| *addr != state.advertise_addr).collect();
        let found = Found {
            credentials,
            state,
            unwritten: None,
        };
        Some(Stopped {
            attempt,
            left,
            found,
        })
    }

    /// Reports the logs that were set aside, until the operator has deleted them.
    pub(crate) fn set_aside_problem(&self) -> Option<Problem> {
        let dir = self.inner.config.paths().set_aside();
        std::fs::read_dir(&dir).ok()?.next()?.ok()?;
        Some(Problem::warning(
            "host",
            format!(
                "{} has a Raft log that this node could not use, with the swarm's secrets",
                dir.display()
            ),
            "delete that directory once you have seen that the swarm lacks nothing",
        ))
    }
}

/// Whether the node is meant to be a manager and is not in the Raft group, as after a demotion and a promotion.
pub(super) async fn is_left_out(
    identity: &Identity,
    managers: &[String],
) -> Result<bool, SwarmError> {
    let connector = Connector::new(local_node::credentials(identity.clone())?);
    let query = Query::Nodes(Selector::Id(identity.node().clone()));
    let found = ca_client::query(&connector, managers, &query).await?;
    Ok(found.nodes.iter().any(|found| {
        let node = &found.node;
        node.spec.role == Role::Manager && node.role == Role::Manager && node.manager.is_none()
    }))
}

/// Keeps the log: after a forced new cluster, it may have the only copy of the last changes.
pub(super) fn set_aside(paths: &Paths) -> io::Result<()> {
    if !paths.raft().try_exists()? {
        return Ok(());
    }
    // Under autolock, the log cannot be read without this file, which a demotion removes.
    if paths.lock_file().try_exists()? {
        std::fs::copy(paths.lock_file(), paths.raft().join("autolock"))?;
    }
    disk::create_private_dir(&paths.set_aside())?;
    let name = format!("raft-{}", crate::host::unix_nanos());
    let target = paths.set_aside().join(name);
    std::fs::rename(paths.raft(), &target)?;
    tracing::warn!(path = %target.display(), "the Raft log of this node was set aside");
    disk::sync_parent(&target)?;
    disk::sync_parent(&paths.raft())
}
