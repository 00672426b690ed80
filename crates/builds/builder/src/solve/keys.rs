//! Hashes the inputs of steps for their cache keys.

use std::sync::Mutex;

use dockerfile::{Input, Mount, Op};
use futures_util::{StreamExt, stream};

use super::graph::Graph;
use super::outlook::step_of;
use crate::Result;
use crate::cache::hash;
use crate::files::{Prepared, Source};

/// The number of steps whose files are hashed or downloaded concurrently: as many as a pull's concurrent layers.
const CONCURRENT_READS: usize = 6;

/// What a step reads.
#[derive(Default)]
pub(super) struct StepInputs {
    pub(super) hashes: Vec<String>,
    /// Set for a copy step.
    pub(super) prepared: Option<Prepared>,
}

/// The files that a mount shows or is initialized with.
pub(super) fn mounted(mount: &Mount) -> Option<(&Input, &str)> {
    match mount {
        Mount::Bind { from, source, .. } | Mount::Cache { from, source, .. }
            if *from != Input::Scratch =>
        {
            Some((from, source))
        }
        _ => None,
    }
}

impl Graph<'_> {
    pub(super) fn source(&self, input: &Input) -> Source {
        match self.contexts.get(input) {
            Some(context) => Source::Context(context.clone()),
            None => Source::Snapshot(self.result(step_of(input)).snapshot),
        }
    }

    /// Without `stages`, reads only the inputs that exist before anything is built.
    pub(super) async fn read(&self, index: usize, stages: bool) -> Result<StepInputs> {
        let (files, mut reading) = (&self.build.shared.files, StepInputs::default());
        let is_there = |input: &Input| stages || step_of(input).is_none();
        match &self.plan.steps[index].op {
            Op::Copy(copy) if is_there(&copy.from) => {
                let prepared = files.prepare(
                    copy,
                    self.source(&copy.from),
                    &self.build.session,
                    &self.vertexes[index],
                );
                let prepared = Box::pin(prepared).await?;
                reading.hashes.push(prepared.hash.clone());
                reading.prepared = Some(prepared);
            }
            Op::Run(run) => {
                for mount in &run.mounts {
                    reading.hashes.push(match mounted(mount) {
                        Some((from, path)) if is_there(from) => {
                            files.hash(&self.source(from), path).await?
                        }
                        Some(_) => "stage".to_owned(),
                        None => String::new(),
                    });
                }
            }
            _ => {}
        }
        Ok(reading)
    }

    /// A file missing from the context fails the build here, before any step has run.
    pub(super) async fn find_recipes(&mut self) -> Result<()> {
        let reads: Vec<_> = (0..self.nodes.len())
            .map(|index| self.read(index, false))
            .collect();
        let readings: Vec<_> = stream::iter(reads)
            .buffered(CONCURRENT_READS)
            .collect()
            .await;
        for (index, (step, reading)) in self.plan.steps.iter().zip(readings).enumerate() {
            let node = &self.nodes[index];
            let recipe = match (&step.op, &reading) {
                (Op::Image(image), _) => self.base(image)?.id.hex().to_owned(),
                (_, Ok(reading)) => {
                    let (own, recipe) = (step.key("", &reading.hashes), |input: &usize| {
                        self.nodes[*input].recipe.as_str()
                    });
                    let mut parts = vec![own.as_str(), node.parent.as_ref().map_or("", recipe)];
                    parts.extend(node.sources.iter().map(recipe));
                    self.build.own_key(hash(&parts))
                }
                // Sequential output reports the error when the step is reached.
                (_, Err(_)) if self.build.request.sequential => String::new(),
                (_, Err(error)) => {
                    return self.vertexes[index]
                        .finish(Err(self.file.at(step.lines, error.clone())));
                }
            };
            let node = &mut self.nodes[index];
            node.recipe = recipe;
            node.forced |= reading.is_err();
            self.readings
                .push(Mutex::new(node.sources.is_empty().then_some(reading)));
        }
        Ok(())
    }
}
