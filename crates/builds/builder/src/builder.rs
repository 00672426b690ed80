//! The daemon's image builder.

use futures_util::future::BoxFuture;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;

use engine::Engine;
use futures_util::FutureExt;
use images::Images;

use crate::cache::Cache;
use crate::cancel::cancelable;
use crate::context::Contexts;
use crate::deployers::{self, Limiter};
use crate::export::Exporter;
use crate::files::Files;
use crate::run::Runner;
use crate::slots::Slots;
use crate::solve::Build;
use crate::usage::RecordStore;
use crate::{
    Budget, Error, Export, Exported, Progress, Prune, Record, Request, Result, Session, Solved,
    Source, Warning,
};

/// Builds images. Cheap to clone. Dropping the future of a call cancels it.
#[derive(Clone)]
pub struct Builder(Arc<Shared>);

/// State shared by all builds.
pub(crate) struct Shared {
    pub(crate) directory: PathBuf,
    pub(crate) images: Images,
    pub(crate) contexts: Contexts,
    pub(crate) files: Files,
    pub(crate) runner: Runner,
    pub(crate) slots: Slots,
    limiter: Limiter,
    pub(crate) cache: Arc<Cache>,
}

/// What `build --check` found.
#[derive(Clone, Debug)]
pub struct Checked {
    /// The Dockerfile.
    pub source: Arc<Source>,
    /// Warnings about the Dockerfile.
    pub warnings: Vec<Warning>,
    /// Why it cannot be built.
    pub error: Option<Error>,
}

impl Builder {
    /// Opens or creates the builder's state in `directory`. This holds the cache's layers, so call it before the first
    /// [`Images::gc`].
    pub fn open(
        directory: PathBuf,
        engine: Engine,
        budget: Budget,
    ) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let open = cancelable(move |_| {
                // The directory contains source code and the contents of cache mounts.
                let made = std::fs::DirBuilder::new()
                    .recursive(true)
                    .mode(0o700)
                    .create(&directory);
                made.map_err(Error::because(format!(
                    "cannot create {}",
                    directory.display()
                )))?;
                let images = engine.images().clone();
                let contexts = Contexts::open(&directory.join("contexts"))?;
                let runner = Runner::open(engine.clone(), &directory.join("run"))?;
                let record_stores: Vec<Box<dyn RecordStore>> =
                    vec![Box::new(contexts.clone()), Box::new(runner.clone())];
                Ok(Shared {
                    cache: Arc::new(Cache::open(
                        &directory,
                        images.clone(),
                        record_stores,
                        budget,
                    )),
                    files: Files::new(contexts.clone(), images.clone()),
                    slots: Slots::new(),
                    limiter: Limiter::new(budget.deployers, engine, directory.clone()),
                    directory,
                    images,
                    contexts,
                    runner,
                })
            });
            let shared = open.await?;
            isolation::plain::spawn(shared.cache.clone().maintain());
            Ok(Self(Arc::new(shared)))
        })
    }

    /// Saves recent changes. Called when the daemon stops.
    pub async fn close(&self) {
        let cache = self.0.cache.clone();
        // `save` logs its own errors.
        let _ = isolation::plain::spawn_blocking(move || cache.save()).await;
    }

    /// Runs a build.
    pub fn solve<'a>(
        &'a self,
        mut request: Request,
        session: Arc<dyn Session>,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Solved>> {
        Box::pin(async move {
            let is_confined = request.deployer_stack.is_some();
            if is_confined {
                deployers::confine(&mut request)?;
                self.0.limiter.limit(&mut request.run)?;
            }
            let build = Build::new(&self.0, request, session, progress);
            let solving = build.solve().boxed();
            let solved = match is_confined {
                true => self.0.limiter.watch(solving, progress).await,
                false => solving.await,
            };
            solved.map_err(Error::with_advice)
        })
    }

    /// Reads and checks the Dockerfile, and builds nothing.
    pub fn check<'a>(
        &'a self,
        request: Request,
        session: Arc<dyn Session>,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Checked>> {
        Box::pin(async move {
            if request.deployer_stack.is_some() {
                return Err(Error::invalid("only an admin may use --check"));
            }
            Build::new(&self.0, request, session, progress)
                .check()
                .boxed()
                .await
        })
    }

    /// Fails unless `context` has the file at `path`.
    pub fn require_file<'a>(
        &'a self,
        context: &'a crate::ContextSource,
        path: &'a str,
        session: Arc<dyn Session>,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let vertex = progress.start("[internal] load remote build context");
            let opened = self.0.contexts.source(context, false, &session, &vertex);
            let opened = vertex.finish(opened.boxed().await)?;
            opened.definition(path, &vertex).await.map(drop)
        })
    }

    /// Exports a build result to the requested outputs.
    pub fn export<'a>(
        &'a self,
        solved: &'a Solved,
        export: &'a Export,
        session: Arc<dyn Session>,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<Exported>> {
        Box::pin(async move {
            let exporter = Exporter {
                shared: &self.0,
                outcome: &solved.0,
                session: &*session,
                progress,
            };
            exporter
                .export(export)
                .boxed()
                .await
                .map_err(Error::with_advice)
        })
    }

    /// Lists the cache records that match `filters`: see [`Prune::filters`].
    pub fn usage<'a>(&'a self, filters: &'a [String]) -> BoxFuture<'a, Result<Vec<Record>>> {
        Box::pin(async move {
            let (cache, filters) = (self.0.cache.clone(), filters.to_vec());
            cancelable(move |_| cache.usage(&filters)).await
        })
    }

    /// Removes records and returns them, each with the number of bytes reclaimed.
    pub fn prune(&self, prune: Prune) -> BoxFuture<'_, Result<Vec<Record>>> {
        Box::pin(async move {
            let cache = self.0.cache.clone();
            cancelable(move |_| cache.prune(&prune)).await
        })
    }
}
