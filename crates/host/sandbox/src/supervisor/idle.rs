//! Decides when an idle supervisor exits, since nothing else would ever stop it.
//!
//! The supervisor is needed while a container is running or a daemon is connected. It is abandoned if a daemon was
//! killed and never returned, even before it could connect, or if the exec root was deleted, so that no daemon can find
//! it. Container exits are stored in the records in the exec root, so the next supervisor loses nothing.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::identity::FileIdentity;

/// How long an idle supervisor waits for a daemon. A daemon that is restarted or replaced by hand returns sooner. After
/// that, the daemon starts a new supervisor, which takes about 10 ms.
pub(super) const IDLE_LIMIT: Duration = Duration::from_secs(120);
/// How often an idle supervisor checks that its socket still exists. It may linger this long after the exec root is
/// removed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Tracks how long the supervisor has been idle.
pub(super) struct Idle {
    socket: PathBuf,
    made: FileIdentity,
    limit: Duration,
    /// When the supervisor became idle.
    since: Option<Instant>,
}

/// What to do next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The supervisor is needed.
    Stay,
    /// The supervisor is idle. Check again after this time.
    Look(Duration),
    /// The supervisor is abandoned and exits for this reason.
    End(String),
}

impl Idle {
    /// `socket` is the newly created socket to which daemons connect.
    pub(super) fn new(socket: PathBuf, limit: Duration) -> io::Result<Idle> {
        Ok(Idle {
            made: FileIdentity::of(&socket)?,
            socket,
            limit,
            since: None,
        })
    }

    /// `needed` is whether a container is running or starting, or a daemon is connected.
    pub(super) fn judge(&mut self, needed: bool, now: Instant) -> Verdict {
        if needed {
            self.since = None;
            return Verdict::Stay;
        }
        let since = *self.since.get_or_insert(now);
        if FileIdentity::of(&self.socket).ok() != Some(self.made) {
            let path = self.socket.display();
            return Verdict::End(format!(
                "{path} was removed or replaced: no daemon can connect"
            ));
        }
        let left = self.limit.saturating_sub(now.duration_since(since));
        if left.is_zero() {
            let seconds = self.limit.as_secs();
            return Verdict::End(format!("no daemon connected for {seconds} s"));
        }
        Verdict::Look(left.min(CHECK_INTERVAL))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn idle() -> (tempfile::TempDir, Idle) {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("socket");
        std::fs::write(&socket, "").unwrap();
        let idle = Idle::new(socket, 10 * SECOND).unwrap();
        (directory, idle)
    }

    #[test]
    fn only_idle_time_counts() {
        let (_directory, mut idle) = idle();
        let start = Instant::now();
        assert_eq!(idle.judge(false, start), Verdict::Look(CHECK_INTERVAL));
        assert_eq!(
            idle.judge(false, start + 9 * SECOND + SECOND / 2),
            Verdict::Look(SECOND / 2)
        );
        assert_eq!(idle.judge(true, start + 10 * SECOND), Verdict::Stay);
        assert_eq!(
            idle.judge(false, start + 11 * SECOND),
            Verdict::Look(CHECK_INTERVAL)
        );
        let end = idle.judge(false, start + 21 * SECOND);
        assert_eq!(end, Verdict::End("no daemon connected for 10 s".into()));
    }

    #[test]
    fn a_lost_socket_stops_an_unused_supervisor() {
        let (directory, mut idle) = idle();
        let socket = directory.path().join("socket");
        let now = Instant::now();
        // Another socket at the same path. The old one is kept so that its inode is not reused.
        std::fs::rename(&socket, directory.path().join("old")).unwrap();
        std::fs::write(&socket, "").unwrap();
        assert_eq!(idle.judge(true, now), Verdict::Stay);
        assert!(matches!(idle.judge(false, now), Verdict::End(_)));
        std::fs::remove_file(&socket).unwrap();
        assert_eq!(idle.judge(true, now), Verdict::Stay);
        assert!(matches!(idle.judge(false, now), Verdict::End(_)));
    }
}
