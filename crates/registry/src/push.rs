//! A repository that is written to: what it has, what it can take from another, and manifests.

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
    /// Has no time limit of its own.
    pub(crate) uploads: Client,
    /// How long the registry may send nothing.
    pub(crate) silence: Duration,
    path: String,
}

impl Registries {
    /// Gets the right to push to the repository of `reference`, and to mount from the repositories `sources` (paths in the
    /// same registry) if that is to be had.
    ///
    /// # Errors
    /// When the registry does not answer, or refuses.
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
            // Some token servers give all or nothing.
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
    /// Whether the blob is there.
    ///
    /// # Errors
    /// When the registry cannot say.
    pub async fn has_blob(&self, digest: &Digest) -> Result<bool, RegistryError> {
        let url = self.url(&format!("blobs/{digest}"))?;
        let mut attempts = Attempts::default();
        loop {
            match self.bare(Method::HEAD, &url).await {
                Ok(_) => return Ok(true),
                // An answer to HEAD has no words: the upload will be told why.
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

    /// Lets the registry take the blob from its repository `from`; whether it did.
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
        // It has begun an upload instead. One that cannot be cancelled expires.
        if let Ok(upload) = self.location(&answer) {
            let _ = self.bare(Method::DELETE, &upload).await;
        }
        false
    }

    /// Stores a manifest under a tag or its digest.
    ///
    /// # Errors
    /// When the registry refuses, or says that it has stored something else.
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

    /// Where an upload goes on.
    pub(crate) fn location(&self, answer: &Response) -> Result<Url, RegistryError> {
        let wrong = |what| RegistryError::Answer(format!("{} {what}", self.connection.registry));
        let text = answer
            .headers()
            .get(LOCATION)
            .and_then(|value| value.to_str().ok());
        let url = text.and_then(|text| answer.url().join(text).ok());
        let url = url.ok_or_else(|| wrong("does not say where to upload"))?;
        if answer.url().scheme() == "https" && url.scheme() != "https" {
            return Err(wrong(
                "wants the upload without TLS: a proxy in front of it must set X-Forwarded-Proto",
            ));
        }
        Ok(url)
    }
}

/// Where the registry says what it has stored, it must be what was sent.
pub(crate) fn confirm(answer: &Response, digest: &Digest) -> Result<(), RegistryError> {
    let said = answer.headers().get("docker-content-digest");
    match said.and_then(|said| Digest::parse(said.to_str().ok()?).ok()) {
        Some(said) if said.is_sha256() && said != *digest => {
            Err(RegistryError::Verification(digest.clone()))
        }
        _ => Ok(()),
    }
}
