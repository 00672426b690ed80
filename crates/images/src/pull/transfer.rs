//! Fetching and unpacking the layers of one pull.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio_util::sync::CancellationToken;

use super::layer::{Job, Source, blocking, failure};
use crate::catalog::Inner;
use crate::digest::Digest;
use crate::document::Descriptor;
use crate::error::PullError;
use crate::holds::{Held, Hold};
use crate::layers::{self, LayerPlan, StagedLayer};

/// Layers that are unpacked, and whatever else the image needs is held.
pub(super) struct Fetched {
    staged: Vec<StagedLayer>,
    holds: Vec<Hold>,
}

impl Fetched {
    /// Puts everything in its place, on disk. The holds are to be kept until the image is recorded. Blocks.
    pub(super) fn publish(
        mut self,
        inner: &Inner,
        documents: &[Vec<u8>],
    ) -> Result<Vec<Hold>, PullError> {
        let misfit = |misfit: layers::Misfit| failure(&misfit.blob, misfit.source);
        layers::complete(&inner.store, &self.staged).map_err(misfit)?;
        let mut is_new = !self.staged.is_empty();
        for document in documents {
            self.holds
                .push(inner.holds.take([Held::Blob(Digest::of(document))]));
            is_new |= !inner.store.has_blob(&Digest::of(document));
            inner.store.write_document(document)?;
        }
        // Most pulls find all as it was, and need not wait for what containers have written.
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
                // It may have been unpacked from another blob, of another compression.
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
    let (staged, error) = side_by_side(missing, source).await;
    let fetched = Fetched { staged, holds };
    let Some(error) = error else {
        return Ok(fetched);
    };
    let (inner, disk_failed) = (inner.clone(), matches!(error, PullError::Store(_)));
    blocking(move || {
        drop(fetched);
        // Whole blobs stay for the next attempt, but not on a disk that they may have filled.
        if disk_failed && let Err(error) = inner.discard(blobs) {
            tracing::warn!(%error, "the blobs of a failed pull stay until the next prune");
        }
    })
    .await?;
    Err(error)
}

/// The layers in the order of their jobs, and the first error. All jobs have ended when this returns.
async fn side_by_side(jobs: Vec<Job>, source: Source<'_>) -> (Vec<StagedLayer>, Option<PullError>) {
    let stop = &CancellationToken::new();
    let mut jobs: Vec<_> = jobs.into_iter().enumerate().collect();
    // The largest layer decides when the pull ends.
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
