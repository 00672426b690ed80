//! Prepares a task's volumes for the uploads that are mounted over them, and reports the files that those hide.

use crate::config::{ContainerConfig, MountKind, VolumeMount};
use crate::container::Container;
use crate::engine::Engine;
use crate::error::StartError;
use crate::inject::{Injected, MountPoints};
use crate::record::{EXIT_NOT_STARTED, Phase};
use crate::volumes::{self, mount_points};
use model::doctor::Problem;
use notation::mounts::{DIRECTORY_LABEL, MAX_ARCHIVE_BYTES};
use rooted::Links;
use rustix::fs::{FileType, OFlags, XattrFlags};
use rustix::io::Errno;
use sandbox::spec::{EntryKind, InjectedTree};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The file in a container's directory with a line for each file that is hidden. The next daemon cannot compare them again.
const HIDDEN: &str = "hidden";
/// The attribute of a volume's file that was once equal to its upload, as after `migrate`. It has the hash of that content.
const COPY: &str = "user.starling.upload";
/// The hidden files that a problem names.
const MAX_NAMED: usize = 8;
/// How long a start waits for stopping containers to give up a mount point. It outlasts the usual grace periods.
const STOP_LIMIT: Duration = Duration::from_secs(30);

/// The writable volume that has the path `target` of a container, and the path in there.
fn place<'a>(config: &'a ContainerConfig, target: &Path) -> Option<(&'a VolumeMount, PathBuf)> {
    let around = config
        .mounts
        .iter()
        .filter(|it| target.starts_with(&it.target));
    let mount = around.max_by_key(|it| it.target.iter().count())?;
    let rest = target.strip_prefix(&mount.target).ok()?;
    match &mount.kind {
        MountKind::Volume(volume) if !mount.read_only && rest.file_name().is_some() => {
            Some((volume, Path::new(&volume.subpath).join(rest)))
        }
        _ => None,
    }
}

/// Where single files are mounted.
fn targets(injected: &Injected) -> impl Iterator<Item = &Path> {
    let trees = injected.trees.iter().filter(|it| content(it).is_some());
    let files = injected.files.iter().map(|it| it.target.as_path());
    trees.map(|it| it.target.as_path()).chain(files)
}

fn content(tree: &InjectedTree) -> Option<&[u8]> {
    let first = tree
        .entries
        .first()
        .filter(|it| it.kind == EntryKind::File && tree.writable_file().is_none())?;
    Some(&first.data)
}

/// Whether `container` may have a mount on the file `path` of the volume `name`. Removing the file would end that mount.
fn may_cover(container: &Container, name: &str, path: &Path) -> bool {
    let config = &container.record().config;
    let mounts = volumes::of(config).filter(|it| it.1.name == name);
    let mut inside =
        mounts.filter_map(|(at, it)| Some(at.join(path.strip_prefix(&it.subpath).ok()?)));
    // In this order, because a container runs before it forgets what is injected.
    let injected = container
        .injected()
        .filter(|_| *container.is_starting.borrow());
    let (phase, pid) = {
        let state = container.state.borrow();
        (state.phase, state.pid)
    };
    let sees_it = |target: &Path| -> io::Result<bool> {
        let root = File::open(format!("/proc/{pid}/root"))?;
        let file = rooted::open(root, target, OFlags::PATH, Links::InRoot)?;
        Ok(mount_points::is_marked(&rustix::fs::fstat(file)?))
    };
    inside.any(|target| match &injected {
        Some(injected) => targets(injected).any(|it| it == target),
        None => phase == Phase::Running && !sees_it(&target).unwrap_or(false),
    })
}

/// Whether the volume's `file` has data that is not, and never was, the content of its upload.
fn is_hidden(file: &OwnedFd, upload: &[u8]) -> io::Result<bool> {
    // Only now is it known to be a regular file, whose opening has no effect.
    let file = File::open(rooted::proc_path(file, b""))?;
    let (mut data, mut marked) = (Vec::new(), [0; blake3::OUT_LEN]);
    (&file)
        .take(MAX_ARCHIVE_BYTES as u64 + 1)
        .read_to_end(&mut data)?;
    let hash = blake3::hash(&data);
    if rustix::fs::fgetxattr(&file, COPY, &mut marked).is_ok() && hash == marked {
        return Ok(false);
    }
    if data == upload {
        rustix::fs::fsetxattr(&file, COPY, hash.as_bytes(), XattrFlags::empty())?;
    }
    Ok(data != upload)
}

/// The start of one container.
struct Start<'a> {
    config: &'a ContainerConfig,
    injected: Injected,
    others: Vec<Arc<Container>>,
    hidden: BTreeSet<String>,
    /// The stopping containers that still use a mount point, which this one would see as an empty file.
    leaving: RefCell<Vec<Arc<Container>>>,
}

impl Start<'_> {
    fn prepare(&mut self, name: &str, volume: &Path) -> io::Result<()> {
        let (root, config) = (OwnedFd::from(File::open(volume)?), self.config);
        let here = |target: &Path| place(config, target).filter(|it| it.0.name == name);
        let open = |path: &Path| rooted::open(&root, path, OFlags::PATH, Links::Refused);
        for tree in &mut self.injected.trees {
            let Some(((mount, path), upload)) = here(&tree.target).zip(content(tree)) else {
                continue;
            };
            let file = match open(&path) {
                Err(Errno::NOENT | Errno::LOOP | Errno::NOTDIR) => continue,
                file => file?,
            };
            let status = rustix::fs::fstat(&file)?;
            if FileType::from_raw_mode(status.st_mode) != FileType::RegularFile
                || status.st_size == 0
            {
                continue;
            }
            // In another kind of volume, the Compose file itself hides it.
            if mount.labels.contains_key(DIRECTORY_LABEL) && is_hidden(&file, upload)? {
                self.hidden
                    .insert(format!("{} in volume {name}", path.display()));
            }
            tree.owner = Some((status.st_uid, status.st_gid));
        }
        let own = BTreeSet::from_iter(targets(&self.injected).filter_map(here).map(|it| it.1));
        let is_used = |path: &Path| {
            if own.contains(path) {
                return true;
            }
            let users = Vec::from_iter(self.others.iter().filter(|it| may_cover(it, name, path)));
            if users.iter().all(|it| it.pending().stop) {
                self.leaving
                    .borrow_mut()
                    .extend(users.iter().copied().cloned());
            }
            !users.is_empty()
        };
        mount_points::sweep(&root, Path::new(""), &is_used)?;
        for path in own.iter().filter(|it| open(it).err() == Some(Errno::NOENT)) {
            mount_points::create(&root, path)?;
        }
        Ok(())
    }
}

impl Engine {
    /// Runs before each start, once the volumes are mounted. It can be interrupted, because a file system may hang.
    pub(crate) async fn prepare_uploads(
        &self,
        container: &Arc<Container>,
    ) -> Result<(), StartError> {
        let injected = isolation::lock(&container.injected)
            .as_ref()
            .map(|it| it.mount_points);
        if injected.unwrap_or_default() == MountPoints::Ignored || !container.has_volumes() {
            return Ok(());
        }
        let mut interrupt = container.interrupt.subscribe();
        let prepare = || {
            let (engine, own) = (self.clone(), Arc::clone(container));
            isolation::spawn_blocking(move || engine.prepare_volumes(&own))
        };
        let prepared = async {
            let first = prepare().await;
            let leaving = match &first {
                Ok(Ok((_, leaving))) if !leaving.is_empty() => leaving,
                _ => return first,
            };
            let stopped = async {
                for other in leaving {
                    (other
                        .state
                        .subscribe()
                        .wait_for(|it| it.phase != Phase::Running)
                        .await)
                        .ok();
                }
            };
            tokio::time::timeout(STOP_LIMIT, stopped).await.ok();
            prepare().await
        };
        let message = tokio::select! {
            done = prepared => match done {
                Ok(Ok((injected, _))) => {
                    container.inject(injected);
                    return Ok(());
                }
                Ok(Err(error)) => format!("cannot record the files that uploads hide: {error}"),
                Err(error) => error.to_string(),
            },
            _ = interrupt.changed() => "the container was killed while its volumes were being prepared".into(),
        };
        Err(StartError::Failed {
            message,
            exit_code: EXIT_NOT_STARTED,
        })
    }

    /// Also returns [`Start::leaving`].
    fn prepare_volumes(
        &self,
        container: &Container,
    ) -> io::Result<(Injected, Vec<Arc<Container>>)> {
        let config = &container.record().config;
        let mut start = Start {
            config,
            injected: container.injected().unwrap_or_default(),
            others: Vec::new(),
            hidden: BTreeSet::new(),
            leaving: RefCell::default(),
        };
        let is_writable = |at: &Path| {
            config
                .mounts
                .iter()
                .any(|it| it.target == at && !it.read_only)
        };
        let writable = volumes::of(config).filter(|it| is_writable(it.0));
        for (name, mount) in BTreeMap::from_iter(writable.map(|it| (&it.1.name, it.1))) {
            let prepared = self.0.volumes.with_content(mount, |volume| {
                // Only now, since one that starts later waits for the volume.
                start.others = self.0.all();
                start.others.retain(|it| it.id != container.id);
                start.prepare(name, volume)
            });
            // A network share may lack the attributes. The application matters more.
            if let Err(error) = prepared {
                let error = notation::error::with_causes(&error);
                tracing::warn!(
                    volume = name,
                    error,
                    "the files below uploads are not looked after"
                );
            }
        }
        if !start.hidden.is_empty() {
            let text = Vec::from_iter(start.hidden).join("\n");
            std::fs::write(self.0.paths.container(&container.id).join(HIDDEN), text)?;
        }
        Ok((start.injected, start.leaving.take()))
    }

    /// Names the files in volumes that the uploads of running tasks hide, and that have other content.
    pub fn upload_problem(&self) -> Option<Problem> {
        let mut all = BTreeSet::new();
        for container in self.0.all() {
            if container.phase() != Phase::Running || !container.record().config.injects {
                continue;
            }
            if container.hidden.get().is_none() {
                let text = match std::fs::read_to_string(
                    self.0.paths.container(&container.id).join(HIDDEN),
                ) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => continue,
                    text => text.unwrap_or_default(),
                };
                (container.hidden).get_or_init(|| text.lines().map(str::to_owned).collect());
            }
            all.extend(container.hidden.get().into_iter().flatten().cloned());
        }
        let named = notation::text::listed(all, MAX_NAMED);
        (!named.is_empty()).then(|| {
            Problem::warning(
                "uploads",
                format!("uploaded settings hide files with other content: {named}"),
                "to use such a file, remove the setting from Git and deploy; otherwise rename it on that host with 'starling run --rm -l starling.writes-with=STACK -v VOLUME:/v IMAGE mv /v/FILE /v/FILE.old', and restart its service",
            )
        })
    }
}
