//! Runs a command on copies of volumes that were restored from their backups.
//!
//! The copies are stored where snapshots are, and the container is a [step](crate::step). So neither the copies nor the
//! container appear in a list, they cannot fill the disk, and the next daemon deletes both.

use super::area::{Area, Owner, size};
use super::before::{Label, SHOWN_BYTES, SIGN_PERIOD, TIME_LIMIT, failure, may_run_in};
use crate::config::{ContainerConfig, MountKind};
use crate::contents::{FilesError, unpack};
use crate::engine::Engine;
use crate::record::{ContainerRecord, Phase};
use crate::step::{Ended, HostMount, Step};
use futures_util::future::BoxFuture;
use model::volume::backup::VERIFY_LABEL;
use notation::error::with_causes;
use sandbox::ExecResult;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

/// One test of restored volumes. Dropping it ends its work, and deletes the copies.
pub struct RestoreTest {
    area: Owner,
    step: Step,
    /// The container whose image and settings the command gets.
    writer: Arc<ContainerRecord>,
    volumes: Vec<String>,
}

/// Counts each read as work, and fails once the disk is nearly full.
struct Watched {
    tar: Box<dyn Read + Send>,
    area: Arc<Area>,
}

impl Read for Watched {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.area.step()?;
        self.tar.read(buffer)
    }
}

/// The settings of the test's container. It gets the writer's user, environment and restrictions, and nothing that reaches
/// beyond the container: no network, other volume, bind mount, device, secret, shared namespace or privileged mode.
fn confined(writer: &ContainerRecord, command: String) -> ContainerConfig {
    let (own, process) = (writer.config.clone(), writer.process.clone());
    ContainerConfig {
        entrypoint: vec!["/bin/sh".into(), "-c".into(), command],
        env: process.declared_env.unwrap_or(process.env),
        working_dir: process.working_dir,
        user: process.user,
        groups: own.groups,
        mounts: own
            .mounts
            .into_iter()
            .filter(|mount| matches!(mount.kind, MountKind::Tmpfs { .. }))
            .collect(),
        read_only: own.read_only,
        no_new_privileges: own.no_new_privileges,
        cap_add: own.cap_add,
        cap_drop: own.cap_drop,
        seccomp: own.seccomp,
        apparmor: own.apparmor,
        masked_paths: own.masked_paths,
        readonly_paths: own.readonly_paths,
        resources: own.resources,
        ulimits: own.ulimits,
        shm_size: own.shm_size,
        cgroup_parent: own.cgroup_parent,
        // When the host lacks memory, the kernel ends the test before the service.
        oom_score_adj: Some(1000),
        ..ContainerConfig::default()
    }
}

/// Resolves a mount's subpath within a copy, and refuses one that leads out of it. The service chose the symlinks, but nothing
/// can change them meanwhile.
fn below(copy: &Path, subpath: &str) -> io::Result<PathBuf> {
    let copy = copy.canonicalize()?;
    let found = copy
        .join(subpath)
        .canonicalize()
        .ok()
        .filter(|path| path.starts_with(&copy));
    found.ok_or_else(|| io::Error::other(format!("the restored copy lacks the subpath {subpath}")))
}

impl Engine {
    /// Checks that `bytes` of copies fit, and finds a running container that writes to all the volumes. That is a managed
    /// container with the label `owner`. If no label is given, it is a standalone container that has the command as a label.
    /// The counter `work` rises during the test.
    ///
    /// # Errors
    /// When there is no such container, or too little space.
    pub fn begin_restore_test(
        &self,
        (volumes, bytes): (Vec<String>, u64),
        command: String,
        owner: Option<Label>,
        work: Arc<AtomicU64>,
    ) -> BoxFuture<'static, Result<RestoreTest, FilesError>> {
        let engine = self.clone();
        Box::pin(isolation::blocking(move || {
            let writers = engine
                .writers_of(&volumes)
                .into_iter()
                .filter(|writer| writer.phase() == Phase::Running);
            let suits = |writer: &Arc<ContainerRecord>| {
                let config = &writer.config;
                let mounts = |name: &String| {
                    crate::volumes::of(config).any(|(_, volume)| volume.name == *name)
                };
                may_run_in(owner.as_ref(), config.managed, &config.labels)
                    && (config.managed
                        || config
                            .labels
                            .get(VERIFY_LABEL)
                            .is_some_and(|label| label.trim() == command))
                    && volumes.iter().all(mounts)
            };
            let writer = writers
                .map(|writer| writer.record())
                .filter(suits)
                .max_by_key(|writer| writer.created_at);
            let writer = writer.ok_or_else(|| FilesError::Conflict(format!("{VERIFY_LABEL} needs the image and the settings of a running container that mounts {}", volumes.join(" and "))))?;
            let root = writer
                .layers
                .as_ref()
                .map(|id| engine.0.images.chain(id))
                .transpose()
                .map_err(io::Error::other)?;
            // The size of a backup includes the holes of its files, so the space that the volumes occupy is used if it is less.
            let mut occupied = 0;
            for name in &volumes {
                occupied += volume_copy::mirror::measure(&std::fs::File::open(
                    engine.volume(name)?.volume.mountpoint,
                )?)?;
            }
            let bytes = bytes.min(occupied);
            let area = Area::create(engine, work)?;
            let space = reserve::Reserve::Snapshots.on(&area.disk)?;
            if bytes.saturating_add(space.reserve) > space.free {
                return Err(FilesError::Conflict(format!(
                    "the disk has too little space for a restored copy of {}: free some, or remove {VERIFY_LABEL}",
                    size(bytes)
                )));
            }
            let step = Step {
                root: root.unwrap_or_default(),
                config: confined(&writer, command),
                ..Step::default()
            };
            Ok(RestoreTest {
                area,
                step,
                writer,
                volumes,
            })
        }))
    }
}

impl RestoreTest {
    /// Unpacks the copy of one of its volumes, as an import does.
    ///
    /// # Errors
    /// When the archive cannot be read, or the disk is nearly full.
    pub fn add<'a>(
        &'a mut self,
        volume: &'a str,
        tar: Box<dyn Read + Send>,
    ) -> BoxFuture<'a, Result<(), FilesError>> {
        Box::pin(async move {
            let position = self
                .volumes
                .iter()
                .position(|name| name == volume)
                .ok_or_else(|| io::Error::other("internal error"))?;
            let (area, writer, name) = (
                self.area.share(),
                Arc::clone(&self.writer),
                volume.to_owned(),
            );
            let lent = isolation::blocking::<_, FilesError>(move || {
                let (copy, mut lent) = (area.directory.join(position.to_string()), Vec::new());
                unpack(&mut Watched { tar, area }, &copy, &copy)?;
                for mount in &writer.config.mounts {
                    if let MountKind::Volume(volume) = &mount.kind
                        && volume.name == name
                    {
                        lent.push(HostMount {
                            source: below(&copy, &volume.subpath)?,
                            target: mount.target.clone(),
                            read_only: mount.read_only,
                        });
                    }
                }
                Ok(lent)
            });
            self.step.lent.extend(lent.await?);
            Ok(())
        })
    }

    /// Runs the command, with the copies where the writer has the volumes.
    ///
    /// # Errors
    /// Unless it exits with code 0 in time.
    pub fn run(self) -> BoxFuture<'static, Result<(), FilesError>> {
        Box::pin(async move {
            let RestoreTest { area, step, .. } = self;
            let ((sender, mut pieces), shared) = (tokio::sync::mpsc::channel(1), area.share());
            // The step runs in a task of its own, which removes the container when `pieces` is dropped.
            let mut ran =
                isolation::plain::spawn(async move { shared.engine.run_step(step, sender).await });
            let mut output = Vec::new();
            let followed = async {
                let mut signs = tokio::time::interval(SIGN_PERIOD);
                loop {
                    tokio::select! {
                        biased;
                        _ = signs.tick() => area.step()?,
                        Some((_, bytes)) = pieces.recv() => {
                            output.extend(bytes);
                            output.drain(..output.len().saturating_sub(2 * SHOWN_BYTES));
                        }
                        ended = &mut ran => return ended.map_err(io::Error::other),
                    }
                }
            };
            let how = match tokio::time::timeout(TIME_LIMIT, followed)
                .await
                .ok()
                .transpose()?
            {
                Some(Ok(Ended::Succeeded(_))) => return area.check(),
                Some(Ok(Ended::Failed(state, _))) if !state.error.is_empty() => {
                    format!("cannot be run: {}", state.error)
                }
                Some(Ok(Ended::Failed(state, _))) => failure(&ExecResult {
                    exit_code: state.exit_code,
                    output,
                    truncated: false,
                }),
                Some(Err(error)) => format!("cannot be run: {}", with_causes(&error)),
                None => format!("was killed after {} minutes", TIME_LIMIT.as_secs() / 60),
            };
            Err(FilesError::Conflict(format!(
                "the command of {VERIFY_LABEL} {how}"
            )))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{MountConfig, NamespaceMode, NetworkMode};

    #[test]
    fn the_command_keeps_the_restrictions_of_the_writer_but_not_its_reach() {
        let mut writer = ContainerRecord::default();
        let (own, kind) = (&mut writer.config, MountKind::Volume(Default::default()));
        (
            own.read_only,
            own.no_new_privileges,
            own.cap_drop,
            own.resources.memory_bytes,
        ) = (true, true, vec!["ALL".into()], 7);
        let restricted = own.clone();
        (own.privileged, own.host_userns, own.network, own.pid) =
            (true, true, NetworkMode::Host, NamespaceMode::Host);
        own.mounts.push(MountConfig {
            target: "/data".into(),
            read_only: false,
            kind,
            origin: Default::default(),
        });
        writer.process.user = "postgres".into();
        let entrypoint = ["/bin/sh", "-c", "true"].map(String::from).into();
        assert_eq!(
            confined(&writer, "true".into()),
            ContainerConfig {
                entrypoint,
                user: "postgres".into(),
                oom_score_adj: Some(1000),
                ..restricted
            }
        );
    }

    #[test]
    fn a_subpath_cannot_leave_the_copy() {
        let directory = tempfile::tempdir().unwrap();
        let copy = directory.path().canonicalize().unwrap().join("copy");
        std::fs::create_dir_all(copy.join("inner")).unwrap();
        for (name, target, expected) in [
            ("a", "inner", Some(copy.join("inner"))),
            ("b", "..", None),
            ("c", "/", None),
        ] {
            std::os::unix::fs::symlink(target, copy.join(name)).unwrap();
            assert_eq!(below(&copy, name).ok(), expected);
        }
    }
}
