//! Fetches and unpacks the layers of one pull.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio_util::sync::CancellationToken;

use super::layer::{Job, Source, failure};
use crate::catalog::Inner;
use crate::digest::Digest;
use crate::document::Descriptor;
use crate::error::PullError;
use crate::holds::{Held, Hold};
use crate::layers::{self, LayerPlan, StagedLayer};

/// The unpacked layers, with holds on everything else that the image needs.
#[derive(Default)]
pub(super) struct Fetched {
    pub(super) staged: Vec<StagedLayer>,
    pub(super) holds: Vec<Hold>,
}

impl Fetched {
    /// Syncs everything and moves it into place. Keep the returned holds until the image is recorded. Blocks.
    pub(super) fn publish(
        mut self,
        inner: &Inner,
        documents: &[Vec<u8>],
    ) -> Result<Vec<Hold>, PullError> {
        let invalid = |invalid: layers::CompletionError| failure(&invalid.blob, invalid.source);
        layers::complete(&inner.store, &self.staged).map_err(invalid)?;
        let mut is_new = !self.staged.is_empty();
        for document in documents {
            self.holds
                .push(inner.holds.take([Held::Blob(Digest::of(document))]));
            is_new |= !inner.store.has_blob(&Digest::of(document));
            inner.store.write_document(document)?;
        }
        // Most pulls change nothing, and should not wait for a sync of what containers have written.
        if is_new {
            inner.store.sync()?;
        }
        layers::publish(&inner.store, self.staged)?;
        Ok(self.holds)
    }
}

/// Fetches and unpacks the layers that the store does not have.
pub(super) async fn layers(
    inner: &Arc<Inner>,
    source: Source<'_>,
    descriptors: &[Descriptor],
    plans: &[LayerPlan],
) -> Result<Fetched, PullError> {
    let progress = source.progress;
    let mut holds = Vec::new();
    let mut missing = Vec::new();
    for (descriptor, plan) in descriptors.iter().zip(plans) {
        let things = [
            Held::Layer(plan.chain_id.clone()),
            Held::Blob(descriptor.digest.clone()),
        ];
        holds.push(inner.holds.take(things));
        let id = descriptor.digest.short();
        match inner.store.whole_layer(&plan.chain_id) {
            Ok(layer) => {
                // It may have been unpacked from another blob with a different compression.
                holds.push(inner.holds.take([Held::Blob(layer.blob)]));
                progress.status(id, "Already exists");
            }
            Err(_) => {
                progress.status(id, "Pulling fs layer");
                missing.push(Job {
                    inner: inner.clone(),
                    digest: descriptor.digest.clone(),
                    size: descriptor.size,
                    plan: plan.clone(),
                });
            }
        }
    }
    let blobs = missing.iter().map(|job| job.digest.clone()).collect();
    let (staged, error) = run_concurrently(missing, source).await;
    let fetched = Fetched { staged, holds };
    let Some(error) = error else {
        return Ok(fetched);
    };
    let (inner, disk_failed) = (inner.clone(), matches!(error, PullError::Store(_)));
    isolation::spawn_blocking(move || {
        drop(fetched);
        // Keep complete blobs for the next attempt, unless they may have filled the disk.
        if disk_failed && let Err(error) = inner.discard(blobs) {
            tracing::warn!(%error, "the blobs of a failed pull stay until the next prune");
        }
    })
    .await
    .map_err(isolation::Unfinished::from)?;
    Err(error)
}

/// Returns the layers in job order, and the first error. All jobs have finished when this returns.
async fn run_concurrently(
    jobs: Vec<Job>,
    source: Source<'_>,
) -> (Vec<StagedLayer>, Option<PullError>) {
    let stop = &CancellationToken::new();
    let mut jobs: Vec<_> = jobs.into_iter().enumerate().collect();
    // The largest layer determines when the pull finishes.
    jobs.sort_by_key(|(_, job)| Reverse(job.size));
    let mut running = FuturesUnordered::new();
    for (at, job) in jobs {
        running.push(async move { (at, job.run(source, stop).await) });
    }
    let (mut staged, mut first_error) = (BTreeMap::new(), None);
    while let Some((at, done)) = running.next().await {
        match done {
            Ok(layer) => drop(staged.insert(at, layer)),
            Err(error) => {
                first_error.get_or_insert(error);
                stop.cancel();
            }
        }
    }
    (staged.into_values().collect(), first_error)
}
