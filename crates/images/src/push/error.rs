//! Why a push failed.

use registry::RegistryError;
use thiserror::Error;

use crate::error::{ErrorKind, PullError, StoreError};
use crate::pull::explain::login;
use crate::reference::Reference;

/// [`crate::Images::push`] or [`crate::Images::push_list`] failed.
#[derive(Debug, Clone, Error)]
pub enum PushError {
    /// It cannot be done as it was asked for.
    #[error("{0}")]
    Invalid(String),
    /// This host has no such image.
    #[error("{0}")]
    NotFound(String),
    /// The registry wants other credentials.
    #[error("{0}")]
    Denied(String),
    /// The registry cannot be reached, or does not take it.
    #[error(transparent)]
    Registry(RegistryError),
    /// What is to be pushed cannot be had, or not for this platform.
    #[error(transparent)]
    Source(#[from] PullError),
    /// This host failed.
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
