//! A pool of threads for work that waits, so that the long sync of a checkpoint does not delay a commit. An idle pool has no
//! threads.

use isolation::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// The jobs that run at a time, and those that may wait. A file system merges concurrent syncs.
const THREADS: usize = 16;
const QUEUE: usize = 1024;
/// How long a thread waits for another job.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

type Job = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    running: usize,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    added: Condvar,
    ended: Condvar,
}

/// Its threads inherit the rights of the callers of [`Pool::run`].
#[derive(Default)]
pub(crate) struct Pool(Arc<Shared>);

impl Pool {
    pub(crate) fn run(&self, job: impl FnOnce() + Send + 'static) {
        let shared = &self.0;
        let state = (shared.ended).wait_while(lock(&shared.state), |it| it.jobs.len() >= QUEUE);
        let mut state = state.expect("a panic aborts");
        if state.running + state.jobs.len() >= state.threads && state.threads < THREADS {
            let own = Arc::clone(shared);
            let spawned = std::thread::Builder::new().spawn(move || own.work());
            state.threads += usize::from(spawned.is_ok());
        }
        if state.threads == 0 {
            drop(state);
            return job();
        }
        state.jobs.push_back(Box::new(job));
        drop(state);
        shared.added.notify_one();
    }

    /// Waits for all jobs.
    pub(crate) fn finish(self) {
        let is_busy = |it: &mut State| it.running + it.jobs.len() > 0;
        drop(self.0.ended.wait_while(lock(&self.0.state), is_busy));
    }
}

impl Shared {
    fn work(&self) {
        let mut state = lock(&self.state);
        loop {
            let waited =
                (self.added).wait_timeout_while(state, KEEP_ALIVE, |it| it.jobs.is_empty());
            state = waited.expect("a panic aborts").0;
            let Some(job) = state.jobs.pop_front() else {
                return state.threads -= 1;
            };
            state.running += 1;
            drop(state);
            job();
            state = lock(&self.state);
            state.running -= 1;
            self.ended.notify_all();
        }
    }
}
