//! How much of a disk each kind of work leaves free. As a disk fills, the work that is easiest to repeat stops first.
//! Running tasks, moves and the daemon's own files have no limit: the reserve is for them.

#![forbid(unsafe_code)]

use std::io;
use std::os::fd::AsFd;

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The reserve that a kind of work leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserve {
    /// Images that no container on this host needs.
    SpareImages,
    /// The writable layers of ended tasks. Below this, the host also warns, while all that protects data still works.
    EndedTasks,
    /// A deployer's build.
    Builds,
    /// A standby's round, or its catching up.
    Copies,
    /// The changes that a synchronous standby applies to its complete copy.
    Streams,
    /// Snapshots, and so backups.
    Snapshots,
    /// An image that a task needs from another node.
    Images,
    /// Below this, the node gets no new tasks. It is low, because tasks that exit there stay down.
    NewTasks,
}

/// The state of a disk, without what only root may use.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    /// The free bytes.
    pub free: u64,
    /// How many of them must stay free.
    pub reserve: u64,
    /// Whether the reserve of inodes is in use.
    pub lacks_inodes: bool,
}

impl Reserve {
    /// The thousandths of a disk, and the bytes and the inodes that suffice on a disk of any size. The steps are what a fast
    /// writer fills in a second or two, so each kind has stopped before the next is affected.
    fn limits(self) -> (u64, u64, u64) {
        match self {
            Reserve::SpareImages => (200, 10 * GIB, 125_000),
            Reserve::EndedTasks => (150, 16 * GIB, 200_000),
            Reserve::Builds => (125, 10 * GIB, 125_000),
            Reserve::Copies => (100, 8 * GIB, 100_000),
            Reserve::Streams => (75, 6 * GIB, 75_000),
            Reserve::Snapshots => (50, 4 * GIB, 50_000),
            Reserve::Images => (50, 512 * MIB, 0),
            Reserve::NewTasks => (20, GIB, 20_000),
        }
    }

    fn share(self, total: u64) -> u64 {
        total.saturating_mul(self.limits().0) / 1000
    }

    /// The bytes on a disk of this size.
    pub fn bytes(self, total: u64) -> u64 {
        self.share(total).min(self.limits().1)
    }

    /// The inodes on a disk with so many. A file system without a limit has a total of 0.
    pub fn inodes(self, total: u64) -> u64 {
        self.share(total).min(self.limits().2)
    }

    /// Measures the disk of an open file.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn on(self, disk: impl AsFd) -> io::Result<Space> {
        let disk = rustix::fs::fstatvfs(disk)?;
        Ok(Space {
            free: disk.f_bavail.saturating_mul(disk.f_frsize),
            reserve: self.bytes(disk.f_blocks.saturating_mul(disk.f_frsize)),
            lacks_inodes: disk.f_favail < self.inodes(disk.f_files),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Reserve::*;

    #[test]
    fn on_a_disk_of_any_size_ended_tasks_give_way_first_and_new_tasks_last() {
        for total in (12..60).map(|power| 1_u64 << power) {
            for pair in [EndedTasks, Builds, Copies, Streams, Snapshots, NewTasks].windows(2) {
                assert!(pair[0].bytes(total) > pair[1].bytes(total), "{pair:?}");
                assert!(pair[0].inodes(total) > pair[1].inodes(total), "{pair:?}");
            }
            assert!(SpareImages.bytes(total) >= Builds.bytes(total));
            assert!(Images.bytes(total) <= Snapshots.bytes(total));
        }
    }
}
