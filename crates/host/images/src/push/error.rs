//! Why a push failed.

use registry::RegistryError;
use thiserror::Error;

use crate::error::{ErrorKind, PullError, StoreError};
use crate::pull::explain::login;
use crate::reference::Reference;

/// [`crate::Images::push`] or [`crate::Images::push_list`] failed.
#[derive(Debug, Clone, Error)]
pub enum PushError {
    /// The request is invalid.
    #[error("{0}")]
    Invalid(String),
    /// This host has no such image.
    #[error("{0}")]
    NotFound(String),
    /// The registry requires different credentials.
    #[error("{0}")]
    Denied(String),
    /// The registry is unreachable, or rejects the push.
    #[error(transparent)]
    Registry(RegistryError),
    /// The source image is unavailable, or is not for this platform.
    #[error(transparent)]
    Source(#[from] PullError),
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl PushError {
    pub(crate) fn of(name: &Reference, error: RegistryError) -> Self {
        match error {
            RegistryError::Unauthorized { .. } | RegistryError::Denied { .. } => {
                Self::Denied(format!(
                    "push access denied, repository does not exist or may require authorization: {error}{}",
                    login(name)
                ))
            }
            error => Self::Registry(error),
        }
    }

    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Invalid(_) => ErrorKind::InvalidArgument,
            Self::NotFound(_) => ErrorKind::NotFound,
            Self::Denied(_) => ErrorKind::Unauthorized,
            Self::Registry(_) => ErrorKind::Unavailable,
            Self::Source(error) => error.kind(),
            Self::Store(_) => ErrorKind::Internal,
        }
    }
}
