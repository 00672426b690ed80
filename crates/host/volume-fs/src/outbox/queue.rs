//! The records that one standby has not confirmed. They are sent again after a broken connection.

#[cfg(test)]
mod tests;

use super::pace::Mean;
use crate::wire::{CHUNK, Comparison, Dependency, Range};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The bytes in a queue at which its session ends: a few seconds of a fast writer.
const MAX_BYTES: u64 = 256 << 20;
/// The bytes in a queue at which writers and catching up wait. It fills a link of 1 Gbit/s with a round trip of 60 ms.
const WINDOW: u64 = 8 << 20;
/// The bytes of memory that a record takes besides its frame.
const OVERHEAD: u64 = 100;
/// The records for which an empty queue keeps room: a window of 8 KiB pages.
const KEPT_RECORDS: usize = 1024;
/// The age of an unconfirmed record at which further changes wait.
const MAX_LAG: Duration = Duration::from_secs(1);
/// How long writers wait for a standby that is silent. TCP repeats a lost packet three times in this time. It must be shorter
/// than the silence after which a standby takes over.
const MAX_SILENCE: Duration = Duration::from_secs(2);
/// How long writers wait for a standby that answers, but whose disk or link is slow. The sync of a checkpoint can take that
/// long.
const MAX_DELAY: Duration = Duration::from_secs(20);

/// What a record means for its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The record is confirmed once the standby has applied it.
    Change,
    /// The record is confirmed only when the standby reports the end of this sync.
    Sync,
    /// The record makes the standby read a chunk, so it fills the queue more than its size suggests.
    Comparison,
    /// The record ends catching up. The standby syncs all that was written before it.
    Completion,
    /// The record only keeps the standby from reordering others. A standby that cannot do that does not get it.
    Barrier,
    /// A barrier for a record of another volume.
    After(Dependency),
}

impl Kind {
    fn is_barrier(self) -> bool {
        matches!(self, Kind::Barrier | Kind::After(_))
    }
}

struct Queued {
    number: u64,
    kind: Kind,
    is_catch_up: bool,
    at: Duration,
    frame: Arc<Vec<u8>>,
}

impl Queued {
    fn weight(&self) -> u64 {
        OVERHEAD
            + if self.kind == Kind::Comparison {
                CHUNK / 4
            } else {
                self.frame.len() as u64
            }
    }
}

/// A sync that has not ended.
struct Syncing {
    at: Duration,
    /// Whether a writer has asked for the sync. Otherwise it is for this standby alone, as during catching up.
    is_commit: bool,
}

/// One session of a standby.
#[derive(Default)]
pub struct Queue {
    pub(crate) session: u64,
    /// The number of the session's latest connection. Only that connection may use the queue.
    pub connection: u64,
    /// Whether the standby knows barriers.
    pub has_barriers: bool,
    /// Whether it has a connection that it is not about to close.
    pub is_connected: bool,
    records: VecDeque<Queued>,
    bytes: u64,
    /// The part of `bytes` that belongs to records for catching up.
    catch_up_bytes: u64,
    /// How many of the records this connection has got.
    sent: usize,
    syncs: BTreeMap<u64, Syncing>,
    heard: Duration,
    /// When the standby last connected or caught up. Earlier delays say nothing about its pace.
    measured_from: Duration,
    change_delays: Mean,
    commit_delays: Mean,
    /// Whether the standby has answered again on the same connection, after a silence of more than [`MAX_SILENCE`].
    pub(super) has_stalled: bool,
    pub(super) is_too_slow: bool,
    has_caught_up: bool,
    /// Set while writers wait for this standby: the number of the last record before they began to wait.
    pub(super) awaited_from: Option<u64>,
    /// The ranges that the standby has asked for while it catches up.
    pub(crate) needed: Vec<Range>,
    /// The comparison that the standby has asked for.
    pub(crate) comparison: Option<Comparison>,
    /// The last record that the standby has applied. Earlier records have left the queue, so it cannot resume before this one.
    pub(crate) last_applied: u64,
}

impl Queue {
    pub(super) fn new(session: u64, now: Duration) -> Queue {
        Queue {
            session,
            heard: now,
            ..Queue::default()
        }
    }

    /// Appends a record. Returns false if the queue is now too long.
    pub(super) fn push(
        &mut self,
        number: u64,
        kind: Kind,
        is_catch_up: bool,
        at: Duration,
        frame: Arc<Vec<u8>>,
    ) -> bool {
        if kind.is_barrier() && !self.has_barriers {
            return true;
        }
        let record = Queued {
            is_catch_up,
            number,
            kind,
            at,
            frame,
        };
        self.bytes += record.weight();
        self.catch_up_bytes += record.weight() * u64::from(is_catch_up);
        self.records.push_back(record);
        if kind == Kind::Sync {
            let is_commit = !is_catch_up;
            self.syncs.insert(number, Syncing { at, is_commit });
        }
        self.bytes + OVERHEAD * self.syncs.len() as u64 <= MAX_BYTES
    }

    /// The next frames for the connection, at most `count`.
    pub fn take(&mut self, count: usize) -> Vec<Arc<Vec<u8>>> {
        let frames = Vec::from_iter(
            self.records
                .range(self.sent..)
                .take(count)
                .map(|it| Arc::clone(&it.frame)),
        );
        self.sent += frames.len();
        frames
    }

    /// All frames after [`Queue::last_applied`], if the standby's copy is complete.
    pub(crate) fn unapplied(&self) -> Option<impl Iterator<Item = &[u8]>> {
        let frames = self.records.iter().map(|it| &it.frame[..]);
        self.has_caught_up.then_some(frames)
    }

    /// The standby has applied all records up to `number`.
    pub fn applied(&mut self, number: u64, now: Duration) {
        let is_awaited = self.records.front().is_some_and(|it| !it.is_catch_up);
        self.has_stalled |= self.has_caught_up && is_awaited && self.silence(now) > MAX_SILENCE;
        self.heard = now;
        self.last_applied = self.last_applied.max(number);
        let count = self.records.partition_point(|it| it.number <= number);
        for record in self.records.drain(..count) {
            self.bytes -= record.weight();
            self.catch_up_bytes -= record.weight() * u64::from(record.is_catch_up);
            match record.kind {
                Kind::Completion => (self.has_caught_up, self.measured_from) = (true, now),
                Kind::Change if self.has_caught_up && !record.is_catch_up => {
                    let since = record.at.max(self.measured_from);
                    self.change_delays.add(now.saturating_sub(since));
                }
                _ => {}
            }
        }
        self.sent = self.sent.saturating_sub(count);
        if self.records.is_empty() {
            self.records.shrink_to(KEPT_RECORDS);
        }
    }

    /// The standby has applied all records up to `number`, and has finished the sync with that number.
    pub fn synced(&mut self, number: u64, now: Duration) {
        self.applied(number, now);
        let ended = self.syncs.remove(&number);
        if let Some(sync) = ended.filter(|it| it.is_commit && self.has_caught_up) {
            let since = sync.at.max(self.measured_from);
            self.commit_delays.add(now.saturating_sub(since));
        }
    }

    /// The standby has connected again. It has applied the records and finished the syncs up to `number`.
    pub fn resume(&mut self, number: u64, now: Duration) {
        (self.heard, self.measured_from) = (now, now);
        self.applied(number, now);
        self.syncs.retain(|sync, _| *sync > number);
        self.sent = 0;
        self.connection += 1;
    }

    pub(super) fn next_unapplied(&self) -> Option<u64> {
        self.records.front().map(|it| it.number)
    }

    /// Whether the standby could not read the records after `applied` without knowing barriers.
    pub(crate) fn needs_barriers(&self, applied: u64) -> bool {
        self.records
            .iter()
            .any(|it| it.number > applied && it.kind.is_barrier())
    }

    /// Whether the standby may yet have to wait for a record of another volume for which `is_open` is true.
    pub(crate) fn depends_on(&self, is_open: impl Fn(Dependency) -> bool) -> bool {
        (self.records.iter()).any(|it| matches!(it.kind, Kind::After(other) if is_open(other)))
    }

    /// Replaces the barriers that are needless by now with `nothing`. A standby could wait for ever for a volume that has
    /// gone on without it.
    pub(crate) fn drop_dependencies(
        &mut self,
        is_open: impl Fn(Dependency) -> bool,
        nothing: impl Fn(u64) -> Vec<u8>,
    ) {
        for record in &mut self.records {
            if matches!(record.kind, Kind::After(other) if !is_open(other)) {
                self.bytes -= record.weight();
                (record.kind, record.frame) = (Kind::Change, Arc::new(nothing(record.number)));
                self.bytes += record.weight();
            }
        }
    }

    /// Whether the record with this number has left the queue.
    pub(crate) fn has_passed(&self, number: u64) -> bool {
        self.records.front().is_none_or(|it| it.number > number)
            && !self.syncs.contains_key(&number)
    }

    /// Whether the standby has caught up, and has confirmed this record.
    pub(crate) fn has(&self, number: u64) -> bool {
        self.has_caught_up && self.has_passed(number)
    }

    /// Whether more records for catching up may be queued. They have a window of their own, so that writers cannot starve them.
    pub(crate) fn has_room(&self) -> bool {
        self.catch_up_bytes < WINDOW
    }

    pub(super) fn is_congested(&self, now: Duration) -> bool {
        self.bytes - self.catch_up_bytes > 2 * WINDOW
            && self.silence(now) < MAX_LAG
            && !self.is_too_slow
    }

    /// The mean delay of the standby's commits or of its changes since the last call, whichever is longer.
    pub(super) fn take_delay(&mut self) -> Option<Duration> {
        self.commit_delays.take().max(self.change_delays.take())
    }

    /// Whether the standby answers, but has taken too long for a commit.
    pub(super) fn has_overdue_commit(&self, now: Duration) -> bool {
        let oldest = self.syncs.values().find(|it| it.is_commit);
        self.has_caught_up
            && self.silence(now) < MAX_SILENCE
            && oldest.is_some_and(|it| now > it.at.max(self.measured_from) + MAX_DELAY)
    }

    pub(crate) fn silence(&self, now: Duration) -> Duration {
        now.saturating_sub(self.heard)
    }

    pub(super) fn keeps_up(&self, now: Duration) -> bool {
        self.has_caught_up
            && self.silence(now) <= MAX_SILENCE
            && self.bytes < WINDOW
            && self.records.front().is_none_or(|it| now < it.at + MAX_LAG)
    }

    /// Whether writers should go on without this standby. A silent standby that lacks nothing is not late, so it stays listed
    /// and can still take over.
    pub(super) fn is_late(&self, now: Duration) -> bool {
        let oldest = self
            .records
            .front()
            .map(|it| it.at)
            .into_iter()
            .chain(self.syncs.values().next().map(|it| it.at))
            .min();
        !self.has_caught_up
            || self.is_too_slow
            || oldest.is_some_and(|at| now > at + MAX_DELAY || self.silence(now) > MAX_SILENCE)
    }

    /// Decides whether writers wait for this standby from now on. Returns true if they do, and it has confirmed all records
    /// from before they began to wait.
    pub(super) fn judge(&mut self, last_number: u64, now: Duration) -> bool {
        if self.is_late(now) {
            self.awaited_from = None;
        } else if self.silence(now) < MAX_LAG
            && self
                .records
                .front()
                .is_none_or(|it| now < it.at + MAX_SILENCE)
        {
            self.awaited_from.get_or_insert(last_number);
        }
        self.awaited_from
            .is_some_and(|from| self.has(from) && self.syncs.range(..=from).next().is_none())
    }
}
