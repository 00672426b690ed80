//! The state of one stack's *output commit* on its host, in memory that its processes share.
//!
//! A volume's server may answer a write before its standbys have it. It then raises the volume's *mark* to the number of that
//! record. Whoever passes on something from a *member*, a container behind the gate, first takes a [`Ticket`] of all marks, and
//! waits until the servers have confirmed them. No timer ends that wait.
//!
//! | Process | Writes |
//! |---|---|
//! | The daemon | the volumes, and whether early answers are allowed |
//! | A volume's server | its mark, and how far that is confirmed |
//! | The supervisor | the members |
//! | A member's `gate` process | whether its rule is lifted |
//!
//! A server raises its mark and then checks that it may. Whoever forbids it does that first, and then takes a ticket. So one
//! of them always sees the other. These processes may be of different versions, so the layout only grows at its end.

mod page;
mod sockets;
#[cfg(test)]
mod tests;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

pub use page::{MAX_MEMBERS, MAX_VOLUMES, Signal};
use page::{Mapping, Slot};
pub use sockets::answer_socketcalls;
pub(crate) use sockets::refuse_packet_sockets;

/// The subcommand of the process that passes a member's packets on.
pub const COMMAND: &str = "gate";

/// The network of a member whose gate process has yet to start.
const UNKNOWN: u64 = u64::MAX;
/// The shortest and the longest pause of a caller that polls a ticket.
const POLL_PAUSES: (Duration, Duration) = (Duration::from_micros(250), Duration::from_millis(25));

/// The pause after which to look at a ticket of this age again. It adds an eighth to the wait.
pub fn poll_pause(age: Duration) -> Duration {
    (age / 8).clamp(POLL_PAUSES.0, POLL_PAUSES.1)
}

/// Identifies the network namespace of the thread with this name in `/proc`. Unlike the namespace's own inode, it can be read
/// without the right to trace that thread.
///
/// # Errors
/// When the thread has ended.
pub fn network_of(thread: &str) -> io::Result<u64> {
    Ok(std::fs::metadata(format!("/proc/{thread}/net/dev"))?.ino())
}

/// The marks that were not confirmed at some moment, each with the index of its volume.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ticket(Vec<(usize, u64)>);

impl Ticket {
    /// Whether all marks were confirmed.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The marks of one stack.
pub struct Marks(Mapping);

/// A volume's part of the marks. Its numbers never fall, also when another volume gets the index.
#[derive(Clone, Copy)]
pub struct VolumeMark<'a> {
    marks: &'a Marks,
    slot: &'a Slot,
    /// Its position among the volumes.
    pub index: usize,
}

impl Marks {
    /// Opens the file, and creates it if it is missing.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn create(path: &Path) -> io::Result<Marks> {
        Mapping::create(path).map(Marks)
    }

    /// Opens the file.
    ///
    /// # Errors
    /// When it is missing, or too short.
    pub fn open(path: &Path) -> io::Result<Marks> {
        Mapping::open(path).map(Marks)
    }

    /// Differs from that of all other marks that are open on this host.
    pub fn id(&self) -> u64 {
        self.0.inode
    }

    /// Notified when a mark is confirmed, or the marks end.
    pub fn confirmations(&self) -> &Signal {
        &self.0.confirmations
    }

    /// Notified when something waits, so that the servers send their records at once.
    pub fn urges(&self) -> &Signal {
        &self.0.urges
    }

    /// Notified when a server would answer early, if no member's rule were lifted.
    pub fn demands(&self) -> &Signal {
        &self.0.demands
    }

    /// Take it after reading what is to be passed on.
    pub fn ticket(&self) -> Ticket {
        let open = self.slots().filter_map(|it| {
            let mark = it.mark();
            (!it.has_confirmed(mark)).then_some((it.index, mark))
        });
        Ticket(open.collect())
    }

    /// Whether what was read before the ticket was taken may leave the stack.
    pub fn is_confirmed(&self, ticket: &Ticket) -> bool {
        (ticket.0.iter())
            .all(|(index, mark)| self.0.volumes[*index].confirmed.load(SeqCst) >= *mark)
    }

    /// Waits until the present marks are confirmed.
    ///
    /// # Errors
    /// When they have ended unconfirmed.
    pub async fn confirm(&self) -> io::Result<()> {
        let (ticket, began) = (self.ticket(), Instant::now());
        if !ticket.is_empty() {
            self.urges().notify();
        }
        while !self.is_confirmed(&ticket) {
            if self.has_ended() {
                return Err(io::Error::other(
                    "the stack's last writes have not reached its standby",
                ));
            }
            tokio::time::sleep(poll_pause(began.elapsed())).await;
        }
        Ok(())
    }

    /// Blocks until the present marks are confirmed. Returns false if they are not at `until`.
    pub fn confirm_until(&self, until: Instant) -> bool {
        let ticket = self.ticket();
        self.urges().notify();
        loop {
            let (seen, left) = (self.confirmations().count(), until - Instant::now());
            if self.is_confirmed(&ticket) || self.has_ended() || left.is_zero() {
                return self.is_confirmed(&ticket);
            }
            self.confirmations().wait(seen, left);
        }
    }

    /// Sets whether the servers may answer early.
    pub fn allow(&self, is_allowed: bool) {
        self.0.is_allowed.store(is_allowed.into(), SeqCst);
    }

    /// See [`Marks::allow`].
    pub fn is_allowed(&self) -> bool {
        self.0.is_allowed.load(SeqCst) != 0
    }

    /// Whether the daemon allows early answers, and all volumes have standbys that keep up.
    pub fn is_ready(&self) -> bool {
        self.is_allowed() && self.volumes().all(|it| it.slot.is_ready.load(SeqCst) != 0)
    }

    /// Whether a member's writer may get its answer early. If only a lifted rule prevents that, it demands the rule back.
    pub fn ask_for_early_answer(&self) -> bool {
        let (is_ready, is_lifted) = (self.is_ready(), self.is_lifted());
        if is_ready && is_lifted {
            self.demands().notify();
        }
        is_ready && !is_lifted
    }

    /// Ends these marks for good. What is unconfirmed by now never leaves the stack.
    pub fn end(&self) {
        self.allow(false);
        self.0.has_ended.store(1, SeqCst);
        self.confirmations().notify();
    }

    /// See [`Marks::end`].
    pub fn has_ended(&self) -> bool {
        self.0.has_ended.load(SeqCst) != 0
    }

    fn slots(&self) -> impl Iterator<Item = VolumeMark<'_>> {
        let used = self.0.volumes_used.load(SeqCst) as usize;
        (0..used).map_while(|index| self.volume_at(index))
    }

    /// The part with this index, whichever volume has it.
    pub fn volume_at(&self, index: usize) -> Option<VolumeMark<'_>> {
        let slot = self.0.volumes.get(index)?;
        Some(VolumeMark {
            marks: self,
            slot,
            index,
        })
    }

    /// The volumes that were added.
    pub fn volumes(&self) -> impl Iterator<Item = VolumeMark<'_>> {
        self.slots().filter(|it| it.key() != 0)
    }

    /// The volume with this key.
    pub fn volume(&self, key: u64) -> Option<VolumeMark<'_>> {
        self.volumes().find(|it| it.key() == key)
    }

    /// Adds a volume, unless it is there. `key` is not 0. Returns `None` if there are [`MAX_VOLUMES`].
    pub fn add_volume(&self, key: u64) -> Option<VolumeMark<'_>> {
        self.volume(key).or_else(|| {
            let index = (self.0.volumes.iter()).position(|it| it.key.load(SeqCst) == 0)?;
            let volume = self.volume_at(index)?;
            volume.set_ready(false);
            volume.slot.key.store(key, SeqCst);
            self.0.volumes_used.fetch_max(index as u32 + 1, SeqCst);
            Some(volume)
        })
    }

    fn members(&self) -> impl Iterator<Item = &page::Member> {
        let used = self.0.members_used.load(SeqCst) as usize;
        self.0.members.iter().take(used)
    }

    /// Adds a member, and returns its index. `None` if there are [`MAX_MEMBERS`].
    pub fn add_member(&self) -> Option<usize> {
        let take = |it: &page::Member| it.namespace.compare_exchange(0, UNKNOWN, SeqCst, SeqCst);
        let index = self.0.members.iter().position(|it| take(it).is_ok())?;
        self.set_lifted(index, false);
        self.0.members_used.fetch_max(index as u32 + 1, SeqCst);
        Some(index)
    }

    /// Lets the servers recognize a member's writers by [their network](network_of).
    pub fn identify(&self, index: usize, network: u64) {
        if let Some(member) = self.0.members.get(index) {
            // It fails if the member was removed meanwhile.
            let _ = member
                .namespace
                .compare_exchange(UNKNOWN, network, SeqCst, SeqCst);
        }
    }

    /// Removes a member whose processes have all ended.
    pub fn remove_member(&self, index: usize) {
        if let Some(member) = self.0.members.get(index) {
            member.namespace.store(0, SeqCst);
        }
    }

    /// Whether a member has [this network](network_of).
    pub fn has_member(&self, namespace: u64) -> bool {
        namespace != 0 && (self.members()).any(|it| it.namespace.load(SeqCst) == namespace)
    }

    /// Sets whether a member's packets may bypass its gate.
    pub fn set_lifted(&self, index: usize, is_lifted: bool) {
        if let Some(member) = self.0.members.get(index) {
            member.is_lifted.store(is_lifted.into(), SeqCst);
        }
    }

    /// Whether any member's packets may bypass its gate.
    pub fn is_lifted(&self) -> bool {
        (self.members()).any(|it| it.is_lifted.load(SeqCst) != 0 && it.namespace.load(SeqCst) != 0)
    }

    /// How many waits the gate has spared the stack's writers.
    pub fn early_answers(&self) -> u64 {
        self.0.early_answers.load(SeqCst)
    }

    /// Adds to the time during which packets of a member have waited.
    pub fn note_wait(&self, time: Duration) {
        self.0.waited.fetch_add(time.as_micros() as u64, SeqCst);
    }

    /// The sum of those times.
    pub fn waited(&self) -> Duration {
        Duration::from_micros(self.0.waited.load(SeqCst))
    }
}

impl VolumeMark<'_> {
    /// Identifies the volume. It is 0 once the volume is removed.
    pub fn key(self) -> u64 {
        self.slot.key.load(SeqCst)
    }

    /// The last record for which the stack's output waits.
    pub fn mark(self) -> u64 {
        self.slot.mark.load(SeqCst)
    }

    /// Makes the stack's output wait for this record.
    pub fn raise(self, number: u64) {
        self.slot.mark.fetch_max(number, SeqCst);
    }

    /// As [`VolumeMark::raise`], for a record whose writer is to get its answer now. Returns false if it must wait after all.
    pub fn raise_for_answer(self, number: u64) -> bool {
        let marks = self.marks;
        if !marks.ask_for_early_answer() {
            return false;
        }
        self.raise(number);
        self.slot.answered.fetch_max(number, SeqCst);
        marks.0.early_answers.fetch_add(1, SeqCst);
        marks.ask_for_early_answer()
    }

    /// The last record that was answered early, unless it is confirmed. Later changes of other volumes must follow it.
    pub fn unconfirmed_answer(self) -> Option<u64> {
        Some(self.slot.answered.load(SeqCst)).filter(|it| !self.has_confirmed(*it))
    }

    /// Whether the standbys have this record, and all earlier ones.
    pub fn has_confirmed(self, number: u64) -> bool {
        self.slot.confirmed.load(SeqCst) >= number
    }

    /// Lets the output leave that waits for this record, or for an earlier one.
    pub fn confirm(self, number: u64) {
        if !self.marks.has_ended() && self.slot.confirmed.fetch_max(number, SeqCst) < number {
            self.marks.confirmations().notify();
        }
    }

    /// Sets whether the volume has standbys that keep up.
    pub fn set_ready(self, is_ready: bool) {
        self.slot.is_ready.store(is_ready.into(), SeqCst);
    }

    /// Removes a volume to which no member can write. Returns false, and keeps it, while its mark is not confirmed.
    pub fn remove(self) -> bool {
        let is_confirmed = self.has_confirmed(self.mark());
        if is_confirmed {
            self.slot.key.store(0, SeqCst);
        }
        is_confirmed
    }
}
