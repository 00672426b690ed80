//! Why something is not done. Tools look for Docker's words in the texts.

use crate::{KernelError, PlaneError};

/// A refusal or a failure, by what its caller can do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NetworkError {
    /// It can never be.
    #[error("{0}")]
    Invalid(String),
    /// There is no such network or container.
    #[error("{0}")]
    NotFound(String),
    /// It cannot be as things are.
    #[error("{0}")]
    Forbidden(String),
    /// A name is taken, or a container is in the wrong state.
    #[error("{0}")]
    Conflict(String),
    /// Docker can do it.
    #[error("{0} is not built yet in this version of Starling")]
    NotBuilt(String),
    /// The host does not do it.
    #[error("{0}")]
    Failed(String),
}

pub(super) type Result<T> = std::result::Result<T, NetworkError>;

impl NetworkError {
    /// There is no network of this name or id.
    pub fn unknown(network: &str) -> NetworkError {
        NetworkError::NotFound(format!("network {network} not found"))
    }
}

impl From<PlaneError> for NetworkError {
    fn from(error: PlaneError) -> NetworkError {
        NetworkError::Failed(error.told())
    }
}

impl From<KernelError> for NetworkError {
    fn from(error: KernelError) -> NetworkError {
        PlaneError::from(error).into()
    }
}

/// For what has nobody to be answered to, and holds up nothing else.
pub(super) fn note<T>(done: std::result::Result<T, impl Into<NetworkError>>) {
    fault(done);
}

/// The same for what lasts: the text is for `info`.
pub(super) fn fault<T>(done: std::result::Result<T, impl Into<NetworkError>>) -> Option<String> {
    let error = done.err()?.into();
    tracing::warn!(%error, "a network of this host is not as it should be");
    Some(error.to_string())
}
