//! What a follower knows of its leader's health.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// Tracks the leader's last message and any evidence that the leader is gone.
pub(crate) struct LeaderContact {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Clone, Copy)]
struct State {
    /// The last message of a leader.
    heard: Instant,
    /// Its term; 0 before the first.
    term: u64,
    /// The last event that makes a new election premature: a vote request, a granted vote or this member's candidacy.
    election: Instant,
    /// The candidate in that election.
    candidate: u64,
    /// The term whose leader was found to be gone, and when.
    gone: Option<(u64, Instant)>,
}

/// A message that arrives this long after the leader was found to be gone proves that it is back. An earlier one may
/// have been in flight.
const IN_FLIGHT_MARGIN: Duration = Duration::from_millis(100);

impl LeaderContact {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            state: Mutex::new(State {
                heard: now,
                term: 0,
                election: now,
                candidate: 0,
                gone: None,
            }),
            changed: Notify::new(),
        }
    }

    /// Records a leader's message on arrival, so that a slow local disk is not mistaken for a dead leader. Returns the
    /// time since the previous message, if that had the same term.
    pub(crate) fn note_leader(&self, term: u64) -> Option<Duration> {
        let mut gap = None;
        self.with(|state| {
            gap = (state.term == term).then(|| state.heard.elapsed());
            state.term = term;
            state.heard = Instant::now();
            state.gone = state
                .gone
                .filter(|(_, found)| found.elapsed() < IN_FLIGHT_MARGIN);
        });
        gap
    }

    /// Records that `candidate` requested or received this member's vote, or is this member.
    pub(crate) fn note_election(&self, candidate: u64) {
        self.with(|state| {
            state.election = Instant::now();
            state.candidate = candidate;
        });
    }

    /// Whether there was a sign of another member's election within `time`.
    pub(crate) fn is_elected_by_others(&self, but: u64, time: Duration) -> bool {
        let state = self.state();
        state.candidate != 0 && state.candidate != but && state.election.elapsed() < time
    }

    /// Records that the leader of `term` has stopped or is handing over.
    pub(crate) fn note_gone(&self, term: u64) {
        self.with(|state| state.gone = Some((term, Instant::now())));
        self.changed.notify_one();
    }

    /// Whether the leader of `term` is known to be gone.
    pub(crate) fn is_gone(&self, term: u64) -> bool {
        self.state().gone.is_some_and(|(gone, _)| gone == term)
    }

    /// The time of the last message from the leader of `term`, if that leader is gone and this member has neither
    /// voted nor become a candidate since.
    pub(crate) fn vacant_since(&self, term: u64) -> Option<Instant> {
        let state = self.state();
        let (gone, found) = state.gone?;
        (gone == term && state.election <= found).then_some(state.heard)
    }

    /// When the last message of a leader arrived.
    pub(crate) fn heard(&self) -> Instant {
        self.state().heard
    }

    /// Whether a message from the leader of `term` has arrived within `lease`.
    pub(crate) fn is_leased(&self, term: u64, lease: Duration) -> bool {
        let state = self.state();
        state.term == term && state.heard.elapsed() <= lease
    }

    /// Time since the last message of a leader.
    pub(crate) fn silence(&self) -> Duration {
        self.state().heard.elapsed()
    }

    /// The last message of a leader, or the end of an election, for which disks need `disk_time`.
    pub(crate) fn quiet_since(&self, disk_time: Duration) -> Instant {
        let state = self.state();
        if state.candidate == 0 {
            return state.heard;
        }
        state.heard.max(state.election + disk_time)
    }

    /// Waits for [`note_gone`](Self::note_gone).
    pub(crate) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn state(&self) -> State {
        *isolation::lock(&self.state)
    }

    fn with(&self, change: impl FnOnce(&mut State)) {
        change(&mut isolation::lock(&self.state));
    }
}
