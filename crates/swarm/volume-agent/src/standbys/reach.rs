//! Whether a standby has long been unable to connect to its primary. Only the leader knows whether that is up.

use std::io;
use std::time::Duration;

/// How long all attempts to connect must have failed until another host gets the copy. It outlasts the restart of a
/// daemon, a firewall or a switch, which is not worth a copy of the whole volume.
const LASTING: Duration = Duration::from_secs(60);

/// The times of the first and the last of the failed attempts in a row, if the last attempt has failed.
#[derive(Default)]
pub(super) struct Reach(Option<(Duration, Duration)>);

impl Reach {
    pub(super) fn note(&mut self, error: Option<&io::Error>, now: Duration) {
        // The primary's refusal is an answer, unlike that of this host's firewall.
        let is_answer = |it: &io::Error| {
            it.kind() == io::ErrorKind::PermissionDenied && it.raw_os_error().is_none()
        };
        let first = self.0.map_or(now, |(first, _)| first);
        self.0 = (!error.is_none_or(is_answer)).then_some((first, now));
    }

    pub(super) fn has_failed(&self) -> bool {
        self.0.is_some()
    }

    /// The time since the last attempt does not count, because the primary may be reachable again.
    pub(super) fn is_lost(&self) -> bool {
        self.0.is_some_and(|(first, last)| last >= first + LASTING)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use io::ErrorKind::{PermissionDenied, TimedOut};

    /// Whether the primary is lost after attempts at these seconds.
    fn is_lost(attempts: &[(u64, Option<&io::Error>)]) -> bool {
        let mut reach = Reach::default();
        for (at, error) in attempts {
            reach.note(*error, Duration::from_secs(*at));
        }
        reach.is_lost()
    }

    #[test]
    fn only_a_minute_without_any_answer_counts() {
        let filtered = nix::errno::Errno::EPERM.into();
        for error in [&TimedOut.into(), &filtered].map(Some) {
            assert!(!is_lost(&[(100, error), (159, error)]));
            assert!(is_lost(&[(100, error), (130, error), (160, error)]));
            for answer in [None, Some(&io::Error::new(PermissionDenied, "no lease"))] {
                assert!(!is_lost(&[(100, error), (130, answer), (160, error)]));
                assert!(!is_lost(&[(100, error), (160, error), (161, answer)]));
            }
        }
    }
}
