//! Removes what earlier keys have sealed, so that they can leave the key file.
//!
//! The log starts a new segment, a snapshot covers all entries before it, and those are purged. The key file lists the
//! earlier keys until then, so a member that crashes starts over.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crate::inner::Inner;
use crate::types::LogId;
use crate::wal::{Done, segment};

/// The delay before a failed attempt is repeated. The cause is a disk error, which needs an operator.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Runs as long as the member does.
pub(crate) async fn serve(inner: Arc<Inner>) {
    loop {
        let Some(key) = inner.wal.seal().replacing() else {
            inner.key_replaced.notified().await;
            continue;
        };
        let Ok(first_kept) = start_segment(&inner).await else {
            // The log has failed, which stops this member.
            return;
        };
        while let Err(error) = retire(&inner, key, first_kept).await {
            tracing::warn!(%error, "the Raft log still needs its previous key; trying again");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

async fn written(send: impl FnOnce(Done)) -> io::Result<()> {
    let (sender, done) = tokio::sync::oneshot::channel();
    send(Box::new(move |result| drop(sender.send(result))));
    done.await.map_err(io::Error::other)?
}

/// Returns the first segment that is sure to have no entry of an earlier key.
async fn start_segment(inner: &Inner) -> io::Result<u64> {
    written(|done| inner.wal.start_segment(done)).await?;
    let segments = segment::list(&inner.config.dir)?;
    Ok(segments.last().copied().unwrap_or_default())
}

async fn retire(inner: &Arc<Inner>, key: u32, first_kept: u64) -> io::Result<()> {
    purge_all(inner).await?;
    // The writer removes segments after it has reported the purge.
    written(|done| inner.wal.append(Vec::new(), done)).await?;
    // A snapshot that is being installed may have been stored with an earlier key.
    let _turn = inner.snapshot_lock.lock().await;
    let inner = Arc::clone(inner);
    let finish = move || {
        inner.snapshots.reseal()?;
        let dir = &inner.config.dir;
        if segment::list(dir)?.first() < Some(&first_kept) {
            return Err(io::Error::other("an old log segment was not removed"));
        }
        inner.with_directory(|| inner.wal.seal().retire_all_but(dir, key))
    };
    let finished = isolation::plain::spawn_blocking(finish).await;
    finished.map_err(io::Error::other)?
}

/// Takes a snapshot of all entries that the log has now, and purges them.
async fn purge_all(inner: &Inner) -> io::Result<()> {
    let index = |id: Option<LogId>| id.map(|id| id.index);
    let mut last = index(inner.wal.ends().1);
    let mut metrics = inner.raft.metrics();
    // Each trigger causes another metrics update, so it is sent once for each snapshot that was seen.
    let mut triggered_at = None;
    loop {
        // A new leader may have dropped the last entries.
        last = last.min(index(inner.wal.ends().1));
        let [applied, snapshot, purged] = {
            let now = metrics.borrow_and_update();
            [now.last_applied, now.snapshot, now.purged].map(index)
        };
        let Some(upto) = last.filter(|_| purged < last) else {
            return Ok(());
        };
        if applied >= last && triggered_at.replace((snapshot, upto)) != Some((snapshot, upto)) {
            let trigger = inner.raft.trigger();
            let triggered = match snapshot >= last {
                true => trigger.purge_log(upto).await,
                false => trigger.snapshot().await,
            };
            triggered.map_err(io::Error::other)?;
        }
        metrics.changed().await.map_err(io::Error::other)?;
    }
}
