//! Pull-through mirrors of Docker Hub. They are tried first, in order.

use std::fmt;
use std::str::FromStr;

use reqwest::Url;

use crate::authorization::Authorization;
use crate::error::{RegistryError, SettingsError};
use crate::reference::{DEFAULT_DOMAIN, Reference};
use crate::registries::{Connection, Registries};
use crate::repository::Repository;
use crate::retry::OnWait;

/// An entry of `registry-mirrors`. Its scheme decides whether it is reached by TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirror(Url);

impl FromStr for Mirror {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Self, SettingsError> {
        if text.contains(['@', '?', '#']) {
            return Err(SettingsError::Mirror(
                "it must not have a user, password, query or fragment".to_owned(),
            ));
        }
        let url = Url::parse(text)
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        url.map(Self)
            .ok_or_else(|| SettingsError::Mirror(format!("{text:?} is not an HTTP or HTTPS URL")))
    }
}

impl fmt::Display for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Registries {
    /// Replaces the mirrors for future operations.
    pub fn set_mirrors(&self, mirrors: Vec<Mirror>) {
        *isolation::write_lock(&self.mirrors) = mirrors;
    }

    /// The mirrors for the registry of `reference`. Only Docker Hub has mirrors: a mirror sees names without their
    /// registry, and would serve an unrelated image for a private `team/app`.
    pub fn mirrors_of(&self, reference: &Reference) -> Vec<Mirror> {
        if reference.domain() != DEFAULT_DOMAIN {
            return Vec::new();
        }
        isolation::read_lock(&self.mirrors).clone()
    }

    /// Opens the repository on a mirror. A mirror never receives the credentials for the origin.
    ///
    /// # Errors
    /// Fails if the mirror does not respond or rejects the request.
    pub async fn mirrored(
        &self,
        mirror: &Mirror,
        reference: &Reference,
        on_wait: OnWait,
    ) -> Result<Repository, RegistryError> {
        let scope = format!("repository:{}:pull", reference.path());
        let mut connection = self
            .at(&mirror.0, Authorization::new(None, scope), on_wait)
            .await?;
        connection.is_mirror = true;
        connection.ping().await?;
        Ok(Repository::new(
            connection,
            reference.path(),
            self.manifests.clone(),
        ))
    }

    /// A connection to a server whose scheme is known. Nothing is sent yet.
    pub(crate) async fn at(
        &self,
        base: &Url,
        authorization: Authorization,
        on_wait: OnWait,
    ) -> Result<Connection, RegistryError> {
        let host = base.authority();
        let insecure = base.scheme() == "http" || self.is_insecure(host).await;
        Ok(Connection {
            client: self.client(host, insecure, Some(self.silence))?,
            base: base.as_str().trim_end_matches('/').to_owned(),
            registry: host.to_owned(),
            authorization,
            on_wait,
            is_mirror: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirrors_are_plain_urls_and_apply_only_to_docker_hub() {
        for wrong in [
            "m.test",
            "m.test:5000",
            "ftp://m.test",
            "https://u:secret@m.test",
            "https://m.test?secret",
        ] {
            let error = wrong.parse::<Mirror>().unwrap_err().to_string();
            assert!(
                error.starts_with("invalid mirror") && !error.contains("secret"),
                "{error}"
            );
        }
        let registries = Registries::new(crate::Settings::default()).unwrap();
        registries.set_mirrors(vec!["https://m.test:5000".parse().unwrap()]);
        let of = |name| registries.mirrors_of(&Reference::parse_normalized(name).unwrap());
        assert_eq!(of("team/app")[0].to_string(), "https://m.test:5000/");
        assert_eq!(of("r.test/team/app"), []);
    }
}
