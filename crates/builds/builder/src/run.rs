//! `RUN`: runs a command with its mounts in an engine container.

mod caches;
mod config;
mod failure;
mod mounts;
pub(crate) mod ssh;

use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use dockerfile::Run;
use engine::step::{Ended, LogStream, Step, StepError};
use engine::streams::Piece;
use engine::{CreateError, Engine};
use tokio::sync::mpsc;

use crate::error::{Error, Result};
use crate::progress::Vertex;
use crate::request::RunOptions;
use crate::session::Session;
use crate::snapshot::Snapshot;
use crate::usage::{Record, RecordStore};
use caches::Caches;
pub(crate) use config::check;

/// The number of output chunks queued for the listener. When the queue is full, the command blocks.
const OUTPUT_QUEUE: usize = 16;

/// Runs commands, and keeps their cache mounts. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Runner {
    engine: Engine,
    caches: Arc<Caches>,
    /// The directory for SSH agent sockets.
    sockets: Arc<Path>,
}

/// One `RUN`.
pub(crate) struct Job<'a> {
    pub(crate) op: &'a Run,
    pub(crate) parent: &'a Snapshot,
    /// The source snapshot of each mount.
    pub(crate) sources: &'a [Option<Snapshot>],
    pub(crate) options: &'a RunOptions,
    pub(crate) deployer_stack: Option<&'a str>,
    pub(crate) session: &'a Arc<dyn Session>,
    pub(crate) vertex: &'a Vertex,
}

impl Runner {
    /// Keeps `mounts` and `sockets` in `directory`. Blocks.
    pub(crate) fn open(engine: Engine, directory: &Path) -> Result<Self> {
        let (mounts, sockets) = (directory.join("mounts"), directory.join("sockets"));
        if disk::exists(&sockets)? {
            rooted::remove_tree(&sockets)?;
        }
        // Steps can create setuid binaries in `mounts`, and the sockets sign with clients' keys.
        for closed in [&mounts, &sockets] {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(closed)?;
        }
        Ok(Self {
            caches: Arc::new(Caches::open(engine.images().clone(), mounts)?),
            engine,
            sockets: sockets.into(),
        })
    }

    /// Returns the parent snapshot plus the command's changes. Dropping the future kills the command.
    pub(crate) async fn run(&self, job: Job<'_>) -> Result<Snapshot> {
        check(job.op, job.options)?;
        let mut step = Step {
            root: job.parent.clone(),
            config: config::of(job.op, job.options, &self.engine.defaults())?,
            keeps_failure: job.options.keep_failed,
            ..Step::default()
        };
        let held = self.mount(&job, &mut step).await?;
        let (output, mut pieces) = mpsc::channel(OUTPUT_QUEUE);
        let engine = self.engine.clone();
        // Use a separate task, so that caches stay locked until a cancelled command has exited.
        let ended = isolation::spawn(async move {
            let _held = held;
            execute(&engine, step, output).await
        });
        while let Some((stream, data)) = pieces.recv().await {
            job.vertex.log(stream == LogStream::Stderr, data);
        }
        ended.await.map_err(Error::failed)?
    }
}

async fn execute(engine: &Engine, step: Step, output: mpsc::Sender<Piece>) -> Result<Snapshot> {
    match engine.run_step(step.clone(), output).await {
        Ok(Ended::Succeeded(files)) => Ok(files),
        Ok(Ended::Failed(state, files)) => Err(failure::explain(engine, step, &state, files).await),
        Err(StepError::Create(CreateError::Invalid(why))) => Err(Error::invalid(why)),
        Err(error) => Err(Error::failed(notation::error::with_causes(&error))),
    }
}

impl RecordStore for Runner {
    fn records(&self) -> Vec<Record> {
        self.caches.records()
    }

    fn remove(&self, id: &str) -> io::Result<bool> {
        self.caches.remove(id)
    }
}
