//! What the parts of a running member share.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use wire::raft as pb;

use crate::barrier::Waiter;
use crate::codec;
use crate::contact::Contact;
use crate::election::jitter;
use crate::lock::DirLock;
use crate::snapshot::SnapshotStore;
use crate::stretch::Stretch;
use crate::transport::peer::Peers;
use crate::types::{Metrics, OpenRaft, members_of};
use crate::wal::Wal;
use crate::wal::segment::FILE_MODE;
use crate::{Compaction, Config, Halt, Leadership, Member, StateMachine};

/// Marks the directory of a member that was removed: it must not stand for election after a restart either.
pub(crate) const REMOVED_MARK: &str = "removed";

/// A member whose own loop stands still for this many of the longest election time-outs no longer claims to be well: a
/// leader falls silent, so that others take over, and a follower does not answer for its disk.
const STALL_LIMIT: u32 = 2;

/// Syncs that follow one another until a new leader has committed its first entry.
const SYNCS_OF_AN_ELECTION: u32 = 4;

/// One running member.
pub(crate) struct Inner {
    pub(crate) config: Config,
    pub(crate) raft: OpenRaft,
    pub(crate) wal: Wal,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    /// One snapshot of a leader at a time.
    pub(crate) receiving: tokio::sync::Mutex<()>,
    pub(crate) peers: Arc<Peers>,
    /// How much of the log is kept; it may change at any time.
    pub(crate) compaction: watch::Sender<Compaction>,
    pub(crate) contact: Contact,
    pub(crate) stretch: Stretch,
    pub(crate) applied_index: Arc<AtomicU64>,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// The newest format that all members read, as this leader knows.
    pub(crate) readable: watch::Sender<u32>,
    /// When openraft's loop last showed that it runs; it waits for the disk.
    pub(crate) alive: Mutex<Instant>,
    /// Set when the member goes away in good order.
    pub(crate) closing: watch::Sender<bool>,
    /// Set while leadership is handed over.
    pub(crate) stepping_down: AtomicBool,
    /// One change of the members at a time.
    pub(crate) changing: tokio::sync::Mutex<()>,
    pub(crate) reads: mpsc::UnboundedSender<Waiter>,
    pub(crate) tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Held while the directory is ours.
    pub(crate) lock: Mutex<Option<DirLock>>,
}

impl Inner {
    pub(crate) fn me(&self) -> u64 {
        self.config.me.raft_id
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow().clone()
    }

    /// How long after a leader's message a voter refuses to vote for another: what openraft is configured with.
    pub(crate) fn lease(&self) -> Duration {
        self.config.election_min
    }

    /// A time-out as it is under the present load.
    pub(crate) fn stretched(&self, timeout: Duration) -> Duration {
        timeout * self.stretch.factor(Instant::now())
    }

    /// The longest election time-out under the present load.
    pub(crate) fn election_max(&self) -> Duration {
        self.stretched(self.config.election_max)
    }

    pub(crate) fn draw_election_timeout(&self) -> Duration {
        self.config.election_min + jitter(self.config.election_max - self.config.election_min)
    }

    /// What disks add to the time of an election: the votes, the candidate's own, and the new leader's first entry on both
    /// sides. Of the other disks nothing is known, so they are taken to be like this one.
    pub(crate) fn disk_time(&self) -> Duration {
        self.wal.pace.sync() * SYNCS_OF_AN_ELECTION
    }

    /// Whether openraft's loop has stood still for so long that its disk must be taken for dead. One that was slow before
    /// gets more time.
    pub(crate) fn is_stalled(&self) -> bool {
        let alive = *self.alive.lock().expect("no panic while it is locked");
        let alive = alive.max(self.wal.pace.last_sync());
        let limit = self.election_max() * STALL_LIMIT;
        alive.elapsed() > limit.max(self.wal.pace.usual() * SYNCS_OF_AN_ELECTION)
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        members_of(self.raft.metrics().borrow().membership_config.membership())
    }

    pub(crate) fn halted(&self) -> Option<Halt> {
        self.leadership.borrow().halted.clone()
    }

    /// The newest format that each member reads; 0 for one that has not said it to this one.
    pub(crate) fn formats(&self) -> Vec<(Member, u32)> {
        let reads = |member: &Member| {
            if member.raft_id == self.me() {
                self.config.reads
            } else {
                self.peers.get(member).reads()
            }
        };
        let members = self.members().into_iter();
        members
            .map(|member| (member.clone(), reads(&member)))
            .collect()
    }

    /// Ends this member's part in the group; the first reason stays.
    pub(crate) fn halt(&self, why: Halt) {
        if why == Halt::Removed {
            self.mark_removed();
        }
        self.leadership.send_if_modified(|leadership| {
            let first = leadership.halted.is_none();
            if first {
                tracing::info!(reason = %why, "this member stops");
                leadership.halted = Some(why);
                leadership.i_lead = false;
                leadership.leader = None;
            }
            first
        });
    }

    /// Why a call cannot be served, in words.
    pub(crate) fn stop_reason(&self) -> String {
        let failure = self.wal.failure();
        self.halted()
            .map(|halt| halt.to_string())
            .or(failure)
            .unwrap_or_else(|| "its engine has ended".to_owned())
    }

    /// Another member says that this one was removed. Believed when its configuration is newer than ours.
    pub(crate) fn note_removed(&self, membership: pb::StoredMembership) {
        let theirs = codec::to_stored_membership(membership);
        let newer = theirs.log_id() > self.raft.metrics().borrow().membership_config.log_id();
        if newer && theirs.nodes().all(|(id, _)| *id != self.me()) {
            self.halt(Halt::Removed);
        }
    }

    pub(crate) fn removed_mark(&self) -> PathBuf {
        self.config.dir.join(REMOVED_MARK)
    }

    fn mark_removed(&self) {
        let path = self.removed_mark();
        let mark = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(&path);
        if let Err(error) = mark {
            // Without the mark the others tell this member again after its next start.
            tracing::warn!(%error, path = %path.display(), "cannot mark this member as removed");
        }
    }
}
