//! The builder of a daemon.

use std::sync::Arc;

use crate::{
    Error, Export, Exported, Progress, Prune, Record, Request, Result, Session, Source, Warning,
};

/// Builds images. Cheap to clone. Dropping the future of a call cancels it.
#[derive(Clone)]
pub struct Builder {}

/// The result of a build, whose layers stay while it lives. Cheap to clone.
#[derive(Clone)]
pub struct Solved {}

impl Solved {
    /// The image's configuration, as JSON.
    pub fn config(&self) -> Vec<u8> {
        Vec::new()
    }

    /// The build arguments that no `ARG` took.
    pub fn unused_args(&self) -> &[String] {
        &[]
    }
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
    /// Builds.
    pub async fn solve(
        &self,
        _request: Request,
        _session: Arc<dyn Session>,
        _progress: &Progress,
    ) -> Result<Solved> {
        Err(Error::unsupported("builds are not supported"))
    }

    /// Reads and checks the Dockerfile, and builds nothing.
    pub async fn check(
        &self,
        _request: Request,
        _session: Arc<dyn Session>,
        _progress: &Progress,
    ) -> Result<Checked> {
        Err(Error::unsupported("builds are not supported"))
    }

    /// Brings a result to where it is wanted.
    pub async fn export(
        &self,
        _solved: &Solved,
        _export: &Export,
        _session: Arc<dyn Session>,
        _progress: &Progress,
    ) -> Result<Exported> {
        Err(Error::unsupported("builds are not supported"))
    }

    /// What is kept, as far as it passes `filters`: see [`Prune::filters`].
    pub async fn usage(&self, _filters: &[String]) -> Result<Vec<Record>> {
        Ok(Vec::new())
    }

    /// Removes records, and gives them.
    pub async fn prune(&self, _prune: Prune) -> Result<Vec<Record>> {
        Ok(Vec::new())
    }
}
