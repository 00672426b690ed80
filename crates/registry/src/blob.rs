//! Receiving a large blob over a line that breaks: each attempt goes on where the last one ended.

use bytes::Bytes;
use reqwest::StatusCode;
use reqwest::header::CONTENT_RANGE;

use crate::digest::Digest;
use crate::error::{Missing, RegistryError};
use crate::registries::Request;
use crate::repository::Repository;
use crate::retry::Attempts;

/// An attempt that brought so many bytes got somewhere: the ones before it do not count any more.
const PROGRESS: u64 = 64 << 10;

/// Why an attempt ended.
enum Stop<E> {
    /// The registry or the line.
    Transfer(RegistryError),
    /// Whoever takes the bytes.
    Taker(E),
}

impl<E> From<RegistryError> for Stop<E> {
    fn from(error: RegistryError) -> Self {
        Self::Transfer(error)
    }
}

impl Repository {
    /// Hands the bytes of a blob to `take`, each once and in order, and never more than `size`. The caller checks the digest.
    ///
    /// # Errors
    /// Those of `take`, and the registry's when trying again did not help.
    pub async fn blob<E: From<RegistryError>, F: Future<Output = Result<(), E>>>(
        &self,
        digest: &Digest,
        size: u64,
        mut take: impl FnMut(Bytes) -> F,
    ) -> Result<(), E> {
        let mut attempts = Attempts::default();
        let mut received = 0;
        loop {
            let before = received;
            let error = match self.go_on(digest, size, &mut received, &mut take).await {
                Ok(()) => return Ok(()),
                Err(Stop::Taker(error)) => return Err(error),
                // The line broke behind the last byte.
                Err(Stop::Transfer(RegistryError::Broken { .. })) if received == size => {
                    return Ok(());
                }
                Err(Stop::Transfer(error)) => error,
            };
            if received - before >= PROGRESS {
                attempts.begin_anew();
            }
            self.connection
                .pause(&mut attempts, error, Some(digest))
                .await?;
        }
    }

    async fn go_on<E, F: Future<Output = Result<(), E>>>(
        &self,
        digest: &Digest,
        size: u64,
        received: &mut u64,
        take: &mut impl FnMut(Bytes) -> F,
    ) -> Result<(), Stop<E>> {
        let wrong = || Stop::Transfer(RegistryError::Verification(digest.clone()));
        let request = Request {
            path: &self.blob_path(digest),
            accept: &[],
            from: *received,
            missing: Missing::Blob,
        };
        let mut answer = match self.connection.ask(request).await {
            // There is nothing from there on: the blob is shorter than the manifest says.
            Err(RegistryError::Status { status: 416, .. }) => return Err(wrong()),
            answer => answer?,
        };
        // A registry that knows no ranges begins anew: what is here already is passed over.
        let mut known = if answer.status() == StatusCode::PARTIAL_CONTENT {
            let start = answer
                .headers()
                .get(CONTENT_RANGE)
                .and_then(|range| range.to_str().ok())
                .and_then(range_start)
                .filter(|start| start <= received);
            let start = start.ok_or_else(|| {
                RegistryError::Answer(format!(
                    "{} sends another part of {digest} than was asked for",
                    self.connection.registry
                ))
            })?;
            *received - start
        } else {
            *received
        };
        let has_length = answer.content_length().is_some();
        while let Some(chunk) = answer
            .chunk()
            .await
            .map_err(|error| self.connection.broken(&error))?
        {
            let skipped = known.min(chunk.len() as u64);
            known -= skipped;
            let new = chunk.slice(usize::try_from(skipped).unwrap_or(chunk.len())..);
            if new.is_empty() {
                continue;
            }
            if *received + new.len() as u64 > size {
                return Err(wrong());
            }
            *received += new.len() as u64;
            take(new).await.map_err(Stop::Taker)?;
        }
        if *received == size {
            Ok(())
        } else if has_length {
            Err(wrong())
        } else {
            // Without a length the end may be a connection that was cut.
            Err(Stop::Transfer(RegistryError::Broken {
                registry: self.connection.registry.clone(),
                why: "the transfer ended early".to_owned(),
            }))
        }
    }
}

/// The first byte of `bytes 100-199/200`.
fn range_start(range: &str) -> Option<u64> {
    let (start, _) = range.trim().strip_prefix("bytes ")?.split_once('-')?;
    start.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_read() {
        assert_eq!(range_start("bytes 100-199/200"), Some(100));
        assert_eq!(range_start("bytes 0-0/*"), Some(0));
        assert_eq!(range_start("bytes */200"), None);
        assert_eq!(range_start("100-199"), None);
    }
}
