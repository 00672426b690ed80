//! Lets other threads ask for a comparison of a copy with its volume, and wait for the result. The thread that applies the
//! stream carries it out.

use crate::link::{FLUSH_PATIENCE, PING};
use isolation::lock;
use std::io;
use std::sync::{Condvar, Mutex};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// How much a comparison may cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The comparison reads at a limited rate.
    Background,
    /// The comparison reads at full speed.
    Soon,
}

/// The comparisons of one [`super::Replica`].
pub struct Comparisons {
    state: Mutex<State>,
    ended: Condvar,
}

/// A comparison that a caller waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) ticket: u64,
    pub(super) urgency: Urgency,
}

/// The comparison that has ended last.
struct Ended {
    ticket: u64,
    outcome: Result<(), String>,
}

struct State {
    last_ticket: u64,
    wanted: Option<Wanted>,
    ended: Option<Ended>,
    /// The stream's last sign of life.
    heard: Instant,
}

impl Comparisons {
    pub(super) fn new() -> Comparisons {
        // Tickets begin at the current time, because a resumed session may still have those of an earlier process.
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Comparisons {
            state: Mutex::new(State {
                last_ticket: now.map_or(0, |it| it.as_nanos() as u64),
                wanted: None,
                ended: None,
                heard: Instant::now(),
            }),
            ended: Condvar::new(),
        }
    }

    /// Compares all names, metadata and bytes with the primary's, and waits until any difference is repaired. Calls
    /// `step` meanwhile.
    ///
    /// # Errors
    /// When the stream fails or is silent, the primary cannot read its volume, or `step` fails.
    pub fn run(&self, urgency: Urgency, step: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
        let (mut state, began, mut own) = (lock(&self.state), Instant::now(), None);
        let earlier = state.last_ticket;
        let outcome = loop {
            if let Some(ended) = state.ended.as_ref().filter(|it| it.ticket > earlier) {
                break ended.outcome.clone().map_err(io::Error::other);
            } else if state.heard.max(began).elapsed() > FLUSH_PATIENCE {
                break Err(io::Error::other("the stream of changes is interrupted"));
            } else if let Err(error) = step() {
                break Err(error);
            }
            if state.wanted.is_none_or(|it| it.urgency < urgency) {
                state.last_ticket += 1;
                own = Some(Wanted {
                    ticket: state.last_ticket,
                    urgency,
                });
                state.wanted = own;
            }
            let waited = self.ended.wait_timeout(state, PING);
            state = waited.expect("a panic aborts").0;
        };
        state.wanted.take_if(|it| Some(*it) == own);
        outcome
    }

    /// Notes a sign of life, and returns the comparison that a caller is waiting for.
    pub(super) fn heard(&self) -> Option<Wanted> {
        let mut state = lock(&self.state);
        state.heard = Instant::now();
        state.wanted
    }

    pub(super) fn last_ticket(&self) -> u64 {
        lock(&self.state).last_ticket
    }

    /// Ends the wanted comparison with this outcome, unless its ticket is later than `ticket`.
    pub(super) fn end(&self, ticket: u64, outcome: Result<(), String>) {
        let mut state = lock(&self.state);
        if let Some(wanted) = state.wanted.take_if(|it| it.ticket <= ticket) {
            state.ended = Some(Ended {
                ticket: wanted.ticket,
                outcome,
            });
            self.ended.notify_all();
        }
    }
}
