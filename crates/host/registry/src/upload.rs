//! Uploads a blob. A single request is fastest and the only method that all registries support. If a proxy rejects
//! it as too large or the connection breaks, the upload switches to chunks and resumes at the registry's offset.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use futures_util::TryStreamExt;
use http_body::Frame;
use http_body_util::StreamBody;
use reqwest::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE};
use reqwest::{Body, Method, Response, Url};
use tokio::io::AsyncReadExt;
use tokio::sync::Notify;
use tokio_util::io::ReaderStream;

use crate::digest::Digest;
use crate::error::{Missing, RegistryError};
use crate::push::{Destination, confirm};
use crate::retry::Attempts;

/// The initial chunk size: below the 100 MB that common proxies allow, above the 5 MiB that object stores require.
const LARGEST_CHUNK: u64 = 16 << 20;
/// The minimum chunk size: below nginx's default limit of 1 MiB.
const SMALLEST_CHUNK: u64 = 256 << 10;
/// The factor by which chunks shrink after a failure. It reaches the minimum size within the allowed attempts.
const SHRINK: u64 = 4;
/// Bytes read from the file at once.
const READ_BYTES: usize = 256 << 10;
/// The upload stall timeout as a multiple of the download timeout. Some registries copy a blob before responding.
const STALL_FACTOR: u32 = 5;

/// A callback that receives the number of bytes sent so far. It must not block.
pub type OnSent = Arc<dyn Fn(u64) + Send + Sync>;

/// A blob to be sent.
pub struct Upload<'a> {
    /// Its file.
    pub path: &'a Path,
    /// Its digest.
    pub digest: &'a Digest,
    /// Its size in bytes.
    pub size: u64,
    /// The progress callback.
    pub on_sent: OnSent,
}

/// An upload session on the registry.
struct Session {
    url: Url,
    /// The number of bytes that the registry has received.
    offset: u64,
    /// The minimum chunk size that the registry requires.
    least: u64,
}

impl Destination {
    /// Sends a blob.
    ///
    /// # Errors
    /// Fails if the registry rejects the blob or the retries are exhausted.
    pub async fn upload(&self, blob: &Upload<'_>) -> Result<(), RegistryError> {
        let mut attempts = Attempts::default();
        let (mut session, mut furthest) = (None, 0);
        let (mut chunk, mut knows_chunks) = (None, true);
        loop {
            let sent = match chunk {
                None => self.whole(blob).await,
                Some(length) => self.in_chunks(blob, length, &mut session).await,
            };
            let Err(error) = sent else { return Ok(()) };
            if let Some(session) = session.as_ref().filter(|session| session.offset > furthest) {
                furthest = session.offset;
                attempts.reset();
            }
            let length = chunk.unwrap_or(blob.size);
            let smaller = (length / SHRINK).clamp(SMALLEST_CHUNK, LARGEST_CHUNK);
            let can_shrink = knows_chunks && smaller < length;
            match error {
                RegistryError::Status { status: 413, .. } if can_shrink => chunk = Some(smaller),
                RegistryError::Status { status: ..500, .. } | RegistryError::NotFound { .. }
                    if chunk.is_some() =>
                {
                    (chunk, knows_chunks) = (None, false);
                }
                error => {
                    // A proxy may close the connection on an oversized request before the client reads its response.
                    if can_shrink && matches!(error, RegistryError::Broken { .. }) {
                        chunk = Some(smaller);
                    }
                    self.connection
                        .pause(&mut attempts, error, Some(blob.digest))
                        .await?;
                }
            }
        }
    }

    async fn whole(&self, blob: &Upload<'_>) -> Result<(), RegistryError> {
        self.finish(blob, &self.begin().await?).await
    }

    async fn in_chunks(
        &self,
        blob: &Upload<'_>,
        length: u64,
        kept: &mut Option<Session>,
    ) -> Result<(), RegistryError> {
        let resumed = match kept.take() {
            Some(session) => self.resume(session).await,
            None => None,
        };
        let session = match resumed.filter(|session| session.offset <= blob.size) {
            Some(session) => kept.insert(session),
            None => kept.insert(self.begin().await?),
        };
        while session.offset < blob.size {
            let end = session
                .offset
                .saturating_add(length.max(session.least))
                .min(blob.size);
            let answer = self
                .transmit(Method::PATCH, &session.url, blob, session.offset..end)
                .await?;
            (session.url, session.offset) = (self.location(&answer)?, end);
        }
        self.finish(blob, session).await
    }

    async fn begin(&self) -> Result<Session, RegistryError> {
        let answer = self
            .bare(Method::POST, &self.url("blobs/uploads/")?)
            .await?;
        let least = header(&answer, "oci-chunk-min-length").and_then(|text| text.parse().ok());
        Ok(Session {
            url: self.location(&answer)?,
            offset: 0,
            least: least.unwrap_or(0),
        })
    }

    /// Queries an upload's progress. Returns `None` if the registry has dropped the session or reports no offset.
    async fn resume(&self, session: Session) -> Option<Session> {
        let answer = self.bare(Method::GET, &session.url).await.ok()?;
        let last: u64 = header(&answer, "range")?.rsplit_once('-')?.1.parse().ok()?;
        // `0-0` can mean zero bytes or one.
        (last > 0).then(|| Session {
            url: self.location(&answer).unwrap_or(session.url),
            offset: last.saturating_add(1),
            least: session.least,
        })
    }

    /// Sends the remaining bytes and the digest.
    async fn finish(&self, blob: &Upload<'_>, session: &Session) -> Result<(), RegistryError> {
        let mut url = session.url.clone();
        url.query_pairs_mut()
            .append_pair("digest", blob.digest.as_str());
        let answer = self
            .transmit(Method::PUT, &url, blob, session.offset..blob.size)
            .await?;
        confirm(&answer, blob.digest)
    }

    async fn transmit(
        &self,
        method: Method,
        url: &Url,
        blob: &Upload<'_>,
        part: Range<u64>,
    ) -> Result<Response, RegistryError> {
        let moved = Arc::new(Notify::new());
        let build = |url| {
            let body = blob.body(&part, moved.clone());
            let body = body.map_err(|error| {
                RegistryError::Content(format!("{}: {error}", blob.path.display()))
            })?;
            let mut request = self.uploads.request(method.clone(), url).body(body);
            if method == Method::PATCH {
                request = request.header(CONTENT_RANGE, format!("{}-{}", part.start, part.end - 1));
            }
            Ok(request
                .header(CONTENT_TYPE, "application/octet-stream")
                .header(CONTENT_LENGTH, part.end - part.start))
        };
        let silence = self.silence * STALL_FACTOR;
        let stalled = async {
            while tokio::time::timeout(silence, moved.notified())
                .await
                .is_ok()
            {}
        };
        tokio::select! {
            answer = self.connection.send(url, Missing::Blob, build) => answer,
            () = stalled => Err(RegistryError::Broken {
                registry: self.connection.registry.clone(),
                why: "the upload stalled without a response".to_owned(),
            }),
        }
    }
}

impl Upload<'_> {
    fn body(&self, part: &Range<u64>, moved: Arc<Notify>) -> io::Result<Body> {
        let mut file = File::open(self.path)?;
        let mut sent = file.seek(SeekFrom::Start(part.start))?;
        let file = tokio::fs::File::from_std(file).take(part.end - part.start);
        let on_sent = self.on_sent.clone();
        let frames = ReaderStream::with_capacity(file, READ_BYTES).map_ok(move |bytes| {
            sent += bytes.len() as u64;
            on_sent(sent);
            moved.notify_one();
            Frame::data(bytes)
        });
        Ok(Body::wrap(StreamBody::new(frames)))
    }
}

fn header<'a>(answer: &'a Response, name: &str) -> Option<&'a str> {
    answer.headers().get(name)?.to_str().ok()
}
