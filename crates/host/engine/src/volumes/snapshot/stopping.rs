//! Standalone containers that are stopped for a snapshot.
//!
//! `<data root>/containers/<id>/stopped-for-snapshot` exists until the container was started again. If the daemon dies
//! before that, the next one starts it.

use super::refusal;
use crate::container::{Container, blocking};
use crate::contents::FilesError;
use crate::engine::Engine;
use crate::record::Phase;
use crate::stop::StopOptions;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

const MARKER: &str = "stopped-for-snapshot";

/// Containers that start again when this is dropped.
#[derive(Default)]
pub(super) struct Stopped {
    lasts: watch::Sender<()>,
    tasks: Vec<JoinHandle<()>>,
}

impl Stopped {
    /// Also waits for the starts. One that fails is logged and shown in its container's state, and spoils no snapshot.
    pub(super) async fn start_again(self) {
        drop(self.lasts);
        for task in self.tasks {
            drop(task.await);
        }
    }

    /// Stops a container and later starts it, in a task that no caller can cancel. Returns the result of the stop.
    fn add(
        &mut self,
        engine: Engine,
        container: Arc<Container>,
    ) -> oneshot::Receiver<io::Result<()>> {
        let ((tell, told), mut lasts) = (oneshot::channel(), self.lasts.subscribe());
        self.tasks.push(isolation::plain::spawn(async move {
            let marker = engine.marker_of(&container);
            let path = marker.clone();
            let marked = blocking(move || disk::replace(&path, disk::PUBLIC).write("")).await;
            if let Err(error) = marked {
                return drop(tell.send(Err(io::Error::other(error))));
            }
            // As in a restart, the exit must not remove the container.
            container.pending().restarts += 1;
            let stopped = engine.stop_run(&container, StopOptions::default()).await;
            drop(tell.send(stopped.map_err(io::Error::other)));
            drop(lasts.changed().await);
            let _busy = container.busy.lock().await;
            container.pending().restarts -= 1;
            if engine.0.closing.load(Ordering::Acquire) || container.phase() == Phase::Removed {
                return;
            }
            let started = engine.start_manually(&container).await;
            let started = started.map_err(|error| notation::error::with_causes(&error));
            let remove =
                move || std::fs::remove_file(&marker).and_then(|()| disk::sync_parent(&marker));
            if let Err(error) = started.and(blocking(remove).await) {
                tracing::error!(
                    container = container.id,
                    error,
                    "cannot start the container after a snapshot"
                );
            }
        }));
        told
    }
}

impl Engine {
    fn marker_of(&self, container: &Container) -> PathBuf {
        self.0.paths.container(&container.id).join(MARKER)
    }

    /// Stops these writers together, or none if one of them could not be brought back to its state.
    pub(super) async fn stop_for_snapshot(
        &self,
        writers: Vec<Arc<Container>>,
    ) -> Result<Stopped, FilesError> {
        for writer in &writers {
            let state = writer.view().state;
            let why = match writer.record().config.managed {
                true => "is a task that is still running: stop its service first",
                false if state.paused => "is paused, so mode=stop cannot stop it: unpause it first",
                false if writer.pending().stop => "is being stopped: try again",
                false => continue,
            };
            return Err(refusal(writer, why));
        }
        let mut stopped = Stopped::default();
        let stops = Vec::from_iter(
            writers
                .iter()
                .map(|it| stopped.add(self.clone(), Arc::clone(it))),
        );
        for (writer, stop) in writers.iter().zip(stops) {
            let result = stop.await.map_err(io::Error::other).and_then(|it| it);
            result.map_err(|error| refusal(writer, &format!("cannot be stopped: {error}")))?;
        }
        Ok(stopped)
    }

    /// Starts the containers that an earlier daemon has stopped for a snapshot, or had begun to stop.
    pub(crate) fn start_after_snapshots(&self) {
        let mut stopped = Stopped::default();
        for container in self.0.all() {
            if !container.record().config.managed && self.marker_of(&container).exists() {
                drop(stopped.add(self.clone(), container));
            }
        }
    }
}
