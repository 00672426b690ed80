//! Downloads a file from a URL, for ADD or as a context.

use std::io::Write;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use images::tarball::EntryKind;
use reqwest::header::{ETAG, IF_MODIFIED_SINCE, IF_NONE_MATCH, LAST_MODIFIED};
use reqwest::{Client, Response, StatusCode, Url};
use sha2::{Digest, Sha384, Sha512};

use super::Contexts;
use super::fetched::{Fetched, Origin};
use super::receive::{Meter, pieces};
use crate::cancel::{Cancel, cancelable};
use crate::error::{Error, Result};
use crate::files::spool::{Incoming, Stored, pass};
use crate::files::tree::{Node, seconds, split};
use crate::progress::Vertex;

/// A server counts as unreachable if connecting takes longer than this.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a server may send no data.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(120);
/// `Last-Modified` has a resolution of one second: a file younger than this may have changed again with the same time.
const SETTLED: Duration = Duration::from_secs(2);
/// Docker's mode for downloads.
const MODE: u32 = 0o600;
/// Docker's name for a file whose URL has none.
const UNNAMED: &[u8] = b"__unnamed__";

impl Contexts {
    /// Downloads `url` and names the file after the last path segment. A cached copy that matches `checksum` is used
    /// without contacting the server.
    pub(crate) async fn download(
        &self,
        url: &str,
        checksum: Option<&str>,
        vertex: &Vertex,
    ) -> Result<Node> {
        let url = Url::parse(url).map_err(|why| Error::invalid(format!("invalid URL: {why}")))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(Error::invalid(format!(
                "cannot fetch {}: only http, https and git are supported",
                shown(&url)
            )));
        }
        let key = format!("url {} {} {:?}", url.username(), shown(&url), url.query());
        let fetched = match (self.fetch_cache.get(&key).await, checksum) {
            (kept, None) => self.refresh(&url, &key, kept, vertex).await?,
            (Some(kept), Some(wanted)) if verify(&kept, wanted).await.is_ok() => kept,
            (_, Some(wanted)) => {
                let fetched = self.refresh(&url, &key, None, vertex).await?;
                verify(&fetched, wanted).await?;
                fetched
            }
        };
        let path = unescape(url.path().trim_end_matches('/'));
        let name = match split(&path).1 {
            b"" | b"." | b".." => UNNAMED,
            name => name,
        };
        let mut node = Node::new(name, EntryKind::File, MODE).with_content(fetched.content);
        node.entry.mtime.0 = fetched.origin.modified.map_or(0, seconds);
        Ok(node)
    }

    async fn refresh(
        &self,
        url: &Url,
        key: &str,
        kept: Option<Fetched>,
        vertex: &Vertex,
    ) -> Result<Fetched> {
        let mut request = client(url).await?.get(url.clone());
        if let Some(Fetched { origin, .. }) = &kept {
            if let Some(tag) = &origin.version {
                request = request.header(IF_NONE_MATCH, tag);
            } else if let Some(time) = origin
                .modified
                .filter(|time| *time + SETTLED < origin.fetched)
            {
                request = request.header(IF_MODIFIED_SINCE, httpdate::fmt_http_date(time));
            }
        }
        let (status, why) = match request.send().await {
            Ok(response) if response.status().is_success() => {
                return self.store(url, key, response, vertex).await;
            }
            Ok(response) => (
                Some(response.status()),
                format!("invalid response status {}", response.status().as_u16()),
            ),
            Err(error) => (None, cause(error)),
        };
        match kept {
            Some(kept) if status == Some(StatusCode::NOT_MODIFIED) => Ok(kept),
            // A proxy returns a server error when it cannot reach the server.
            Some(kept) if status.is_none_or(|status| status.is_server_error()) => {
                vertex.warn(kept.stale(&why));
                Ok(kept)
            }
            _ => Err(failed(url, &why)),
        }
    }

    async fn store(
        &self,
        url: &Url,
        key: &str,
        mut response: Response,
        vertex: &Vertex,
    ) -> Result<Fetched> {
        let header = |name| {
            response
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok())
        };
        let origin = Origin {
            shown: shown(url),
            version: header(ETAG).map(str::to_owned),
            modified: header(LAST_MODIFIED).and_then(|time| httpdate::parse_http_date(time).ok()),
            fetched: SystemTime::now(),
            warning: None,
        };
        let (sender, mut pieces) = pieces::<Bytes>();
        let mut file = Incoming::new(&self.scratch);
        let write = cancelable(move |_| {
            while let Some(piece) = pieces.blocking_recv() {
                file.write_all(&piece)?;
            }
            Ok(file)
        });
        let read = async move {
            let mut meter = Meter::start(vertex, "downloading", response.content_length());
            while let Some(piece) = response
                .chunk()
                .await
                .map_err(|error| failed(url, &cause(error)))?
            {
                meter.add(piece.len());
                if sender.send(piece).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        let ((), file) = tokio::try_join!(read, write)?;
        self.fetch_cache.put(key, origin, file).await
    }
}

/// Creates an HTTP client, which reads the host's certificates.
async fn client(url: &Url) -> Result<Client> {
    // A proxy would resolve a loopback address to its own host.
    let direct = matches!(url.host_str(), Some("localhost" | "127.0.0.1" | "[::1]"));
    let plain = url.scheme() == "http";
    let builder = move || {
        let builder = Client::builder().user_agent(concat!("starling/", env!("CARGO_PKG_VERSION")));
        let builder = builder
            .referer(false)
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(READ_TIMEOUT);
        if direct { builder.no_proxy() } else { builder }
    };
    cancelable(move |_| {
        let client = match builder().build() {
            Err(_) if plain => builder().tls_certs_only([]).build(),
            client => client,
        };
        client.map_err(|error| {
            Error::failed(format!(
                "cannot use TLS: {}; is the package ca-certificates installed?",
                cause(error)
            ))
        })
    })
    .await
}

async fn verify(fetched: &Fetched, wanted: &str) -> Result<()> {
    let algorithm = wanted.split(':').next().unwrap_or_default();
    let content = fetched.content.clone();
    let sum = match algorithm {
        "sha256" => content.sum.sha256.to_vec(),
        "sha384" => cancelable(move |cancel| sum::<Sha384>(&content, cancel)).await?,
        "sha512" => cancelable(move |cancel| sum::<Sha512>(&content, cancel)).await?,
        _ => {
            return Err(Error::invalid(format!(
                "unsupported digest algorithm {algorithm:?}: use sha256"
            )));
        }
    };
    let got = format!("{algorithm}:{}", notation::text::hex(&sum));
    if !got.eq_ignore_ascii_case(wanted) {
        return Err(Error::failed(format!(
            "digest mismatch {got}: {wanted} was expected for {}",
            fetched.origin.shown
        )));
    }
    Ok(())
}

fn sum<D: Digest>(content: &Stored, cancel: &Cancel) -> Result<Vec<u8>> {
    let mut hasher = D::new();
    pass(content.open()?, content.size, cancel, |bytes| {
        hasher.update(bytes);
        Ok(())
    })?;
    Ok(hasher.finalize().to_vec())
}

fn failed(url: &Url, why: &str) -> Error {
    Error::failed(format!("failed to download {}: {why}", shown(url)))
}

/// Returns the innermost cause, which describes what happened.
fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| {
        error.source()
    });
    causes.last().map(ToString::to_string).unwrap_or_default()
}

/// Formats a URL without the user, password and query, which may be secret.
pub(super) fn shown(url: &Url) -> String {
    let port = url
        .port()
        .map(|port| format!(":{port}"))
        .unwrap_or_default();
    format!(
        "{}://{}{port}{}",
        url.scheme(),
        url.host_str().unwrap_or_default(),
        url.path()
    )
}

/// Decodes percent escapes such as `%20`.
pub(super) fn unescape(text: &str) -> Vec<u8> {
    percent_encoding::percent_decode_str(text).collect()
}
