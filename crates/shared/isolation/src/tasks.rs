//! Tasks and threads that do a part of their caller's work, and so are isolated if the caller is.

use crate::plain::{self, Blocking, BoxedFuture, BoxedResult, BoxedWork};
use crate::{ISOLATED, catch};
use std::future::poll_fn;
use std::panic::resume_unwind;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinHandle};

/// A panic continues to whoever joins the thread or the task, without its message.
fn run<T>(is_isolated: bool, work: impl FnOnce() -> T) -> T {
    if !is_isolated {
        return work();
    }
    catch(work).unwrap_or_else(|panicked| resume_unwind(Box::new(panicked.to_string())))
}

/// Wraps the work for another thread. Whoever joins the thread must treat a panic as a failure.
pub fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let is_isolated = ISOLATED.get();
    move || run(is_isolated, work)
}

/// Like [`tokio::spawn`]. A loop that outlives its caller must not use this, because it would end unnoticed.
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    spawn_boxed(plain::boxed(work))
}

fn spawn_boxed<T: Send + 'static>(mut work: BoxedFuture<T>) -> JoinHandle<T> {
    let is_isolated = ISOLATED.get();
    plain::spawn(poll_fn(move |context| {
        run(is_isolated, || work.as_mut().poll(context))
    }))
}

/// Like [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking::start(work, start_inheriting)
}

/// Like [`plain::blocking`].
///
/// # Errors
/// When the work fails, or does not finish.
pub async fn blocking<T: Send + 'static, E: From<plain::Unfinished> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E> {
    let ended = spawn_blocking(work).await;
    ended.map_err(plain::Unfinished::from)?
}

fn start_inheriting(work: BoxedWork) -> JoinHandle<BoxedResult> {
    plain::start_blocking(Box::new(inherit(work)))
}

/// Runs `work` to completion even if the caller is cancelled. A panic continues in the caller.
pub async fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    joined(spawn(work).await).await
}

/// Runs costly `work` on a blocking thread, once one of `threads` is free. A panic continues in the caller.
pub async fn run_limited<T: Send + 'static>(
    threads: &'static Semaphore,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let permit = threads.acquire().await;
    let task = spawn_blocking(move || {
        // The work continues if the caller is cancelled, and so it keeps the permit.
        let _permit = permit;
        work()
    });
    joined(task.await).await
}

async fn joined<T>(ended: Result<T, JoinError>) -> T {
    match ended.map_err(|error| error.try_into_panic()) {
        Ok(result) => result,
        Err(Ok(panic)) => resume_unwind(panic),
        // The runtime is shutting down, which drops the caller too.
        Err(Err(_)) => std::future::pending().await,
    }
}
