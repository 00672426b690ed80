//! A build is cancelled by dropping its future. Threads cannot be dropped, so they are signalled.

use std::io;

use tokio_util::sync::CancellationToken;

use crate::error::Result;

/// Signals to work on a thread that its result is no longer awaited.
#[derive(Clone, Default)]
pub(crate) struct Cancel(CancellationToken);

impl Cancel {
    /// Fails if the work should stop. Call this for each file or buffer.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.0.is_cancelled() {
            return Err(io::Error::other("the build was cancelled"));
        }
        Ok(())
    }
}

/// Runs `work` on a thread that may block.
pub(crate) async fn cancelable<T: Send + 'static>(
    work: impl FnOnce(&Cancel) -> Result<T> + Send + 'static,
) -> Result<T> {
    let cancel = Cancel::default();
    let _when_dropped = cancel.0.clone().drop_guard();
    isolation::blocking(move || work(&cancel)).await
}
