//! Why something is not done. Tools look for Docker's words in the texts.

use crate::{KernelError, PlaneError};
use std::error::Error;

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
        let causes = std::iter::successors(Some(&error as &dyn Error), |&error| error.source());
        let causes: Vec<String> = causes.map(ToString::to_string).collect();
        NetworkError::Failed(causes.join(": "))
    }
}

impl From<KernelError> for NetworkError {
    fn from(error: KernelError) -> NetworkError {
        PlaneError::from(error).into()
    }
}

/// For what has nobody to be answered to, and holds up nothing else.
pub(super) fn note<T>(done: std::result::Result<T, impl Into<NetworkError>>) {
    if let Err(error) = done {
        let error = error.into();
        tracing::warn!(%error, "a network of this host is not as it should be");
    }
}
