//! How and why the supervisor stops a container when no daemon does.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The default for how long containers that are rescheduled elsewhere keep running without a daemon. A package upgrade
/// stops the daemon, replaces its files and restarts it, which takes about 20 s on a slow disk.
pub const ABSENCE_LIMIT: Duration = Duration::from_secs(60);

/// The [`crate::Exit::error`] of a container that was stopped because no daemon returned in time.
pub const STOPPED_WITHOUT_DAEMON: &str =
    "stopped on its host, whose daemon had not come back in time";
/// The [`crate::Exit::error`] of a container that was stopped for a host shutdown.
pub const STOPPED_WITH_HOST: &str = "stopped because its host shuts down";

/// How the supervisor stops a container by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StopRule {
    /// The signal sent to its first process.
    pub signal: i32,
    /// Milliseconds until all of its processes are killed.
    pub grace_ms: u64,
    /// Whether the container is replaced elsewhere if the daemon does not return in time, and must have exited by then.
    /// Other containers keep running without a daemon.
    pub replaced: bool,
}

impl Default for StopRule {
    /// Docker's defaults, for a container that is not replaced.
    fn default() -> Self {
        StopRule {
            signal: libc::SIGTERM,
            grace_ms: 10_000,
            replaced: false,
        }
    }
}

impl StopRule {
    pub(crate) fn grace(self) -> Duration {
        Duration::from_millis(self.grace_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_errors_keep_their_released_wording() {
        use notation::reason::released::{stopped_by_supervisor, stopped_with_host};
        assert!(stopped_with_host(STOPPED_WITH_HOST));
        assert!(!stopped_with_host(STOPPED_WITHOUT_DAEMON));
        assert!(stopped_by_supervisor(STOPPED_WITHOUT_DAEMON));
    }
}
