//! `volume export` and `volume import`. Owners are not mapped: on disk they are those that containers see, also with
//! `userns-remap`.

use super::archive::{stream, tree};
use super::extract::Extraction;
use super::pack::Tar;
use super::room::WithinRoom;
use super::walk::Node;
use super::{FilesError, TarStream};
use crate::engine::Engine;
use crate::files;
use crate::volumes::Volume;
use futures_util::future::BoxFuture;
use rustix::io::Errno;
use sandbox::Owners;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::broadcast::error::TryRecvError;

/// Name prefixes of the extended attributes in a volume's archive. An engine in a container keeps the state of its
/// overlays in `trusted.`. Labels of security modules belong to the host.
pub(super) const VOLUME_ATTRIBUTES: [&[u8]; 4] = [
    b"user.",
    b"trusted.",
    b"security.capability",
    b"system.posix_acl_",
];

/// How an archive is imported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeImport {
    /// Replace a volume that has files.
    pub force: bool,
    /// The labels of a volume that the import creates.
    pub labels: BTreeMap<String, String>,
    /// The mark of the volume's claim. Without one, an existing mark stays.
    pub mark: Option<String>,
    /// The marks of the copies that it succeeds.
    pub follows: Vec<String>,
    /// Retire a volume of that name instead of replacing its files, since it is not the one that the archive is for.
    pub retires_existing: bool,
    /// The host is in a swarm, where a standby may take the place of a volume that has a lease.
    pub is_in_swarm: bool,
}

/// The directory of an import. Dropping it discards what it holds: the unused archive, or the replaced content.
struct Staging(Engine, PathBuf);

impl Drop for Staging {
    fn drop(&mut self) {
        self.0.0.paths.discard_import(Some(&self.1));
        self.0.0.trash.notify_one();
    }
}

impl Engine {
    /// A tar of a volume, whose root is `./`. If it has running writers, that is of a snapshot as their labels describe
    /// it, with `max_pause` if given. Otherwise no writer may start before the end. `live` ignores all writers.
    ///
    /// # Errors
    /// When the volume is missing or is backed by a device, `cp` writes to it, or the snapshot fails.
    pub fn export_volume<'a>(
        &'a self,
        name: &'a str,
        live: bool,
        max_pause: Option<Duration>,
    ) -> BoxFuture<'a, Result<TarStream, FilesError>> {
        Box::pin(async move {
            let mut events = self.volume_events();
            let volume = self.volume(name)?.volume;
            refuse_device(&volume)?;
            if !live && self.is_written(name) {
                return self.export_snapshot(name, max_pause).await;
            }
            if !live {
                self.0.volumes.check_no_upload(name)?;
            }
            let tar = isolation::blocking::<_, FilesError>(move || pack(&volume.mountpoint));
            let (source, name) = (format!("volume {name}"), name.to_owned());
            let check = move || loop {
                let event = match events.try_recv() {
                    Ok(event) if event.name == name => event,
                    Ok(_) => continue,
                    Err(TryRecvError::Lagged(_)) if live => continue,
                    Err(TryRecvError::Lagged(_)) => {
                        return Err(io::Error::other(
                            "too many volumes changed to tell whether this one did",
                        ));
                    }
                    Err(_) => return Ok(()),
                };
                if matches!(event.action, "destroy" | "import") {
                    return Err(io::Error::other(
                        "the volume was removed or replaced during the export",
                    ));
                }
                if !live && event.place.is_some_and(|(_, is_writable)| is_writable) {
                    return Err(io::Error::other(
                        "a container that writes to the volume started during the export",
                    ));
                }
            };
            Ok(stream(
                tar.await?,
                source,
                Box::pin(std::future::pending()),
                check,
            ))
        })
    }

    /// Whether a writer is running, or has mounted the volume in order to start.
    fn is_written(&self, name: &str) -> bool {
        let ids = self.0.volumes.mounted_for(name);
        let mut mounted = ids.iter().filter_map(|id| self.0.get(id));
        mounted.any(|it| self.written_by(&it).contains(name))
            || !self.writers_of(&[name.to_owned()]).is_empty()
    }

    async fn export_snapshot(
        &self,
        name: &str,
        max_pause: Option<Duration>,
    ) -> Result<TarStream, FilesError> {
        let mut options = self.labeled_options(name)?;
        options.max_pause = max_pause.unwrap_or(options.max_pause);
        let prepared =
            self.prepare_snapshot(vec![name.to_owned()], options, None, Default::default());
        let snapshot = prepared.await?.take().await?;
        let (directory, aborted) = (snapshot.directory(name), snapshot.aborted());
        let tar = isolation::blocking::<_, FilesError>(move || pack(&directory)).await?;
        let tar = tar.chain(AtEnd(Some(snapshot.verifier())));
        let check = move || snapshot.check().map_err(io::Error::other);
        Ok(stream(tar, format!("volume {name}"), aborted, check))
    }

    /// Creates a volume from a tar, compressed or not, or replaces its content in one step.
    ///
    /// # Errors
    /// When the archive is damaged or truncated, the disk is full, a running container uses the volume, it has files
    /// and `force` is not set, or an automatic failover could undo the import. The volume is then unchanged.
    pub async fn import_volume(
        &self,
        name: &str,
        how: VolumeImport,
        tar: impl Read + Send + 'static,
    ) -> Result<(), FilesError> {
        let (engine, volume, asked) = (self.clone(), name.to_owned(), how.clone());
        let staging = isolation::blocking::<_, FilesError>(move || {
            // A manager admits no import during a move, so a sealed copy is from one that the swarm has forgotten.
            if asked.mark.is_some() {
                engine.0.volumes.retire_sealed(&volume)?;
            }
            if asked.retires_existing {
                let vacated = engine.make_vacant(&volume);
                vacated.map_err(|error| FilesError::Conflict(error.to_string()))?;
            }
            if let Ok(view) = engine.volume(&volume) {
                refuse_device(&view.volume)?;
            }
            let admitted = engine.0.volumes.check_replaceable(
                &volume,
                &asked,
                &engine.running_with(&volume),
            )?;
            let staging = Staging(engine.clone(), engine.0.paths.begin_import()?);
            engine.0.paths.check_beside_volumes(&staging.1)?;
            let old = engine.0.paths.volumes().join(&volume).join("_data");
            let mut tar = WithinRoom::new(tar, &staging.1)?;
            unpack(&mut tar, &staging.1.join("_data"), &old)?;
            Ok((staging, admitted))
        });
        let ((staging, admitted), name) = (staging.await?, name.to_owned());
        // A step of its own, which does not run if the caller has given up in the meantime.
        isolation::blocking::<_, FilesError>(move || {
            let (engine, directory) = (&staging.0, &staging.1);
            // A remapped container's setuid files belong to the host's root; see `remap`.
            let is_private = engine.defaults().remap.is_some();
            engine
                .0
                .volumes
                .replace(&name, &admitted, directory, how, is_private)
        })
        .await
    }

    /// The names of the running containers that mount a volume.
    pub(crate) fn running_with(&self, name: &str) -> Vec<String> {
        let ids = self.0.volumes.mounted_for(name).into_iter();
        let records = ids.filter_map(|id| Some(self.0.find(&id).ok()?.record()));
        records.map(|record| record.config.name.clone()).collect()
    }
}

/// An empty reader that fails if a function does.
struct AtEnd<F>(Option<F>);

impl<F: FnOnce() -> Result<(), FilesError>> Read for AtEnd<F> {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        let done = self.0.take().map_or(Ok(()), |it| it());
        done.map(|()| 0).map_err(io::Error::other)
    }
}

fn pack(directory: &Path) -> Result<Tar, FilesError> {
    let root = Node::of_host(directory).map_err(|error| {
        io::Error::other(format!("cannot read {}: {error}", directory.display()))
    })?;
    Ok(Tar::new(tree(b".", root)?, Owners::default(), &VOLUME_ATTRIBUTES).exact())
}

pub(crate) fn refuse_device(volume: &Volume) -> Result<(), FilesError> {
    match volume.options.is_empty() {
        true => Ok(()),
        false => Err(FilesError::Invalid(format!(
            "volume {} has driver options, so its files are on a device or a server: run tar there, or in a container that mounts it",
            volume.name
        ))),
    }
}

/// Unpacks a tar into a new directory, durably. If it has no `./`, the directory gets the owner and mode of `old`.
pub(crate) fn unpack(tar: &mut dyn Read, directory: &Path, old: &Path) -> Result<(), FilesError> {
    files::make_directory(directory, files::PUBLIC)?;
    match std::fs::metadata(old) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        old => {
            let old = old?;
            std::os::unix::fs::chown(directory, Some(old.uid()), Some(old.gid()))?;
            files::set_mode(directory, old.mode() & 0o7777)?;
        }
    }
    // Opened before the writes, since `syncfs` reports only errors after that.
    let disk = std::fs::File::open(directory)?;
    let root = Node::of_host(directory)?.fd;
    let extraction = Extraction {
        into: rooted::enter(&root, b"", |_, _, _| Err(Errno::NOENT))?,
        root: &root,
        owners: Owners::default(),
        owner: None,
        keep_kinds: false,
        is_volume: true,
    };
    extraction.run(tar)?;
    Ok(rustix::fs::syncfs(disk)?)
}
