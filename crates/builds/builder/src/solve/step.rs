//! Resolves one step, from a cache or by running it.

use std::sync::atomic::Ordering;

use dockerfile::{ImageRef, Op, Run};
use isolation::lock;

use super::StepResult;
use super::bases::Base;
use super::graph::{Graph, Hit};
use super::keys::{StepInputs, mounted};
use super::outlook::Prediction;
use crate::cache::{Made, Offer, now};
use crate::cancel::cancelable;
use crate::run::Job;
use crate::snapshot::Snapshot;
use crate::{Error, Result};

impl Graph<'_> {
    pub(super) fn base(&self, image: &ImageRef) -> Result<&Base> {
        self.bases
            .get(image)
            .ok_or_else(|| Error::failed(format!("the image {} was not looked up", image.name)))
    }

    /// Resolves a step whose inputs have finished. Also returns whether it was cached.
    pub(super) async fn step(&self, index: usize) -> Result<(StepResult, bool)> {
        if let Op::Image(image) = &self.plan.steps[index].op {
            let (state, snapshot) = (
                self.nodes[index].recipe.clone(),
                self.base(image)?.snapshot.clone(),
            );
            return Ok((
                StepResult {
                    state,
                    snapshot,
                    ..StepResult::default()
                },
                false,
            ));
        }
        let done = match (&self.predictions[index], self.needed[index]) {
            (Prediction::Known(_, Some(Hit::Local(cached))), _) => {
                self.note(index, cached.made.clone(), cached.snapshot.clone())
            }
            (Prediction::Known(_, Some(Hit::Offered(offer))), true) => {
                let Some(snapshot) = Box::pin(self.fetch(index, offer)).await else {
                    self.offer_failed.store(true, Ordering::Relaxed);
                    return Err(Error::failed("restarting the build without --cache-from"));
                };
                self.note(index, offer.made.clone(), snapshot)
            }
            (Prediction::Known(state, Some(Hit::Offered(offer))), false) => StepResult {
                state: state.clone(),
                unfetched: Some((**offer).clone()),
                ..StepResult::default()
            },
            (_, false) => StepResult::default(),
            (_, true) => return Box::pin(self.by_content(index)).await,
        };
        Ok((done, true))
    }

    fn note(&self, index: usize, made: Made, snapshot: Snapshot) -> StepResult {
        self.build
            .shared
            .cache
            .put(made, snapshot, &self.plan.steps[index].name)
            .into()
    }

    async fn fetch(&self, index: usize, offer: &Offer) -> Option<Snapshot> {
        let (parent, vertex) = (self.result(self.nodes[index].parent), &self.vertexes[index]);
        let fetched = offer
            .fetch(&self.build.shared.images, &parent.snapshot, vertex)
            .await;
        fetched
            .inspect_err(|error| {
                vertex.warn(format!("a layer from --cache-from cannot be used: {error}"))
            })
            .ok()
    }

    /// Resolves a step with no predicted cache hit. A changed stage may still give it the same files.
    async fn by_content(&self, index: usize) -> Result<(StepResult, bool)> {
        let (step, node) = (&self.plan.steps[index], &self.nodes[index]);
        let early = lock(&self.readings[index]).take();
        let mut reading = match early {
            Some(reading) => reading?,
            None => self.read(index, true).await?,
        };
        let parent = self.result(node.parent);
        if let (Op::Copy(copy), Some(prepared)) = (&step.op, &reading.prepared)
            && copy.link
        {
            let (files, vertex) = (&self.build.shared.files, &self.vertexes[index]);
            let below = files.hash_below(prepared, &parent.snapshot, vertex).await?;
            reading.hashes.push(below);
        }
        let key = self.build.own_key(step.key(&parent.state, &reading.hashes));
        // A second build finds the result of the first. If the first fails or is cancelled, the second runs the step.
        let _turn = self.build.shared.cache.turn(&key).await;
        let found = self.find(index, &key, &parent).await?;
        let cached = found.is_some();
        let (snapshot, created) = match found {
            Some(found) => found,
            None => (self.make(index, reading, &parent.snapshot).await?, now()),
        };
        let made = Made {
            key,
            recipe: node.recipe.clone(),
            parent: parent.state,
            sources: node
                .sources
                .iter()
                .map(|source| self.result(Some(*source)).state)
                .collect(),
            layer: snapshot
                .diff_ids()
                .pop()
                .ok_or_else(|| Error::failed("the step produced no layer"))?,
            created,
        };
        Ok((self.note(index, made, snapshot), cached))
    }

    /// Returns the layer for this key on `parent`, and its creation time.
    async fn find(
        &self,
        index: usize,
        key: &str,
        parent: &StepResult,
    ) -> Result<Option<(Snapshot, i64)>> {
        let counts = |made: &Made| {
            !self.nodes[index].forced || (self.build.began..=now()).contains(&made.created)
        };
        if let Some(here) = self.build.shared.cache.by_key(key, &parent.state)
            && counts(&here.made)
        {
            return Ok(Some((
                self.restack(here.snapshot.clone(), &parent.snapshot)
                    .await?,
                here.made.created,
            )));
        }
        let Some(offer) = self
            .offers
            .iter()
            .find(|offer| offer.made.key == key && counts(&offer.made))
        else {
            return Ok(None);
        };
        Ok(self
            .fetch(index, offer)
            .await
            .map(|snapshot| (snapshot, offer.made.created)))
    }

    async fn restack(&self, top: Snapshot, onto: &Snapshot) -> Result<Snapshot> {
        let (images, onto) = (self.build.shared.images.clone(), onto.clone());
        cancelable(move |_| images.restack(&top, &onto).map_err(Error::failed)).await
    }

    async fn make(&self, index: usize, reading: StepInputs, parent: &Snapshot) -> Result<Snapshot> {
        let files = &self.build.shared.files;
        match (&self.plan.steps[index].op, reading.prepared) {
            (Op::Run(run), _) => Box::pin(self.command(index, run, parent)).await,
            (Op::Mkdir(mkdir), _) => files.workdir(mkdir, parent).await,
            (_, Some(prepared)) => files.copy(prepared, parent).await,
            (_, None) => Err(Error::failed("the step's files were not read")),
        }
    }

    async fn command(&self, index: usize, op: &Run, parent: &Snapshot) -> Result<Snapshot> {
        let (build, vertex) = (self.build, &self.vertexes[index]);
        let mut sources = Vec::new();
        for mount in &op.mounts {
            sources.push(match mounted(mount) {
                Some((from, path)) => Some(
                    build
                        .shared
                        .files
                        .snapshot(&self.source(from), path)
                        .await?,
                ),
                None => None,
            });
        }
        let _slot = build.shared.slots.take(build.began, vertex).await;
        let job = Job {
            op,
            parent,
            sources: &sources,
            options: &build.request.run,
            deployer_stack: build.request.deployer_stack.as_deref(),
            session: &build.session,
            vertex,
        };
        build.shared.runner.run(job).await
    }
}
