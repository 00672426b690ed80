//! Replaces this member's state with a snapshot from the leader.
//!
//! The snapshot is decoded and stored before openraft sees it, because openraft purges the log as soon as it has a
//! snapshot. After a crash the member therefore finds either the complete old state or the complete new one. Neither
//! openraft's loop nor the state machine waits for the disk or the decoder.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tonic::Status;

use crate::Halt;
use crate::inner::Inner;
use crate::snapshot::{Prepared, SnapshotData};
use crate::state_machine;
use crate::types::{Snapshot, SnapshotMeta, Vote};

/// Delay before the reply when the snapshot cannot be stored, because the leader then resends all of it.
const DISK_PAUSE: Duration = Duration::from_secs(2);

/// Why a snapshot was rejected.
enum Refused {
    /// It cannot be decoded, so a retry does not help.
    Unreadable(io::Error),
    /// It could not be written to disk.
    Disk(io::Error),
}

/// Installs a snapshot from the leader with the given vote. Returns this member's vote.
pub(crate) async fn install(
    inner: &Arc<Inner>,
    vote: Vote,
    meta: SnapshotMeta,
    data: Bytes,
) -> Result<Vote, Status> {
    let _turn = inner.snapshot_lock.lock().await;
    let now = inner.metrics();
    // openraft itself rejects a snapshot from a former leader, or one that this member is already past.
    let is_needed = vote >= now.vote && meta.last_log_id > now.last_applied;
    let prepared = if is_needed {
        Some(prepare(inner, meta.clone(), data.clone()).await?)
    } else {
        None
    };
    let snapshot = Snapshot {
        meta,
        snapshot: Box::new(match &prepared {
            Some(prepared) => SnapshotData::Prepared(Arc::clone(prepared)),
            None => SnapshotData::Received(data),
        }),
    };
    let reply = inner.raft.install_full_snapshot(vote, snapshot).await;
    let reply = reply.map_err(|_| Status::unavailable(inner.stop_reason()))?;
    if let Some(prepared) = prepared
        && prepared.take().is_some()
    {
        let snapshots = Arc::clone(&inner.snapshots);
        // This fails only when the runtime shuts down.
        let _ =
            isolation::plain::spawn_blocking(move || snapshots.discard(&prepared.snapshot)).await;
    }
    Ok(reply.vote)
}

async fn prepare(
    inner: &Arc<Inner>,
    meta: SnapshotMeta,
    data: Bytes,
) -> Result<Arc<Prepared>, Status> {
    let (machine, snapshots) = (Arc::clone(&inner.machine), Arc::clone(&inner.snapshots));
    let work = move || {
        let restored =
            state_machine::decode(&*machine, &meta, &data).map_err(Refused::Unreadable)?;
        let snapshot = snapshots.receive(meta, &data).map_err(Refused::Disk)?;
        Ok(Arc::new(Prepared {
            snapshot,
            restored: Mutex::new(Some(restored)),
        }))
    };
    let prepared = isolation::plain::spawn_blocking(work).await;
    match prepared.unwrap_or_else(|error| Err(Refused::Disk(io::Error::other(error)))) {
        Ok(prepared) => Ok(prepared),
        Err(Refused::Unreadable(error)) => {
            inner.halt(Halt::Failed(error.to_string()));
            Err(Status::unavailable(error.to_string()))
        }
        Err(Refused::Disk(error)) => {
            tracing::warn!(%error, "cannot store the leader's snapshot; trying again");
            tokio::time::sleep(DISK_PAUSE).await;
            Err(Status::unavailable(error.to_string()))
        }
    }
}
