//! Downloads a file from any web server for `import URL`, with the certificates and proxies used for registries.

use futures_util::future::BoxFuture;
use std::io;

use bytes::Bytes;
use futures_util::{Stream, stream};
use reqwest::{Response, Url};

use crate::error::RegistryError;
use crate::registries::{Registries, shown};
use notation::error::with_causes;

/// A download in progress.
pub struct Download {
    /// The source URL without its password and query, which may be secrets.
    pub url: String,
    /// The size in bytes, if the server reports it.
    pub size: Option<u64>,
    answer: Response,
}

impl Download {
    /// Its content.
    pub fn into_stream(self) -> impl Stream<Item = io::Result<Bytes>> + Send {
        stream::try_unfold(self.answer, |mut answer| async move {
            let chunk = answer.chunk().await;
            let chunk =
                chunk.map_err(|error| io::Error::other(with_causes(&error.without_url())))?;
            Ok(chunk.map(|chunk| (chunk, answer)))
        })
    }
}

impl Registries {
    /// Starts downloading `url`. The scheme defaults to HTTP, as in Docker.
    ///
    /// # Errors
    /// [`RegistryError::Answer`] if the URL is invalid; other variants if the server does not return the file.
    pub fn download<'a>(&'a self, url: &'a str) -> BoxFuture<'a, Result<Download, RegistryError>> {
        Box::pin(async move {
            let scheme = if url.contains("://") || url.starts_with('/') {
                ""
            } else {
                "http://"
            };
            let url = Url::parse(&format!("{scheme}{url}"))
                .ok()
                .filter(|url| matches!(url.scheme(), "http" | "https"));
            let url = url.ok_or_else(|| {
                RegistryError::Answer("the source is not an HTTP or HTTPS URL".to_owned())
            })?;
            let mut public = url.clone();
            // These fail only for URLs without a host.
            let _ = (public.set_username(""), public.set_password(None));
            let failed = |why| RegistryError::Unreachable {
                url: shown(&public),
                why,
                lacks_tls: false,
            };
            // Plain HTTP must work on a host that has no CA certificates.
            let client = self.client(
                public.authority(),
                url.scheme() == "http",
                Some(self.silence),
            )?;
            let answer = client
                .get(url)
                .send()
                .await
                .map_err(|error| failed(crate::registries::send_failure(error)))?;
            if !answer.status().is_success() {
                return Err(RegistryError::Status {
                    status: answer.status().as_u16(),
                    url: shown(&public),
                    message: answer.status().canonical_reason().unwrap_or("").to_owned(),
                    retry_after: None,
                });
            }
            Ok(Download {
                url: shown(&public),
                size: answer.content_length(),
                answer,
            })
        })
    }
}
