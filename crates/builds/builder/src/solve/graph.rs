//! Schedules steps. All run inside the build's own future, so dropping it cancels them all.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use dockerfile::{BuildPlan, Input};
use futures_util::stream::FuturesUnordered;
use futures_util::{TryFutureExt, TryStreamExt};

use super::keys::StepInputs;
use super::outlook::{self, Node, Prediction, step_of};
use super::read::{Bases, File};
use super::{Build, StepResult};
use crate::cache::{Cached, Made, Offer};
use crate::context::Context;
use crate::progress::Vertex;
use crate::{Event, Result};

/// The number of hex digits of a state that the classic stream shows.
const SHORT_STATE: usize = 12;

/// A cache hit: local or imported.
#[derive(Clone)]
pub(super) enum Hit {
    Local(Arc<Cached>),
    Offered(Box<Offer>),
}

impl AsRef<Made> for Hit {
    fn as_ref(&self) -> &Made {
        match self {
            Self::Local(cached) => &cached.made,
            Self::Offered(offer) => &offer.made,
        }
    }
}

/// A plan being executed. Each list except `offers` has one item per step.
pub(super) struct Graph<'a> {
    pub(super) build: &'a Build<'a>,
    pub(super) file: &'a File,
    pub(super) plan: &'a BuildPlan,
    pub(super) bases: &'a Bases,
    pub(super) contexts: BTreeMap<Input, Context>,
    pub(super) offers: Vec<Offer>,
    /// Whether an offer that the build relied on could not be fetched.
    pub(super) offer_failed: AtomicBool,
    pub(super) nodes: Vec<Node>,
    pub(super) vertexes: Vec<Vertex>,
    /// The inputs read for the recipe, for steps that read nothing else.
    pub(super) readings: Vec<Mutex<Option<Result<StepInputs>>>>,
    pub(super) predictions: Vec<Prediction<Hit>>,
    pub(super) needed: Vec<bool>,
    done: Vec<OnceLock<StepResult>>,
    succeeded: bool,
}

impl<'a> Graph<'a> {
    pub(super) fn new(
        build: &'a Build<'a>,
        file: &'a File,
        plan: &'a BuildPlan,
        bases: &'a Bases,
        contexts: BTreeMap<Input, Context>,
    ) -> Self {
        Self {
            build,
            file,
            plan,
            bases,
            contexts,
            offers: Vec::new(),
            offer_failed: AtomicBool::new(false),
            nodes: plan.steps.iter().map(Node::of).collect(),
            vertexes: plan
                .steps
                .iter()
                .map(|step| build.progress.expect(&step.name))
                .collect(),
            readings: Vec::new(),
            predictions: Vec::new(),
            needed: Vec::new(),
            done: Vec::new(),
            succeeded: false,
        }
    }

    /// Decides which steps come from which cache, and returns whether all cacheable steps were found.
    pub(super) fn predict(&mut self, offers: Vec<Offer>) -> bool {
        let with = |offers_first: bool| {
            outlook::predict(&self.nodes, |recipe| {
                let offered = offers.iter().filter(|offer| offer.made.recipe == recipe);
                let mut hits: Vec<_> = offered
                    .map(|offer| Hit::Offered(Box::new(offer.clone())))
                    .collect();
                if let Some(here) = self.build.shared.cache.by_recipe(recipe) {
                    hits.retain(|hit| *hit.as_ref() != here.made);
                    let is_offered = offers.iter().any(|offer| offer.made == here.made);
                    hits.insert(
                        if offers_first && !is_offered {
                            hits.len()
                        } else {
                            0
                        },
                        Hit::Local(here),
                    );
                }
                hits
            })
        };
        let missing = |predictions: &[Prediction<Hit>]| {
            let all = predictions.iter().zip(&self.nodes);
            all.filter(|(outlook, node)| outlook.state().is_none() && !node.forced)
                .count()
        };
        let mut predictions = with(false);
        if !offers.is_empty() {
            // Preferring a local first step would invalidate all steps that another host built on its own first step.
            predictions =
                std::cmp::min_by_key(predictions, with(true), |predictions| missing(predictions));
        }
        let complete = missing(&predictions) == 0;
        self.needed = outlook::needed(&self.nodes, &predictions, step_of(&self.plan.target.root));
        self.done = self.nodes.iter().map(|_| OnceLock::new()).collect();
        (self.predictions, self.offers) = (predictions, offers);
        complete
    }

    /// Whether the build should be retried without the offers. If so, its steps get new progress lines.
    pub(super) fn should_retry_without_offers(&mut self) -> bool {
        self.vertexes = self
            .plan
            .steps
            .iter()
            .map(|step| self.build.progress.expect(&step.name))
            .collect();
        self.offer_failed.load(Ordering::Relaxed)
    }

    /// The result of a finished step, or `scratch` for `None`.
    pub(super) fn result(&self, index: Option<usize>) -> StepResult {
        index
            .and_then(|index| self.done.get(index)?.get().cloned())
            .unwrap_or_default()
    }

    pub(super) async fn run(&self) -> Result<()> {
        if self.build.request.sequential {
            return self.run_in_order().await;
        }
        let mut readers = vec![Vec::new(); self.nodes.len()];
        let mut waits_for = vec![0_usize; self.nodes.len()];
        let start = |index| self.settle(index).map_ok(move |()| index);
        let mut running = FuturesUnordered::new();
        for (index, node) in self.nodes.iter().enumerate() {
            for input in node.parent.iter().chain(&node.sources) {
                readers[*input].push(index);
                waits_for[index] += 1;
            }
            if waits_for[index] == 0 {
                running.push(start(index));
            }
        }
        while let Some(index) = running.try_next().await? {
            for reader in &readers[index] {
                waits_for[*reader] -= 1;
                if waits_for[*reader] == 0 {
                    running.push(start(*reader));
                }
            }
        }
        Ok(())
    }

    async fn run_in_order(&self) -> Result<()> {
        let (progress, total, mut next) = (self.build.progress, self.plan.instructions.len(), 0);
        for (number, listed) in (1..).zip(&self.plan.instructions) {
            progress.send(Event::Instruction {
                number,
                total,
                text: listed.text.clone(),
            });
            let root = step_of(&listed.root);
            while Some(next) <= listed.step.max(root) {
                self.settle(next).await?;
                next += 1;
            }
            if let Some(state) = self.result(root).state.get(..SHORT_STATE) {
                progress.send(Event::Reached {
                    state: state.to_owned(),
                });
            }
        }
        for index in next..self.nodes.len() {
            self.settle(index).await?;
        }
        Ok(())
    }

    async fn settle(&self, index: usize) -> Result<()> {
        let done = self.vertexes[index].during_cached(self.step(index)).await;
        let done = done.map_err(|error| self.file.at(self.plan.steps[index].lines, error))?;
        self.done[index].get_or_init(|| done);
        Ok(())
    }

    pub(super) fn finish(mut self, succeeded: bool) -> Vec<StepResult> {
        self.succeeded = succeeded;
        (0..self.nodes.len())
            .map(|index| self.result(Some(index)))
            .collect()
    }
}

impl Drop for Graph<'_> {
    /// Records the completed steps for the next build, even if this build was cancelled.
    fn drop(&mut self) {
        // The collector spares last builds, which deployers could have without limit.
        if self.build.request.deployer_stack.is_some() {
            return;
        }
        let done = self
            .done
            .iter()
            .filter_map(OnceLock::get)
            .filter(|done| done.cached.is_some());
        let states = done.map(|done| done.state.as_str());
        self.build.shared.cache.built(
            &self.file.origin.name(),
            self.build.began,
            self.succeeded,
            states,
        );
    }
}
