//! Group commit for a directory: concurrent callers share one sync.

use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// A directory in which many files are created and removed concurrently.
#[derive(Debug)]
pub(crate) struct GroupSync {
    directory: PathBuf,
    /// The number of sync requests so far.
    asked: AtomicU64,
    /// The number of requests made before the last successful sync started. Locked during a sync, so callers that
    /// arrive in the meantime share the next one.
    served: Mutex<u64>,
}

impl GroupSync {
    pub(crate) fn new(directory: PathBuf) -> GroupSync {
        GroupSync {
            directory,
            asked: AtomicU64::new(0),
            served: Mutex::new(0),
        }
    }

    /// Returns when all of the directory's current entries are on disk. May block.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.share(|| File::open(&self.directory)?.sync_all())
    }

    fn share(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let own = self.asked.fetch_add(1, Ordering::SeqCst) + 1;
        let mut served = isolation::lock(&self.served);
        if *served < own {
            let all = self.asked.load(Ordering::SeqCst);
            sync()?;
            *served = all;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_share_the_next_sync() {
        let group = GroupSync::new(PathBuf::new());
        let syncs = AtomicU64::new(0);
        let sync = || {
            syncs.fetch_add(1, Ordering::SeqCst);
            Ok(())
        };
        std::thread::scope(|scope| {
            let under_way = group.served.lock().unwrap();
            for _ in 0..8 {
                scope.spawn(|| group.share(sync).unwrap());
            }
            while group.asked.load(Ordering::SeqCst) < 8 {
                std::thread::yield_now();
            }
            drop(under_way);
        });
        assert_eq!(syncs.load(Ordering::SeqCst), 1);
        // A sync does not cover later callers, and a failed sync covers none.
        group
            .share(|| Err(io::ErrorKind::StorageFull.into()))
            .unwrap_err();
        group.share(sync).unwrap();
        assert_eq!(syncs.load(Ordering::SeqCst), 2);
    }
}
