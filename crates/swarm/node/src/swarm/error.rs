//! Errors in creating, joining or leaving a swarm.

use model::control::ControlError;

/// The reason a change to this node's swarm membership failed. Texts are Docker's where tools match them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwarmError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The node is in the wrong state, or the operation failed. Docker returns HTTP status 503 for this.
    #[error("{0}")]
    Refused(String),
    /// The manager at this address names this node's swarm, but has a root that the node does not trust.
    #[error(
        "this node refuses the manager at {0}, which has this swarm's ID but a root certificate that the node does not trust"
    )]
    Untrusted(String),
    /// Another manager refused. Formatted as gRPC clients print it: `rpc error: code = … desc = …`.
    #[error("rpc error: code = {code} desc = {text}")]
    Remote {
        /// The name of the gRPC status code.
        code: String,
        /// The error message.
        text: String,
    },
}

impl SwarmError {
    pub(super) const IN_SWARM: &str = r#"This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one."#;
    pub(super) const NO_SWARM: &str = r#"This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again."#;
    pub(super) const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
    pub(super) const LOCKED: &str = r#"Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it."#;
    pub(super) const LOCK_DAMAGED: &str = "the key is right, but the file swarm/lock is damaged: put it back, or demote this node on another manager. After a reboot, also remove it there, run 'starling swarm leave --force' here, and join again";
    pub(super) const NOT_PART: &str = "This node is not part of a swarm";

    /// Includes all causes in the text, since "cannot create a file" is useless without "no space left on device".
    pub(super) fn refused(error: impl std::error::Error) -> SwarmError {
        SwarmError::Refused(notation::error::with_causes(&error))
    }
}

impl From<tonic::Status> for SwarmError {
    fn from(status: tonic::Status) -> SwarmError {
        SwarmError::Remote {
            code: format!("{:?}", status.code()),
            text: status.message().to_owned(),
        }
    }
}

impl From<SwarmError> for ControlError {
    /// The HTTP API turns `NotManager` into status 503 with only the text.
    fn from(error: SwarmError) -> ControlError {
        match error {
            SwarmError::Invalid(text) => ControlError::InvalidArgument(text),
            SwarmError::Remote { ref code, ref text } if code == "InvalidArgument" => {
                ControlError::InvalidArgument(text.clone())
            }
            error => ControlError::NotManager(error.to_string()),
        }
    }
}

impl From<isolation::Unfinished> for SwarmError {
    fn from(why: isolation::Unfinished) -> Self {
        SwarmError::refused(why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot create a log segment")]
    struct Segment(#[source] io::Error);

    #[test]
    fn a_refusal_includes_its_causes() {
        let full = io::Error::from(io::ErrorKind::StorageFull);
        let text = SwarmError::refused(Segment(full)).to_string();
        assert_eq!(text, "cannot create a log segment: no storage space");
    }
}
