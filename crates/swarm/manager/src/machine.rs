//! The replicated state machine of this manager: the store, fed by Raft.

mod ring;

use ring::Ring;
pub use ring::{EVENT_RING, EventReader, EventsGone};

use crate::clock::wall;
use crate::consensus_runtime;
use consensus::{Member, Restored, SnapshotEncoder};
use model::audit::AuditRecord;
use model::{Refusal, Timestamp};
use std::io;
use std::ops::Range;
use std::sync::{Arc, RwLock, RwLockReadGuard};
use store::{Event, Store};
use tokio::sync::{broadcast, mpsc, watch};

/// The number of batches that a reader of [`crate::Manager::events`] may lag before it misses events.
const EVENT_BACKLOG: usize = 1024;

/// An entry of this size has about a thousand changes, and takes some 10 ms to apply.
const LARGE_ENTRY_BYTES: usize = 128 << 10;
/// Reading this many tasks takes some 10 ms.
const MANY_TASKS: usize = 10_000;

/// The changes made by one log entry.
#[derive(Clone, Debug)]
pub struct EventBatch {
    /// Index of the entry.
    pub index: u64,
    /// When it was decided (leader's clock).
    pub at: Timestamp,
    /// The changes in order, each with the object before and after.
    pub events: Vec<Event>,
    /// The ranges of `events` that a user's request caused, in order, each with its record.
    pub causes: Vec<(Range<usize>, Arc<AuditRecord>)>,
}

impl EventBatch {
    /// The user whose request caused the event at this position.
    pub fn user_of(&self, position: usize) -> Option<&str> {
        let earlier = self.causes.partition_point(|(it, _)| it.end <= position);
        let cause = self.causes.get(earlier);
        let cause = cause.filter(|(it, _)| it.contains(&position));
        cause.map(|(_, record)| record.user.as_str())
    }
}

/// An entry that was applied, for the leader.
#[derive(Debug)]
pub(crate) struct AppliedEntry {
    pub(crate) index: u64,
    /// The ID of the proposer's batch.
    pub(crate) batch: u64,
    pub(crate) outcomes: Vec<Result<(), Refusal>>,
    pub(crate) events: Arc<EventBatch>,
}

/// The state machine that Raft drives.
pub(crate) struct Machine {
    store: Arc<RwLock<Store>>,
    /// This can be unbounded, because the leader has one entry in flight at a time and the receiver always drains it.
    applied: mpsc::UnboundedSender<AppliedEntry>,
    events: Arc<Ring>,
    /// Like `events`, but only for entries decided since this manager started. After a restart the log is replayed from
    /// the last snapshot, and clients have already seen those events.
    news: broadcast::Sender<Arc<EventBatch>>,
    started: Timestamp,
    members: watch::Sender<Vec<Member>>,
    /// The serial number of the cluster's trust.
    trust: watch::Sender<u64>,
    /// Set when an entry could not be decoded. From then on the state does not match the log.
    broken: watch::Sender<Option<Arc<str>>>,
}

impl Machine {
    pub(crate) fn new() -> (Arc<Machine>, mpsc::UnboundedReceiver<AppliedEntry>) {
        let (applied, receiver) = mpsc::unbounded_channel();
        let machine = Machine {
            store: Arc::new(RwLock::new(Store::new())),
            applied,
            events: Arc::default(),
            news: broadcast::Sender::new(EVENT_BACKLOG),
            started: wall(),
            members: watch::Sender::default(),
            trust: watch::Sender::default(),
            broken: watch::Sender::default(),
        };
        (Arc::new(machine), receiver)
    }

    /// Locks the state for reading. Hold the lock briefly, because it blocks applying entries.
    pub(crate) fn view(&self) -> RwLockReadGuard<'_, Store> {
        // A panic while applying poisons the lock, and may leave an entry partly applied.
        self.store.read().expect("no entry was partly applied")
    }

    /// Changes the part of the store that is not replicated. The caller must not hold a view.
    pub(crate) fn note_answers(&self, note: impl FnOnce(&mut Store)) {
        note(&mut self.store.write().expect("no entry was partly applied"));
    }

    pub(crate) fn events(&self) -> broadcast::Receiver<Arc<EventBatch>> {
        self.events.subscribe()
    }

    /// Reads events starting at this log index.
    ///
    /// # Errors
    /// Fails if some of them are no longer retained.
    pub(crate) fn events_from(&self, index: u64) -> Result<EventReader, EventsGone> {
        self.events.read(index)
    }

    /// Subscribes to the events decided since this manager started.
    pub(crate) fn news(&self) -> broadcast::Receiver<Arc<EventBatch>> {
        self.news.subscribe()
    }

    pub(crate) fn members(&self) -> watch::Receiver<Vec<Member>> {
        self.members.subscribe()
    }

    /// Watches the serial number of the cluster's trust, which changes with each step of a CA rotation.
    pub(crate) fn trust(&self) -> watch::Receiver<u64> {
        self.trust.subscribe()
    }

    /// The reason this manager cannot continue, if any.
    pub(crate) fn broken(&self) -> Option<Arc<str>> {
        self.broken.borrow().clone()
    }

    pub(crate) fn watch_broken(&self) -> watch::Receiver<Option<Arc<str>>> {
        self.broken.subscribe()
    }

    fn mark_broken(&self, index: u64, error: &wire::DecodeError) {
        tracing::error!(index, %error, "cannot apply a log entry: this manager stops serving");
        let text = format!("log entry {index} cannot be applied: {error}");
        self.broken.send_replace(Some(text.into()));
    }
}

fn publish_trust(trust: &watch::Sender<u64>, store: &Store) {
    let serial = store.cluster().map_or(0, |cluster| cluster.trust.serial);
    trust.send_if_modified(|known| std::mem::replace(known, serial) != serial);
}

impl Machine {
    fn apply_now(&self, index: u64, entry: &[u8]) -> Vec<u8> {
        if self.broken().is_some() {
            return Vec::new();
        }
        let entry = match wire::log::decode_entry(entry) {
            Ok(entry) => entry,
            Err(error) => {
                self.mark_broken(index, &error);
                return Vec::new();
            }
        };
        let at = entry
            .proposals
            .iter()
            .map(|p| p.at)
            .max()
            .unwrap_or_default();
        let applied = {
            let mut store = self.store.write().expect("no entry was partly applied");
            let applied = store.apply(index, &entry.proposals);
            publish_trust(&self.trust, &store);
            applied
        };
        let events = Arc::new(EventBatch {
            index,
            at,
            events: applied.events,
            causes: applied.causes,
        });
        if !events.events.is_empty() {
            self.events.push(&events);
            if at >= self.started {
                // There may be no subscribers.
                let _ = self.news.send(Arc::clone(&events));
            }
        }
        // The receiver is dropped when the manager stops.
        let _ = self.applied.send(AppliedEntry {
            index,
            batch: entry.batch,
            outcomes: applied.outcomes,
            events,
        });
        // The proposer gets the outcomes through `applied`, together with the events.
        Vec::new()
    }
}

impl consensus::StateMachine for Machine {
    fn apply(&self, index: u64, entry: &[u8]) -> Vec<u8> {
        // A reader of a large state may hold the lock for longer than an election takes.
        let is_read = || self.store.try_write().is_err() && self.view().tasks().len() > MANY_TASKS;
        match entry.len() > LARGE_ENTRY_BYTES || is_read() {
            true => consensus_runtime::aside(|| self.apply_now(index, entry)),
            false => self.apply_now(index, entry),
        }
    }

    fn snapshot(&self) -> SnapshotEncoder {
        let snapshot = consensus_runtime::aside(|| self.view().snapshot());
        let broken = self.broken();
        Box::new(move || match broken {
            Some(why) => Err(io::Error::other(why.as_ref())),
            None => Ok(consensus_runtime::without_priority(|| {
                wire::log::encode_snapshot(&snapshot)
            })),
        })
    }

    fn restore(&self, _index: u64, snapshot: &[u8]) -> io::Result<Restored> {
        let snapshot = wire::log::decode_snapshot(snapshot).map_err(io::Error::other)?;
        let new = Store::restore(snapshot);
        let (events, store) = (Arc::clone(&self.events), Arc::clone(&self.store));
        let trust = self.trust.clone();
        Ok(Box::new(move || {
            events.skip_to(new.index());
            let mut store = isolation::write_lock(&store);
            let old = std::mem::replace(&mut *store, new);
            publish_trust(&trust, &store);
            drop(store);
            // Freeing a large state takes a while, so do it after releasing the lock.
            drop(old);
        }))
    }

    fn members_changed(&self, members: &[Member]) {
        self.members.send_replace(members.to_vec());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::StateMachine;
    use model::{NodeId, Proposal};

    fn machine() -> (Arc<Machine>, mpsc::UnboundedReceiver<AppliedEntry>) {
        Machine::new()
    }

    fn entry(batch: u64, at: Timestamp) -> Vec<u8> {
        let node = model::Node {
            certificate: None,
            copies: Default::default(),
            id: NodeId::from("n"),
            meta: model::Meta::default(),
            spec: model::NodeSpec::default(),
            role: model::Role::default(),
            description: None,
            status: model::NodeStatus::default(),
            manager: None,
        };
        let proposal = Proposal {
            request: None,
            at,
            changes: vec![model::Change::CreateNode(Box::new(node))],
        };
        wire::log::encode_entry(0, batch, [&proposal])
    }

    #[test]
    fn the_proposer_receives_its_outcomes_in_order() {
        let (machine, mut applied) = machine();
        machine.apply(1, &entry(7, Timestamp(1)));
        machine.apply(2, &entry(8, Timestamp(1)));
        let (first, second) = (applied.try_recv().unwrap(), applied.try_recv().unwrap());
        assert_eq!(
            (first.index, first.batch, first.outcomes),
            (1, 7, vec![Ok(())])
        );
        assert_eq!(first.events.events.len(), 1);
        assert_eq!((second.index, second.batch), (2, 8));
        assert!(second.outcomes[0].is_err(), "the node exists already");
    }

    #[test]
    fn replayed_entries_are_not_published_as_new() {
        let (machine, _applied) = machine();
        let (mut all, mut news) = (machine.events(), machine.news());
        machine.apply(1, &entry(1, Timestamp(1)));
        assert!(all.try_recv().is_ok());
        assert!(news.try_recv().is_err());
    }

    #[test]
    fn a_machine_that_cannot_apply_an_entry_applies_and_saves_nothing_more() {
        let (machine, _applied) = machine();
        machine.apply(1, b"\xff");
        let why = machine.broken().unwrap();
        assert!(why.contains("log entry 1 cannot be applied"), "{why}");
        machine.apply(2, &entry(1, Timestamp(1)));
        assert_eq!(machine.view().nodes().len(), 0);
        assert!(machine.snapshot()().is_err());
    }

    #[test]
    fn a_snapshot_brings_the_state_to_another_manager() {
        let (machine, _applied) = machine();
        machine.apply(3, &entry(1, Timestamp(1)));
        let bytes = machine.snapshot()().unwrap();
        let (other, _) = Machine::new();
        other.restore(3, &bytes).unwrap()();
        assert_eq!(other.view().index(), 3);
        assert_eq!(other.view().snapshot(), machine.view().snapshot());
        assert!(other.restore(3, &bytes[1..]).is_err());
    }
}
