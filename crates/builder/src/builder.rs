//! The builder of a daemon.

use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Arc;

use engine::Engine;
use futures_util::FutureExt;
use images::Images;

use crate::cache::Cache;
use crate::cancel::blocking;
use crate::context::Contexts;
use crate::export::Exporter;
use crate::files::Files;
use crate::run::Runner;
use crate::slots::Slots;
use crate::solve::Build;
use crate::usage::Keeper;
use crate::{
    Budget, Error, Export, Exported, Progress, Prune, Record, Request, Result, Session, Solved,
    Source, Warning,
};

/// Builds images. Cheap to clone. Dropping the future of a call cancels it.
#[derive(Clone)]
pub struct Builder(Arc<Shared>);

/// What all builds have in common.
pub(crate) struct Shared {
    pub(crate) directory: PathBuf,
    pub(crate) images: Images,
    pub(crate) contexts: Contexts,
    pub(crate) files: Files,
    pub(crate) runner: Runner,
    pub(crate) slots: Slots,
    pub(crate) cache: Arc<Cache>,
}

/// What `build --check` found.
#[derive(Clone, Debug)]
pub struct Checked {
    /// The Dockerfile.
    pub source: Arc<Source>,
    /// What is doubtful in it.
    pub warnings: Vec<Warning>,
    /// Why it cannot be built.
    pub error: Option<Error>,
}

impl Builder {
    /// Opens or makes what is kept in `directory`. It holds the cache's layers, so it comes before the first [`Images::gc`].
    pub async fn open(directory: PathBuf, engine: Engine, budget: Budget) -> Result<Self> {
        let open = blocking(move |_| {
            // Sources are in there, and what commands have left in cache mounts.
            let made = std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&directory);
            made.map_err(Error::because(format!(
                "cannot make {}",
                directory.display()
            )))?;
            let images = engine.images().clone();
            let contexts = Contexts::open(&directory.join("contexts"))?;
            let runner = Runner::open(engine, &directory.join("run"))?;
            let keepers: Vec<Box<dyn Keeper>> =
                vec![Box::new(contexts.clone()), Box::new(runner.clone())];
            Ok(Shared {
                cache: Arc::new(Cache::open(&directory, images.clone(), keepers, budget)),
                files: Files::new(contexts.clone(), images.clone()),
                slots: Slots::new(),
                directory,
                images,
                contexts,
                runner,
            })
        });
        let shared = open.await?;
        tokio::spawn(shared.cache.clone().maintain());
        Ok(Self(Arc::new(shared)))
    }

    /// Writes down what the last seconds have changed, for a daemon that stops.
    pub async fn close(&self) {
        let cache = self.0.cache.clone();
        // It has told the log what it could not do.
        let _ = tokio::task::spawn_blocking(move || cache.save()).await;
    }

    /// Builds.
    pub async fn solve(
        &self,
        request: Request,
        session: Arc<dyn Session>,
        progress: &Progress,
    ) -> Result<Solved> {
        let solved = Build::new(&self.0, request, session, progress)
            .solve()
            .boxed()
            .await;
        solved.map_err(Error::advised)
    }

    /// Reads and checks the Dockerfile, and builds nothing.
    pub async fn check(
        &self,
        request: Request,
        session: Arc<dyn Session>,
        progress: &Progress,
    ) -> Result<Checked> {
        Build::new(&self.0, request, session, progress)
            .check()
            .boxed()
            .await
    }

    /// Fails unless `context` has the file at `path`.
    pub async fn require_file(
        &self,
        context: &crate::ContextSource,
        path: &str,
        session: Arc<dyn Session>,
        progress: &Progress,
    ) -> Result<()> {
        let vertex = progress.start("[internal] load remote build context");
        let opened = self.0.contexts.source(context, false, &session, &vertex);
        let opened = vertex.finish(opened.boxed().await)?;
        opened.definition(path, &vertex).await.map(drop)
    }

    /// Brings a result to where it is wanted.
    pub async fn export(
        &self,
        solved: &Solved,
        export: &Export,
        session: Arc<dyn Session>,
        progress: &Progress,
    ) -> Result<Exported> {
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
            .map_err(Error::advised)
    }

    /// What is kept, as far as it passes `filters`: see [`Prune::filters`].
    pub async fn usage(&self, filters: &[String]) -> Result<Vec<Record>> {
        let (cache, filters) = (self.0.cache.clone(), filters.to_vec());
        blocking(move |_| cache.usage(&filters)).await
    }

    /// Removes records, and gives them, each with the bytes that were won.
    pub async fn prune(&self, prune: Prune) -> Result<Vec<Record>> {
        let cache = self.0.cache.clone();
        blocking(move |_| cache.prune(&prune)).await
    }
}
