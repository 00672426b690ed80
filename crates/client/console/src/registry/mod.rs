//! Registry credentials, stored as Docker's client does: in `config.json` or in a helper that it names. They are sent
//! only to the daemon, and never appear in errors or logs.

mod file;
mod helper;

pub use file::ConfigFile;
pub use helper::Helper;

use crate::reference::Reference;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE;
use client::{Error, Result};
use serde::Serialize;
use std::fmt;
use std::path::Path;

/// The key of the default registry in `config.json`.
pub const DEFAULT_REGISTRY_KEY: &str = "https://index.docker.io/v1/";

/// The value of `X-Registry-Auth` without credentials: an empty object.
pub const NONE: &str = "e30=";

/// The credentials for a registry.
#[derive(Clone, Default, PartialEq)]
pub struct Credentials {
    /// The user's name.
    pub username: String,
    /// The user's password or access token.
    pub password: String,
    /// Used instead of a password.
    pub identity_token: String,
    /// A bearer token, which the registry gets as it is.
    pub registry_token: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "Credentials of {:?}", self.username)
    }
}

/// Credentials in the API's format.
#[derive(Serialize)]
pub struct AuthConfig<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    username: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    password: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    serveraddress: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    identitytoken: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    registrytoken: &'a str,
}

impl Credentials {
    /// Returns whether no field is set.
    pub fn is_empty(&self) -> bool {
        *self == Credentials::default()
    }

    /// Returns the credentials for a registry in the API's format.
    pub fn sent_to<'a>(&'a self, registry: &'a str) -> AuthConfig<'a> {
        AuthConfig {
            username: &self.username,
            password: &self.password,
            serveraddress: registry,
            identitytoken: &self.identity_token,
            registrytoken: &self.registry_token,
        }
    }
}

/// Extracts `localhost:5000` from `https://localhost:5000/v1/`.
pub fn host_name(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest)
}

/// The key under which a registry's credentials are kept.
pub fn key(server: Option<&str>) -> &str {
    match server.map(host_name) {
        None | Some("" | "docker.io" | "index.docker.io") => DEFAULT_REGISTRY_KEY,
        Some(host) => host,
    }
}

/// Returns a registry's credentials, from its helper or else from the file.
pub fn find(file: &ConfigFile, registry: &str) -> Result<Credentials> {
    match file.helper(registry) {
        Some(name) => Helper::new(name).get(registry),
        None => Ok(file.get(registry)),
    }
}

/// Returns the `X-Registry-Auth` value for an image, which is an empty object if its registry has no credentials.
pub fn header(directory: Option<&Path>, reference: &Reference) -> Result<String> {
    let Some(directory) = directory else {
        return Ok(NONE.to_owned());
    };
    let registry = key(reference.domain());
    let credentials = find(&ConfigFile::read(directory)?, registry)?;
    if credentials.is_empty() {
        return Ok(NONE.to_owned());
    }
    let json = serde_json::to_vec(&credentials.sent_to(registry))
        .map_err(|err| Error::Failed(format!("cannot encode the credentials: {err}")))?;
    Ok(URL_SAFE.encode(json))
}

/// Returns the username and password for a registry that a build contacts. An identity token has no username.
pub fn for_build(directory: Option<&Path>, host: &str) -> Result<(String, String)> {
    let Some(directory) = directory else {
        return Ok(Default::default());
    };
    let registry = key(Some(host).filter(|host| *host != "registry-1.docker.io"));
    let found = find(&ConfigFile::read(directory)?, registry)?;
    Ok(match found.identity_token.is_empty() {
        true => (found.username, found.password),
        false => (String::new(), found.identity_token),
    })
}

/// Returns the registries that may have stored credentials, for completion.
pub fn known(directory: &Path) -> Vec<String> {
    let Ok(file) = ConfigFile::read(directory) else {
        return Vec::new();
    };
    let from_helper = file.helper("").map(|name| Helper::new(name).list());
    let mut all = file.registries();
    all.extend(from_helper.and_then(Result::ok).unwrap_or_default());
    all.sort();
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(directory: Option<&Path>, image: &str) -> String {
        let header = header(directory, &Reference::parse(image).unwrap()).unwrap();
        String::from_utf8(URL_SAFE.decode(header).unwrap()).unwrap()
    }

    #[test]
    fn header_has_credentials_for_the_image_registry() {
        let directory = std::env::temp_dir().join(format!("starling-auth-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let write = |json: &str| std::fs::write(directory.join("config.json"), json).unwrap();
        write(r#"{"auths":{"localhost:5000":{"auth":"bWU6c2U6Y3JldA=="}}}"#);
        let config_dir = Some(directory.as_path());
        assert_eq!(
            decoded(config_dir, "localhost:5000/a/b:1"),
            r#"{"username":"me","password":"se:cret","serveraddress":"localhost:5000"}"#
        );
        assert_eq!(decoded(config_dir, "nginx"), "{}");
        write(r#"{"auths":{"https://index.docker.io/v1/":{"auth":"bWU6","identitytoken":"t"}}}"#);
        assert_eq!(
            decoded(config_dir, "docker.io/library/nginx"),
            r#"{"username":"me","serveraddress":"https://index.docker.io/v1/","identitytoken":"t"}"#
        );
        std::fs::remove_dir_all(&directory).unwrap();
        assert_eq!(decoded(config_dir, "nginx"), "{}");
        assert_eq!(decoded(None, "nginx"), "{}");
    }

    #[test]
    fn registries_have_one_key() {
        for (typed, expected) in [
            (None, DEFAULT_REGISTRY_KEY),
            (Some("docker.io"), DEFAULT_REGISTRY_KEY),
            (Some("https://index.docker.io/v1/"), DEFAULT_REGISTRY_KEY),
            (Some("https://r.example:5000/v2/"), "r.example:5000"),
            (Some("localhost:5000"), "localhost:5000"),
        ] {
            assert_eq!(key(typed), expected);
        }
    }
}
