//! Errors from connecting to the supervisor and from its requests.

use std::io;
use std::path::PathBuf;

use thiserror::Error;

use crate::protocol::{Refusal, RefusalKind, Reply};

/// Why there is no connection to a supervisor.
#[derive(Debug, Error)]
pub enum ConnectError {
    /// The directory for its socket cannot be created.
    #[error("cannot create the directory {path}")]
    ExecRoot {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The socket exists but does not accept connections.
    #[error("cannot connect to the supervisor's socket {path}")]
    Connect {
        /// The socket.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The supervisor binary cannot be executed.
    #[error("cannot execute {binary} as supervisor")]
    Spawn {
        /// The binary.
        binary: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The new supervisor reported a startup error.
    #[error("the supervisor did not start: {0}")]
    Start(String),
    /// The peer on the socket is not a compatible supervisor.
    #[error("the supervisor on {path} uses an incompatible protocol: {reason}")]
    Protocol {
        /// The socket.
        path: PathBuf,
        /// What was wrong.
        reason: String,
    },
}

/// Why a request to the supervisor failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ClientError {
    /// The connection broke. Call [`list`](super::Supervisor::list) to learn whether the request took effect.
    #[error("the connection to the supervisor is lost")]
    Lost,
    /// The supervisor holds no such container.
    #[error("{0}")]
    NoSuchContainer(String),
    /// The container has exited, or has not started yet.
    #[error("{0}")]
    NotRunning(String),
    /// The request is not allowed in the container's current state.
    #[error("{0}")]
    Conflict(String),
    /// The request cannot be sent.
    #[error("the request to the supervisor cannot be sent: {0}")]
    Unsendable(String),
}

/// Why a container did not start. A failed start leaves nothing behind.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum StartError {
    /// The supervisor already has a container with this ID.
    #[error("{0}")]
    AlreadyExists(String),
    /// The spec is invalid, so nothing was attempted.
    #[error("{0}")]
    InvalidSpec(String),
    /// A lease expired before the command was executed.
    #[error("{0}")]
    NoLease(String),
    /// Setup failed, or the command cannot be executed. The message gives the reason.
    #[error("{message}")]
    Failed {
        /// Docker's message, where there is one.
        message: String,
        /// Docker's exit code: 127 not found, 126 not executable, 128 anything else.
        exit_code: i32,
    },
    /// The connection failed. Call [`list`](super::Supervisor::list) to learn whether the container is running.
    #[error(transparent)]
    Client(ClientError),
}

impl StartError {
    /// Docker's exit code for a container that could not be started.
    pub fn exit_code(&self) -> i32 {
        match self {
            StartError::Failed { exit_code, .. } => *exit_code,
            _ => 128,
        }
    }
}

/// Why an exec process did not start, or why its exit is unknown.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ExecError {
    /// The container is being set up, or has exited.
    #[error("{0}")]
    NotRunning(String),
    /// The spec is invalid, so nothing was attempted.
    #[error("{0}")]
    InvalidSpec(String),
    /// The command cannot be executed. The message gives the reason.
    #[error("{message}")]
    Failed {
        /// Docker's message, where there is one.
        message: String,
        /// Docker's exit code: 127 not found, 126 not executable, 128 anything else.
        exit_code: i32,
    },
    /// The container does not exist, or the connection failed, which kills the process.
    #[error(transparent)]
    Client(ClientError),
}

pub(super) fn exec_error(refusal: Refusal) -> ExecError {
    match refusal.kind {
        RefusalKind::NotRunning => ExecError::NotRunning(refusal.message),
        RefusalKind::InvalidSpec => ExecError::InvalidSpec(refusal.message),
        RefusalKind::SetupFailed => ExecError::Failed {
            message: refusal.message,
            exit_code: refusal.exit_code,
        },
        _ => ExecError::Client(unexpected(Err(refusal))),
    }
}

pub(super) fn unexpected(reply: Result<Reply, Refusal>) -> ClientError {
    match reply {
        Err(refusal) if refusal.kind == RefusalKind::NoSuchContainer => {
            ClientError::NoSuchContainer(refusal.message)
        }
        Err(refusal) if refusal.kind == RefusalKind::NotRunning => {
            ClientError::NotRunning(refusal.message)
        }
        Err(refusal) => ClientError::Conflict(refusal.message),
        Ok(reply) => {
            ClientError::Conflict(format!("unexpected reply from the supervisor: {reply:?}"))
        }
    }
}

pub(super) fn start_error(refusal: Refusal) -> StartError {
    match refusal.kind {
        RefusalKind::AlreadyExists => StartError::AlreadyExists(refusal.message),
        RefusalKind::InvalidSpec => StartError::InvalidSpec(refusal.message),
        RefusalKind::NoLease => StartError::NoLease(refusal.message),
        _ => StartError::Failed {
            message: refusal.message,
            exit_code: refusal.exit_code,
        },
    }
}
