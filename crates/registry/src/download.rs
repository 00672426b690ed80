//! A file of any web server, with the certificates and proxies that registries are reached with: `import URL`.

use std::io;

use bytes::Bytes;
use futures_util::{Stream, stream};
use reqwest::{Response, Url};

use crate::error::{RegistryError, causes};
use crate::registries::{Registries, shown};

/// A file that is on its way.
pub struct Download {
    /// Where it is from, without password and query: they may be secrets.
    pub url: String,
    /// Its bytes, where the server says.
    pub size: Option<u64>,
    answer: Response,
}

impl Download {
    /// Its content.
    pub fn into_stream(self) -> impl Stream<Item = io::Result<Bytes>> + Send {
        stream::try_unfold(self.answer, |mut answer| async move {
            let chunk = answer.chunk().await;
            let chunk = chunk.map_err(|error| io::Error::other(causes(&error.without_url())))?;
            Ok(chunk.map(|chunk| (chunk, answer)))
        })
    }
}

impl Registries {
    /// Begins to fetch `url`; without a scheme it is HTTP, as in Docker.
    ///
    /// # Errors
    /// [`RegistryError::Answer`] when it is no such URL; others when the server does not give the file.
    pub async fn download(&self, url: &str) -> Result<Download, RegistryError> {
        let scheme = if url.contains("://") || url.starts_with('/') {
            ""
        } else {
            "http://"
        };
        let url = Url::parse(&format!("{scheme}{url}"))
            .ok()
            .filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| {
            RegistryError::Answer("the source is no URL of HTTP or HTTPS".to_owned())
        })?;
        let mut public = url.clone();
        // These fail only for URLs without a host.
        let _ = (public.set_username(""), public.set_password(None));
        let failed = |why| RegistryError::Unreachable {
            url: shown(&public),
            why,
        };
        // Plain HTTP must work on a host that trusts no authority.
        let client = self.client(
            public.authority(),
            url.scheme() == "http",
            Some(self.silence),
        )?;
        let answer = client
            .get(url)
            .send()
            .await
            .map_err(|error| failed(causes(&error.without_url())))?;
        if !answer.status().is_success() {
            return Err(failed(format!("the server answers {}", answer.status())));
        }
        Ok(Download {
            url: shown(&public),
            size: answer.content_length(),
            answer,
        })
    }
}
