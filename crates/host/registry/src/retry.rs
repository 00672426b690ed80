//! The retry policy: which errors are retried, how often, and with what delay.

use std::sync::Arc;
use std::time::Duration;

use crate::digest::Digest;
use crate::error::RegistryError;

/// The maximum number of attempts without progress, as in Docker.
pub const ATTEMPTS: u32 = 5;
/// The longest wait that a registry may request (`Retry-After`). A longer one fails the request immediately.
pub const LONGEST_WAIT: Duration = Duration::from_secs(60);
/// The wait before the second attempt. It doubles for each further attempt: 7.5 s in total.
const FIRST_WAIT: Duration = Duration::from_millis(500);

/// A wait before a retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// The affected blob, or `None` for other requests.
    pub blob: Option<Digest>,
    /// The length of the wait.
    pub time: Duration,
    /// The error that caused the retry.
    pub reason: RegistryError,
}

/// A callback for the start of each wait. It must not block.
pub type OnWait = Arc<dyn Fn(&Wait) + Send + Sync>;

/// Counts the failed attempts of one operation.
#[derive(Default)]
pub(crate) struct Attempts {
    failed: u32,
}

impl Attempts {
    /// Resets the failure count after progress.
    pub(crate) fn reset(&mut self) {
        self.failed = 0;
    }

    /// Returns the wait before the next attempt, or `None` if the operation must not be retried.
    pub(crate) fn after(&mut self, error: &RegistryError) -> Option<Duration> {
        self.failed += 1;
        if self.failed >= ATTEMPTS {
            return None;
        }
        let own = FIRST_WAIT * 2u32.pow(self.failed - 1);
        match error {
            RegistryError::Unreachable { .. } | RegistryError::Broken { .. } => {
                Some(with_jitter(own))
            }
            RegistryError::Status {
                status: 500..,
                retry_after,
                ..
            } => match retry_after {
                Some(asked) => Some(*asked).filter(|asked| *asked <= LONGEST_WAIT),
                None => Some(with_jitter(own)),
            },
            // Without `Retry-After`, this is a quota that more requests would only use up.
            RegistryError::RateLimited { retry_after, .. } => {
                retry_after.filter(|asked| *asked <= LONGEST_WAIT)
            }
            _ => None,
        }
    }
}

/// Adds up to 25% of random jitter, so that hosts that made a request at the same time do not retry together.
fn with_jitter(wait: Duration) -> Duration {
    wait + backoff::jitter(wait / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(status: u16, retry_after: Option<u64>) -> RegistryError {
        RegistryError::Status {
            status,
            url: String::new(),
            message: String::new(),
            retry_after: retry_after.map(Duration::from_secs),
        }
    }

    fn limited(retry_after: Option<u64>) -> RegistryError {
        RegistryError::RateLimited {
            url: String::new(),
            message: String::new(),
            retry_after: retry_after.map(Duration::from_secs),
        }
    }

    #[test]
    fn backoff_grows_and_attempts_are_limited() {
        let mut attempts = Attempts::default();
        let mut waits = Vec::new();
        while let Some(wait) = attempts.after(&status(503, None)) {
            waits.push(wait);
        }
        assert_eq!(waits.len() as u32, ATTEMPTS - 1);
        for (at, wait) in waits.iter().enumerate() {
            let least = FIRST_WAIT * 2u32.pow(at as u32);
            assert!(*wait >= least && *wait <= least * 5 / 4, "{waits:?}");
        }
        attempts.reset();
        assert!(attempts.after(&status(500, None)).is_some());
    }

    #[test]
    fn retry_after_sets_the_wait() {
        let after = |error: RegistryError| Attempts::default().after(&error);
        assert_eq!(after(status(503, Some(7))), Some(Duration::from_secs(7)));
        assert_eq!(after(status(503, Some(61))), None);
        assert_eq!(after(limited(Some(0))), Some(Duration::ZERO));
        assert_eq!(after(limited(Some(60))), Some(LONGEST_WAIT));
        assert_eq!(after(limited(Some(3600))), None);
        assert_eq!(after(limited(None)), None);
        assert_eq!(after(status(418, None)), None);
    }
}
