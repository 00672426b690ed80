//! Opens a member's directory: the lock, the key, the snapshot and the log, which must be consistent.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;

use crate::lock::DirLock;
use crate::seal::Seal;
use crate::snapshot::SnapshotStore;
use crate::wal::{self, Options, Wal, io_error, segment};
use crate::{Config, StartError, WrappingKey};

/// A member's open directory.
pub(crate) struct Opened {
    pub(crate) lock: DirLock,
    pub(crate) wal: Wal,
    pub(crate) snapshots: Arc<SnapshotStore>,
}

/// Opens the directory in `config`, creating it if necessary. Blocking.
pub(crate) fn member(config: &Config, sync: wal::Syncer) -> Result<Opened, StartError> {
    let dir = &config.dir;
    let lost = || corrupt(dir, "the log with this member's vote is missing");
    // Checked first, so that nothing is created where the operator may put the log back.
    let has_segments = || match segment::list(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        found => found
            .map(|it| !it.is_empty())
            .map_err(io_error("list", dir)),
    };
    if config.has_joined && !has_segments()? {
        return Err(lost());
    }
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(io_error("create", dir))?;
    if let Some(parent) = dir.parent() {
        // The log is of no use after a power loss when its directory is gone.
        segment::sync_dir(parent).map_err(io_error("sync", parent))?;
    }
    let expected = config.me.raft_id;
    let wrapping = config.wrapping.as_ref();
    let opened = open(dir, expected, wrapping, config.segment_bytes, sync)?;
    let found = opened.wal.member();
    if found != expected {
        return Err(StartError::WrongMember {
            dir: dir.clone(),
            found,
            expected,
        });
    }
    let is_empty = opened.wal.ends().1.is_none() && opened.wal.vote().is_none();
    if config.has_joined && is_empty && opened.snapshots.current().is_none() {
        return Err(lost());
    }
    Ok(opened)
}

/// Opens an existing directory of any member. A new log is created for the Raft ID `fresh`. Blocking.
pub(crate) fn open(
    dir: &Path,
    fresh: u64,
    wrapping: Option<&WrappingKey>,
    segment_bytes: u64,
    sync: wal::Syncer,
) -> Result<Opened, StartError> {
    let lock = DirLock::take(dir)?;
    let created_for = segment::created_for(dir).map_err(io_error("read the log in", dir))?;
    let raft_id = created_for.unwrap_or(fresh);
    let seal = Arc::new(Seal::open(dir, raft_id, wrapping)?);
    let snapshots = SnapshotStore::open(dir, raft_id, Arc::clone(&seal), Some(lock.clone()))?;
    let is_new = segment::list(dir)
        .map_err(io_error("list", dir))?
        .is_empty();
    if is_new && snapshots.current().is_some() {
        return Err(corrupt(
            dir,
            "there is a snapshot, but the log with this member's vote is missing",
        ));
    }
    let options = Options {
        raft_id,
        seal,
        segment_bytes,
        sync,
        lock: Some(lock.clone()),
    };
    let wal = Wal::open(dir, options)?;
    reconcile(dir, &wal, &snapshots)?;
    Ok(Opened {
        lock,
        wal,
        snapshots: Arc::new(snapshots),
    })
}

/// Reconciles the log with the snapshot. A member that stopped while installing a snapshot may still have its old log,
/// which ends too early or conflicts with the committed entries. Such a log is discarded.
fn reconcile(dir: &Path, wal: &Wal, snapshots: &SnapshotStore) -> Result<(), StartError> {
    let covered = snapshots
        .current()
        .and_then(|snapshot| snapshot.meta.last_log_id);
    let (purged, _) = wal.ends();
    if purged > covered {
        let index = purged.map_or(0, |id| id.index);
        return Err(corrupt(
            dir,
            &format!(
                "the log starts after entry {index}, and no snapshot covers the earlier entries"
            ),
        ));
    }
    let Some(covered) = covered.filter(|covered| Some(*covered) > purged) else {
        return Ok(());
    };
    if wal.id_at(covered.index) == Some(covered) {
        return Ok(());
    }
    let (sender, written) = std::sync::mpsc::channel();
    let first = purged.map_or(0, |id| id.index + 1);
    wal.begin_after(
        first,
        covered,
        Box::new(move |result| drop(sender.send(result))),
    );
    written
        .recv()
        .unwrap_or_else(|_| Err(std::io::Error::other("the log writer has stopped")))
        .map_err(io_error("write the log in", dir))
}

fn corrupt(dir: &Path, what: &str) -> StartError {
    StartError::Corrupt {
        path: dir.to_owned(),
        offset: 0,
        what: what.to_owned(),
    }
}
