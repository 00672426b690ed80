//! The directory of a snapshot. The snapshot is aborted and deleted before the disk is full.

use crate::contents::FilesError;
use crate::engine::Engine;
use futures_util::future::BoxFuture;
use notation::units::binary_size;
use reserve::{Reserve, Space};
use std::fs::File;
use std::io;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::watch;

/// The interval between measurements. The kernel has no event for free space.
const PERIOD: Duration = Duration::from_millis(100);
/// The time for a reader to stop and drop an aborted snapshot, after which its files are deleted anyway.
const READER_PATIENCE: Duration = Duration::from_secs(3);
/// Why a snapshot that was dropped cannot be read.
const DROPPED: &str = "the snapshot was deleted";

/// The directory of one snapshot. It is deleted when the last reference is dropped.
pub(super) struct Area {
    pub(super) engine: Engine,
    pub(super) directory: PathBuf,
    pub(super) disk: File,
    work: Arc<AtomicU64>,
    /// Why the snapshot was aborted.
    failure: watch::Sender<Option<String>>,
}

/// Aborts the snapshot when dropped, which ends the threads that work on it.
pub(super) struct Owner(Arc<Area>);

pub(super) fn size(bytes: u64) -> String {
    binary_size(i64::try_from(bytes).unwrap_or(i64::MAX))
}

impl Area {
    /// Creates the directory and begins to watch its disk. This blocks.
    pub(super) fn create(engine: Engine, work: Arc<AtomicU64>) -> io::Result<Owner> {
        let parent = engine.0.paths.snapshots();
        disk::create_private_dir(&parent)?;
        let owner = Owner(Arc::new(Area {
            directory: parent.join(crate::create::new_id()?),
            disk: File::open(&parent)?,
            engine,
            work,
            failure: watch::Sender::new(None),
        }));
        disk::create_private_dir(&owner.directory)?;
        let area = Arc::downgrade(&owner.0);
        std::thread::Builder::new().spawn(move || watch_disk(&area))?;
        Ok(owner)
    }

    /// Aborts the snapshot if the disk's reserve is in use, and fails once it is aborted.
    pub(super) fn check_space(&self) -> Result<(), FilesError> {
        let why = match Reserve::Snapshots.on(&self.disk) {
            Err(error) => format!("the free space is unknown: {error}"),
            Ok(space) if space.lacks_inodes => {
                "the disk has few inodes left: delete files, or enlarge it".into()
            }
            Ok(Space { free, reserve, .. }) if free < reserve => format!(
                "the disk has less than {} free: free some space, or enlarge it",
                size(reserve)
            ),
            Ok(_) => return self.check(),
        };
        if self.abort(format!("the snapshot was aborted, because {why}")) {
            tracing::warn!("a snapshot was aborted, because {why}");
        }
        self.check()
    }

    /// Counts a step of work, and fails if the work must end.
    pub(super) fn step(&self) -> io::Result<()> {
        self.work.fetch_add(1, Ordering::Relaxed);
        self.check_space().map_err(io::Error::other)
    }

    pub(super) fn check(&self) -> Result<(), FilesError> {
        let failure = self.failure.borrow().clone();
        failure.map_or(Ok(()), |why| Err(FilesError::Conflict(why)))
    }

    pub(super) fn aborted(&self) -> BoxFuture<'static, FilesError> {
        let mut failure = self.failure.subscribe();
        Box::pin(async move {
            let why = failure.wait_for(Option::is_some).await;
            let why = why.ok().and_then(|why| why.clone());
            FilesError::Conflict(why.unwrap_or_else(|| DROPPED.into()))
        })
    }

    /// Aborts the snapshot. Only the first reason is kept, and the result says whether this is the first.
    pub(super) fn abort(&self, why: String) -> bool {
        self.failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            failure.get_or_insert(why);
            is_first
        })
    }

    fn discard(&self) {
        self.engine.0.volumes.discard_partial(&self.directory);
        self.engine.0.trash.notify_one();
    }
}

/// Measures the free space until the snapshot ends. A snapshot by reflinks grows with each write to its volumes, and any
/// snapshot may occupy space that the volumes come to need.
fn watch_disk(area: &Weak<Area>) {
    while area.upgrade().is_some_and(|it| it.check_space().is_ok()) {
        std::thread::sleep(PERIOD);
    }
    std::thread::sleep(READER_PATIENCE);
    if let Some(area) = area.upgrade() {
        area.discard();
    }
}

impl Drop for Area {
    fn drop(&mut self) {
        self.discard();
    }
}

impl Owner {
    pub(super) fn share(&self) -> Arc<Area> {
        Arc::clone(&self.0)
    }
}

impl Deref for Owner {
    type Target = Area;

    fn deref(&self) -> &Area {
        &self.0
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.abort(DROPPED.into());
    }
}
