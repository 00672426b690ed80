//! Logs a standby's failures. Some are expected around each failover, move and restart, so only a lasting one is a warning.

use std::time::Duration;

/// It outlasts a failover, and the start of a volume's server.
const LASTING: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct FailureLog {
    /// The time of the first of the failures in a row.
    since: Option<Duration>,
    /// The error of the last warning about them.
    warned: Option<String>,
}

impl FailureLog {
    pub(super) fn note(&mut self, what: &str, volumes: &str, error: &str, now: Duration) {
        if self.since.is_none() {
            tracing::info!(volumes, error, "{what}");
        }
        if self.is_news(error, now) {
            tracing::warn!(volumes, error, "{what}");
        }
    }

    fn is_news(&mut self, error: &str, now: Duration) -> bool {
        now >= *self.since.get_or_insert(now) + LASTING
            && self.warned.replace(error.into()).as_deref() != Some(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_lasting_error_is_one_warning() {
        let mut log = FailureLog::default();
        let failures = [(5, "a"), (34, "b"), (35, "b"), (90, "b"), (91, "c")];
        let warns = failures.map(|(at, error)| log.is_news(error, Duration::from_secs(at)));
        assert_eq!(warns, [false, false, true, false, true]);
    }
}
