//! How far the streams on this host are applied, so that one can wait for another.

use super::Answers;
use crate::wire::{Answer, Dependency};
use isolation::lock;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// How long a stream waits for another. Then it connects again, and learns whether the other volume has gone on without this
/// host. It is shorter than the silence after which a standby is unlisted.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long a daemon that stops waits for the records that were answered early.
const LEAVE_LIMIT: Duration = Duration::from_secs(1);

struct Stream {
    volume: u64,
    answers: Arc<Answers>,
    /// `None` while it catches up, because the complete tree does not get those records.
    applied: Option<u64>,
    /// Whether its server may answer writers early.
    is_early: bool,
}

#[derive(Default)]
struct State {
    streams: Vec<Stream>,
    waiters: usize,
}

/// The connected streams of one host.
#[derive(Default)]
pub struct Progress {
    state: Mutex<State>,
    changed: Condvar,
}

/// A stream's entry, until it is dropped.
pub(super) struct StreamEntry<'a> {
    all: &'a Progress,
    answers: &'a Arc<Answers>,
}

impl Progress {
    pub(super) fn enter<'a>(
        &'a self,
        volume: u64,
        answers: &'a Arc<Answers>,
        is_early: bool,
    ) -> StreamEntry<'a> {
        lock(&self.state).streams.push(Stream {
            volume,
            answers: Arc::clone(answers),
            applied: None,
            is_early,
        });
        StreamEntry { all: self, answers }
    }

    /// Makes all servers wait for this host again, and waits briefly for what they have answered early. Their stacks would
    /// otherwise be silent until this host is back.
    pub fn leave(&self) {
        let early = Vec::from_iter(
            (lock(&self.state).streams.iter().filter(|it| it.is_early))
                .map(|it| Arc::clone(&it.answers)),
        );
        early.into_iter().for_each(|it| it.send(&Answer::Leaving));
        self.wait(LEAVE_LIMIT, |all| {
            all.iter().all(|it| !it.is_early || it.applied.is_none())
        });
    }

    fn wait(&self, limit: Duration, is_done: impl Fn(&[Stream]) -> bool) -> bool {
        let mut state = lock(&self.state);
        state.waiters += 1;
        let waited = (self.changed).wait_timeout_while(state, limit, |it| !is_done(&it.streams));
        let (mut state, result) = waited.expect("a panic aborts");
        state.waiters -= 1;
        !result.timed_out()
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Stream>)) {
        let mut state = lock(&self.state);
        change(&mut state.streams);
        if state.waiters > 0 {
            self.changed.notify_all();
        }
    }
}

impl StreamEntry<'_> {
    fn change(&self, change: impl FnOnce(&mut Stream)) {
        let is_own = |it: &&mut Stream| Arc::ptr_eq(&it.answers, self.answers);
        self.all
            .change(|all| all.iter_mut().find(is_own).map_or((), change));
    }

    pub(super) fn note_applied(&self, number: u64) {
        self.change(|it| it.applied = Some(number));
    }

    pub(super) fn note_drained(&self) {
        self.change(|it| it.is_early = false);
    }

    /// Waits until this host's copies of another volume have this record. Returns false if they do not in time.
    pub(super) fn follow(&self, Dependency { volume, number }: Dependency) -> bool {
        self.all.wait(PATIENCE, |all| {
            let copies = all.iter().filter(|it| it.volume == volume);
            copies
                .filter_map(|it| it.applied)
                .min()
                .is_some_and(|it| it >= number)
        })
    }
}

impl Drop for StreamEntry<'_> {
    fn drop(&mut self) {
        self.all
            .change(|all| all.retain(|it| !Arc::ptr_eq(&it.answers, self.answers)));
    }
}
