//! Tells a disk that hangs from one that is slow: a thread of the server stays in an uninterruptible wait, and meanwhile the
//! disk completes nothing. A thread that lacks the CPU, or waits for a standby, is in another state.
//!
//! The watch runs outside the server, and reads only `/proc` and `/sys`. So it needs neither the watched disk nor the server's
//! locks, and works for servers of all versions.

use crate::Server;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The number of looks without progress after which a disk counts as hung. Even with the time that the leader then waits, a
/// failover begins before the watchdog ends the server. Looks are counted instead of time, so that a suspended host does not
/// reach the limit.
const HANG_LOOKS: u32 = 15;
/// Replaces [`HANG_LOOKS`] for a file system whose disks are not known, such as Btrfs or ZFS. It is higher, because a disk that
/// is only busy cannot be recognized there.
const BLIND_HANG_LOOKS: u32 = 45;

/// The requests that a disk has completed.
#[derive(Clone, Copy, PartialEq)]
struct Completed {
    reads: u64,
    writes: u64,
}

/// A thread in an uninterruptible wait.
struct Waiting {
    /// The thread's voluntary context switches. The number rises each time that it begins to wait.
    switches: u64,
    /// The number of consecutive looks at which the thread has made no progress.
    looks: u32,
}

/// Watches one server.
pub struct DiskWatch {
    /// The server's directory of threads in `/proc`. It stays open, so that it never refers to a later process with the same
    /// PID.
    threads: File,
    statistics: PathBuf,
    completed: Option<Completed>,
    waiting: BTreeMap<OsString, Waiting>,
    hangs: bool,
}

fn completed(statistics: &Path) -> Option<Completed> {
    let text = fs::read_to_string(statistics).ok()?;
    let field = |at| text.split_whitespace().nth(at)?.parse::<u64>().ok();
    let (reads, writes) = (field(0)?, field(4)?);
    // A disk without any writes has its statistics switched off.
    (writes > 0).then_some(Completed { reads, writes })
}

/// Reads the voluntary context switches from a thread's status, if the thread is in an uninterruptible wait.
fn switches_if_waiting(status: &str) -> Option<u64> {
    let field = |name| status.lines().find_map(|it| it.strip_prefix(name));
    field("State:").filter(|it| it.trim().starts_with('D'))?;
    field("voluntary_ctxt_switches:")?.trim().parse().ok()
}

impl DiskWatch {
    /// The time between two looks. The kernel has no event for a request that does not end.
    pub const PERIOD: Duration = Duration::from_secs(1);

    /// Begins to watch a server. `content` is the directory that the server serves.
    ///
    /// # Errors
    /// When the server is not running.
    pub fn of(server: &Server, content: &Path) -> io::Result<DiskWatch> {
        let device = content.metadata()?.dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        Ok(DiskWatch {
            threads: File::open(format!("/proc/{}/task", server.worker()?.as_raw_pid()))?,
            statistics: format!("/sys/dev/block/{major}:{minor}/stat").into(),
            completed: None,
            waiting: BTreeMap::new(),
            hangs: false,
        })
    }

    /// Returns whether the disk hangs, or `None` once the server has ended and the disk is not known to hang.
    pub fn look(&mut self) -> Option<bool> {
        let now = completed(&self.statistics);
        let both = std::mem::replace(&mut self.completed, now).zip(now);
        let has_written = both.is_some_and(|(old, new)| old.writes != new.writes);
        let is_still = both.is_some_and(|(old, new)| old == new);
        let threads = fs::read_dir(rooted::proc_path(&self.threads, b""));
        let (before, mut is_running) = (std::mem::take(&mut self.waiting), false);
        for thread in threads.into_iter().flatten().flatten() {
            is_running = true;
            let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
            let Some(switches) = switches_if_waiting(&status) else {
                continue;
            };
            // A thread that wakes up may be reading, or may only be polling for room among the dirty pages. So it counts as
            // stuck only if the disk has completed no request at all.
            let is_stuck = |it: &&Waiting| is_still || (it.switches == switches && !has_written);
            let name = thread.file_name();
            let looks = (before.get(&name).filter(is_stuck)).map_or(0, |it| it.looks + 1);
            self.waiting.insert(name, Waiting { switches, looks });
        }
        let limit = now.map_or(BLIND_HANG_LOOKS, |_| HANG_LOOKS);
        // The watchdog ends a server whose disk hangs. The disk then still counts as hung, until it completes a write.
        let outlasts = !is_running && self.hangs && both.is_some() && !has_written;
        self.hangs = outlasts || self.waiting.values().any(|it| it.looks >= limit);
        (is_running || self.hangs).then_some(self.hangs)
    }
}
