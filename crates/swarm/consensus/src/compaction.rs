//! Log compaction: when to take a snapshot, and how many entries to keep after it.
//!
//! openraft's policy is fixed at startup, but the cluster's settings can change at runtime. So that policy is disabled,
//! and this task triggers snapshots and purges whenever openraft's metrics change.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::inner::Inner;
use crate::types::Metrics;

/// A snapshot is also due after this many bytes of entries, or as many as the last snapshot has if that is more. A restart
/// replays this much in a few seconds, whereas the usual number of entries may have gigabytes in a large swarm.
const REPLAY_BYTES: u64 = 64 << 20;

/// How much of the log is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// Entries between two snapshots; 0 counts as 1.
    pub snapshot_every: u64,
    /// Entries kept after a snapshot, so that a member that was briefly offline can catch up from the log.
    pub keep_entries: u64,
}

/// The operations to trigger in openraft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Operations {
    snapshot: bool,
    /// Up to and including this index.
    purge: Option<u64>,
}

/// The last operations triggered. Each is triggered only once: openraft runs it as soon as it can, and every trigger
/// causes another metrics update.
#[derive(Clone, Copy, Debug, Default)]
struct Triggered {
    /// The applied index at which a snapshot was requested.
    snapshot: u64,
    purge: Option<u64>,
}

/// Log indexes from the metrics.
#[derive(Clone, Copy, Debug, Default)]
struct LogIndexes {
    applied: u64,
    snapshot: Option<u64>,
    purged: Option<u64>,
}

fn is_outgrown(applied_bytes: u64, snapshot_bytes: u64) -> bool {
    applied_bytes >= REPLAY_BYTES.max(snapshot_bytes)
}

impl LogIndexes {
    fn of(metrics: &Metrics) -> Self {
        Self {
            applied: metrics.last_applied.map_or(0, |id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            purged: metrics.purged.map(|id| id.index),
        }
    }

    fn wanted(self, compaction: Compaction, asked: Triggered) -> Operations {
        let since = self.snapshot.unwrap_or(0).max(asked.snapshot);
        let purge = self
            .snapshot
            .and_then(|index| index.checked_sub(compaction.keep_entries));
        Operations {
            snapshot: self.applied.saturating_sub(since) >= compaction.snapshot_every.max(1),
            purge: purge.filter(|index| Some(*index) > self.purged.max(asked.purge)),
        }
    }
}

/// Runs until openraft stops.
pub(crate) async fn serve(inner: Arc<Inner>) {
    let mut metrics = inner.raft.metrics();
    let mut settings = inner.compaction.subscribe();
    let mut asked = Triggered::default();
    loop {
        let indexes = LogIndexes::of(&metrics.borrow_and_update());
        let compaction = *settings.borrow_and_update();
        let wanted = indexes.wanted(compaction, asked);
        let trigger = inner.raft.trigger();
        let bytes = &inner.snapshots.applied_bytes;
        if wanted.snapshot || is_outgrown(bytes.load(Ordering::Relaxed), inner.snapshots.size()) {
            bytes.store(0, Ordering::Relaxed);
            asked.snapshot = indexes.applied;
            if trigger.snapshot().await.is_err() {
                return;
            }
        }
        if let Some(index) = wanted.purge {
            asked.purge = Some(index);
            if trigger.purge_log(index).await.is_err() {
                return;
            }
        }
        let alive = tokio::select! {
            changed = metrics.changed() => changed.is_ok(),
            // The sender lives as long as `inner`, which this task holds.
            changed = settings.changed() => changed.is_ok(),
        };
        if !alive {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEN_AND_THREE: Compaction = Compaction {
        snapshot_every: 10,
        keep_entries: 3,
    };

    fn at(applied: u64, snapshot: Option<u64>, purged: Option<u64>) -> LogIndexes {
        LogIndexes {
            applied,
            snapshot,
            purged,
        }
    }

    fn asks_for_snapshot(indexes: LogIndexes, asked: u64) -> bool {
        let asked = Triggered {
            snapshot: asked,
            purge: None,
        };
        indexes.wanted(TEN_AND_THREE, asked).snapshot
    }

    fn purge(snapshot: Option<u64>, purged: Option<u64>, asked: Option<u64>) -> Option<u64> {
        let asked = Triggered {
            snapshot: 0,
            purge: asked,
        };
        at(9, snapshot, purged).wanted(TEN_AND_THREE, asked).purge
    }

    #[test]
    fn a_snapshot_is_triggered_once_per_interval() {
        assert!(!asks_for_snapshot(at(9, None, None), 0));
        assert!(asks_for_snapshot(at(10, None, None), 0));
        // The snapshot is being written.
        assert!(!asks_for_snapshot(at(15, None, None), 10));
        assert!(!asks_for_snapshot(at(19, Some(10), None), 10));
        assert!(asks_for_snapshot(at(20, Some(10), None), 10));
        // A snapshot from the leader counts too.
        assert!(!asks_for_snapshot(at(41, Some(40), None), 10));
    }

    #[test]
    fn large_entries_cause_snapshots_that_never_cost_more_than_they_do() {
        assert!(!is_outgrown(REPLAY_BYTES - 1, 0));
        assert!(is_outgrown(REPLAY_BYTES, 0));
        assert!(!is_outgrown(2 * REPLAY_BYTES, 3 * REPLAY_BYTES));
    }

    #[test]
    fn entries_covered_by_a_snapshot_are_purged_except_the_last() {
        assert_eq!(purge(None, None, None), None);
        assert_eq!(purge(Some(2), None, None), None);
        assert_eq!(purge(Some(8), None, None), Some(5));
        assert_eq!(purge(Some(8), Some(4), None), Some(5));
        assert_eq!(purge(Some(8), Some(5), None), None);
        // openraft waits until no follower reads these entries.
        assert_eq!(purge(Some(8), Some(4), Some(5)), None);
        assert_eq!(purge(Some(9), Some(4), Some(5)), Some(6));
    }

    #[test]
    fn a_snapshot_interval_of_zero_counts_as_one() {
        let zero = Compaction {
            snapshot_every: 0,
            keep_entries: 0,
        };
        let wanted = |applied| at(applied, None, None).wanted(zero, Triggered::default());
        assert!(!wanted(0).snapshot);
        assert!(wanted(1).snapshot);
    }
}
