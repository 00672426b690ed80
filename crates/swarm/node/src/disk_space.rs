//! Whether the disk of the data root is nearly full. One that returns errors counts as full, so that it gets no new tasks.

use metrics::Page;
use model::doctor::Problem;
use nix::errno::Errno;
use notation::units::binary_size;
use reserve::Reserve;
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use tokio::sync::watch;

/// The interval between measurements in a swarm. The kernel has no event for free space.
const PERIOD: Duration = Duration::from_secs(2);
/// A nearly full disk must regain this multiple of the reserve, so that one pull or log rotation changes nothing.
const RECOVERY_FACTOR: u64 = 2;

/// A file that each data root has.
const PROBED: &str = "engine-id";

/// Whether the error comes from a disk or a file system that has failed, rather than from a lack of resources.
pub(crate) fn is_disk_failure(error: &io::Error) -> bool {
    use Errno::{EBADMSG, EIO, ENODEV, ENXIO, EROFS, EUCLEAN};
    let errno = error.raw_os_error().map(Errno::from_raw);
    matches!(
        errno,
        Some(EIO | EROFS | EUCLEAN | EBADMSG | ENODEV | ENXIO)
    )
}

/// Bytes or inodes. A file system without a limit has a total of 0.
#[derive(Clone, Copy)]
struct Supply {
    free: u64,
    total: u64,
}

impl Supply {
    /// How much is missing of the reserve, or of what ends a shortage.
    fn shortfall(self, of: fn(Reserve, u64) -> u64, is_short: bool) -> u64 {
        let reserve = of(Reserve::NewTasks, self.total);
        let factor = if is_short { RECOVERY_FACTOR } else { 1 };
        (reserve * factor).saturating_sub(self.free)
    }
}

/// The free space of a data root.
#[derive(Clone)]
pub struct DiskSpace {
    root: PathBuf,
    is_nearly_full: watch::Sender<bool>,
}

impl DiskSpace {
    /// Measures nothing yet.
    pub fn of(root: PathBuf) -> DiskSpace {
        let is_nearly_full = watch::Sender::new(false);
        DiskSpace {
            root,
            is_nearly_full,
        }
    }

    /// Measures the disk, and describes its shortage if it has one.
    pub fn problem(&self) -> Option<Problem> {
        self.failure().or_else(|| {
            let (bytes, inodes) = self.measure()?;
            self.judge(bytes, inodes)
        })
    }

    /// After errors of its disk, a file system refuses to open a file for writing. So this writes nothing.
    fn failure(&self) -> Option<Problem> {
        let opened = std::fs::File::options()
            .write(true)
            .open(self.root.join(PROBED));
        let (error, root) = (opened.err().filter(is_disk_failure)?, self.root.display());
        if self
            .is_nearly_full
            .send_if_modified(|was| !std::mem::replace(was, true))
        {
            tracing::error!(%root, %error, "the disk has failed");
        }
        Some(Problem::severe(
            Problem::STORAGE,
            format!("the disk of {root} has failed ({error}), so this host gets no new tasks"),
            "see the kernel's log, repair or replace the disk, and reboot the host",
        ))
    }

    /// Measures the disk. If that fails, the last result stands.
    pub fn is_nearly_full(&self) -> bool {
        self.problem();
        *self.is_nearly_full.borrow()
    }

    /// Measures the disk, and writes its metrics.
    #[rustfmt::skip]
    pub fn write_metrics(&self, page: &mut Page) {
        let Some((bytes, inodes)) = self.measure() else { return };
        let is_nearly_full = u8::from(self.failure().or_else(|| self.judge(bytes, inodes)).is_some());
        page.gauge("starling_data_root_size_bytes", "The size of the data root's file system", bytes.total);
        page.gauge("starling_data_root_available_bytes", "The free space of the data root's file system", bytes.free);
        page.gauge("starling_data_root_nearly_full", "Whether this node gets no new tasks for lack of space or inodes", is_nearly_full);
    }

    /// Follows the results of the measurements.
    pub fn subscribe(&self) -> watch::Receiver<bool> {
        self.is_nearly_full.subscribe()
    }

    /// Keeps the subscribers informed, until the future is dropped.
    ///
    /// The measuring thread also does the waiting. A timer of the runtime would cost several wake-ups per measurement.
    pub(crate) async fn follow(self) {
        let (_alive, dropped) = mpsc::channel::<()>();
        let measuring = isolation::plain::spawn_blocking(move || {
            while dropped.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                self.problem();
            }
        });
        drop(measuring.await);
    }

    /// The bytes and the inodes, without those that are reserved for root, as `df` shows them.
    fn measure(&self) -> Option<(Supply, Supply)> {
        let disk = nix::sys::statvfs::statvfs(&self.root).ok()?;
        let bytes = Supply {
            free: disk.blocks_available().saturating_mul(disk.fragment_size()),
            total: disk.blocks().saturating_mul(disk.fragment_size()),
        };
        let inodes = Supply {
            free: disk.files_available(),
            total: disk.files(),
        };
        Some((bytes, inodes))
    }

    fn judge(&self, bytes: Supply, inodes: Supply) -> Option<Problem> {
        let root = self.root.display();
        let mut is_short = false;
        self.is_nearly_full.send_if_modified(|was| {
            is_short = bytes.shortfall(Reserve::bytes, *was) > 0
                || inodes.shortfall(Reserve::inodes, *was) > 0;
            match (std::mem::replace(was, is_short), is_short) {
                (false, true) => tracing::warn!(%root, "the disk is nearly full"),
                (true, false) => tracing::info!(%root, "the disk has space again"),
                _ => return false,
            }
            true
        });
        if !is_short {
            return None;
        }
        let size = |bytes: u64| binary_size(i64::try_from(bytes).unwrap_or(i64::MAX));
        let (left, missing) = match bytes.shortfall(Reserve::bytes, true) {
            0 => {
                let missing = inodes.shortfall(Reserve::inodes, true);
                (
                    format!("{} inodes", inodes.free),
                    format!("{missing} inodes"),
                )
            }
            missing => (size(bytes.free), size(missing)),
        };
        Some(Problem::severe(
            Problem::DISK,
            format!(
                "the disk of {root} is nearly full ({left} free), so this host gets no new tasks"
            ),
            format!("free {missing} or enlarge the disk; `starling system df` shows what uses it"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const UNLIMITED: Supply = Supply { free: 0, total: 0 };

    fn mebibytes(free: u64, total: u64) -> Supply {
        let (free, total) = (free * MIB, total * MIB);
        Supply { free, total }
    }

    #[test]
    fn the_reserve_follows_the_size_of_a_small_disk_only() {
        for (free, total, is_full) in [
            (2_000, 4_000_000, false),
            (1_000, 4_000_000, true),
            (500, 20_000, false),
            (300, 20_000, true),
            (2, 64, false),
            (1, 64, true),
        ] {
            let problem = DiskSpace::of("/d".into()).judge(mebibytes(free, total), UNLIMITED);
            assert_eq!(problem.is_some(), is_full, "{free} of {total}");
        }
    }

    #[test]
    fn a_shortage_ends_when_the_amount_that_it_names_is_freed() {
        let disk = DiskSpace::of("/d".into());
        let mut seen = disk.subscribe();
        let judge = |free| disk.judge(mebibytes(free, 5_000), UNLIMITED);
        assert_eq!(judge(150), None);
        assert!(judge(50).unwrap().remedy.starts_with("free 150MiB "));
        assert!(*seen.borrow_and_update());
        assert!(judge(150).is_some() && !seen.has_changed().unwrap());
        assert_eq!(judge(200), None);
        assert!(!*seen.borrow_and_update());
    }

    #[test]
    fn a_lack_of_inodes_counts() {
        let inodes = Supply {
            free: 7,
            total: 100_000,
        };
        let problem = DiskSpace::of("/d".into()).judge(mebibytes(900, 1_000), inodes);
        assert!(problem.unwrap().problem.contains("(7 inodes free)"));
    }
}
