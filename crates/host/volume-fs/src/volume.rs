//! A served volume: its files, its outbox, and the writers that wait for their answers.

use crate::catch_up::Listing;
use crate::changes::{Changes, Mark, Tracker};
use crate::control::{Status, Waits};
use crate::gated::{Gated, Writers};
use crate::missed::Missed;
use crate::outbox::{Kind, Order, Outbox};
use crate::tree::{Handle, Tree};
use crate::unsynced::Unsynced;
use crate::wait_share::WaitShare;
use crate::wal_frames::WalFrames;
use crate::wire::{self, Change, Id, Name, NewFile, Record};
use isolation::lock;
use rustix::fs::FallocateFlags;
use rustix::io::{Errno, Result};
use sandbox::gate::Marks;
use serde_bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The bytes of changes that are worth sending at once. Smaller ones go with the sync that usually follows.
const BATCH: usize = 128 << 10;
/// The longest time for which one write is held back while a standby is congested. So a queue overflows only if its standby
/// takes fewer than ten writes a second.
const MAX_THROTTLE: Duration = Duration::from_millis(100);
/// After a writer has waited this long, the server reports a stall. That writer may hold a lock which keeps another process
/// from being killed.
const STALL: Duration = Duration::from_secs(5);
/// A writer that has waited this long is unlikely to go on soon. Removing a silent standby from the list takes less time.
const HOLD: Duration = Duration::from_secs(3);
/// SIGKILL in the masks of `/proc/PID/status`.
const KILLED: u64 = 1 << 8;

pub(crate) struct Volume {
    /// Locked before `streams`.
    files: Mutex<Files>,
    pub(crate) streams: Mutex<Streams>,
    /// Notified when there is something to send.
    pub(crate) queued: Condvar,
    /// Notified when a standby has answered, or a session has ended.
    pub(crate) answered: Condvar,
    writers: Writers,
    started: Instant,
}

pub(crate) struct Files {
    pub(crate) tree: Tree,
    /// One for each standby that does not know all names yet.
    pub(crate) listings: Vec<Listing>,
    pub(crate) tracker: Tracker,
    frames: WalFrames,
}

pub(crate) struct Streams {
    pub(crate) outbox: Outbox,
    /// What standbys have missed, by the session whose queue has overflowed.
    pub(crate) missed: BTreeMap<u64, Missed>,
    waiters: Vec<Waiter>,
    /// The bytes that may be queued before the senders are woken.
    pub(crate) until_wake: usize,
    unsynced: Unsynced,
    changes: u64,
    /// The totals of the waits that have ended.
    waits: Waits,
    /// The waits of changes. Those of syncs are left out, because no setting avoids them.
    share: WaitShare,
    pub(crate) gated: Option<Gated>,
}

struct Waiter {
    number: u64,
    kind: Kind,
    thread: u32,
    since: Duration,
    /// Answers the writer. The argument is false if the writer was killed before its record was confirmed.
    answer: Box<dyn FnOnce(bool) + Send>,
}

/// Exclusive access to the files, for the changes of one request.
pub(crate) struct Editor<'a> {
    pub(crate) volume: &'a Volume,
    pub(crate) files: MutexGuard<'a, Files>,
    last_number: Option<u64>,
    /// Whether the request has made only a write that [precedes a commit](WalFrames::precedes_commit).
    precedes_commit: bool,
}

impl Volume {
    pub(crate) fn new(root: Handle, server: u64) -> Result<Volume> {
        Ok(Volume {
            files: Mutex::new(Files {
                tree: Tree::new(root)?,
                listings: Vec::new(),
                tracker: Tracker::new(server),
                frames: WalFrames::default(),
            }),
            streams: Mutex::new(Streams {
                outbox: Outbox::new(format!("{server:016x}")),
                missed: BTreeMap::new(),
                waiters: Vec::new(),
                until_wake: 0,
                unsynced: Unsynced::default(),
                changes: 0,
                waits: Waits::default(),
                share: WaitShare::default(),
                gated: None,
            }),
            queued: Condvar::new(),
            answered: Condvar::new(),
            writers: Writers::default(),
            started: Instant::now(),
        })
    }

    pub(crate) fn now(&self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn edit(&self) -> Editor<'_> {
        Editor {
            volume: self,
            files: lock(&self.files),
            last_number: None,
            precedes_commit: false,
        }
    }

    pub(crate) fn open(&self, id: Id) -> Result<Arc<Handle>> {
        lock(&self.files).tree.open(id)
    }

    pub(crate) fn changes(&self, since: Option<Mark>) -> Changes {
        let Files { tree, tracker, .. } = &mut *lock(&self.files);
        // `id_of_inode` only swaps two numbers, so it also converts an ID back to an inode.
        tracker.changes(since, |id| tree.id_of_inode(id))
    }

    /// Queues a record for one session, or else for all.
    pub(crate) fn send(&self, only: Option<u64>, record: &Record<'_>) -> u64 {
        let mut streams = lock(&self.streams);
        let gated = streams.gated.as_mut().filter(|_| only.is_none());
        for other in gated.map(Gated::new_dependencies).unwrap_or_default() {
            self.push(&mut streams, None, &Record::After(other));
        }
        self.push(&mut streams, only, record)
    }

    fn push(&self, streams: &mut Streams, only: Option<u64>, record: &Record<'_>) -> u64 {
        let (kind, urgency) = match record {
            Record::SyncEnded(_) => (Kind::Barrier, size_of::<Record<'_>>()),
            Record::After(other) => (Kind::After(*other), 0),
            Record::Drained => (Kind::Barrier, BATCH),
            Record::Change(_, Change::Write { data, .. }) => (Kind::Change, data.len()),
            Record::Change(..) | Record::Ping | Record::Keep(_) => {
                (Kind::Change, size_of::<Record<'_>>())
            }
            Record::Sync { .. } | Record::SyncAll => (Kind::Sync, BATCH),
            Record::Compare(range, _) => (Kind::Comparison, range.length as usize),
            Record::Complete => (Kind::Completion, BATCH),
            Record::Estimate(_) | Record::Check(..) | Record::Compared { .. } => {
                (Kind::Change, BATCH)
            }
        };
        let number = streams.outbox.push(only, kind, self.now(), |number| {
            wire::frame(&(number, record))
        });
        for (standby, queue) in streams.outbox.take_overflowed() {
            let missed = Missed::of(standby, &queue);
            streams.missed.extend(missed);
        }
        if only.is_none() {
            streams.missed.retain(|_, missed| missed.note(record));
            streams.unsynced.note(number, record);
            streams.changes += u64::from(matches!(record, Record::Change(..)));
            streams.waits.round_trips += u64::from(kind == Kind::Sync);
        }
        let wakes = urgency >= streams.until_wake;
        streams.until_wake = if wakes {
            BATCH
        } else {
            streams.until_wake - urgency
        };
        if wakes {
            self.queued.notify_all();
        }
        number
    }

    /// Joins the gate of these marks, in which the volume has this key.
    pub(crate) fn join(&self, marks: Marks, key: u64) {
        let mut streams = lock(&self.streams);
        self.leave_gate(&mut streams);
        let Some(gated) = Gated::new(marks, key) else {
            return;
        };
        let Some(own) = gated.own() else { return };
        let last = streams.outbox.continue_after(own.mark());
        // The directory may have writes that a standby lacks, also from an earlier server. As a change, the record makes the
        // server ask to go on without a standby that does not catch up.
        if streams.outbox.confirmed() != Some(last) {
            own.raise(self.push(&mut streams, None, &Record::Ping));
        }
        gated.publish(&streams.outbox, self.now());
        streams.gated = Some(gated);
    }

    /// A standby that waits for a record of another volume could wait for ever afterwards, so it must catch up again.
    fn leave_gate(&self, streams: &mut Streams) {
        if let Some(gated) = streams.gated.take() {
            (streams.outbox).end_where(|queue| queue.depends_on(|it| gated.is_open(it)));
        }
    }

    pub(crate) fn wake_senders(&self) {
        // With the lock, no sender is between its look at the queue and its wait.
        drop(lock(&self.streams));
        self.queued.notify_all();
    }

    /// The marks of the gate that this server has joined.
    pub(crate) fn marks(&self) -> Option<Arc<Marks>> {
        Some(Arc::clone(&lock(&self.streams).gated.as_ref()?.marks))
    }

    /// Makes the gate wait for a record in place of its writer, if the writer is behind the gate. For a sync, the primary's disk
    /// must have ended it.
    fn commit_by_output(&self, number: u64, kind: Kind, thread: u32) -> bool {
        let is_member = |marks: &Marks| {
            let network = self.writers.network(thread, self.now());
            network.is_some_and(|it| marks.has_member(it))
        };
        // A writer that waits needs no barrier, which would slow the standby down.
        if !(self.marks()).is_some_and(|it| is_member(&it) && it.ask_for_early_answer()) {
            return false;
        }
        let mut streams = lock(&self.streams);
        if !streams.outbox.may_answer_early(self.now()) {
            return false;
        }
        let number = match kind {
            Kind::Sync => self.push(&mut streams, None, &Record::SyncEnded(number)),
            _ => number,
        };
        let own = streams.gated.as_ref().and_then(Gated::own);
        let is_raised = own.is_some_and(|it| it.raise_for_answer(number));
        // The standbys may have confirmed the record meanwhile.
        (streams.gated.iter()).for_each(|it| it.publish(&streams.outbox, self.now()));
        streams.waits.early += u64::from(is_raised);
        is_raised
    }

    /// Calls `answer` once the record is confirmed, or the gate waits for it. No thread waits meanwhile, so reads go on.
    pub(crate) fn after(
        &self,
        number: Option<u64>,
        kind: Kind,
        thread: u32,
        answer: impl FnOnce(bool) + Send + 'static,
    ) {
        if let Some(number) = number.filter(|it| !self.commit_by_output(*it, kind, thread)) {
            self.queued.notify_all();
            let mut streams = lock(&self.streams);
            streams.waits.changes += u64::from(kind == Kind::Change);
            if !streams.outbox.is_confirmed(number) {
                return streams.waiters.push(Waiter {
                    since: self.now(),
                    number,
                    kind,
                    thread,
                    answer: Box::new(answer),
                });
            }
        }
        answer(true);
    }

    /// Changes the outbox, and answers the writers that need not wait any longer.
    pub(crate) fn update<T>(&self, change: impl FnOnce(&mut Outbox, Duration) -> T) -> T {
        let mut streams = lock(&self.streams);
        let Streams {
            outbox,
            waiters,
            waits,
            share,
            gated,
            ..
        } = &mut *streams;
        let now = self.now();
        let result = change(outbox, now);
        gated.iter().for_each(|it| it.publish(outbox, now));
        let confirmed = Vec::from_iter(waiters.extract_if(.., |it| outbox.is_confirmed(it.number)));
        waits.standby += waited(&confirmed, now);
        // A longer wait is for a standby that is away, which is another problem.
        let longest = confirmed.iter().find(|it| it.kind == Kind::Change);
        if let Some(change) = longest.filter(|it| now - it.since < HOLD) {
            share.add(change.since, now);
        }
        drop(streams);
        confirmed.into_iter().for_each(|it| (it.answer)(true));
        self.answered.notify_all();
        result
    }

    /// Whether a standby is far behind.
    pub(crate) fn is_congested(&self) -> bool {
        lock(&self.streams).outbox.is_congested(self.now())
    }

    /// Blocks briefly while a standby is far behind.
    pub(crate) fn throttle(&self) {
        drop(
            self.answered
                .wait_timeout_while(lock(&self.streams), MAX_THROTTLE, |streams| {
                    streams.outbox.is_congested(self.now())
                }),
        );
    }

    /// Records how long a sync took on the primary's disk.
    pub(crate) fn note_sync(&self, took: Duration) {
        let mut streams = lock(&self.streams);
        streams.outbox.note_own_sync(took);
        streams.waits.commits += 1;
        streams.waits.disk += took;
    }

    pub(crate) fn exchange(&self, order: Option<Order>) -> Status {
        let mut streams = lock(&self.streams);
        if streams.gated.as_ref().is_some_and(|it| it.own().is_none()) {
            self.leave_gate(&mut streams);
        }
        drop(streams);
        let (has_slow_standby, request) = self.update(|outbox, now| {
            order.into_iter().for_each(|it| outbox.follow(it));
            (outbox.judge_paces(now), outbox.request(now))
        });
        let (mut streams, now) = (lock(&self.streams), self.now());
        let Streams { outbox, missed, .. } = &mut *streams;
        missed.retain(|_, it| outbox.has_member(&it.standby));
        let longest = (streams.waiters.first()).map_or(Duration::ZERO, |it| now - it.since);
        let mostly_waits = streams.share.is_most(now);
        let marks = streams.gated.as_ref().map(|it| &it.marks);
        Status {
            gate: Some(marks.map_or(0, |it| it.id())),
            version: env!("CARGO_PKG_VERSION").into(),
            request,
            is_stalled: longest > STALL,
            holds_writers: longest > HOLD,
            changes: streams.changes,
            tracks_blocks: true,
            has_slow_standby,
            mostly_waits,
            waits: Waits {
                standby: streams.waits.standby + waited(&streams.waiters, now),
                gate: marks.map(|it| it.waited()).unwrap_or_default(),
                ..streams.waits
            },
        }
    }

    /// Answers the waiting writers that were killed, so that they can exit. FUSE's interrupts cannot be used for that: the
    /// kernel sends one only for the first signal, which may be harmless, and a database shuts down if a sync fails.
    pub(crate) fn release_killed(&self) {
        let mut killed = Vec::from_iter(
            lock(&self.streams)
                .waiters
                .iter()
                .map(|it| (it.number, it.thread)),
        );
        killed.retain(|(_, thread)| has_bit(*thread, &["SigPnd:", "ShdPnd:"], KILLED));
        let mut streams = lock(&self.streams);
        let released = Vec::from_iter(
            streams
                .waiters
                .extract_if(.., |it| killed.contains(&(it.number, it.thread))),
        );
        streams.waits.standby += waited(&released, self.now());
        drop(streams);
        released.into_iter().for_each(|it| (it.answer)(false));
    }
}

fn waited(waiters: &[Waiter], now: Duration) -> Duration {
    waiters.iter().map(|it| now - it.since).sum()
}

/// Whether any of these masks in a thread's status has the bit.
pub(crate) fn has_bit(thread: u32, fields: &[&str], bit: u64) -> bool {
    let status = std::fs::read(format!("/proc/{thread}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let mut masks = status
        .lines()
        .filter_map(|line| fields.iter().find_map(|it| line.strip_prefix(it)));
    masks.any(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & bit != 0))
}

impl Editor<'_> {
    pub(crate) fn create(&mut self, new: NewFile<'_>) -> Result<Id> {
        self.prepare(new.at.0, &[new.at]);
        self.touch(new.at.0);
        let Files { tree, tracker, .. } = &mut *self.files;
        let created = tree.create(new, None);
        // The file may exist despite the error. It would have no ID, and could be mistaken for an earlier file with the same
        // inode, so the tracked changes become unknown.
        let id = created.inspect_err(|error| {
            if *error != Errno::EXIST && tree.find(new.at) != Err(Errno::NOENT) {
                tracker.give_up();
            }
        })?;
        tracker.resize(id, 0);
        tracker.touch(id);
        self.files.frames.forget(id);
        self.files
            .listings
            .iter_mut()
            .for_each(|it| it.add_created(id));
        self.record(&Record::Change(id, Change::Create(new)));
        Ok(id)
    }

    pub(crate) fn change(&mut self, id: Id, change: Change<'_>) -> Result<()> {
        let is_sent = match change {
            Change::Link(at) | Change::Remove(at) => self.prepare(id, &[at]),
            Change::Rename { from, to, .. } => self.prepare(id, &[from, to]),
            _ => self.prepare(id, &[]),
        };
        self.track(id, change);
        self.files.frames.forget(id);
        self.files.tree.apply(id, change)?;
        if is_sent {
            self.record(&Record::Change(id, change));
        }
        let unlinked = match change {
            Change::Remove(_) => Some(id),
            Change::Rename { other, .. } => other,
            _ => None,
        };
        if let Some(deleted) = unlinked.filter(|it| self.files.tree.is_deleted(*it)) {
            lock(&self.volume.streams).unsynced.forget(deleted);
        }
        Ok(())
    }

    /// Returns the number of bytes written, which on a full disk may be less than the length of `data`.
    pub(crate) fn write(&mut self, id: Id, offset: u64, data: &[u8]) -> Result<usize> {
        let is_sent = self.prepare(id, &[]);
        let whole = Bytes::new(data);
        self.track(
            id,
            Change::Write {
                offset,
                data: whole,
            },
        );
        let handle = self.files.tree.open(id)?;
        let written = rustix::io::pwrite(&handle.file, data, offset)?;
        if is_sent {
            let (data, is_first) = (Bytes::new(&data[..written]), self.last_number.is_none());
            self.record(&Record::Change(id, Change::Write { offset, data }));
            let read = |offset, length| handle.read(offset, length).ok();
            self.precedes_commit =
                self.files.frames.precedes_commit(id, offset, data, &read) && is_first;
        }
        Ok(written)
    }

    /// Makes the standbys sync a file, unless they are known to have done so. Returns the file, and the number of the record to
    /// wait for.
    pub(crate) fn sync(mut self, id: Id, only_data: bool) -> Result<(Arc<Handle>, Option<u64>)> {
        let streams = lock(&self.volume.streams);
        // An earlier sync suffices only if it is confirmed. Waiting for it could last forever, because only a new record makes
        // the server give up on a standby that is away.
        let earlier = streams.unsynced.covered_by(id, only_data);
        let is_synced = earlier.is_some_and(|it| streams.outbox.is_confirmed(it));
        drop(streams);
        if !is_synced && self.prepare(id, &[]) {
            self.record(&Record::Sync { id, only_data });
        }
        Ok((self.files.tree.open(id)?, self.last_number))
    }

    /// Returns the record for which the writer of these changes must wait, if any.
    pub(crate) fn finish(self) -> Option<u64> {
        let Editor {
            volume,
            files,
            last_number,
            precedes_commit,
        } = self;
        drop(files);
        last_number.filter(|_| {
            lock(&volume.streams)
                .outbox
                .delays_changes(volume.now(), precedes_commit)
        })
    }

    /// Tells the tracker that a file and the directories above it have changed.
    fn touch(&mut self, id: Id) {
        let (Files { tree, tracker, .. }, mut pending) = (&mut *self.files, Vec::new());
        let mut next = Some(id);
        while let Some(id) = next {
            if tracker.touch(id) {
                pending.extend(tree.names(id).map(|Name(directory, _)| directory));
            }
            next = pending.pop();
        }
    }

    /// Tells the tracker which blocks a change is about to alter. That happens first, because a change that fails may have
    /// altered some of them.
    fn track(&mut self, id: Id, change: Change<'_>) {
        change.touched(id).for_each(|it| self.touch(it));
        let Files { tree, tracker, .. } = &mut *self.files;
        let bytes = match change {
            _ if !tracker.is_on() || tree.is_deleted(id) => return,
            Change::Write { offset, data } => offset..offset.saturating_add(data.len() as u64),
            Change::Allocate {
                offset,
                length,
                mode,
            } => {
                let end = offset.saturating_add(length);
                let only_reserves = mode & !FallocateFlags::KEEP_SIZE.bits() == 0;
                (if only_reserves { end } else { offset })..end
            }
            Change::Resize(size) => size..u64::MAX,
            Change::Create(_)
            | Change::Link(_)
            | Change::Remove(_)
            | Change::Rename { .. }
            | Change::Owner(..)
            | Change::Mode(_)
            | Change::Times { .. }
            | Change::Attribute { .. } => return,
        };
        match tree.open(id).and_then(|it| it.size()) {
            Ok(size) => tracker.overwrite(id, bytes, size),
            Err(_) => tracker.give_up(),
        }
    }

    fn record(&mut self, record: &Record<'_>) {
        self.last_number = Some(self.volume.send(None, record));
        self.precedes_commit = false;
    }

    /// Sends a file and these entries to the standbys that are catching up and lack them. Returns false if the file is deleted,
    /// so that its changes need not be sent.
    fn prepare(&mut self, id: Id, names: &[Name<'_>]) -> bool {
        let (Files { tree, listings, .. }, volume) = (&mut *self.files, self.volume);
        if tree.is_deleted(id) {
            return false;
        }
        listings.retain_mut(|listing| {
            let listed = names
                .iter()
                .try_for_each(|it| listing.place(volume, tree, *it));
            let known = listed.and_then(|()| listing.introduce(volume, tree, id));
            known
                .inspect_err(|_| lock(&volume.streams).outbox.end(listing.session))
                .is_ok()
        });
        true
    }
}
