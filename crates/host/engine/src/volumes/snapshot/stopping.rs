//! Standalone containers that are stopped for a snapshot.
//!
//! `<data root>/containers/<id>/stopped-for-snapshot` exists until the container was started again, or a user has
//! stopped it. If the daemon dies before that, the next one starts it.

use super::refusal;
use crate::container::Container;
use crate::contents::FilesError;
use crate::engine::Engine;
use crate::record::Phase;
use crate::stop::StopOptions;
use model::doctor::Problem;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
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
    /// Starts the containers again, and waits for that. A failed start does not fail the snapshot, which may then be needed
    /// most.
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
        // As in a restart, the exit must not remove the container.
        container.pending().restarts += 1;
        let wanted_stops = container.pending().wanted_stops;
        self.tasks.push(isolation::plain::spawn(async move {
            let marker = engine.marker_of(&container);
            match isolation::plain::blocking(move || disk::replace(&marker, disk::PUBLIC).write(""))
                .await
            {
                Err(error) => drop(tell.send(Err(error))),
                Ok(()) => {
                    let stopped = engine.stop_run(&container, StopOptions::default()).await;
                    drop(tell.send(stopped.map_err(io::Error::other)));
                    drop(lasts.changed().await);
                }
            }
            let _busy = container.busy.lock().await;
            let is_left =
                engine.0.closing.load(Ordering::Acquire) || container.phase() == Phase::Removed;
            let stays_stopped = container.pending().wanted_stops != wanted_stops;
            if !is_left && !stays_stopped {
                engine.start_after_snapshot(&container).await;
            }
            if !is_left || stays_stopped {
                engine.unmark(&container).await;
            }
            container.pending().restarts -= 1;
            if stays_stopped {
                engine.remove_if_automatic(&container).await;
            }
        }));
        told
    }
}

impl Engine {
    fn marker_of(&self, container: &Container) -> PathBuf {
        self.0.paths.container(&container.id).join(MARKER)
    }

    async fn unmark(&self, container: &Container) {
        let marker = self.marker_of(container);
        let remove = move || match std::fs::remove_file(&marker) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| disk::sync_parent(&marker)),
        };
        if let Err(error) = isolation::plain::blocking(remove).await {
            tracing::error!(
                container = container.id,
                %error,
                "cannot remove the marker of a snapshot: the next daemon restarts the container"
            );
        }
    }

    /// Keeps a snapshot in progress, and the next daemon, from starting the container again.
    pub(crate) async fn keep_stopped(&self, container: &Container) {
        container.pending().wanted_stops += 1;
        container.pending().failed_after_snapshot = None;
        if container.pending().restarts > 0 {
            self.unmark(container).await;
        }
    }

    /// Starts a container that a snapshot has stopped. A failure is left to the restart policy, and reported to the doctor. The
    /// caller holds `busy`.
    async fn start_after_snapshot(&self, container: &Arc<Container>) {
        let Err(error) = self.start_manually(container).await else {
            return;
        };
        let error = notation::error::with_causes(&error);
        tracing::error!(
            container = container.id,
            error,
            "cannot start the container after a snapshot"
        );
        let mut state = container.view().state;
        if state.phase != Phase::Exited || state.dead || container.pending().removal {
            return;
        }
        container.pending().failed_after_snapshot = Some(state.run);
        state.stopped_by_hand = false;
        self.plan_restart(container, &mut state, Duration::ZERO);
        container.state.send_replace(state);
        container.write_for_policy().await;
    }

    /// A problem for each container that a snapshot has stopped and could not start, until it runs or a user stops it.
    pub(super) fn failed_starts(&self) -> impl Iterator<Item = Problem> {
        self.0.all().into_iter().filter_map(|container| {
            let run = container.pending().failed_after_snapshot?;
            let view = container.view();
            let (name, error) = (&view.record.config.name, &view.state.error);
            let problem = format!(
                "container {name} was stopped for a snapshot, and did not start again: {error}"
            );
            let remedy = format!("remove the cause, and run 'starling start {name}'");
            (view.state.run == run).then(|| Problem::warning("volumes", problem, remedy))
        })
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
            if container.record().config.managed {
                continue;
            }
            match disk::exists(&self.marker_of(&container)) {
                Ok(true) => drop(stopped.add(self.clone(), container)),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(container = container.id, %error, "cannot tell whether a snapshot has stopped the container");
                }
            }
        }
    }
}
