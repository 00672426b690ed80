//! `<data root>/volumes/<name>/claim` records which cluster claim a volume belongs to. It distinguishes the claimed
//! volume from a later one of the same name. It is always read from disk, so that manual deletions and restores are
//! noticed.

use super::store::MODE;
use crate::engine::Engine;
use crate::files;
use std::io;
use std::sync::Mutex;

pub(super) const MARK: &str = "claim";
/// Held while a mark or a chain is written. The replicas of a service mark their volume at the same time, and would share the
/// temporary file.
pub(super) static WRITING: Mutex<()> = Mutex::new(());

/// What is on disk under a volume's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeMark {
    /// No volume.
    Missing,
    /// A volume that was never claimed.
    Unmarked,
    /// A volume with this mark.
    Marked(String),
}

impl Engine {
    /// The mark of a volume. Blocks.
    ///
    /// # Errors
    /// When its directory cannot be read.
    pub fn volume_mark(&self, name: &str) -> io::Result<VolumeMark> {
        let directory = self.0.volumes.directory(name)?;
        if !directory.join("_data").try_exists()? {
            return Ok(VolumeMark::Missing);
        }
        match std::fs::read_to_string(directory.join(MARK)) {
            Ok(mark) => Ok(VolumeMark::Marked(mark.trim().into())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(VolumeMark::Unmarked),
            Err(error) => Err(error),
        }
    }

    /// Checks that the file system of a marked volume accepts writes, without making one. Blocks.
    ///
    /// # Errors
    /// When the file system has shut down or become read-only, as it does after errors of its disk.
    pub fn check_writable(&self, name: &str) -> io::Result<()> {
        let mark = self.0.volumes.directory(name)?.join(MARK);
        std::fs::File::options().write(true).open(mark).map(drop)
    }

    /// Marks a volume durably. If its directory was deleted manually, an empty one is created. Blocks.
    ///
    /// # Errors
    /// When its directory cannot be written.
    pub fn mark_volume(&self, name: &str, mark: &str) -> io::Result<()> {
        let directory = self.0.volumes.directory(name)?;
        let _turn = isolation::lock(&WRITING);
        for (path, mode) in [
            (&directory, MODE),
            (&directory.join("_data"), files::PUBLIC),
        ] {
            if !path.try_exists()? {
                files::make_directory(path, mode)?;
            }
        }
        disk::replace(&directory.join(MARK), disk::PUBLIC).write(format!("{mark}\n"))
    }
}
