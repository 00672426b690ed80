//! Measures sync latency. Timeouts that wait for other members' disks use it, so that a slow member is not presumed
//! dead.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Sync timings, shared between the log writer, which measures them, and their readers.
#[derive(Clone)]
pub(crate) struct SyncLatency(Arc<Mutex<State>>);

#[derive(Clone, Copy)]
struct State {
    /// When the sync in progress started.
    started: Option<Instant>,
    /// When the last sync finished.
    ended: Instant,
    /// The duration of the last sync, or the decayed duration of an earlier, slower one.
    typical: Duration,
}

impl Default for SyncLatency {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(State {
            started: None,
            ended: Instant::now(),
            typical: Duration::ZERO,
        })))
    }
}

impl SyncLatency {
    /// Runs a sync.
    pub(super) fn measure<T>(&self, sync: impl FnOnce() -> T) -> T {
        let started = Instant::now();
        self.state().started = Some(started);
        let result = sync();
        let mut state = self.state();
        state.started = None;
        state.ended = Instant::now();
        // Decay slowly: a few fast syncs do not mean that a busy disk has become fast.
        state.typical = started.elapsed().max(state.typical / 4 * 3);
        result
    }

    /// The current sync latency, including the sync in progress.
    pub(crate) fn current(&self) -> Duration {
        let state = *self.state();
        let running = state
            .started
            .map_or(Duration::ZERO, |started| started.elapsed());
        running.max(state.typical)
    }

    /// The sync latency, excluding the sync in progress.
    pub(crate) fn typical(&self) -> Duration {
        self.state().typical
    }

    /// When a sync last ended.
    pub(crate) fn last_sync(&self) -> Instant {
        self.state().ended
    }

    fn state(&self) -> MutexGuard<'_, State> {
        isolation::lock(&self.0)
    }
}
