//! Tunable settings of a Raft group.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::{Compaction, Member, WrappingKey};

/// Time between a leader's heartbeats. A follower times out after missing three.
pub const HEARTBEAT: Duration = Duration::from_millis(100);
/// Minimum election timeout, and the leader lease: for this long after a leader's message, no member votes for another
/// candidate. A shorter disk sync never causes an election.
pub const ELECTION_MIN: Duration = Duration::from_millis(300);
/// Maximum election timeout. A leader without a quorum serves no longer than this.
pub const ELECTION_MAX: Duration = Duration::from_millis(600);
/// Entries between two snapshots.
pub const SNAPSHOT_EVERY: u64 = 10_000;
/// Entries kept after a snapshot, so that a member that was briefly offline can catch up from the log.
pub const KEEP_ENTRIES: u64 = 500;
/// Bytes of one log segment on disk.
pub const SEGMENT_BYTES: u64 = 8 << 20;
/// Largest entry that can be proposed, in bytes. A request of the HTTP API is at most 4 MiB.
pub const MAX_ENTRY_BYTES: usize = 8 << 20;

/// How long a new member may make no progress before its join is aborted.
pub const JOIN_TIMEOUT: Duration = Duration::from_secs(20);

/// The configuration of one member.
#[derive(Clone, Debug)]
pub struct Config {
    /// Directory of the log and the snapshots, created (0700) if missing. Only one process may use it at a time.
    pub dir: PathBuf,
    /// This node. `voter` is ignored.
    pub me: Member,
    /// Whether this member has been in its group. It then does not start without its log, because it could vote twice
    /// in a term, or for a candidate that lacks entries which it had acknowledged.
    pub has_joined: bool,
    /// Encrypts the key file at first; see [`Raft::wrap_key`](crate::Raft::wrap_key).
    pub wrapping: Option<WrappingKey>,
    /// Time between heartbeats.
    pub heartbeat: Duration,
    /// Minimum election timeout and leader lease; at least two heartbeats.
    pub election_min: Duration,
    /// Maximum election timeout, and the time after which a partitioned leader stops serving.
    pub election_max: Duration,
    /// How much of the log is kept at first; see [`Raft::set_compaction`](crate::Raft::set_compaction).
    pub compaction: Compaction,
    /// Bytes of one log segment on disk.
    pub segment_bytes: u64,
    /// Largest entry that can be proposed, in bytes.
    pub max_entry_bytes: usize,
    /// How long a new member may make no progress before its join is aborted.
    pub join_timeout: Duration,
    /// The newest format of entries and snapshots that this member can read. It is reported to the leader; see
    /// [`Raft::common_format`](crate::Raft::common_format). It may rise while the member runs.
    pub reads: Arc<AtomicU32>,
}

impl Config {
    pub(crate) fn reads(&self) -> u32 {
        self.reads.load(Ordering::SeqCst)
    }

    /// The defaults for a LAN.
    #[must_use]
    pub fn new(dir: impl Into<PathBuf>, me: Member) -> Self {
        Self {
            dir: dir.into(),
            me,
            has_joined: false,
            wrapping: None,
            heartbeat: HEARTBEAT,
            election_min: ELECTION_MIN,
            election_max: ELECTION_MAX,
            compaction: Compaction {
                snapshot_every: SNAPSHOT_EVERY,
                keep_entries: KEEP_ENTRIES,
            },
            segment_bytes: SEGMENT_BYTES,
            max_entry_bytes: MAX_ENTRY_BYTES,
            join_timeout: JOIN_TIMEOUT,
            reads: Arc::default(),
        }
    }
}
