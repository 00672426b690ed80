//! `docker login`: checks whether a registry accepts credentials.

use std::sync::Arc;

use crate::authorization::Authorization;
use crate::credentials::Auth;
use crate::error::{Missing, RegistryError};
use crate::reference::DEFAULT_DOMAIN;
use crate::registries::{Registries, Request};

/// The result of a successful login.
#[derive(Clone, PartialEq, Eq)]
pub struct LoggedIn {
    /// A token to store instead of the password, if the registry issues one.
    pub identity_token: Option<String>,
}

impl Registries {
    /// Logs in to the registry at `address`: `host[:port]`, a URL as old clients send it, or an empty string for Docker
    /// Hub.
    ///
    /// # Errors
    /// Fails if the registry rejects the credentials or cannot check them.
    pub async fn login(&self, address: &str, auth: Auth) -> Result<LoggedIn, RegistryError> {
        // A user will not wait minutes for a login, but a brief outage should not fail it.
        let on_wait = Arc::new(|_: &_| {});
        let authorization = Authorization::new(Some(auth), String::new());
        let connection = self
            .connect(registry_of(address), authorization, on_wait)
            .await?;
        let request = Request {
            path: "/v2/",
            accept: &[],
            from: 0,
            missing: Missing::Name,
        };
        connection.send_get(request).await?;
        Ok(LoggedIn {
            identity_token: connection.authorization.identity_token().await,
        })
    }
}

/// Extracts the registry from the address that a client sends.
pub(crate) fn registry_of(address: &str) -> &str {
    let address = address.trim();
    let host = address
        .strip_prefix("https://")
        .or_else(|| address.strip_prefix("http://"))
        .unwrap_or(address);
    match host.split('/').next().unwrap_or_default() {
        "" | "index.docker.io" | "registry-1.docker.io" => DEFAULT_DOMAIN,
        host => host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_addresses_map_to_registries() {
        for (address, want) in [
            ("", "docker.io"),
            ("https://index.docker.io/v1/", "docker.io"),
            ("docker.io", "docker.io"),
            ("127.0.0.1:5000", "127.0.0.1:5000"),
            ("https://registry.example/v2/", "registry.example"),
            (" http://r:5000 ", "r:5000"),
        ] {
            assert_eq!(registry_of(address), want, "{address:?}");
        }
    }
}
