//! One build, from the request to the layers: read, plan, compute keys, query the caches, and run the remaining steps.

mod bases;
mod graph;
mod keys;
mod outlook;
mod read;
mod step;

use std::sync::Arc;

use futures_util::future::join_all;
use serde_json::Value;

use crate::builder::Shared;
use crate::cache::{Cached, Imported, Offer, hash, now};
use crate::cancel::cancelable;
use crate::export::document;
use crate::progress::Vertex;
use crate::session::credentials;
use crate::snapshot::Snapshot;
use crate::{CacheSource, Checked, Error, Progress, Request, Result, Session};
use graph::Graph;
use outlook::step_of;

/// The result of a build. Holds its layers until dropped. Cheap to clone.
#[derive(Clone)]
pub struct Solved(pub(crate) Arc<Outcome>);

pub(crate) struct Outcome {
    pub(crate) root: Snapshot,
    pub(crate) document: Value,
    /// Each step comes after its parent.
    pub(crate) steps: Vec<StepResult>,
    /// `BUILDKIT_INLINE_CACHE`.
    pub(crate) inline: bool,
    pub(crate) origin: Origin,
    pub(crate) began: i64,
    pub(crate) deployer_stack: Option<String>,
    unused_args: Vec<String>,
}

/// Identifies a Dockerfile, as far as the client's information allows.
pub(crate) struct Origin {
    /// The client's key for the context, or else a hash of the text.
    pub(crate) location: String,
    /// The file's name, the target and the platform.
    pub(crate) what: String,
}

impl Origin {
    /// The Dockerfile's name in the cache.
    pub(crate) fn name(&self) -> String {
        hash(&[&self.location, &self.what])
    }
}

impl Solved {
    /// The image's configuration, as JSON.
    pub fn config(&self) -> Vec<u8> {
        self.0.document.to_string().into_bytes()
    }

    /// The build arguments that no `ARG` consumed.
    pub fn unused_args(&self) -> &[String] {
        &self.0.unused_args
    }
}

/// The outcome of a step. The default stands for `scratch`, and for a step that is neither needed nor cached.
#[derive(Clone, Default)]
pub(crate) struct StepResult {
    /// See [`crate::cache::Made::state`].
    pub(crate) state: String,
    pub(crate) snapshot: Snapshot,
    /// `None` for an image.
    pub(crate) cached: Option<Arc<Cached>>,
    /// The imported cache that has the step's files, if they were not needed locally.
    pub(crate) unfetched: Option<Offer>,
}

impl From<Arc<Cached>> for StepResult {
    fn from(cached: Arc<Cached>) -> Self {
        Self {
            state: cached.made.state(),
            snapshot: cached.snapshot.clone(),
            cached: Some(cached),
            unfetched: None,
        }
    }
}

pub(crate) struct Build<'a> {
    shared: &'a Shared,
    request: Request,
    session: Arc<dyn Session>,
    progress: &'a Progress,
    /// Nanoseconds since 1970. Also identifies the build.
    began: i64,
    checks_only: bool,
}

impl Drop for Build<'_> {
    fn drop(&mut self) {
        self.shared.cache.collect_soon();
    }
}

impl<'a> Build<'a> {
    pub(crate) fn new(
        shared: &'a Shared,
        request: Request,
        session: Arc<dyn Session>,
        progress: &'a Progress,
    ) -> Self {
        Self {
            shared,
            request,
            session,
            progress,
            began: now(),
            checks_only: false,
        }
    }

    pub(crate) async fn check(mut self) -> Result<Checked> {
        self.checks_only = true;
        let file = self.read().await?;
        let (warnings, error) = match self.plan(&file).await {
            Ok((plan, _)) => (file.warnings(&plan), None),
            Err(error) => (Vec::new(), Some(error)),
        };
        Ok(Checked {
            source: file.source,
            warnings,
            error,
        })
    }

    pub(crate) async fn solve(&self) -> Result<Solved> {
        let file = self.read().await?;
        let (plan, bases) = self.plan(&file).await?;
        self.approve(&file, &plan)?;
        let contexts = self.load_contexts(&file, &plan).await?;
        let mut graph = Graph::new(self, &file, &plan, &bases, contexts);
        graph.find_recipes().await?;
        if !graph.predict(Vec::new()) && !self.request.cache_from.is_empty() {
            graph.predict(self.offers(&plan.target.platform).await);
        }
        let mut ran = graph.run().await;
        if ran.is_err() && graph.should_retry_without_offers() {
            graph.predict(Vec::new());
            ran = graph.run().await;
        }
        let steps = graph.finish(ran.is_ok());
        let cache = self.shared.cache.clone();
        let unsaved = steps
            .iter()
            .flat_map(|done| &done.cached)
            .any(|step| cache.is_unsaved(step));
        let kept = if unsaved {
            cancelable(move |_| cache.flush()).await
        } else {
            Ok(())
        };
        ran.and(kept)?;

        let root = step_of(&plan.target.root)
            .map(|index| steps[index].snapshot.clone())
            .unwrap_or_default();
        let base = plan.target.base.as_ref().and_then(|image| bases.get(image));
        let created = |index: usize| Some(steps.get(index)?.cached.as_ref()?.made.created);
        let document = document(
            &plan,
            base.map_or(&Value::Null, |base| &base.document),
            &root.diff_ids(),
            created,
        );
        Ok(Solved(Arc::new(Outcome {
            root,
            document,
            steps,
            inline: self.switch("BUILDKIT_INLINE_CACHE"),
            origin: file.origin,
            began: self.began,
            deployer_stack: self.request.deployer_stack.clone(),
            unused_args: plan.unconsumed_args,
        })))
    }

    /// A key of the cache that, for a deployer, no build for anybody else has.
    fn own_key(&self, key: String) -> String {
        match &self.request.deployer_stack {
            Some(stack) => hash(&["deployer", stack, &key]),
            None => key,
        }
    }

    /// Reads a boolean build argument.
    fn switch(&self, name: &str) -> bool {
        self.request
            .args
            .get(name)
            .is_some_and(|value| matches!(value.to_lowercase().as_str(), "1" | "t" | "true"))
    }

    /// An unavailable cache is not an error: the first build of a project has none.
    async fn offers(&self, platform: &dockerfile::Platform) -> Vec<Offer> {
        let open = |source| self.offers_of(source, platform);
        let all: Vec<_> = self.request.cache_from.iter().map(open).collect();
        join_all(all).await.into_iter().flatten().collect()
    }

    async fn offers_of(&self, source: &CacheSource, platform: &dockerfile::Platform) -> Vec<Offer> {
        let name = match source {
            CacheSource::Image(name) => name,
            CacheSource::Upload(_) => "a directory of the client",
            CacheSource::Skipped(_) => "--cache-from",
        };
        let vertex = self
            .progress
            .start(format!("importing cache manifest from {name}"));
        let imported = self.import(source, platform, &vertex).await;
        if let Err(error) = &imported {
            vertex.warn(format!("cannot import a cache from {name}: {error}"));
        }
        vertex.end(false, None);
        imported.map(Imported::offers).unwrap_or_default()
    }

    async fn import(
        &self,
        source: &CacheSource,
        platform: &dockerfile::Platform,
        vertex: &Vertex,
    ) -> Result<Imported> {
        let name = match source {
            CacheSource::Upload(name) => {
                return Imported::of_file(self.session.upload(name).await?, &self.shared.directory)
                    .await;
            }
            CacheSource::Skipped(why) => return Err(Error::unsupported(why.clone())),
            CacheSource::Image(name) => name,
        };
        let images = self.shared.images.clone();
        if let Ok(here) = images.inspect(&notation::reference::never_a_short_id(name)) {
            return cancelable(move |_| Imported::of_image(&images, &here.id)).await;
        }
        let auth = credentials(&*self.session, name, vertex).await;
        let peeked = images.peek(name, auth, &bases::wanted(platform)?).await;
        Imported::of_registry(peeked.map_err(Error::failed)?)
    }
}
