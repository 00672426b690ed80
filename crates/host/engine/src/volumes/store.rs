//! All volumes of this host, and the containers that use them.

mod entry;
mod last_round;
mod moves;
mod reinstate;
mod replace;
mod served;
mod stamp;
mod upload;
mod vacate;

pub(super) use last_round::{LastRound, LastStreamedRound};
pub(super) use moves::Leaving;
pub use served::DiskWatches;
pub(super) use served::SERVED;
pub(crate) use served::{Joined, Servers};

use super::standby::Standbys;
use super::{
    ANONYMOUS_LABEL, LOCAL_DRIVER, Pruned, Volume, VolumeEvent, VolumeRequest, VolumeView, device,
    event, subpath,
};
use crate::clock;
use crate::config::VolumeMount;
use crate::error::VolumeError;
use crate::files;
use crate::paths::Paths;
use crate::record::load::Loaded;
use isolation::lock;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use tokio::sync::{RwLock, broadcast, watch};

/// The format version of `volume.json`. A volume with another version is left untouched.
const FORMAT: u32 = 1;
/// The name of a volume's record file.
const META: &str = "volume.json";
/// A copy of the record, used if the original is damaged.
const COPY: &str = "volume.json.copy";
/// The temporary name of either file while it is written.
const UNFINISHED: &str = "volume.json.new";
/// A file that exists while an image's content is being copied to the volume.
const FILLING: &str = "filling";
/// Where Docker keeps the options of a volume.
const DOCKER_OPTIONS: &str = "opts.json";
/// Docker's database of volumes, beside their directories.
const DOCKER_DATABASE: &str = "metadata.db";
/// Mode of a volume's directory: any user may traverse it, but only root may list it.
pub(super) const MODE: u32 = 0o701;
/// How many events a subscriber may lag behind.
const QUEUE: usize = 1024;

#[derive(Serialize, Deserialize)]
struct Row {
    format: u32,
    /// CRC-32C of the volume's text. Records that version 0.1.0 wrote have none.
    #[serde(default)]
    sum: Option<u32>,
    volume: Box<RawValue>,
}

/// A volume with its runtime state.
pub(crate) struct Entry {
    volume: Volume,
    /// Held while its device is being mounted or unmounted, or its content copied from an image. An unresponsive server
    /// can block that forever, so stops do not wait for this lock, and imports and removals only briefly.
    busy: Mutex<()>,
    /// The running containers that keep its device mounted. They are added under `busy`.
    mounted_for: Mutex<BTreeSet<String>>,
    /// Each `cp` that may write to the volume holds a clone of this. A `cp` needs no running container, and may outlast one.
    uploads: Arc<()>,
    /// Shared while a writer starts or a `cp` begins, and exclusive during the last pass of a snapshot.
    gate: Arc<RwLock<()>>,
}

#[derive(Default)]
struct Index {
    entries: BTreeMap<String, Arc<Entry>>,
    /// The containers that use each volume.
    users: BTreeMap<String, BTreeSet<String>>,
    /// Names of volumes that exist but cannot be read.
    unreadable: BTreeSet<String>,
    /// The running containers that mount each volume whose record was missing when the daemon started.
    mounted_without_record: BTreeMap<String, BTreeSet<String>>,
}

/// All volumes.
pub(crate) struct Store {
    paths: Paths,
    index: Mutex<Index>,
    events: broadcast::Sender<VolumeEvent>,
    changes: watch::Sender<()>,
    pub(super) standbys: Standbys,
    servers: Servers,
}

/// A volume that a container got; see [`Store::claim`].
pub(crate) struct Claim(Arc<Entry>);

impl Store {
    /// Loads the volumes. `users` maps each volume to its containers. Anonymous volumes of removed containers are
    /// removed, and those of unreadable containers count as in use.
    pub(crate) fn open(
        paths: &Paths,
        users: BTreeMap<String, BTreeSet<String>>,
        containers: &Loaded,
        servers: Servers,
    ) -> io::Result<Store> {
        let store = Store {
            paths: paths.clone(),
            index: Mutex::default(),
            events: broadcast::Sender::new(QUEUE),
            changes: watch::Sender::default(),
            standbys: Standbys::open(paths),
            servers,
        };
        subpath::clear(&paths.mounts())?;
        paths.discard_import(None);
        store.discard_partials();
        if disk::exists(&paths.snapshots())? {
            store.discard_partial(&paths.snapshots());
        }
        let mut index = Index {
            users,
            ..Index::default()
        };
        // Version 0.2.0 may have been run on Docker's data root. A volume without a record is Docker's then.
        let shared_with_docker = disk::is_file(&paths.volumes().join(DOCKER_DATABASE))?;
        for entry in std::fs::read_dir(paths.volumes())? {
            let directory = entry?.path();
            let volume = match read(&directory) {
                Ok(volume) => volume,
                Err(error) => {
                    let path = directory.display();
                    let name = directory.file_name().unwrap_or_default().to_string_lossy();
                    // Without any record, the next request for the volume defines it.
                    let is_absent = |file| matches!(disk::exists(&directory.join(file)), Ok(false));
                    if is_absent(META) && is_absent(COPY) {
                        if !shared_with_docker
                            && (index.users.contains_key(&*name) || !remove_unfinished(&directory))
                        {
                            tracing::warn!(%path, "this volume has no record: it gets one when it is used");
                        }
                        continue;
                    }
                    index.unreadable.insert(name.into_owned());
                    tracing::error!(%path, %error, "this volume cannot be read: it is left alone");
                    continue;
                }
            };
            let entry = Entry::new(volume);
            let volume = &entry.volume;
            if let Some(owner) = &volume.owner {
                let stays = containers.leave_volumes.contains(owner)
                    || index.users.contains_key(&volume.name);
                if containers.gone.contains(owner) && !stays && store.discard_own(&entry) {
                    continue;
                }
                if containers.unreadable.contains(owner) {
                    let users = index.users.entry(volume.name.clone()).or_default();
                    users.insert(owner.clone());
                }
            }
            let name = volume.name.clone();
            index.entries.insert(name, Arc::new(entry));
        }
        *lock(&store.index) = index;
        Ok(store)
    }

    pub(crate) fn subscribe(&self) -> broadcast::Receiver<VolumeEvent> {
        self.events.subscribe()
    }

    pub(super) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    pub(super) fn note_change(&self) {
        self.changes.send_replace(());
    }

    fn emit(&self, event: VolumeEvent) {
        self.note_change();
        // There may be no subscribers.
        let _ = self.events.send(event);
    }

    pub(crate) fn list(&self) -> Vec<VolumeView> {
        let index = lock(&self.index);
        let views = index.entries.values().map(|entry| index.view(entry));
        views.collect()
    }

    /// The names of the volumes that exist but cannot be read.
    pub(super) fn unreadable(&self) -> BTreeSet<String> {
        lock(&self.index).unreadable.clone()
    }

    pub(crate) fn get(&self, name: &str) -> Result<VolumeView, VolumeError> {
        let index = lock(&self.index);
        let entry = index.entries.get(name);
        let entry = entry.ok_or_else(|| VolumeError::NotFound(name.into()))?;
        Ok(index.view(entry))
    }

    pub(crate) fn create(&self, request: VolumeRequest) -> Result<VolumeView, VolumeError> {
        let mut index = lock(&self.index);
        let entry = self.ensure(&mut index, request, None)?;
        Ok(index.view(&entry))
    }

    /// Registers a container as a user of the volume, creating the volume if necessary.
    pub(crate) fn claim(&self, mount: &VolumeMount, container: &str) -> Result<Claim, VolumeError> {
        let request = VolumeRequest {
            name: mount.name.clone(),
            driver: mount.driver.clone(),
            options: mount.options.clone(),
            labels: mount.labels.clone(),
        };
        let owner = mount.anonymous.then(|| container.to_owned());
        let mut index = lock(&self.index);
        let entry = self.ensure(&mut index, request, owner)?;
        let users = index.users.entry(mount.name.clone()).or_default();
        users.insert(container.into());
        Ok(Claim(entry))
    }

    /// Finds or creates a volume. The index stays locked while the record is written, which takes a millisecond and is rare.
    fn ensure(
        &self,
        index: &mut Index,
        request: VolumeRequest,
        owner: Option<String>,
    ) -> Result<Arc<Entry>, VolumeError> {
        check_driver(&request.driver)?;
        if let Some(entry) = index.entries.get(&request.name) {
            return Ok(Arc::clone(entry));
        }
        device::check(&request.options)?;
        let unnamed = request.name.is_empty();
        let name = if unnamed {
            crate::create::new_id().map_err(io_error("/dev/urandom"))?
        } else {
            check_name(&request.name)?;
            self.check_not_arriving(&request.name)?;
            request.name
        };
        let mut labels = request.labels;
        if unnamed || owner.is_some() {
            labels.insert(ANONYMOUS_LABEL.into(), String::new());
        }
        let directory = self.paths.volumes().join(&name);
        if index.unreadable.contains(&name) {
            let text = "the record is damaged or was written by a newer version: restore it, or move the volume's directory away, and restart the daemon";
            return Err(io_error(directory.join(META))(io::Error::other(text)));
        }
        let volume = Volume {
            mountpoint: directory.join("_data"),
            name,
            labels,
            options: request.options,
            created_at: clock::now(),
            owner,
        };
        let has = |file| disk::exists(&directory.join(file)).map_err(io_error(&directory));
        // A volume that was added manually since startup keeps its record, also if that cannot be read.
        let volume = match read(&directory) {
            Ok(found) => found,
            Err(error) if has(META)? || has(COPY)? => {
                return Err(io_error(directory.join(META))(error));
            }
            Err(_) if has(DOCKER_OPTIONS)? => {
                let text =
                    "this is a Docker volume whose options would be lost: choose another name";
                return Err(io_error(&directory)(io::Error::other(text)));
            }
            Err(_) => Self::write_new(&directory, volume)?,
        };
        self.emit(event(&volume.name, "create", None));
        let entry = Arc::new(Entry::new(volume));
        let name = entry.volume.name.clone();
        let running = index.mounted_without_record.remove(&name);
        lock(&entry.mounted_for).extend(running.into_iter().flatten());
        index.entries.insert(name, Arc::clone(&entry));
        Ok(entry)
    }

    fn write_new(directory: &Path, volume: Volume) -> Result<Volume, VolumeError> {
        match write(directory, &volume) {
            Ok(()) => Ok(volume),
            Err(error) => {
                remove_unfinished(directory);
                Err(io_error(directory)(error))
            }
        }
    }

    /// Unregisters a removed container as a user of its volumes. With `with_own`, it also removes the container's anonymous
    /// volumes.
    pub(crate) fn release(
        &self,
        names: impl Iterator<Item = String>,
        container: &str,
        with_own: bool,
    ) {
        let mut index = lock(&self.index);
        for name in names {
            if let Some(users) = index.users.get_mut(&name) {
                users.remove(container);
                if users.is_empty() {
                    index.users.remove(&name);
                }
            }
            let entry = index.entries.get(&name);
            if let Some(entry) = entry {
                lock(&entry.mounted_for).remove(container);
            }
            let owned = entry.filter(|e| e.volume.owner.as_deref() == Some(container));
            let goes = with_own && !index.users.contains_key(&name);
            if goes && owned.is_some_and(|entry| self.discard_own(entry)) {
                index.entries.remove(&name);
            }
        }
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), VolumeError> {
        let entry = lock(&self.index).unused(name)?;
        // Do not lock the index: a share may be slow and would block all other volumes.
        entry
            .unmount_idle()
            .map_err(io_error(&entry.volume.mountpoint))?;
        let mut index = lock(&self.index);
        let entry = index.unused(name)?;
        self.discard(&entry)
            .map_err(io_error(&entry.volume.mountpoint))?;
        index.entries.remove(name);
        Ok(())
    }

    pub(crate) fn prune(&self, wanted: impl Fn(&Volume) -> bool) -> Pruned {
        let mut pruned = Pruned::default();
        for view in self.list() {
            if !view.users.is_empty() || !wanted(&view.volume) {
                continue;
            }
            if self.is_left_by_move(&view.volume) {
                continue;
            }
            // Removing a device-backed volume frees no space.
            let bytes = match view.volume.options.is_empty() {
                true => crate::contents::size_below(&view.volume.mountpoint),
                false => 0,
            };
            // A container may have claimed it in the meantime.
            if self.remove(&view.volume.name).is_ok() {
                pruned.bytes += bytes;
                pruned.names.push(view.volume.name);
            }
        }
        pruned
    }

    /// Moves a volume into the trash, unless its device stays mounted.
    fn discard(&self, entry: &Entry) -> io::Result<()> {
        let name = &entry.volume.name;
        entry.unmount_idle()?;
        let _uncovered = self.uncover(name)?;
        match self.paths.discard_volume(name) {
            // The volume's directory was already deleted.
            Err(_) if matches!(self.paths.volumes().join(name).try_exists(), Ok(false)) => {}
            other => other?,
        }
        self.emit(event(name, "destroy", None));
        Ok(())
    }

    /// Discards the volume of a removed container, and returns whether that succeeded.
    fn discard_own(&self, entry: &Entry) -> bool {
        let gone = self.discard(entry).inspect_err(|error| {
            tracing::warn!(volume = entry.volume.name, %error, "cannot remove the volume of a removed container");
        });
        gone.is_ok()
    }

    /// Fills an empty volume, or its empty subpath `part`, with what an image has at the mount's target.
    pub(crate) fn fill(
        &self,
        claim: &Claim,
        part: &str,
        lower: &[PathBuf],
        target: &Path,
    ) -> Result<(), VolumeError> {
        let volume = &claim.0.volume;
        let _busy = lock(&claim.0.busy);
        self.check_not_leaving(&volume.name)?;
        device::mount(volume)?;
        let mountpoint = self
            .content(&claim.0, served::Need::Any)
            .map_err(io_error(&volume.mountpoint))?;
        let volume = &Volume {
            mountpoint,
            ..volume.clone()
        };
        let in_use = claim.0.is_in_use();
        let filled = match part {
            "" => self.fill_once(volume, in_use, lower, target),
            _ => subpath::fill(volume, part, in_use, lower, target, &self.paths),
        };
        if !claim.0.is_in_use() && !volume.options.is_empty() {
            device::unmount(volume).map_err(io_error(&volume.mountpoint))?;
        }
        filled.map_err(|source| VolumeError::Copy {
            name: volume.name.clone(),
            target: target.into(),
            source,
        })
    }

    /// Fills a volume from an image, if it is empty. A partial copy, left by a full disk or a crash, is redone from scratch.
    /// The exception is a volume that others may have written to since: running containers, or other hosts that share its
    /// device.
    fn fill_once(
        &self,
        volume: &Volume,
        in_use: bool,
        lower: &[PathBuf],
        target: &Path,
    ) -> io::Result<()> {
        let copy = |begin: &dyn Fn() -> io::Result<()>| {
            super::copy::fill(
                lower,
                target,
                &volume.mountpoint,
                &self.paths.empty(),
                begin,
            )
        };
        let directory = self.paths.volumes().join(&volume.name);
        if in_use {
            return super::copy::keeping_owner(&volume.mountpoint, || copy(&|| Ok(())));
        }
        if !volume.options.is_empty() || self.has_foreign_mount(&volume.name)? {
            return copy(&|| Ok(()));
        }
        let mark = directory.join(FILLING);
        if disk::exists(&mark)? {
            clear(&volume.mountpoint)?;
        } else if std::fs::read_dir(&volume.mountpoint)?.next().is_some() {
            return Ok(());
        }
        let copied = copy(&|| std::fs::File::create(&mark).map(drop));
        if copied.is_err() {
            clear(&volume.mountpoint)?;
        }
        if disk::exists(&mark)? {
            // The content must be on disk before the mark is removed: the container's record is synced next, which
            // might also persist the mark's removal.
            rustix::fs::syncfs(std::fs::File::open(&directory)?)?;
            end_filling(&directory)?;
        }
        copied
    }

    /// The path to bind into a container that is being started. A device is mounted, and stays so until
    /// [`Store::unmount`].
    pub(crate) fn mount(
        &self,
        mount: &VolumeMount,
        container: &str,
        number: usize,
        place: (PathBuf, bool),
    ) -> Result<PathBuf, VolumeError> {
        let entry = lock(&self.index).entries.get(&mount.name).cloned();
        let directory = self.paths.volumes().join(&mount.name);
        let entry = match entry {
            Some(entry) => entry,
            // The volume's record was lost, but its content is still there.
            None if disk::is_dir(&directory).map_err(io_error(&directory))? => {
                self.claim(mount, container)?.0
            }
            None => return Err(VolumeError::NotFound(mount.name.clone())),
        };
        let busy = lock(&entry.busy);
        self.check_not_leaving(&mount.name)?;
        // The device is mounted even if the volume is in use: a container of an earlier daemon has its own mount, but the host
        // may have none.
        device::mount(&entry.volume)?;
        // From now on the content belongs to the container, and must not be cleared as a partial copy of an image.
        let directory = self.paths.volumes().join(&mount.name);
        end_filling(&directory).map_err(io_error(&directory))?;
        let content = self.content_for(&entry, mount)?;
        last_round::forget(&directory);
        lock(&entry.mounted_for).insert(container.into());
        drop(busy);
        self.emit(VolumeEvent {
            place: Some(place),
            ..event(&mount.name, "mount", Some(container))
        });
        if mount.subpath.is_empty() {
            return Ok(content);
        }
        let at = self.paths.mounts().join(format!("{container}.{number}"));
        let failed = |source| VolumeError::Subpath {
            name: mount.name.clone(),
            subpath: mount.subpath.clone(),
            source,
        };
        if mount.labels.contains_key(notation::mounts::DIRECTORY_LABEL) {
            subpath::create(&content, &mount.subpath).map_err(failed)?;
        }
        subpath::mount("volume", &content, &mount.subpath, &at).map_err(failed)?;
        Ok(at)
    }

    /// Runs `work` on the content of a volume that is mounted for a container. No other container mounts it meanwhile.
    pub(crate) fn with_content(
        &self,
        mount: &VolumeMount,
        work: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<(), VolumeError> {
        let entry = lock(&self.index).entries.get(&mount.name).cloned();
        let entry = entry.ok_or_else(|| VolumeError::NotFound(mount.name.clone()))?;
        let _busy = lock(&entry.busy);
        self.check_not_leaving(&mount.name)?;
        let content = self.content_for(&entry, mount)?;
        work(&content).map_err(io_error(&content))
    }

    /// Unmounts a container's temporary subpath mounts, once it has its own mounts or has failed to start.
    pub(crate) fn started(&self, container: &str) {
        if let Err(error) = subpath::unmount(&self.paths.mounts(), container) {
            tracing::warn!(container, %error, "a volume subpath stays mounted until the next start");
        }
    }

    /// Counts a `cp` as a writer of the volume until the result is dropped. Call it before the volume is mounted.
    pub(crate) fn begin_upload(&self, name: &str) -> Option<Arc<()>> {
        let index = lock(&self.index);
        index.entries.get(name).map(|it| Arc::clone(&it.uploads))
    }

    /// See [`Entry::gate`].
    pub(super) fn gate(&self, name: &str) -> Result<Arc<RwLock<()>>, VolumeError> {
        let gate = lock(&self.index)
            .entries
            .get(name)
            .map(|it| Arc::clone(&it.gate));
        gate.ok_or_else(|| VolumeError::NotFound(name.into()))
    }

    /// Fails while a volume has only a part of the files that it gets from an image.
    pub(super) fn check_filled(&self, name: &str) -> io::Result<()> {
        match self.directory(name)?.join(FILLING).try_exists()? {
            true => Err(io::Error::other(
                "it has only a part of its image's files: start its container first",
            )),
            false => Ok(()),
        }
    }

    /// Registers a running container that an earlier daemon started.
    pub(crate) fn adopt(&self, names: impl Iterator<Item = String>, container: &str) {
        for name in names {
            let mut index = lock(&self.index);
            if let Some(entry) = index.entries.get(&name).cloned() {
                drop(index);
                lock(&entry.mounted_for).insert(container.into());
            } else {
                let running = index.mounted_without_record.entry(name).or_default();
                running.insert(container.into());
            }
        }
    }

    /// Releases the mounts of a container that has stopped.
    pub(crate) fn unmount(&self, names: impl Iterator<Item = String>, container: &str) {
        for name in names {
            let mut index = lock(&self.index);
            let Some(entry) = index.entries.get(&name).cloned() else {
                if let Some(running) = index.mounted_without_record.get_mut(&name) {
                    running.remove(container);
                }
                continue;
            };
            drop(index);
            if !lock(&entry.mounted_for).remove(container) {
                continue;
            }
            self.emit(event(&name, "unmount", Some(container)));
            entry.tidy();
        }
    }

    /// Unmounts unused devices that an earlier daemon left mounted.
    pub(crate) fn tidy(&self) {
        let entries: Vec<_> = lock(&self.index).entries.values().cloned().collect();
        for entry in entries {
            entry.tidy();
        }
    }
}

impl Index {
    /// The named volume, unless a container uses it.
    fn unused(&self, name: &str) -> Result<Arc<Entry>, VolumeError> {
        let entry = self.entries.get(name);
        let entry = entry.ok_or_else(|| VolumeError::NotFound(name.into()))?;
        if let Some(users) = self.users.get(name).filter(|users| !users.is_empty()) {
            let users: Vec<&str> = users.iter().map(String::as_str).collect();
            return Err(VolumeError::InUse {
                name: name.into(),
                users: users.join(", "),
            });
        }
        Ok(Arc::clone(entry))
    }

    fn view(&self, entry: &Entry) -> VolumeView {
        let users = self.users.get(&entry.volume.name);
        VolumeView {
            volume: entry.volume.clone(),
            users: users.cloned().unwrap_or_default(),
        }
    }
}

fn io_error(path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> VolumeError {
    let path = path.as_ref().to_owned();
    move |source| VolumeError::Files { path, source }
}

pub(super) fn check_driver(driver: &str) -> Result<(), VolumeError> {
    match driver {
        "" | LOCAL_DRIVER => Ok(()),
        other => Err(VolumeError::Driver(other.into())),
    }
}

/// Checks a volume's name, with Docker's rule and messages.
fn check_name(name: &str) -> Result<(), VolumeError> {
    if name.len() < 2 {
        let text = "volume name is too short, names should be at least two alphanumeric characters";
        return Err(VolumeError::Invalid(text.into()));
    }
    let first = name
        .bytes()
        .next()
        .is_some_and(|b| b.is_ascii_alphanumeric());
    let rest = |b: u8| b.is_ascii_alphanumeric() || b"_.-".contains(&b);
    // The kernel's limit of a file name.
    if !first || !name.bytes().all(rest) || name.len() > 255 {
        return Err(VolumeError::Invalid(format!(
            "create {name}: \"{name}\" includes invalid characters for a local volume name, only \
             \"[a-zA-Z0-9][a-zA-Z0-9_.-]\" are allowed. If you intended to pass a host directory, use absolute path"
        )));
    }
    Ok(())
}

/// Reads a volume's record, falling back to the copy.
fn read(directory: &Path) -> io::Result<Volume> {
    let read = |name| read_file(&directory.join(name), directory);
    read(META).or_else(|error| {
        let volume = read(COPY).map_err(|_| error)?;
        tracing::warn!(
            volume = volume.name,
            "the volume's record is damaged: using the copy"
        );
        Ok(volume)
    })
}

fn read_file(path: &Path, directory: &Path) -> io::Result<Volume> {
    let row: Row = serde_json::from_slice(&std::fs::read(path)?)?;
    if row.format != FORMAT {
        return Err(io::Error::other(
            "its record was written by a newer version",
        ));
    }
    let text = row.volume.get();
    if row
        .sum
        .is_some_and(|sum| sum != crc32c::crc32c(text.as_bytes()))
    {
        return Err(io::Error::other("its record is damaged"));
    }
    let mut volume: Volume = serde_json::from_str(text)?;
    if directory
        .file_name()
        .is_none_or(|name| name != volume.name.as_str())
    {
        return Err(io::Error::other("its record belongs to another volume"));
    }
    volume.mountpoint = directory.join("_data");
    Ok(volume)
}

/// Creates a volume on disk. The record is written last, since the volume exists only then. Existing content is kept.
fn write(directory: &Path, volume: &Volume) -> io::Result<()> {
    for (path, mode) in [(directory, MODE), (&volume.mountpoint, files::PUBLIC)] {
        match files::make_directory(path, mode) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            other => other?,
        }
    }
    write_record(directory, volume, COPY, disk::Durability::Content)?;
    write_record(directory, volume, META, disk::Durability::Full)?;
    disk::sync_parent(directory)
}

fn write_record(
    directory: &Path,
    volume: &Volume,
    name: &str,
    durability: disk::Durability,
) -> io::Result<()> {
    let text = serde_json::to_string(volume)?;
    let row = Row {
        format: FORMAT,
        sum: Some(crc32c::crc32c(text.as_bytes())),
        volume: RawValue::from_string(text)?,
    };
    disk::replace(&directory.join(name), disk::PRIVATE)
        .through(directory.join(UNFINISHED))
        .durability(durability)
        .write(serde_json::to_vec(&row)?)
}

/// Removes the remains of an interrupted [`write`], and returns whether the directory is gone. Only empty directories
/// are removed, so the content of a volume whose record was lost is kept.
fn remove_unfinished(directory: &Path) -> bool {
    let _ = std::fs::remove_file(directory.join(UNFINISHED));
    let _ = std::fs::remove_dir(directory.join("_data"));
    std::fs::remove_dir(directory).is_ok()
}

/// Durably removes the mark of a partial copy. If it reappeared, data written by containers would be deleted.
fn end_filling(directory: &Path) -> io::Result<()> {
    match std::fs::remove_file(directory.join(FILLING)) {
        Ok(()) => std::fs::File::open(directory)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Deletes a directory's content.
pub(super) fn clear(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        rooted::remove_tree(&entry?.path())?;
    }
    Ok(())
}
