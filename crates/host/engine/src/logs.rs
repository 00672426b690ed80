//! Container logs: the log drivers, and reading and following Docker's json-file format across rotations.

mod driver;
mod fluentd;
mod follow;
mod forward;
mod gelf;
mod line;
mod link;
mod marks;
mod message;
mod notices;
mod parts;
mod position;
mod saved;
#[cfg(test)]
mod tests;

pub(crate) use driver::file;
pub use line::LogLine;
pub use marks::{attributes, check_marks};

use crate::container::Container;
use crate::engine::Engine;
use crate::error::{FindError, LogError};
use crate::record::{ContainerView, Phase, State};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use model::logs::LogOptions;
use notices::DirWatcher;
use parts::Log;
use position::Start;
use rustix::fs::inotify::WatchFlags;
use std::io;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;

impl Engine {
    /// Streams a container's log lines. When following, the stream continues until the container exits.
    ///
    /// # Errors
    /// When there is no such container. A missing log counts as empty.
    pub fn logs(
        &self,
        reference: &str,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, LogLine>, LogError> {
        let batches = self.log_batches(reference, options)?;
        Ok(batches.flat_map(futures_util::stream::iter).boxed())
    }

    /// Like [`Engine::logs`], with lines batched as they were read.
    ///
    /// # Errors
    /// As [`Engine::logs`].
    pub fn log_batches(
        &self,
        reference: &str,
        options: &LogOptions,
    ) -> Result<BoxStream<'static, Vec<LogLine>>, LogError> {
        let ContainerView { record, state } = self.inspect_recent(reference)?;
        if record.config.log.settings().unreadable {
            return Err(LogError::Unreadable);
        }
        let states = self.follow(&record.id);
        let run = Watched::run(states.unwrap_or_else(|_| watch::channel(state).1));
        let (path, max_files) = (record.log_path.clone(), record.config.log.max_files);
        let log = match Log::open(&path, max_files) {
            // Only a removal moves the directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let gone = || FindError::NotFound(reference.into());
                let (_, directory) = self.0.removed.shown(&record.id).ok_or_else(gone)?;
                let directory = directory.try_clone();
                directory.map(|directory| Log::within(directory, &path, max_files))
            }
            opened => opened,
        };
        match log.and_then(|log| self.0.logs.read(log, options.clone(), run)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Ok(futures_util::stream::empty().boxed())
            }
            lines => lines.map_err(|source| LogError::Read { path, source }),
        }
    }
}

/// The engine's inotify watches on log directories.
pub(crate) struct Watches {
    writes: DirWatcher,
    /// Separate, so that waiting for a rotation does not wake up on every line.
    rotations: DirWatcher,
}

impl Watches {
    pub(crate) fn new() -> Watches {
        Watches {
            writes: DirWatcher::new(WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::MOVED_TO),
            rotations: DirWatcher::new(WatchFlags::MOVED_TO),
        }
    }

    fn read(
        &self,
        log: Log,
        options: LogOptions,
        run: Watched,
    ) -> io::Result<BoxStream<'static, Vec<LogLine>>> {
        let notices = options
            .follow
            .then(|| self.writes.subscribe(&log.directory))
            .transpose()?;
        let start = Start::tail(&log, options.tail)?;
        let batches = follow::spawn(Arc::new(log), start, options, notices, run);
        Ok(ReceiverStream::new(batches)
            .map(|batch| batch.lines)
            .boxed())
    }
}

/// How long a log is followed.
struct Watched {
    state: watch::Receiver<State>,
    /// Follow until this run exits, or until the container is removed if `None`.
    run: Option<u64>,
}

impl Watched {
    /// Follows the current run, or the first if the container has not run yet.
    fn run(state: watch::Receiver<State>) -> Watched {
        let run = Some(state.borrow().run.max(1));
        Watched { state, run }
    }

    fn life(container: &Container) -> Watched {
        Watched {
            state: container.state.subscribe(),
            run: None,
        }
    }

    /// Whether to stop following. A dropped sender means that the engine is gone, so nothing more is written.
    fn is_over(&self) -> bool {
        let state = self.state.borrow();
        let has_ended = |run| state.phase == Phase::Exited || state.run > run;
        state.phase == Phase::Removed
            || self.run.is_some_and(has_ended)
            || self.state.has_changed().is_err()
    }

    async fn over(&mut self) {
        while !self.is_over() && self.state.changed().await.is_ok() {}
    }
}
