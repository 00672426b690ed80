//! State shared by the tasks of a running member.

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
use crate::leader_contact::LeaderContact;
use crate::lock::DirLock;
use crate::snapshot::SnapshotStore;
use crate::timeout_scale::TimeoutScale;
use crate::transport::peer::Peers;
use crate::types::{Metrics, OpenRaft, members_of};
use crate::wal::Wal;
use crate::wal::segment::FILE_MODE;
use crate::{Compaction, Config, Halt, Leadership, Member, StateMachine};

/// Marks the directory of a member that was removed: it must not stand for election after a restart either.
pub(crate) const REMOVED_MARK: &str = "removed";

/// A member counts as stalled when openraft's loop is blocked for this many maximum election timeouts. A stalled leader
/// stops sending heartbeats so that another takes over, and a stalled follower stops answering them directly.
const STALL_LIMIT: u32 = 2;

/// openraft's loop is probed after this long without progress, or sooner during a slow sync. A blocked loop and an idle
/// one look the same otherwise.
const PROBE_AFTER: Duration = Duration::from_secs(1);

/// Sequential syncs needed until a new leader has committed its first entry.
const FSYNCS_PER_ELECTION: u32 = 4;

/// What is known of openraft's loop, which blocks on the disk.
pub(crate) enum Progress {
    /// It last made progress at this time.
    Made(Instant),
    /// It has made none since it was probed at this time.
    Probed(Instant),
}

/// One running member.
pub(crate) struct Inner {
    pub(crate) config: Config,
    pub(crate) raft: OpenRaft,
    pub(crate) wal: Wal,
    pub(crate) machine: Arc<dyn StateMachine>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    /// Serializes the installation of snapshots from the leader.
    pub(crate) snapshot_lock: tokio::sync::Mutex<()>,
    pub(crate) peers: Arc<Peers>,
    /// How much of the log is kept; it may change at any time.
    pub(crate) compaction: watch::Sender<Compaction>,
    /// Notified when the key file may have got another key.
    pub(crate) key_replaced: tokio::sync::Notify,
    pub(crate) leader_contact: LeaderContact,
    pub(crate) timeout_scale: TimeoutScale,
    pub(crate) applied_index: Arc<AtomicU64>,
    pub(crate) leadership: watch::Sender<Leadership>,
    /// The newest format that all members can read, as far as this leader knows.
    pub(crate) common_format: watch::Sender<u32>,
    /// What [`Inner::members`] last returned.
    pub(crate) known_members: watch::Sender<Vec<Member>>,
    pub(crate) progress: Mutex<Progress>,
    /// Whether there is a leader whose heartbeats are punctual, so that no election can be due.
    pub(crate) steady: watch::Sender<bool>,
    /// Set when the member shuts down gracefully.
    pub(crate) closing: watch::Sender<bool>,
    /// Set while leadership is handed over.
    pub(crate) stepping_down: AtomicBool,
    /// Serializes membership changes.
    pub(crate) membership_lock: tokio::sync::Mutex<()>,
    pub(crate) read_waiters: mpsc::UnboundedSender<Waiter>,
    pub(crate) tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Held while the directory is ours.
    pub(crate) lock: Mutex<Option<DirLock>>,
}

impl Inner {
    pub(crate) fn me(&self) -> u64 {
        self.config.me.raft_id
    }

    /// Runs `write` unless the member has stopped, after which the directory may belong to another. Blocking.
    pub(crate) fn with_directory(
        &self,
        write: impl FnOnce() -> Result<(), crate::StartError>,
    ) -> std::io::Result<()> {
        match &*isolation::lock(&self.lock) {
            Some(_) => write().map_err(std::io::Error::other),
            None => Err(std::io::Error::other("this member has stopped")),
        }
    }

    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow().clone()
    }

    /// The leader's lease: how long a voter refuses other candidates after a message from the leader.
    pub(crate) fn lease(&self) -> Duration {
        self.config.election_min
    }

    /// A timeout scaled for the current load.
    pub(crate) fn scaled(&self, timeout: Duration) -> Duration {
        timeout * self.timeout_scale.factor(Instant::now())
    }

    /// The maximum election timeout under the current load.
    pub(crate) fn election_max(&self) -> Duration {
        self.scaled(self.config.election_max)
    }

    pub(crate) fn draw_election_timeout(&self) -> Duration {
        self.config.election_min
            + backoff::jitter(self.config.election_max - self.config.election_min)
    }

    /// The time that syncs add to an election: the voters' votes, the candidate's own, and the new leader's first entry
    /// on both sides. The other members' disks are assumed to be as fast as the local one.
    pub(crate) fn disk_time(&self) -> Duration {
        self.wal.latency.current() * FSYNCS_PER_ELECTION
    }

    /// Whether openraft's loop has been blocked for so long that the disk is presumed dead. A disk that was already
    /// slow gets more time.
    pub(crate) fn is_stalled(&self) -> bool {
        let latency = &self.wal.latency;
        let mut progress = isolation::lock(&self.progress);
        let probed = match *progress {
            Progress::Probed(at) => at,
            Progress::Made(at) => {
                if at.elapsed() >= PROBE_AFTER || latency.current() > latency.typical() {
                    *progress = Progress::Probed(Instant::now());
                    // The loop publishes its metrics after each request.
                    self.raft.external_request(|_| {});
                }
                return false;
            }
        };
        let limit = self.election_max() * STALL_LIMIT;
        probed.max(latency.last_sync()).elapsed()
            > limit.max(latency.typical() * FSYNCS_PER_ELECTION)
    }

    /// Records that openraft's loop has published its metrics.
    pub(crate) fn note_progress(&self) {
        *isolation::lock(&self.progress) = Progress::Made(Instant::now());
    }

    /// Records that the leader of `term` has stopped or is handing over.
    pub(crate) fn note_gone(&self, term: u64) {
        self.leader_contact.note_gone(term);
        self.peers.signals.news.notify_one();
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        members_of(self.raft.metrics().borrow().membership_config.membership())
    }

    pub(crate) fn halted(&self) -> Option<Halt> {
        self.leadership.borrow().halted.clone()
    }

    /// The newest format that each member can read, or 0 if the member has not reported it.
    pub(crate) fn formats(&self) -> Vec<(Member, u32)> {
        let max_format = |member: &Member| {
            if member.raft_id == self.me() {
                self.config.reads()
            } else {
                self.peers.get(member).max_format()
            }
        };
        let members = self.members().into_iter();
        members
            .map(|member| (member.clone(), max_format(&member)))
            .collect()
    }

    /// Stops this member's participation in the group. Only the first reason is kept.
    pub(crate) fn halt(&self, why: Halt) {
        if why == Halt::Removed {
            self.mark_removed();
        }
        self.leadership.send_if_modified(|leadership| {
            let first = leadership.halted.is_none();
            if first {
                tracing::info!(reason = %why, "stopping this Raft member");
                leadership.halted = Some(why);
                leadership.is_leader = false;
                leadership.leader = None;
            }
            first
        });
    }

    /// A message that explains why calls cannot be served.
    pub(crate) fn stop_reason(&self) -> String {
        let failure = self.wal.failure();
        self.halted()
            .map(|halt| halt.to_string())
            .or(failure)
            .unwrap_or_else(|| "the Raft core has stopped".to_owned())
    }

    /// Handles a peer's report that this member was removed. It is trusted if the peer's membership is newer than ours.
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
            // Without the mark, the other members report the removal again after the next start.
            tracing::warn!(%error, path = %path.display(), "cannot mark this member as removed");
        }
    }
}
