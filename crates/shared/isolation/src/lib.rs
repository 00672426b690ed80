//! What a panic costs. By default it aborts the process, whose next start recovers from what is on disk. Inside
//! [`catch`] it ends only that work, unless the work was changing shared state.

#![forbid(unsafe_code)]

pub mod plain;
mod shared;
mod tasks;
#[cfg(test)]
mod tests;

pub use plain::{Blocking, Unfinished};
pub use shared::{Critical, Mutex, MutexGuard, critical, lock, poisoned, read_lock, write_lock};
pub use tasks::{blocking, inherit, run_limited, run_to_completion, spawn, spawn_blocking};

use std::cell::Cell;
use std::fmt;
use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::task::Poll;

thread_local! {
    /// Whether this thread is inside [`catch`].
    static ISOLATED: Cell<bool> = const { Cell::new(false) };
}

/// The error of work that panicked. It lacks the panic's message, which may quote a secret.
#[derive(Debug, PartialEq, Eq)]
pub struct Panicked;

impl fmt::Display for Panicked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("internal error: report this bug with the panic in the daemon's log")
    }
}

impl std::error::Error for Panicked {}

/// Makes every panic outside [`catch`] abort the process. All panics are printed first.
pub fn abort_by_default() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        print(info);
        if !ISOLATED.get() {
            std::process::abort();
        }
    }));
}

/// Runs `work` in isolation. Threads and tasks that it starts are isolated only through [`inherit`] and [`spawn`].
///
/// # Errors
/// Fails if `work` panics.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    let outer = ISOLATED.replace(true);
    // `poisoned` and `Critical` keep half-changed state from being seen.
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    ISOLATED.set(outer);
    result.map_err(|_| Panicked)
}

/// Like [`catch`], for a future. The thread is isolated only while it polls this future.
pub fn catch_async<F: Future>(work: F) -> impl Future<Output = Result<F::Output, Panicked>> {
    let mut work = Box::pin(work);
    poll_fn(move |context| match catch(|| work.as_mut().poll(context)) {
        Ok(poll) => poll.map(Ok),
        Err(panicked) => Poll::Ready(Err(panicked)),
    })
}
