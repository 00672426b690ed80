//! Detects whether a path still refers to the same file.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// Device, inode and modification time in nanoseconds. The time is needed because some filesystems reuse inodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileIdentity(u64, u64, i64, i64);

impl FileIdentity {
    pub(crate) fn of(path: &Path) -> io::Result<FileIdentity> {
        let found = std::fs::metadata(path)?;
        Ok(FileIdentity(
            found.dev(),
            found.ino(),
            found.mtime(),
            found.mtime_nsec(),
        ))
    }
}
