//! Talking to processes in containers: attach, exec, and the size of terminals.
//!
//! The supervisor holds the pipes and terminals; a daemon only passes bytes on. So one that dies takes nothing with it but its
//! clients' connections.

mod attach;
mod exec;
mod execs;
mod relay;

pub use attach::AttachOptions;
pub(crate) use execs::Execs;
pub use execs::{ExecConfig, ExecPhase, ExecView};
pub use relay::{Piece, Relay};
pub use sandbox::streams::{TerminalSize, Wanted};

use crate::error::{FindError, LogError};

/// Why a process cannot be talked to, or started.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// There is no such exec, or no longer.
    #[error("No such exec instance: {0}")]
    NoSuchExec(String),
    /// The request cannot be.
    #[error("{0}")]
    Invalid(String),
    /// Not in the container's present state.
    #[error("{0}")]
    Conflict(String),
    /// The exec was started before.
    #[error("{0}")]
    Started(String),
    /// The exec's program cannot be executed; it has an exit code.
    #[error("{0}")]
    NotExecuted(String),
    /// What was written before cannot be read.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The supervisor or the system has failed.
    #[error("{0}")]
    Failed(String),
}

impl StreamError {
    fn not_running(id: &str) -> StreamError {
        StreamError::Conflict(format!("container {id} is not running"))
    }
}

impl From<sandbox::ClientError> for StreamError {
    fn from(error: sandbox::ClientError) -> StreamError {
        match error {
            sandbox::ClientError::Conflict(text) => StreamError::Conflict(text),
            other => StreamError::Failed(other.to_string()),
        }
    }
}
