//! `--cache-to`: exports a non-runnable image with the layers of steps in any order. Base image layers are left out.

use std::collections::BTreeMap;
use std::sync::Arc;

use images::Bundle;
use serde_json::{Value, json};

use super::Exporter;
use crate::attributes::tag;
use crate::cache::{Cached, FIELD};
use crate::progress::Vertex;
use crate::{CacheDestination, CacheTarget, Result};

/// The value of [`FIELD`].
pub(super) fn listed(steps: &[Arc<Cached>]) -> Value {
    steps.iter().map(|step| json!(step.made)).collect()
}

/// Writes a cache. With `ignore-error=true`, a failure is only a warning.
async fn attempt<T>(
    target: &CacheTarget,
    vertex: &Vertex,
    write: impl Future<Output = Result<T>>,
) -> Result<()> {
    let written = async {
        match write.await {
            Err(error) if target.ignores_error => {
                vertex.warn(format!("no cache is written: {error}"));
                Ok(())
            }
            written => written.map(drop),
        }
    };
    vertex.during(written).await
}

impl Exporter<'_> {
    pub(super) async fn cache(&self, target: &CacheTarget) -> Result<()> {
        match &target.destination {
            CacheDestination::Inline if target.all_stages => {
                let vertex = self.progress.start("exporting inline cache");
                vertex.warn(
                    "mode=max has no effect on an inline cache: use type=registry or type=local",
                );
                vertex.finish(Ok(()))
            }
            CacheDestination::Inline => Ok(()),
            CacheDestination::Skipped(why) => {
                let vertex = self.progress.start("exporting cache");
                vertex.warn(format!("no cache is written: {why}"));
                vertex.finish(Ok(()))
            }
            CacheDestination::File(number) => {
                let vertex = self.progress.expect("exporting cache to client directory");
                let write = async {
                    self.archive(*number, self.bundle(target, &vertex).await?, &[])
                        .await
                };
                attempt(target, &vertex, write).await
            }
            CacheDestination::Registry(name) => {
                let vertex = self.progress.expect("exporting cache to registry");
                let push = async {
                    self.push(&self.bundle(target, &vertex).await?, &tag(name)?, &vertex)
                        .await
                };
                attempt(target, &vertex, push).await
            }
        }
    }

    /// The steps whose layers are in the result.
    pub(super) fn own_steps(&self) -> Vec<Arc<Cached>> {
        let layers = self.outcome.root.diff_ids();
        let steps = self
            .outcome
            .steps
            .iter()
            .filter_map(|done| done.cached.clone());
        steps
            .filter(|step| layers.starts_with(&step.snapshot.diff_ids()))
            .collect()
    }

    /// Includes imported steps that the build did not need. Otherwise a cache would shrink whenever it is hit.
    async fn all_steps(&self, vertex: &Vertex) -> Vec<Arc<Cached>> {
        let (mut steps, mut states) = (Vec::new(), BTreeMap::from([("", Default::default())]));
        for done in &self.outcome.steps {
            let Some(offer) = &done.unfetched else {
                states.insert(done.state.as_str(), done.snapshot.clone());
                steps.extend(done.cached.clone());
                continue;
            };
            let Some(parent) = states.get(offer.made.parent.as_str()) else {
                continue;
            };
            match offer.fetch(&self.shared.images, parent, vertex).await {
                Ok(snapshot) => {
                    states.insert(&done.state, snapshot.clone());
                    steps.push(self.shared.cache.put(
                        offer.made.clone(),
                        snapshot,
                        "a step of --cache-from",
                    ));
                }
                Err(error) => vertex.warn(format!("skipping a layer from --cache-from: {error}")),
            }
        }
        steps
    }

    async fn bundle(&self, target: &CacheTarget, vertex: &Vertex) -> Result<Bundle> {
        let steps = if target.all_stages {
            self.all_steps(vertex).await
        } else {
            self.own_steps()
        };
        let layers: BTreeMap<_, _> = steps
            .iter()
            .map(|step| (&step.made.layer, step.snapshot.clone()))
            .collect();
        let config = json!({
            "architecture": "unknown",
            "os": "unknown",
            "rootfs": { "type": "layers", "diff_ids": layers.keys().collect::<Vec<_>>() },
            FIELD: listed(&steps),
        });
        let bundle = Bundle {
            config: config.to_string().into_bytes(),
            layers: layers.into_values().collect(),
        };
        self.keep(&bundle).await?;
        Ok(bundle)
    }
}
