//! Deletes the writable layers of ended tasks while the disk is low on space.

use engine::Engine;
use std::collections::BTreeSet;
use tokio::sync::watch;

/// Runs until the sender is dropped.
pub(super) async fn delete_layers(engine: &Engine, mut is_low: watch::Receiver<bool>) {
    // The containers whose failure is in the log already.
    let mut logged = BTreeSet::new();
    while is_low.wait_for(|it| *it).await.is_ok() {
        let mut failed = BTreeSet::new();
        for view in engine.list() {
            let (id, container) = (&view.record.id, &view.record.config.name);
            match engine.delete_ended_layer(id).await {
                Ok(false) => {}
                Ok(true) => tracing::info!(
                    container,
                    "the files of an ended task were deleted, because the disk is low on space"
                ),
                Err(error) => {
                    if !logged.contains(id) {
                        tracing::warn!(container, %error, "cannot delete the files of an ended task");
                    }
                    failed.insert(id.clone());
                }
            }
        }
        logged = failed;
        tokio::time::sleep(super::PERIOD).await;
    }
}
