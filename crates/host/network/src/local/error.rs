//! The errors of local networks. Tools match Docker's wording in the messages.

use crate::{KernelError, PlaneError};

/// An error, classified by what the caller can do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// There is no such network or container.
    #[error("{0}")]
    NotFound(String),
    /// The request is not allowed in the current state.
    #[error("{0}")]
    Forbidden(String),
    /// A name is taken, or a container is in the wrong state.
    #[error("{0}")]
    Conflict(String),
    /// Docker supports this, but Starling does not yet.
    #[error("{0} is not built yet in this version of Starling")]
    NotBuilt(String),
    /// The operation failed on the host.
    #[error("{0}")]
    Failed(String),
}

pub(super) type Result<T> = std::result::Result<T, NetworkError>;

impl NetworkError {
    /// There is no network with this name or ID.
    pub fn unknown(network: &str) -> NetworkError {
        NetworkError::NotFound(format!("network {network} not found"))
    }
}

impl From<PlaneError> for NetworkError {
    fn from(error: PlaneError) -> NetworkError {
        NetworkError::Failed(notation::error::with_causes(&error))
    }
}

impl From<KernelError> for NetworkError {
    fn from(error: KernelError) -> NetworkError {
        PlaneError::from(error).into()
    }
}

/// Logs an error that has no caller to report to and must not block other work.
pub(super) fn note<T>(done: std::result::Result<T, impl Into<NetworkError>>) {
    fault(done);
}

/// Logs a persistent error, and returns its text for `info`.
pub(super) fn fault<T>(done: std::result::Result<T, impl Into<NetworkError>>) -> Option<String> {
    let error = done.err()?.into();
    tracing::warn!(%error, "cannot configure a local network");
    Some(error.to_string())
}
