//! Pushes to a repository: blob existence checks, cross-repository mounts and manifests.

use std::collections::BTreeSet;
use std::time::Duration;

use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, LOCATION};
use reqwest::{Client, Method, Response, StatusCode, Url};

use crate::authorization::Authorization;
use crate::credentials::Auth;
use crate::digest::Digest;
use crate::error::{Missing, RegistryError};
use crate::reference::Reference;
use crate::registries::{Connection, Registries, host_of};
use crate::retry::{Attempts, OnWait};

/// A repository that is pushed to.
pub struct Destination {
    pub(crate) connection: Connection,
    /// The client for uploads, which has no read timeout of its own.
    pub(crate) uploads: Client,
    /// How long the registry may send nothing.
    pub(crate) silence: Duration,
    path: String,
}

impl Registries {
    /// Authorizes pushing to the repository of `reference` and, if permitted, mounting from the repositories `sources`
    /// (paths in the same registry).
    ///
    /// # Errors
    /// Fails if the registry does not respond or rejects the request.
    pub async fn destination(
        &self,
        reference: &Reference,
        sources: &BTreeSet<String>,
        auth: Option<Auth>,
        on_wait: OnWait,
    ) -> Result<Destination, RegistryError> {
        let domain = reference.domain();
        let connect = |scope| {
            self.connect(
                domain,
                Authorization::new(auth.clone(), scope),
                on_wait.clone(),
            )
        };
        let own = format!("repository:{}:pull,push", reference.path());
        let all = sources.iter().fold(own.clone(), |all, path| {
            format!("{all} repository:{path}:pull")
        });
        let connection = match connect(all).await {
            // Some token servers grant either all scopes or none.
            Err(RegistryError::Unauthorized { .. } | RegistryError::NotFound { .. })
                if !sources.is_empty() =>
            {
                connect(own).await?
            }
            connected => connected?,
        };
        Ok(Destination {
            connection,
            uploads: self.client(host_of(domain), self.is_insecure(domain).await, None)?,
            silence: self.silence,
            path: reference.path().to_owned(),
        })
    }
}

impl Destination {
    /// Whether the repository has the blob.
    ///
    /// # Errors
    /// Fails if the registry request fails.
    pub async fn has_blob(&self, digest: &Digest) -> Result<bool, RegistryError> {
        let url = self.url(&format!("blobs/{digest}"))?;
        let mut attempts = Attempts::default();
        loop {
            match self.bare(Method::HEAD, &url).await {
                Ok(_) => return Ok(true),
                // A HEAD response has no body. The upload will receive the error message.
                Err(
                    RegistryError::NotFound { .. }
                    | RegistryError::Denied { .. }
                    | RegistryError::Unauthorized { .. },
                ) => return Ok(false),
                Err(error) => {
                    self.connection
                        .pause(&mut attempts, error, Some(digest))
                        .await?
                }
            }
        }
    }

    /// Mounts the blob from the repository `from` in the same registry. Returns whether that succeeded.
    pub async fn mount(&self, digest: &Digest, from: &str) -> bool {
        let Ok(url) = self.url(&format!("blobs/uploads/?mount={digest}&from={from}")) else {
            return false;
        };
        let Ok(answer) = self.bare(Method::POST, &url).await else {
            return false;
        };
        if answer.status() == StatusCode::CREATED {
            return true;
        }
        // The registry started an upload instead. If it cannot be cancelled, it expires.
        if let Ok(upload) = self.location(&answer) {
            let _ = self.bare(Method::DELETE, &upload).await;
        }
        false
    }

    /// Stores a manifest under a tag or its digest.
    ///
    /// # Errors
    /// Fails if the registry rejects the manifest or reports a different digest.
    pub async fn put_manifest(
        &self,
        version: &str,
        media_type: &str,
        bytes: &[u8],
    ) -> Result<Digest, RegistryError> {
        let url = self.url(&format!("manifests/{version}"))?;
        let build = |url| {
            Ok(self
                .connection
                .client
                .put(url)
                .header(CONTENT_TYPE, media_type)
                .body(bytes.to_vec()))
        };
        let mut attempts = Attempts::default();
        let answer = loop {
            match self.connection.send(&url, Missing::Name, build).await {
                Ok(answer) => break answer,
                Err(error) => self.connection.pause(&mut attempts, error, None).await?,
            }
        };
        let digest = Digest::of(bytes);
        confirm(&answer, &digest)?;
        Ok(digest)
    }

    pub(crate) fn url(&self, rest: &str) -> Result<Url, RegistryError> {
        self.connection.url(&format!("/v2/{}/{rest}", self.path))
    }

    /// A request without a body.
    pub(crate) async fn bare(&self, method: Method, url: &Url) -> Result<Response, RegistryError> {
        let build = |url| {
            let request = self.connection.client.request(method.clone(), url);
            Ok(if method.is_safe() {
                request
            } else {
                request.header(CONTENT_LENGTH, 0)
            })
        };
        self.connection.send(url, Missing::Name, build).await
    }

    /// The URL at which an upload continues.
    pub(crate) fn location(&self, answer: &Response) -> Result<Url, RegistryError> {
        let wrong = |what| RegistryError::Answer(format!("{} {what}", self.connection.registry));
        let text = answer
            .headers()
            .get(LOCATION)
            .and_then(|value| value.to_str().ok());
        let url = text.and_then(|text| answer.url().join(text).ok());
        let url = url.ok_or_else(|| wrong("returned no upload location"))?;
        if answer.url().scheme() == "https" && url.scheme() != "https" {
            return Err(wrong(
                "returned an upload location without TLS: a proxy in front of it must set X-Forwarded-Proto",
            ));
        }
        Ok(url)
    }
}

/// Checks that the digest that the registry reports, if any, matches the uploaded content.
pub(crate) fn confirm(answer: &Response, digest: &Digest) -> Result<(), RegistryError> {
    let message = answer.headers().get("docker-content-digest");
    match message.and_then(|message| Digest::parse(message.to_str().ok()?).ok()) {
        Some(message) if message.is_sha256() && message != *digest => {
            Err(RegistryError::Verification(digest.clone()))
        }
        _ => Ok(()),
    }
}
