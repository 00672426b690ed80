//! A server's part in *output commit*: it answers the writers behind their stack's gate before the standbys have their
//! changes, and tells the gate what must be confirmed before anything leaves the stack. [`sandbox::gate`] has the shared state.
//!
//! A writer that waits keeps its own changes in order. Without the wait, two kinds of *barrier* in the stream do that:
//!
//! - [`Record::SyncEnded`] keeps a change from reaching the standby's disk before a sync that has preceded it.
//! - [`Record::After`] keeps it from being applied before an earlier change of another volume. So the standby always has a
//!   prefix of the whole stack's history, although each volume has its own server and stream.

use crate::outbox::Outbox;
use crate::wire::{self, Dependency};
use isolation::lock;
use sandbox::gate::{MAX_VOLUMES, Marks, VolumeMark, network_of};
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[cfg(doc)]
use crate::wire::Record;

/// Identifies a volume in the marks, and in the streams of other volumes. It is never 0.
pub fn volume_key(name: &str) -> u64 {
    let hash = wire::hash(name.as_bytes());
    u64::from_le_bytes(std::array::from_fn(|at| hash[at])) | 1
}

/// How long a thread's network is remembered. The kernel reuses an ID only after all others, which takes far longer.
const MEMORY: Duration = Duration::from_millis(5);

/// Remembers the network of the last writer, because asking for it costs as much as a small write.
#[derive(Default)]
pub(crate) struct Writers(Mutex<Option<Writer>>);

#[derive(Clone, Copy)]
struct Writer {
    thread: u32,
    network: u64,
    since: Duration,
}

impl Writers {
    /// Returns `None` if the thread has ended.
    pub(crate) fn network(&self, thread: u32, now: Duration) -> Option<u64> {
        let known = lock(&self.0).filter(|it| it.thread == thread && now < it.since + MEMORY);
        known.map(|it| it.network).or_else(|| {
            let (network, since) = (network_of(&thread.to_string()).ok()?, now);
            *lock(&self.0) = Some(Writer {
                thread,
                network,
                since,
            });
            Some(network)
        })
    }
}

/// The gate that a server has joined.
pub(crate) struct Gated {
    pub(crate) marks: Arc<Marks>,
    key: u64,
    index: usize,
    /// For each volume, the last record that this stream follows.
    followed: [u64; MAX_VOLUMES],
}

impl Gated {
    /// Returns `None` unless the marks have the volume.
    pub(crate) fn new(marks: Marks, key: u64) -> Option<Gated> {
        Some(Gated {
            index: marks.volume(key)?.index,
            marks: Arc::new(marks),
            key,
            followed: [0; MAX_VOLUMES],
        })
    }

    /// Returns `None` once the volume is no longer behind this gate.
    pub(crate) fn own(&self) -> Option<VolumeMark<'_>> {
        let own = self.marks.volume_at(self.index)?;
        (own.key() == self.key && !self.marks.has_ended()).then_some(own)
    }

    /// The early answers of other volumes that the next record must follow, and that no earlier one does.
    pub(crate) fn new_dependencies(&mut self) -> Vec<Dependency> {
        let others = self.marks.volumes().filter(|it| it.index != self.index);
        let new = others.filter_map(|other| {
            let (volume, number) = (other.key(), other.unconfirmed_answer()?);
            let before = std::mem::replace(&mut self.followed[other.index], number);
            (before != number).then_some(Dependency { volume, number })
        });
        new.collect()
    }

    /// Makes the next record name all its dependencies, for a standby that begins a session.
    pub(crate) fn repeat_dependencies(&mut self) {
        self.followed = [0; MAX_VOLUMES];
    }

    /// Whether a standby in step may still lack that record.
    pub(crate) fn is_open(&self, Dependency { volume, number }: Dependency) -> bool {
        (self.marks.volume(volume)).is_some_and(|it| !it.has_confirmed(number))
    }

    /// Tells the gate what the standbys have.
    pub(crate) fn publish(&self, outbox: &Outbox, now: Duration) {
        if let Some(own) = self.own() {
            own.set_ready(outbox.may_answer_early(now));
            // No later number is confirmed, because the next server continues after the mark.
            (outbox.confirmed()).inspect(|last| own.confirm(own.mark().min(*last)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_remembered_only_for_its_thread_and_only_briefly() {
        let (writers, ended, zero) = (Writers::default(), u32::MAX, Duration::ZERO);
        let own = writers.network(std::process::id(), zero);
        assert_eq!(own, network_of("self").ok());
        assert_eq!(writers.network(ended, zero), None);
        lock(&writers.0).as_mut().unwrap().thread = ended;
        assert_eq!(writers.network(ended, zero), own);
        assert_eq!(writers.network(ended, MEMORY), None);
    }

    /// The daemon's marks with the volumes 1 and 3, and the server of the first.
    fn joined() -> (Marks, Gated) {
        let directory = tempfile::tempdir().unwrap();
        let open = || Marks::create(&directory.path().join("marks")).unwrap();
        let marks = open();
        marks.allow(true);
        for key in [1, 3] {
            marks.add_volume(key).unwrap().set_ready(true);
        }
        (marks, Gated::new(open(), 1).unwrap())
    }

    #[test]
    fn a_server_loses_its_mark_to_another_volume_and_at_the_end() {
        let losses: [fn(&Marks); 2] = [Marks::end, |it| {
            assert!(it.volume(1).unwrap().remove() && it.add_volume(5).is_some());
        }];
        for loss in losses {
            let (marks, gated) = joined();
            assert_eq!(gated.own().map(VolumeMark::key), Some(1));
            loss(&marks);
            assert!(gated.own().is_none());
        }
    }

    #[test]
    fn a_stream_names_each_early_answer_of_another_volume_once() {
        let (marks, mut gated) = joined();
        let [own, other] = [1, 3].map(|key| marks.volume(key).unwrap());
        assert!(own.raise_for_answer(2) && other.raise_for_answer(7));
        let (volume, number) = (3, 7);
        let answer = Dependency { volume, number };
        assert_eq!(gated.new_dependencies(), [answer]);
        assert_eq!(gated.new_dependencies(), []);
        assert!(gated.is_open(answer));
        other.confirm(7);
        assert!(!gated.is_open(answer));
    }
}
