//! Whether the disk of the data root is low on space, or nearly full. One that returns errors counts as full, so that it
//! gets no new tasks.

mod ended_tasks;
mod users;

use engine::Engine;
use metrics::Page;
use model::doctor::Problem;
use notation::units::binary_size;
use reserve::Reserve;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::sleep;
use users::User;

/// The interval between measurements in a swarm. The kernel has no event for free space.
const PERIOD: Duration = Duration::from_secs(2);
/// The least pause between two measurements of what uses a disk that is low on space.
const USERS_PERIOD: Duration = Duration::from_secs(5);
/// Such a measurement visits all files, so the pause after it is at least this multiple of its duration.
const USERS_PAUSE_FACTOR: u32 = 50;

/// A degree of shortage.
#[derive(Clone, Copy)]
struct Level {
    /// It begins below this.
    reserve: Reserve,
    /// It ends at this percentage of the reserve, so that one pull or log rotation changes nothing.
    recovery: u64,
}

/// The host warns, and deletes the files of ended tasks.
const LOW: Level = Level {
    reserve: Reserve::EndedTasks,
    recovery: 110,
};
/// The host gets no new tasks.
const NEARLY_FULL: Level = Level {
    reserve: Reserve::NewTasks,
    recovery: 200,
};

/// A file that each data root has.
const PROBED: &str = "engine-id";

/// Bytes or inodes. A file system without a limit has a total of 0.
#[derive(Clone, Copy)]
struct Supply {
    free: u64,
    total: u64,
}

impl Supply {
    /// How much is missing of the reserve, or of what ends a shortage.
    fn shortfall(self, level: Level, of: fn(Reserve, u64) -> u64, is_short: bool) -> u64 {
        let percent = if is_short { level.recovery } else { 100 };
        (of(level.reserve, self.total) * percent / 100).saturating_sub(self.free)
    }
}

fn size(bytes: u64) -> String {
    binary_size(i64::try_from(bytes).unwrap_or(i64::MAX))
}

/// The free space of a data root.
#[derive(Clone)]
pub struct DiskSpace {
    root: PathBuf,
    is_low: watch::Sender<bool>,
    is_nearly_full: watch::Sender<bool>,
    /// The largest users, which are measured only while the disk is low on space.
    users: watch::Sender<Vec<User>>,
}

impl DiskSpace {
    /// Measures nothing yet.
    pub fn of(root: PathBuf) -> DiskSpace {
        DiskSpace {
            root,
            is_low: watch::Sender::default(),
            is_nearly_full: watch::Sender::default(),
            users: watch::Sender::default(),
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
        let (error, root) = (
            opened.err().filter(volume_agent::is_disk_failure)?,
            self.root.display(),
        );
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
        let is_nearly_full = u8::from(self.failure().or_else(|| self.judge(bytes, inodes)).is_some_and(|it| it.severe));
        page.gauge("starling_data_root_size_bytes", "The size of the data root's file system", bytes.total);
        page.gauge("starling_data_root_available_bytes", "The free space of the data root's file system", bytes.free);
        page.gauge("starling_data_root_nearly_full", "Whether this node gets no new tasks for lack of space or inodes", is_nearly_full);
    }

    /// Follows the results of the measurements.
    pub fn subscribe(&self) -> watch::Receiver<bool> {
        self.is_nearly_full.subscribe()
    }

    /// Keeps the subscribers informed and acts on a shortage, until the future is dropped.
    ///
    /// The measuring thread also does the waiting. A timer of the runtime would cost several wake-ups per measurement.
    pub(crate) async fn follow(self, engine: Engine) {
        let this = self.clone();
        let (_alive, dropped) = mpsc::channel::<()>();
        let measuring = isolation::plain::spawn_blocking(move || {
            while dropped.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                this.problem();
            }
        });
        tokio::select! {
            _ = measuring => {}
            () = ended_tasks::delete_layers(&engine, self.is_low.subscribe()) => {}
            () = self.follow_users(&engine) => {}
        }
    }

    async fn follow_users(&self, engine: &Engine) {
        let mut is_low = self.is_low.subscribe();
        while is_low.wait_for(|it| *it).await.is_ok() {
            let began = Instant::now();
            self.users.send_replace(users::largest(engine).await);
            sleep(USERS_PERIOD.max(began.elapsed() * USERS_PAUSE_FACTOR)).await;
            if !*is_low.borrow() {
                self.users.send_replace(Vec::new());
            }
        }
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
        let update = |level, state: &watch::Sender<bool>, words| {
            let mut is_short = false;
            state.send_if_modified(|was| {
                is_short = bytes.shortfall(level, Reserve::bytes, *was) > 0
                    || inodes.shortfall(level, Reserve::inodes, *was) > 0;
                match (std::mem::replace(was, is_short), is_short) {
                    (false, true) => tracing::warn!(%root, "the disk is {words}"),
                    (true, false) => tracing::info!(%root, "the disk is no longer {words}"),
                    _ => return false,
                }
                true
            });
            is_short
        };
        let is_low = update(LOW, &self.is_low, "low on space");
        let is_nearly_full = update(NEARLY_FULL, &self.is_nearly_full, "nearly full");
        let level = match (is_nearly_full, is_low) {
            (true, _) => NEARLY_FULL,
            (false, true) => LOW,
            (false, false) => return None,
        };
        let (left, missing, users) = match bytes.shortfall(level, Reserve::bytes, true) {
            // Sizes do not tell what uses the inodes.
            0 => {
                let missing = inodes.shortfall(level, Reserve::inodes, true);
                let left = format!("{} inodes", inodes.free);
                (left, format!("{missing} inodes"), None)
            }
            missing => {
                let users = users::describe(&self.users.borrow());
                (size(bytes.free), size(missing), users)
            }
        };
        let users = users.unwrap_or("`starling system df` shows what uses it".into());
        let remedy = format!("free {missing} or enlarge the disk; {users}");
        Some(if is_nearly_full {
            let text = format!(
                "the disk of {root} is nearly full ({left} free), so this host gets no new tasks"
            );
            Problem::severe(Problem::DISK, text, remedy)
        } else {
            let text = format!(
                "the disk of {root} is low on space ({left} free), and standbys and backups stop before it is full"
            );
            Problem::warning(Problem::DISK, text, remedy)
        })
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
        let (warning, severe) = (Some(false), Some(true));
        for (free, total, expected) in [
            (17_000, 4_000_000, None),
            (16_000, 4_000_000, warning),
            (2_000, 4_000_000, warning),
            (1_000, 4_000_000, severe),
            (3_100, 20_000, None),
            (2_900, 20_000, warning),
            (500, 20_000, warning),
            (300, 20_000, severe),
            (2, 64, warning),
            (1, 64, severe),
        ] {
            let disk = DiskSpace::of("/d".into());
            let problem = disk.judge(mebibytes(free, total), UNLIMITED);
            assert_eq!(problem.map(|it| it.severe), expected, "{free} of {total}");
            assert_eq!(*disk.is_low.borrow(), expected.is_some());
        }
    }

    #[test]
    fn a_shortage_ends_when_the_amount_that_it_names_is_freed() {
        let disk = DiskSpace::of("/d".into());
        let mut seen = disk.subscribe();
        let judge = |free| disk.judge(mebibytes(free, 5_000), UNLIMITED);
        assert_eq!(judge(800), None);
        assert!(!judge(150).unwrap().severe && !seen.has_changed().unwrap());
        assert!(judge(50).unwrap().remedy.starts_with("free 150MiB "));
        assert!(*seen.borrow_and_update());
        assert!(judge(150).unwrap().severe && !seen.has_changed().unwrap());
        assert!(judge(200).unwrap().remedy.starts_with("free 625MiB "));
        assert!(!*seen.borrow_and_update());
        assert!(judge(800).is_some());
        assert_eq!(judge(825), None);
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
