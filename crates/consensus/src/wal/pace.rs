//! Measures sync latency. Timeouts that wait for other members' disks use it, so that a slow member is not presumed
//! dead.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Sync timings, shared between the log writer, which measures them, and their readers.
#[derive(Clone)]
pub(crate) struct Pace(Arc<Mutex<State>>);

#[derive(Clone, Copy)]
struct State {
    /// When the sync in progress started.
    began: Option<Instant>,
    /// When the last sync finished.
    ended: Instant,
    /// The duration of the last sync, or the decayed duration of an earlier, slower one.
    usual: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State {
            began: None,
            ended: Instant::now(),
            usual: Duration::ZERO,
        })))
    }
}

impl Pace {
    /// Runs a sync.
    pub(super) fn measure<T>(&self, sync: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.state().began = Some(began);
        let result = sync();
        let mut state = self.state();
        state.began = None;
        state.ended = Instant::now();
        // Decay slowly: a few fast syncs do not mean that a busy disk has become fast.
        state.usual = began.elapsed().max(state.usual / 4 * 3);
        result
    }

    /// The current sync latency, including the sync in progress.
    pub(crate) fn sync(&self) -> Duration {
        let state = *self.state();
        let running = state.began.map_or(Duration::ZERO, |began| began.elapsed());
        running.max(state.usual)
    }

    /// The sync latency, excluding the sync in progress.
    pub(crate) fn usual(&self) -> Duration {
        self.state().usual
    }

    /// When a sync last ended.
    pub(crate) fn last_sync(&self) -> Instant {
        self.state().ended
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no panic while it is locked")
    }
}
