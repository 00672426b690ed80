//! The node's phase as a [`Status`], and the texts of its refusals.

use super::local_node::LocalNode;
use super::{Phase, SwarmError};
use lifecycle::{Command, Refusal, Status};
use model::Role;
use std::sync::Arc;

const LOCKED_WITHOUT_FORCE: &str = "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message.";

impl Phase {
    pub(super) fn status(&self) -> Status {
        match self {
            Phase::Outside => Status::Inactive,
            Phase::Pending => Status::Pending,
            Phase::Locked { .. } => Status::Locked,
            Phase::Inside(it) if it.manager.is_some() => Status::Active(Role::Manager),
            Phase::Inside(_) => Status::Active(Role::Worker),
            Phase::Failed { again: Some(_), .. } => Status::Retrying,
            Phase::Failed { again: None, .. } => Status::Removed,
        }
    }

    /// The node that runs or has failed.
    pub(super) fn local_node(&self) -> Option<Arc<LocalNode>> {
        match self {
            Phase::Inside(local_node) => Some(Arc::clone(local_node)),
            Phase::Failed { local_node, .. } => local_node.clone(),
            Phase::Outside | Phase::Pending | Phase::Locked { .. } => None,
        }
    }

    /// Checks that `command` is allowed now, and returns the node that it concerns.
    pub(super) fn admit(&self, command: Command) -> Result<Option<Arc<LocalNode>>, SwarmError> {
        let Err(refusal) = self.status().admit(command) else {
            return Ok(self.local_node());
        };
        let text = match (refusal, self) {
            (Refusal::InSwarm, _) => SwarmError::IN_SWARM,
            (Refusal::Locked, _) => SwarmError::LOCKED,
            (Refusal::LockedWithoutForce, _) => LOCKED_WITHOUT_FORCE,
            (Refusal::Removed, Phase::Failed { error, .. }) => error.as_str(),
            (Refusal::NotInSwarm | Refusal::Removed, _) => SwarmError::NOT_PART,
        };
        Err(SwarmError::Refused(text.into()))
    }
}
