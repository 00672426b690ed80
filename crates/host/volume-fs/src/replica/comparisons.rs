//! Where those who want a copy compared with its volume wait for the thread that applies the stream.

use crate::link::{FLUSH_PATIENCE, PING};
use isolation::lock;
use std::io;
use std::sync::{Condvar, Mutex};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// How much a comparison may cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// It reads at a limited rate.
    Background,
    /// It reads at full speed.
    Soon,
    /// The same, and with a server of 0.5.0, which knows no comparisons, the standby catches up instead.
    Required,
}

/// The comparisons of one [`super::Replica`].
pub struct Comparisons {
    state: Mutex<State>,
    ended: Condvar,
}

struct State {
    last_ticket: u64,
    wanted: Option<(u64, Urgency)>,
    ended: Option<(u64, Result<bool, String>)>,
    /// The stream's last sign of life.
    heard: Instant,
    /// Whether its server knows comparisons.
    is_known: bool,
}

impl Comparisons {
    pub(super) fn new() -> Comparisons {
        // A session may still have the tickets of an earlier process.
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        Comparisons {
            state: Mutex::new(State {
                last_ticket: now.map_or(0, |it| it.as_nanos() as u64),
                wanted: None,
                ended: None,
                heard: Instant::now(),
                is_known: false,
            }),
            ended: Condvar::new(),
        }
    }

    /// Compares all names, metadata and bytes with the primary's, and waits until any difference is repaired. Returns false
    /// if the server knows no comparisons. Calls `step` meanwhile.
    ///
    /// # Errors
    /// When the stream fails or is silent, the primary cannot read its volume, or `step` fails.
    pub fn run(&self, urgency: Urgency, step: &dyn Fn() -> io::Result<()>) -> io::Result<bool> {
        let (mut state, began, mut own) = (lock(&self.state), Instant::now(), None);
        let earlier = state.last_ticket;
        let outcome = loop {
            if let Some((_, outcome)) = state.ended.as_ref().filter(|it| it.0 > earlier) {
                break outcome.clone().map_err(io::Error::other);
            } else if state.heard.max(began).elapsed() > FLUSH_PATIENCE {
                break Err(io::Error::other("the stream of changes is interrupted"));
            } else if let Err(error) = step() {
                break Err(error);
            }
            if state.wanted.is_none_or(|it| it.1 < urgency) {
                state.last_ticket += 1;
                own = Some((state.last_ticket, urgency));
                state.wanted = own;
            }
            let waited = self.ended.wait_timeout(state, PING);
            state = waited.expect("a panic aborts").0;
        };
        state.wanted.take_if(|it| Some(*it) == own);
        outcome
    }

    /// Notes a sign of life, and returns the ticket of the comparison that is wanted.
    pub(super) fn heard(&self) -> Option<(u64, Urgency)> {
        let mut state = lock(&self.state);
        state.heard = Instant::now();
        state.wanted
    }

    /// Notes whether a connection's server knows comparisons, and returns the last ticket.
    pub(super) fn connected(&self, is_known: bool) -> u64 {
        let mut state = lock(&self.state);
        state.is_known = is_known;
        state.last_ticket
    }

    /// Ends the comparison that is wanted, unless it was asked for after this ticket.
    pub(super) fn end(&self, ticket: u64, outcome: Result<(), String>) {
        let mut state = lock(&self.state);
        if let Some((wanted, _)) = state.wanted.take_if(|it| it.0 <= ticket) {
            state.ended = Some((wanted, outcome.map(|()| state.is_known)));
            self.ended.notify_all();
        }
    }
}
