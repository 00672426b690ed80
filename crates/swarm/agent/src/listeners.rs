//! Watches the ports on which a running task listens, so that its successor can await them. The kernel announces no new
//! listener, so they are polled. Each change is a write to the managers' log, so changes are rationed.

use crate::driver::Event;
use crate::executor::Executor;
use crate::worker::{Listeners, Outcome};
use model::TaskId;
use model::listening::EPHEMERAL_PORTS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

/// The pause between polls doubles within these bounds, because most programs listen at once.
const FIRST_PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(250)];
/// Later it is this fraction of the task's age, up to a limit, so that hundreds of old tasks cost next to nothing.
const AGE_PER_PAUSE: u32 = 40;
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// The least time between two counts of clients, for which the kernel visits all connections of the host.
const COUNT_PAUSE: Duration = Duration::from_secs(1);
/// The most ports in a task's status. A program with more, such as an FTP server, is known by its lowest.
pub(crate) const MAX_PORTS: usize = 32;
/// How long an ephemeral port must stay open to count. Many are opened for one transfer.
const SETTLES_AFTER: Duration = Duration::from_secs(1);
/// How long any other port counts after it was closed, as it is during a reload.
const LINGERS_FOR: Duration = Duration::from_secs(30);
/// The changes that are reported at once, which is enough for a start. Each further one waits for the pause.
const PROMPT_CHANGES: u32 = 8;
const CHANGE_PAUSE: Duration = Duration::from_secs(600);

/// Reports each change from the `known` listeners, until it is aborted.
pub(crate) async fn watch(
    executor: Arc<dyn Executor>,
    events: mpsc::Sender<Event>,
    task: TaskId,
    known: Listeners,
) {
    let (began, mut history) = (Instant::now(), History::new(known));
    let sockets = loop {
        match executor.sockets(&task).await {
            Ok(Some(sockets)) => break sockets,
            Ok(None) => return,
            Err(error) => tracing::debug!(%task, error, "cannot inspect the task's ports"),
        }
        sleep(LONGEST_PAUSE).await;
    };
    let mut counted = began;
    loop {
        let age = began.elapsed();
        // After an error, the ports stay as they were last seen.
        if let Ok(open) = sockets.listening() {
            let mut clients = BTreeMap::new();
            if open.len() > 1 && counted.elapsed() >= COUNT_PAUSE {
                (clients, counted) = (sockets.clients(&open).unwrap_or_default(), Instant::now());
            }
            if let Some(new) = history.take(age, &open, &clients) {
                let event = Event::Outcome(task.clone(), Outcome::Listens(new));
                if events.send(event).await.is_err() {
                    return;
                }
            }
        }
        let first = age.clamp(FIRST_PAUSES[0], FIRST_PAUSES[1]);
        sleep((age / AGE_PER_PAUSE).clamp(first, LONGEST_PAUSE)).await;
    }
}

/// What the polls have found. Times are ages of the watch.
#[derive(Default)]
struct History {
    ports: BTreeMap<u16, Seen>,
    reported: Listeners,
    changes: u32,
    changed_at: Duration,
}

#[derive(Default)]
struct Seen {
    counts_from: Duration,
    last: Duration,
    clients: u64,
}

impl History {
    fn new(reported: Listeners) -> History {
        let seen = |port: &u16| Seen {
            clients: (reported.busiest == Some(*port)).into(),
            ..Seen::default()
        };
        History {
            ports: reported.ports.iter().map(|it| (*it, seen(it))).collect(),
            reported,
            ..History::default()
        }
    }

    /// Takes a poll, and returns the listeners if they are to be reported.
    fn take(
        &mut self,
        now: Duration,
        open: &BTreeSet<u16>,
        clients: &BTreeMap<u16, u64>,
    ) -> Option<Listeners> {
        for port in open.iter().take(MAX_PORTS) {
            let wait = SETTLES_AFTER * u32::from(EPHEMERAL_PORTS.contains(port));
            let seen = self.ports.entry(*port).or_insert(Seen {
                counts_from: now + wait,
                ..Seen::default()
            });
            seen.last = now;
            seen.clients += clients.get(port).unwrap_or(&0);
        }
        self.ports.retain(|port, it| {
            it.last == now || (!EPHEMERAL_PORTS.contains(port) && now < it.last + LINGERS_FOR)
        });
        let counting = self.ports.iter().filter(|(_, it)| it.counts_from <= now);
        let counting = counting.take(MAX_PORTS);
        // The busiest port counts twice, so that two equal ones do not take turns.
        let weights = counting.clone().map(|(port, it)| {
            let factor = 1 + u64::from(self.reported.busiest == Some(*port));
            (it.clients * factor, *port)
        });
        let new = Listeners {
            busiest: weights.max().filter(|it| it.0 > 0).map(|it| it.1),
            ports: counting.map(|(port, _)| *port).collect(),
        };
        let must_wait = self.changes >= PROMPT_CHANGES && now < self.changed_at + CHANGE_PAUSE;
        if new == self.reported || must_wait {
            return None;
        }
        (self.changes, self.changed_at) = (self.changes + 1, now);
        self.reported = new.clone();
        Some(new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(history: &mut History, seconds: u64, open: &[u16]) -> Option<Vec<u16>> {
        let open = open.iter().copied().collect();
        let new = history.take(Duration::from_secs(seconds), &open, &BTreeMap::new());
        new.map(|it| it.ports)
    }

    #[test]
    fn passing_listeners_and_short_gaps_are_not_reported() {
        let mut history = History::default();
        assert_eq!(poll(&mut history, 0, &[80, 40_000, 50_051]), Some(vec![80]));
        let settled = poll(&mut history, 1, &[80, 40_001, 50_051]);
        assert_eq!(settled, Some(vec![80, 50_051]));
        assert_eq!(poll(&mut history, 2, &[50_051]), None);
        assert_eq!(poll(&mut history, 3, &[80, 50_051]), None);
        assert_eq!(poll(&mut history, 40, &[50_051]), Some(vec![50_051]));
    }

    #[test]
    fn a_task_that_keeps_changing_its_ports_is_reported_rarely() {
        let mut history = History::default();
        let changes = (0..3600).filter_map(|it| poll(&mut history, it, &[1000 + it as u16]));
        let changes = Vec::from_iter(changes);
        assert_eq!(changes.len(), PROMPT_CHANGES as usize + 5);
        assert!(changes.iter().all(|it| it.len() <= MAX_PORTS));
    }

    #[test]
    fn the_busiest_port_changes_only_by_a_clear_lead() {
        let mut history = History::new(Listeners {
            ports: vec![80, 90],
            busiest: Some(80),
        });
        let mut count = |first, second| {
            let clients = [(80, first), (90, second)].into();
            let new = history.take(Duration::ZERO, &[80, 90].into(), &clients);
            new.map(|it| it.busiest)
        };
        assert_eq!([count(0, 0), count(4, 9)], [None, None]);
        assert_eq!(count(0, 9), Some(Some(90)));
    }
}
