//! I/O with processes in containers: attach, exec and terminal resizing.
//!
//! The supervisor holds the pipes and terminals, and the daemon only relays bytes. If the daemon dies, only its
//! clients' connections are lost.

mod attach;
mod exec;
mod execs;
mod held;
mod port;
mod relay;

pub use attach::AttachOptions;
pub(crate) use execs::Execs;
pub use execs::{ExecConfig, ExecPhase, ExecView};
pub use held::ClientGuard;
pub use relay::{Piece, Relay};
pub use sandbox::all_read;
pub use sandbox::streams::{TerminalSize, Wanted};

use crate::error::{FindError, LogError};

/// Why a process cannot be attached to or started.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    /// There is no such container.
    #[error(transparent)]
    Find(#[from] FindError),
    /// The exec does not exist, or no longer does.
    #[error("No such exec instance: {0}")]
    NoSuchExec(String),
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The container's current state does not allow the request.
    #[error("{0}")]
    Conflict(String),
    /// The exec was started before.
    #[error("{0}")]
    Started(String),
    /// The exec's command cannot be executed. The exec has an exit code.
    #[error("{0}")]
    NotExecuted(String),
    /// Earlier output cannot be read.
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
            sandbox::ClientError::Conflict(text) | sandbox::ClientError::NotRunning(text) => {
                StreamError::Conflict(text)
            }
            other => StreamError::Failed(other.to_string()),
        }
    }
}
