//! `login`: checks whether a registry accepts a user's credentials.

use futures_util::future::BoxFuture;
use registry::RegistryError;
use thiserror::Error;

use crate::catalog::Images;
use crate::error::ErrorKind;
use crate::types::Auth;

/// A failed login, with the registry's reason.
#[derive(Debug, Clone, Error)]
#[error(transparent)]
pub struct LoginError(#[from] RegistryError);

impl LoginError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self.0 {
            RegistryError::Unauthorized { .. } | RegistryError::Denied { .. } => {
                ErrorKind::Unauthorized
            }
            _ => ErrorKind::Unavailable,
        }
    }
}

impl Images {
    /// Authenticates with the registry at `address` (`host[:port]`; empty for Docker Hub). Returns the identity token
    /// to store instead of the password, if the registry issues one.
    pub fn login<'a>(
        &'a self,
        address: &'a str,
        auth: Auth,
    ) -> BoxFuture<'a, Result<Option<String>, LoginError>> {
        Box::pin(async move {
            let done = self.inner.puller.registries.login(address, auth).await?;
            Ok(done.identity_token)
        })
    }
}
