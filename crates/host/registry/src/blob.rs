//! Downloads a large blob over an unreliable connection. Each attempt resumes where the previous one stopped.

use bytes::Bytes;
use reqwest::StatusCode;
use reqwest::header::CONTENT_RANGE;

use crate::digest::Digest;
use crate::error::{Missing, RegistryError};
use crate::registries::Request;
use crate::repository::Repository;
use crate::retry::Attempts;

/// An attempt that received this many bytes counts as progress and resets the failure count.
const PROGRESS: u64 = 64 << 10;

/// Why an attempt ended.
enum AttemptError<E> {
    /// The registry or the connection failed.
    Transfer(RegistryError),
    /// The consumer of the bytes failed.
    Consumer(E),
}

impl<E> From<RegistryError> for AttemptError<E> {
    fn from(error: RegistryError) -> Self {
        Self::Transfer(error)
    }
}

impl Repository {
    /// Passes a blob's bytes to `take` once and in order, never more than `size`. The caller verifies the digest.
    ///
    /// # Errors
    /// Returns errors from `take`, and registry errors that persist after retries.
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
            let error = match self
                .receive_from_offset(digest, size, &mut received, &mut take)
                .await
            {
                Ok(()) => return Ok(()),
                Err(AttemptError::Consumer(error)) => return Err(error),
                // The connection broke after the last byte.
                Err(AttemptError::Transfer(RegistryError::Broken { .. })) if received == size => {
                    return Ok(());
                }
                Err(AttemptError::Transfer(error)) => error,
            };
            if received - before >= PROGRESS {
                attempts.reset();
            }
            self.connection
                .pause(&mut attempts, error, Some(digest))
                .await?;
        }
    }

    async fn receive_from_offset<E, F: Future<Output = Result<(), E>>>(
        &self,
        digest: &Digest,
        size: u64,
        received: &mut u64,
        take: &mut impl FnMut(Bytes) -> F,
    ) -> Result<(), AttemptError<E>> {
        let wrong = || AttemptError::Transfer(RegistryError::Verification(digest.clone()));
        let request = Request {
            path: &self.blob_path(digest),
            accept: &[],
            from: *received,
            missing: Missing::Blob,
        };
        let mut answer = match self.connection.send_get(request).await {
            // The range is past the end: the blob is shorter than the manifest states.
            Err(RegistryError::Status { status: 416, .. }) => return Err(wrong()),
            answer => answer?,
        };
        // A registry without range support restarts at byte 0, so skip the bytes that were already received.
        let mut known = if answer.status() == StatusCode::PARTIAL_CONTENT {
            let start = answer
                .headers()
                .get(CONTENT_RANGE)
                .and_then(|range| range.to_str().ok())
                .and_then(range_start)
                .filter(|start| start <= received);
            let start = start.ok_or_else(|| {
                RegistryError::Answer(format!(
                    "{} sent a different range of {digest} than requested",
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
            take(new).await.map_err(AttemptError::Consumer)?;
        }
        if *received == size {
            Ok(())
        } else if has_length {
            Err(wrong())
        } else {
            // Without a content length, the end of the body may be a dropped connection.
            Err(AttemptError::Transfer(RegistryError::Broken {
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
