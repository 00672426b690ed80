//! Events for `/events`: ring buffers of recent events, and a channel for new ones.
//!
//! Cluster events carry the index of their log entry, which is the same on every manager. A client that lost its stream
//! resumes from the last index that it saw, on any manager. Local events have no index.

mod images;
mod swarm;

pub use images::of_removal;
pub use swarm::{
    TaskChange, of_leader, of_network, of_node, of_relocation, of_secret_or_config, of_service,
    of_stack,
};

use api_types::StringMap;
use api_types::events::{Actor, Event};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// The number of local events that are kept, the same as in Docker.
const KEPT: usize = 256;
/// The number of cluster events kept, and separately of task events: minutes of a busy cluster, and a few MiB.
const EVENT_RING: usize = 4096;
/// How many events a slow reader may fall behind before its stream ends.
const CHANNEL: usize = 4096;

/// The hub where events are published and subscribed to. Cheap to clone.
#[derive(Clone)]
pub struct EventHub(Arc<Hub>);

struct Hub {
    kept: Mutex<RetainedEvents>,
    /// Without task events, so that a mass start does not end the streams of readers that did not ask for them.
    sender: broadcast::Sender<Arc<Event>>,
    with_tasks: broadcast::Sender<Arc<Event>>,
    flushes: OnceLock<mpsc::Sender<oneshot::Sender<()>>>,
}

#[derive(Default)]
struct RetainedEvents {
    local: VecDeque<Arc<Event>>,
    swarm: Ring,
    /// Kept separately, because task events far outnumber the others.
    tasks: Ring,
    /// Canceled and replaced when cluster events were missed.
    gap: CancellationToken,
}

/// Events by index. Contains every event after `floor`, which is `None` while no index is known.
#[derive(Default)]
struct Ring {
    floor: Option<u64>,
    events: VecDeque<(u64, Retained)>,
}

enum Retained {
    Event(Arc<Event>),
    /// Most task events are never read, and building one costs as much as applying its change.
    Change(Box<TaskChange>),
}

impl Retained {
    fn event(&self) -> Arc<Event> {
        match self {
            Retained::Event(event) => event.clone(),
            Retained::Change(change) => Arc::new(change.event()),
        }
    }
}

impl Ring {
    fn push(&mut self, index: u64, event: Retained) {
        if self.events.len() == EVENT_RING
            && let Some((dropped, _)) = self.events.pop_front()
        {
            self.floor = Some(dropped);
        }
        self.events.push_back((index, event));
    }

    fn begin(&mut self, index: u64) {
        self.events.clear();
        self.floor = Some(index);
    }
}

/// Which past events a subscriber requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replay {
    /// No past events.
    Nothing,
    /// All retained events.
    All,
    /// From this point in time on, Unix nanoseconds.
    Since(i64),
    /// After this index of the log.
    After(u64),
}

/// The error for an index whose following events are no longer retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventsExpired {
    /// The index after which events are retained, or `None` if this host knows no index.
    pub kept_after: Option<u64>,
}

/// The retained events in time order, and a receiver for new ones.
pub type Subscription = (Vec<Arc<Event>>, broadcast::Receiver<Arc<Event>>);

impl Default for EventHub {
    fn default() -> Self {
        EventHub(Arc::new(Hub {
            kept: Mutex::default(),
            sender: broadcast::Sender::new(CHANNEL),
            with_tasks: broadcast::Sender::new(CHANNEL),
            flushes: OnceLock::new(),
        }))
    }
}

impl EventHub {
    /// Sends an event to all subscribers. Events with an index must be published in index order.
    pub fn publish(&self, event: Event) {
        metrics::RECORDED.events.inc();
        let event = Arc::new(event);
        let mut kept = isolation::lock(&self.0.kept);
        let retained = || Retained::Event(event.clone());
        match &event.starling {
            Some(of) if event.kind == TASK => kept.tasks.push(of.index, retained()),
            Some(of) => kept.swarm.push(of.index, retained()),
            // The audit log has the past ones, and they would displace the events that Docker's clients expect.
            None if event.kind == AUDIT => {}
            None => {
                if kept.local.len() == KEPT {
                    kept.local.pop_front();
                }
                kept.local.push_back(event.clone());
            }
        }
        // Sent under the lock, so a reader sees each event once: in a ring or on the channel. There may be no receiver.
        if event.kind != TASK {
            let _ = self.0.sender.send(event.clone());
        }
        let _ = self.0.with_tasks.send(event);
    }

    /// The calls of [`EventHub::flush`], for the one task that publishes events some time after they have happened.
    pub fn flush_requests(&self) -> mpsc::Receiver<oneshot::Sender<()>> {
        let (sender, requests) = mpsc::channel(1);
        self.0.flushes.get_or_init(|| sender);
        requests
    }

    /// Waits until all that has happened on this host has been published.
    pub async fn flush(&self) {
        let (done, flushed) = oneshot::channel();
        if let Some(requests) = self.0.flushes.get()
            && requests.send(done).await.is_ok()
        {
            let _ = flushed.await;
        }
    }

    /// As [`EventHub::publish`], but the event is built only for a reader.
    pub fn publish_task(&self, change: TaskChange) {
        let mut kept = isolation::lock(&self.0.kept);
        if self.0.with_tasks.receiver_count() > 0 {
            drop(kept);
            return self.publish(change.event());
        }
        metrics::RECORDED.events.inc();
        kept.tasks
            .push(change.index, Retained::Change(Box::new(change)));
    }

    /// Declares that all further cluster events have an index above `index`, and that earlier ones are unknown. Call
    /// this when the host becomes a manager, after it installs a snapshot, and when events were missed.
    pub fn begin_after(&self, index: u64) {
        let mut kept = isolation::lock(&self.0.kept);
        if kept.swarm.floor.is_some() {
            std::mem::take(&mut kept.gap).cancel();
        }
        kept.swarm.begin(index);
        kept.tasks.begin(index);
    }

    /// Returns a token that is canceled when this manager next misses cluster events.
    pub fn next_gap(&self) -> CancellationToken {
        let kept = isolation::lock(&self.0.kept);
        kept.gap.clone()
    }

    /// Declares that no more indexed events follow, because this host is no longer a manager. Clients cannot resume by
    /// index here, but published events can still be found by time.
    pub fn end(&self) {
        let mut kept = isolation::lock(&self.0.kept);
        if kept.swarm.floor.take().is_some() {
            std::mem::take(&mut kept.gap).cancel();
        }
        kept.tasks.floor = None;
    }

    /// Returns the retained events and a receiver for new ones. Task events are included only if `tasks` is set.
    pub fn subscribe(&self, past: Replay, tasks: bool) -> Result<Subscription, EventsExpired> {
        let kept = isolation::lock(&self.0.kept);
        let rings = [Some(&kept.swarm), tasks.then_some(&kept.tasks)];
        let rings: Vec<_> = rings.into_iter().flatten().collect();
        let mut events: Vec<Arc<Event>> = Vec::new();
        match past {
            Replay::Nothing => {}
            Replay::After(index) => {
                // Use the highest floor, after which every ring is complete.
                let floor = rings.iter().map(|ring| ring.floor).max().flatten();
                if floor.is_none_or(|floor| index < floor) {
                    return Err(EventsExpired { kept_after: floor });
                }
                let mut found: Vec<_> = rings
                    .iter()
                    .flat_map(|ring| &ring.events)
                    .filter(|(at, _)| *at > index)
                    .collect();
                found.sort_by_key(|(at, _)| *at);
                events.extend(found.into_iter().map(|(_, event)| event.event()));
            }
            Replay::All | Replay::Since(_) => {
                let first = match past {
                    Replay::Since(first) => first,
                    _ => i64::MIN,
                };
                let of_swarm = rings
                    .iter()
                    .flat_map(|r| &r.events)
                    .map(|(_, it)| it.event());
                let all = kept.local.iter().cloned().chain(of_swarm);
                events.extend(all.filter(|e| e.time_nano >= first));
                events.sort_by_key(|event| event.time_nano);
            }
        }
        let channel = if tasks {
            &self.0.with_tasks
        } else {
            &self.0.sender
        };
        Ok((events, channel.subscribe()))
    }
}

/// The type of task events, which Docker's clients do not know.
pub const TASK: &str = "task";
/// The type of the events that repeat this host's audit records. Only admins get them, and only on request.
pub const AUDIT: &str = "audit";

/// An event with everything that Docker prints. `scope` is `local` or `swarm`; `at` is in Unix nanoseconds.
pub fn event(
    kind: &str,
    action: &str,
    id: &str,
    attributes: StringMap,
    scope: &str,
    at: i64,
) -> Event {
    let of_old_clients = matches!(kind, "container" | "image");
    let legacy = |text: &str| {
        if of_old_clients {
            text.to_owned()
        } else {
            String::new()
        }
    };
    Event {
        status: legacy(action),
        id: legacy(id),
        from: attributes
            .get("image")
            .filter(|_| kind == "container")
            .cloned()
            .unwrap_or_default(),
        kind: kind.into(),
        action: action.into(),
        actor: Actor {
            id: id.into(),
            attributes,
        },
        scope: scope.into(),
        time: at.div_euclid(1_000_000_000),
        time_nano: at,
        starling: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api_types::starling::StarlingEvent;

    fn indexed(kind: &str, index: u64) -> Event {
        let mut event = event(kind, "update", "x", StringMap::new(), "swarm", index as i64);
        event.starling = Some(StarlingEvent { index });
        event
    }

    fn indexes(hub: &EventHub, past: Replay, tasks: bool) -> Result<Vec<u64>, EventsExpired> {
        let (events, _) = hub.subscribe(past, tasks)?;
        Ok(events
            .iter()
            .map(|e| e.starling.as_ref().map_or(0, |of| of.index))
            .collect())
    }

    #[test]
    fn missed_events_are_a_gap_but_becoming_a_manager_is_not() {
        let hub = EventHub::default();
        let gap = hub.next_gap();
        hub.begin_after(9);
        assert!(!gap.is_cancelled());
        hub.begin_after(20);
        assert!(gap.is_cancelled() && !hub.next_gap().is_cancelled());
        let gap = hub.next_gap();
        hub.end();
        assert!(gap.is_cancelled(), "a worker misses all of them");
    }

    #[test]
    fn readers_resume_after_an_index() {
        let hub = EventHub::default();
        assert_eq!(
            indexes(&hub, Replay::After(0), false),
            Err(EventsExpired { kept_after: None })
        );
        hub.begin_after(9);
        for index in [10, 12, 15] {
            hub.publish(indexed("service", index));
        }
        hub.publish(indexed(TASK, 11));
        hub.publish(event(
            "container",
            "start",
            "c",
            StringMap::new(),
            "local",
            13,
        ));
        assert_eq!(indexes(&hub, Replay::After(9), false), Ok(vec![10, 12, 15]));
        assert_eq!(indexes(&hub, Replay::After(10), true), Ok(vec![11, 12, 15]));
        assert_eq!(indexes(&hub, Replay::After(99), true), Ok(vec![]));
        assert_eq!(
            indexes(&hub, Replay::After(8), false),
            Err(EventsExpired {
                kept_after: Some(9)
            })
        );
        assert_eq!(indexes(&hub, Replay::Since(12), false), Ok(vec![12, 0, 15]));
        assert_eq!(indexes(&hub, Replay::Nothing, true), Ok(vec![]));
    }

    #[test]
    fn a_former_manager_cannot_resume_by_index() {
        let hub = EventHub::default();
        hub.begin_after(9);
        hub.publish(indexed("service", 10));
        hub.end();
        let nothing = Err(EventsExpired { kept_after: None });
        assert_eq!(indexes(&hub, Replay::After(9), false), nothing);
        assert_eq!(indexes(&hub, Replay::After(99), true), nothing);
        assert_eq!(indexes(&hub, Replay::All, false), Ok(vec![10]));
        hub.begin_after(20);
        assert_eq!(indexes(&hub, Replay::After(20), true), Ok(vec![]));
    }

    #[test]
    fn dropped_events_are_reported_as_gone() {
        let hub = EventHub::default();
        hub.begin_after(0);
        for index in 1..=EVENT_RING as u64 + 2 {
            hub.publish(indexed("node", index));
        }
        assert_eq!(
            indexes(&hub, Replay::After(1), false),
            Err(EventsExpired {
                kept_after: Some(2)
            })
        );
        assert_eq!(
            indexes(&hub, Replay::After(2), true).map(|all| all.len()),
            Ok(EVENT_RING)
        );
    }
}
