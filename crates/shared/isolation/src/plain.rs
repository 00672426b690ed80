//! Tasks and threads that are never isolated: like Tokio's own functions, but with boxed work. Tokio's task code is
//! thousands of lines for the compiler, and would otherwise be compiled again for each future and closure.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::task::{JoinError, JoinHandle};

pub(crate) type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
pub(crate) type BoxedWork = Box<dyn FnOnce() -> BoxedResult + Send>;
pub(crate) type BoxedResult = Box<dyn Any + Send>;

/// Boxes `work` for a `JoinSet` or for another runtime.
pub fn boxed<T>(work: impl Future<Output = T> + Send + 'static) -> BoxedFuture<T> {
    Box::pin(work)
}

/// Like [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(work))
}

/// Like [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Blocking<T> {
    Blocking::start(work, start_blocking)
}

/// Runs fallible work on a blocking thread.
///
/// # Errors
/// When the work fails, or does not finish.
pub async fn blocking<T: Send + 'static, E: From<Unfinished> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, E> {
    spawn_blocking(work).await.map_err(Unfinished::from)?
}

/// Why work on another thread has no result.
#[derive(Debug, PartialEq, Eq)]
pub enum Unfinished {
    /// The panic's message is only in the log.
    Panicked,
    /// The runtime was shut down before the work began.
    ShutDown,
}

impl From<JoinError> for Unfinished {
    fn from(error: JoinError) -> Unfinished {
        match error.is_panic() {
            true => Unfinished::Panicked,
            false => Unfinished::ShutDown,
        }
    }
}

impl std::fmt::Display for Unfinished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Unfinished::Panicked => crate::Panicked.fmt(f),
            Unfinished::ShutDown => f.write_str("the process is stopping: try again"),
        }
    }
}

impl std::error::Error for Unfinished {}

impl From<Unfinished> for std::io::Error {
    fn from(why: Unfinished) -> std::io::Error {
        std::io::Error::other(why)
    }
}

pub(crate) fn start_blocking(work: BoxedWork) -> JoinHandle<BoxedResult> {
    tokio::task::spawn_blocking(work)
}

/// The result of work on a blocking thread. The work continues if this is dropped.
#[derive(Debug)]
pub struct Blocking<T>(JoinHandle<BoxedResult>, PhantomData<fn() -> T>);

impl<T: Send + 'static> Blocking<T> {
    pub(crate) fn start(
        work: impl FnOnce() -> T + Send + 'static,
        start: fn(BoxedWork) -> JoinHandle<BoxedResult>,
    ) -> Blocking<T> {
        let work = move || -> BoxedResult { Box::new(work()) };
        Blocking(start(Box::new(work)), PhantomData)
    }

    /// Whether the work has ended.
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T: 'static> Future for Blocking<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let ended = Pin::new(&mut self.0).poll(context);
        ended.map_ok(|result| *result.downcast::<T>().expect("`start` boxed this type"))
    }
}
