//! A build is cancelled by dropping its future. Threads cannot be dropped, so they are told.

use std::io;

use tokio_util::sync::CancellationToken;

use crate::error::{Error, Result};

/// Tells work on a thread that nobody waits for it any more.
#[derive(Clone, Default)]
pub(crate) struct Cancel(CancellationToken);

impl Cancel {
    /// Fails when the work should stop: to be asked for each file or buffer.
    pub(crate) fn check(&self) -> io::Result<()> {
        if self.0.is_cancelled() {
            return Err(io::Error::other("the build was cancelled"));
        }
        Ok(())
    }
}

/// Does `work` on a thread that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce(&Cancel) -> Result<T> + Send + 'static,
) -> Result<T> {
    let cancel = Cancel::default();
    let _when_dropped = cancel.0.clone().drop_guard();
    let done = tokio::task::spawn_blocking(move || work(&cancel)).await;
    done.map_err(Error::failed)?
}
