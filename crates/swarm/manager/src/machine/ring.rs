//! A ring buffer of recent events with their log indexes. A disconnected client can resume where it left off, on any
//! manager, because an event has the same index on all of them.

use super::EventBatch;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use store::Event;
use tokio::sync::broadcast;

/// The number of retained events. This covers a few minutes of a busy cluster, enough for a client to find another
/// manager. Each takes about 1 KiB, since most objects are shared with the state.
pub const EVENT_RING: usize = 4096;

/// The bytes of replaced and removed objects that retained events may keep in memory. [`EVENT_RING`] changes of tasks
/// fit, whereas that many events of configs could keep gigabytes.
const EVENT_RING_BYTES: u64 = 4 << 20;

/// The number of batches that a reader may lag before it has to catch up from the ring.
const EVENT_BACKLOG: usize = 1024;

/// The events from the requested index on are not retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "events from index {asked} on are no longer available: the oldest on this manager start at index {first}"
)]
pub struct EventsGone {
    /// The requested index.
    pub asked: u64,
    /// The first index from which all events are available.
    pub first: u64,
}

/// The ring of a manager.
pub(crate) struct Ring {
    inner: Mutex<Inner>,
    live: broadcast::Sender<Arc<EventBatch>>,
}

struct Inner {
    /// The first index from which all events are retained.
    first: u64,
    /// The value of `first` after the last snapshot was installed.
    skipped_to: u64,
    /// Each with its share of `bytes`.
    batches: VecDeque<(Arc<EventBatch>, u64)>,
    events: usize,
    bytes: u64,
}

impl Default for Ring {
    fn default() -> Ring {
        Ring {
            inner: Mutex::new(Inner {
                first: 1,
                skipped_to: 1,
                batches: VecDeque::new(),
                events: 0,
                bytes: 0,
            }),
            live: broadcast::Sender::new(EVENT_BACKLOG),
        }
    }
}

impl Ring {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        isolation::lock(&self.inner)
    }

    /// Adds the events of an entry. The newest batch is always retained, regardless of its size.
    pub(crate) fn push(&self, batch: &Arc<EventBatch>) {
        let bytes: u64 = batch.events.iter().map(Event::replaced_size).sum();
        let mut inner = self.lock();
        inner.events += batch.events.len();
        inner.bytes += bytes;
        inner.batches.push_back((Arc::clone(batch), bytes));
        while (inner.events > EVENT_RING || inner.bytes > EVENT_RING_BYTES)
            && inner.batches.len() > 1
        {
            if let Some((oldest, bytes)) = inner.batches.pop_front() {
                inner.bytes -= bytes;
                inner.events -= oldest.events.len();
                inner.first = oldest.index + 1;
            }
        }
        // Send under the lock, so that a reader gets each batch once. There may be no subscribers.
        let _ = self.live.send(Arc::clone(batch));
    }

    /// Records that a snapshot replaced the entries up to `index`, whose events are therefore unknown.
    pub(crate) fn skip_to(&self, index: u64) {
        let mut inner = self.lock();
        inner.batches.clear();
        inner.events = 0;
        inner.bytes = 0;
        inner.first = index + 1;
        inner.skipped_to = index + 1;
    }

    /// Subscribes to future events.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Arc<EventBatch>> {
        self.live.subscribe()
    }

    /// Reads events starting at this log index.
    ///
    /// # Errors
    /// Fails if some of them are no longer retained.
    pub(crate) fn read(self: &Arc<Self>, from: u64) -> Result<EventReader, EventsGone> {
        let inner = self.lock();
        let backlog = inner.since(from)?;
        Ok(EventReader {
            live: self.live.subscribe(),
            ring: Arc::clone(self),
            backlog,
            next: from,
        })
    }
}

impl Inner {
    fn since(&self, from: u64) -> Result<VecDeque<Arc<EventBatch>>, EventsGone> {
        if from < self.first {
            return Err(EventsGone {
                asked: from,
                first: self.first,
            });
        }
        let begin = self
            .batches
            .partition_point(|(batch, _)| batch.index < from);
        let batches = self.batches.range(begin..);
        Ok(batches.map(|(batch, _)| Arc::clone(batch)).collect())
    }
}

/// Reads events in log order: retained ones first, then new ones. Each is returned once.
pub struct EventReader {
    ring: Arc<Ring>,
    backlog: VecDeque<Arc<EventBatch>>,
    live: broadcast::Receiver<Arc<EventBatch>>,
    /// Index of the next entry that was not read yet.
    next: u64,
}

impl EventReader {
    /// Returns the backlog without waiting.
    pub fn take_ready(&mut self) -> Vec<Arc<EventBatch>> {
        let ready = std::mem::take(&mut self.backlog);
        if let Some(last) = ready.back() {
            self.next = last.index + 1;
        }
        ready.into()
    }

    /// Waits for the next batch. Returns `None` when the manager stops.
    ///
    /// # Errors
    /// When events were missed: the reader was too slow, or this manager was so far behind the others that it was sent
    /// the state instead of the events.
    pub async fn next(&mut self) -> Result<Option<Arc<EventBatch>>, EventsGone> {
        loop {
            if let Some(batch) = self.backlog.pop_front() {
                self.next = batch.index + 1;
                return Ok(Some(batch));
            }
            match self.live.recv().await {
                // The batch was in the backlog, or is older than requested.
                Ok(batch) if batch.index < self.next => {}
                Ok(batch) => {
                    self.check_gap()?;
                    self.next = batch.index + 1;
                    return Ok(Some(batch));
                }
                Err(broadcast::error::RecvError::Lagged(_)) => {
                    self.backlog = self.ring.lock().since(self.next)?;
                }
                Err(broadcast::error::RecvError::Closed) => return Ok(None),
            }
        }
    }

    /// Fails if a snapshot was installed over unread entries, whose events this manager never saw.
    fn check_gap(&self) -> Result<(), EventsGone> {
        let first = self.ring.lock().skipped_to;
        if self.next < first {
            return Err(EventsGone {
                asked: self.next,
                first,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::secret_or_config::{
        SecretOrConfig, SecretOrConfigData, SecretOrConfigKind, SecretOrConfigSpec,
    };
    use model::{ServiceId, Timestamp};
    use store::{Changed, Kind};

    /// An entry with the given number of events.
    fn batch(index: u64, events: usize) -> Arc<EventBatch> {
        let event = Event::Service(Changed {
            id: ServiceId::from("s"),
            kind: Kind::Removed,
            old: None,
            new: None,
        });
        Arc::new(EventBatch {
            index,
            at: Timestamp(0),
            events: vec![event; events],
            causes: Vec::new(),
        })
    }

    fn indexes(batches: &[Arc<EventBatch>]) -> Vec<u64> {
        batches.iter().map(|b| b.index).collect()
    }

    #[test]
    fn removed_configs_are_freed_long_before_the_ring_has_its_number_of_events() {
        let ring = Ring::default();
        let remove = |index: u64| {
            let spec = SecretOrConfigSpec {
                data: SecretOrConfigData(vec![0_u8; 1_000_000].into()),
                ..SecretOrConfigSpec::default()
            };
            let config = Arc::new(SecretOrConfig {
                id: "c".into(),
                kind: SecretOrConfigKind::Config,
                meta: model::Meta::default(),
                spec: Arc::new(spec),
            });
            let mut removal = batch(index, 0);
            let event = Event::SecretOrConfig(Changed {
                id: config.id.clone(),
                kind: Kind::Removed,
                old: Some(Arc::clone(&config)),
                new: None,
            });
            Arc::make_mut(&mut removal).events.push(event);
            ring.push(&removal);
            Arc::downgrade(&config)
        };
        // The second pass shows that a snapshot resets the sum.
        for first in [1_u64, 21] {
            let configs = Vec::from_iter((first..first + 10).map(remove));
            let kept = configs.iter().filter(|it| it.strong_count() > 0);
            assert_eq!((kept.count(), ring.lock().first), (4, first + 6));
            ring.skip_to(first + 19);
        }
    }

    #[tokio::test]
    async fn a_reader_resumes_from_any_retained_index_and_reads_each_batch_once() {
        let ring = Arc::new(Ring::default());
        for index in [1, 2, 5] {
            ring.push(&batch(index, 1));
        }
        let mut reader = ring.read(2).unwrap();
        ring.push(&batch(6, 1));
        for expected in [2, 5, 6] {
            assert_eq!(reader.next().await.unwrap().unwrap().index, expected);
        }
        assert_eq!(indexes(&ring.read(3).unwrap().take_ready()), [5, 6]);
        // Start at a future entry.
        let mut reader = ring.read(8).unwrap();
        ring.push(&batch(7, 1));
        ring.push(&batch(9, 1));
        assert_eq!(reader.next().await.unwrap().unwrap().index, 9);
        drop(ring);
    }

    #[tokio::test]
    async fn an_expired_index_reports_the_first_retained_one() {
        let ring = Arc::new(Ring::default());
        for index in 1..=10 {
            ring.push(&batch(index, EVENT_RING / 4));
        }
        let gone = ring.read(6).map(|_| ()).unwrap_err();
        assert_eq!((gone.asked, gone.first), (6, 7));
        assert_eq!(indexes(&ring.read(7).unwrap().take_ready()), [7, 8, 9, 10]);
        // A single entry that is larger than the ring is still retained.
        ring.push(&batch(11, EVENT_RING * 2));
        assert_eq!(indexes(&ring.read(11).unwrap().take_ready()), [11]);
    }

    #[tokio::test]
    async fn a_slow_reader_catches_up_from_the_ring_or_gets_an_error() {
        let ring = Arc::new(Ring::default());
        let mut patient = ring.read(1).unwrap();
        for index in 1..=(EVENT_BACKLOG as u64 + 10) {
            ring.push(&batch(index, 1));
        }
        for expected in 1..=(EVENT_BACKLOG as u64 + 10) {
            assert_eq!(patient.next().await.unwrap().unwrap().index, expected);
        }
        let mut late = ring.read(EVENT_BACKLOG as u64).unwrap();
        late.take_ready();
        for index in 2000..2000 + EVENT_BACKLOG as u64 + 10 {
            ring.push(&batch(index, 100));
        }
        assert!(late.next().await.is_err());
    }

    #[tokio::test]
    async fn entries_replaced_by_a_snapshot_are_a_gap() {
        let ring = Arc::new(Ring::default());
        ring.push(&batch(1, 1));
        let mut reader = ring.read(1).unwrap();
        reader.take_ready();
        ring.skip_to(50);
        ring.push(&batch(51, 1));
        let gone = reader.next().await.unwrap_err();
        assert_eq!((gone.asked, gone.first), (2, 51));
        assert_eq!(indexes(&ring.read(51).unwrap().take_ready()), [51]);
        assert!(ring.read(50).is_err());
    }
}
