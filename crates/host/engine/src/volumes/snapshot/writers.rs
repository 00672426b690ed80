//! The containers that write to volumes, and the gates that keep new writers out during a last pass.

use super::refusal;
use crate::config::MountKind;
use crate::container::Container;
use crate::contents::FilesError;
use crate::engine::Engine;
use model::volume::backup::SnapshotOptions;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};

/// How long a snapshot waits for starts in progress, which take milliseconds, and for another snapshot's last pass. Later
/// starts wait behind the snapshot.
const GATE_PATIENCE: Duration = Duration::from_secs(30);

impl Engine {
    /// The volumes that a container mounts writable, by name or by a path in the volume's directory.
    pub(crate) fn written_by(&self, container: &Container) -> BTreeSet<String> {
        let (record, volumes) = (container.record(), self.0.paths.volumes());
        let writable = record.config.mounts.iter().filter(|mount| !mount.read_only);
        BTreeSet::from_iter(writable.filter_map(|mount| match &mount.kind {
            MountKind::Volume(volume) => Some(volume.name.clone()),
            MountKind::Bind { .. } => record.config.bound_volume(mount, &volumes),
            MountKind::Tmpfs { .. } | MountKind::Image(_) => None,
        }))
    }

    /// The containers that may write to any of these volumes, and are running or about to be restarted.
    pub(crate) fn writers_of(&self, names: &[String]) -> Vec<Arc<Container>> {
        let mut all = self.0.all();
        all.retain(|container| {
            let is_up = container.state.borrow().is_up();
            is_up
                && self
                    .written_by(container)
                    .iter()
                    .any(|name| names.contains(name))
        });
        all
    }

    /// The snapshot options in the labels of a volume's standalone writers. If they differ, those that stop the writers take
    /// precedence.
    pub(crate) fn labeled_options(&self, name: &str) -> Result<SnapshotOptions, FilesError> {
        let mut all = Vec::new();
        for writer in self.writers_of(&[name.to_owned()]) {
            let config = &writer.record().config;
            if !config.managed {
                let invalid = |why| refusal(&writer, &format!("has an invalid label: {why}"));
                all.extend(
                    model::VolumeLabels::of(&config.labels)
                        .backups
                        .map_err(invalid)?,
                );
            }
        }
        let options = all.into_iter().map(|policy| policy.snapshot);
        let chosen = options.max_by_key(|it| (it.stop, *it != SnapshotOptions::default()));
        Ok(chosen.unwrap_or_default())
    }

    /// Waits for any snapshot's last pass over the volumes that a container writes to. No last pass begins until the result is
    /// dropped.
    pub(crate) async fn pass_gates(&self, container: &Container) -> Vec<OwnedRwLockReadGuard<()>> {
        let mut passed = Vec::new();
        for name in self.written_by(container) {
            if let Ok(gate) = self.0.volumes.gate(&name) {
                passed.push(gate.read_owned().await);
            }
        }
        passed
    }

    /// Keeps starts and `cp` waiting until the result is dropped. The names must be sorted, so that two snapshots cannot
    /// deadlock.
    pub(super) async fn close_gates(
        &self,
        names: &[String],
    ) -> Result<Vec<OwnedRwLockWriteGuard<()>>, FilesError> {
        let mut closed = Vec::new();
        for name in names {
            let gate = self.0.volumes.gate(name)?.write_owned();
            let Ok(gate) = tokio::time::timeout(GATE_PATIENCE, gate).await else {
                return Err(FilesError::Conflict(format!(
                    "volume {name} is busy with a container that is starting, or with another snapshot: try again"
                )));
            };
            closed.push(gate);
            self.0.volumes.check_no_upload(name)?;
        }
        Ok(closed)
    }
}

/// Suspends the health checks of containers until it is dropped.
pub(super) struct Probes(Vec<Arc<Container>>);

impl Probes {
    pub(super) fn suspend(containers: Vec<Arc<Container>>) -> Probes {
        for container in &containers {
            container.timed_freezes.send_modify(|count| *count += 1);
        }
        Probes(containers)
    }
}

impl Drop for Probes {
    fn drop(&mut self) {
        for container in &self.0 {
            container.timed_freezes.send_modify(|count| *count -= 1);
        }
    }
}
