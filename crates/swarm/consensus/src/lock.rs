//! Restricts a directory to one process and one open log at a time.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::StartError;
use crate::wal::{io_error, segment};

const LOCK: &str = "lock";

/// Permits writing to a member's directory. The lock is released when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct DirLock {
    _held: Arc<Flock<File>>,
}

impl DirLock {
    /// Locks `dir`, which exists.
    pub(crate) fn take(dir: &Path) -> Result<DirLock, StartError> {
        let path = dir.join(LOCK);
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(segment::FILE_MODE)
            .open(&path)
            .map_err(io_error("open", &path))?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(held) => Ok(DirLock {
                _held: Arc::new(held),
            }),
            Err((_, Errno::EWOULDBLOCK)) => Err(StartError::InUse(dir.to_owned())),
            Err((_, other)) => Err(StartError::Io {
                action: "lock",
                path,
                source: other.into(),
            }),
        }
    }
}
