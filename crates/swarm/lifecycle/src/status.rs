//! What a node accepts between two transitions.

use crate::Cause;
use model::Role;

/// A node's part in a swarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is not in a swarm.
    Inactive,
    /// It is creating or joining a swarm.
    Pending,
    /// It is a manager that waits for its unlock key.
    Locked,
    /// It runs in this role.
    Active(Role),
    /// It has failed to start or its manager has stopped, and it tries again.
    Retrying,
    /// It has lost its membership.
    Removed,
}

/// An operator's command that changes the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `swarm init`, `swarm join` or `swarm restore`.
    Enter,
    /// `swarm leave`.
    Leave,
    /// `swarm leave --force`.
    ForceLeave,
    /// `swarm init --force-new-cluster`.
    ForceNewCluster,
    /// `swarm change-address`.
    ChangeAddress,
}

/// Why a status does not allow a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The node is in a swarm already.
    InSwarm,
    /// The node is not in a swarm.
    NotInSwarm,
    /// The command needs the unlock key.
    Locked,
    /// The command needs the unlock key or `--force`.
    LockedWithoutForce,
    /// The node has lost its membership.
    Removed,
}

impl Status {
    /// Checks that a node with this status may run `command`.
    pub fn admit(self, command: Command) -> Result<(), Refusal> {
        match (self, command) {
            (Status::Inactive, Command::Enter) => Ok(()),
            (_, Command::Enter) => Err(Refusal::InSwarm),
            (Status::Inactive | Status::Pending, _) => Err(Refusal::NotInSwarm),
            (Status::Locked, Command::ForceLeave) => Ok(()),
            (Status::Locked, Command::Leave) => Err(Refusal::LockedWithoutForce),
            (Status::Locked, _) => Err(Refusal::Locked),
            (Status::Removed, Command::ChangeAddress) => Err(Refusal::Removed),
            (Status::Active(_) | Status::Retrying | Status::Removed, _) => Ok(()),
        }
    }

    /// The transition to the role that the leader has assigned. Only a running node has one.
    pub fn role_change(self, assigned: Role) -> Option<Cause> {
        match (self, assigned) {
            (Status::Active(Role::Worker), Role::Manager) => Some(Cause::Promote),
            (Status::Active(Role::Manager), Role::Worker) => Some(Cause::Demote),
            _ => None,
        }
    }
}
