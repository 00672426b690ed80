//! Syncs the store in the background while an image arrives.
//!
//! The kernel would keep the data in memory until the final sync. The disk would be idle during the transfer, and the
//! nodes that wait for this one would then wait for the disk.

use isolation::Blocking;

use crate::error::StoreError;
use crate::store::Store;

/// The received bytes that start a sync. Each sync commits the file system's journal, which small images are not worth.
const STEP: usize = 32 << 20;

/// Runs at most one sync at a time.
#[derive(Default)]
pub(super) struct WriteBehind {
    unsynced: usize,
    running: Option<Blocking<Result<(), StoreError>>>,
}

impl WriteBehind {
    /// Counts received bytes, and starts a sync if one is due. It never waits for the disk.
    pub(super) async fn note(&mut self, store: &Store, bytes: usize) -> Result<(), StoreError> {
        self.unsynced = self.unsynced.saturating_add(bytes);
        if self.unsynced >= STEP && self.running.as_ref().is_none_or(Blocking::is_finished) {
            self.wait().await?;
            let store = store.clone();
            self.running = Some(isolation::plain::spawn_blocking(move || store.sync()));
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Waits for the last sync. Its error matters, because the kernel does not report it to a later sync again.
    pub(super) async fn wait(&mut self) -> Result<(), StoreError> {
        let Some(running) = self.running.take() else {
            return Ok(());
        };
        let done = running.await;
        done.map_err(|error| StoreError::new("sync the image", error.into()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_large_image_is_synced_early_and_a_failure_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let mut behind = WriteBehind::default();
        // Without its directory, each sync fails.
        dir.close().unwrap();
        behind.note(&store, STEP - 1).await.unwrap();
        behind.wait().await.unwrap();
        behind.note(&store, 1).await.unwrap();
        behind.wait().await.unwrap_err();
    }
}
