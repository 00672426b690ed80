//! All volumes of this host, and who uses them.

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
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};
use tokio::sync::broadcast;

/// Version of `volume.json`. Another one is not read, and its volume is left alone.
const FORMAT: u32 = 1;
/// Name of the file that says what a volume is.
const META: &str = "volume.json";
/// Its copy, for when it is damaged.
const COPY: &str = "volume.json.copy";
/// Either of them while it is written.
const UNFINISHED: &str = "volume.json.new";
/// Mark of a volume that an image's content is being copied to.
const FILLING: &str = "filling";
/// Where Docker keeps the options of a volume.
const DOCKER_OPTIONS: &str = "opts.json";
/// Docker's database of volumes, beside their directories.
const DOCKER_DATABASE: &str = "metadata.db";
/// Mode of a volume's directory: programs of any user may go through it, only root sees what is in it.
pub(super) const MODE: u32 = 0o701;
/// Events that a listener may be behind.
const QUEUE: usize = 1024;

#[derive(Serialize, Deserialize)]
struct Row {
    format: u32,
    /// CRC-32C of the volume's text; none in what version 0.1.0 wrote.
    #[serde(default)]
    sum: Option<u32>,
    volume: Box<RawValue>,
}

/// A volume with what is done with it.
pub(crate) struct Entry {
    volume: Volume,
    /// Held while its device is mounted or unmounted, or its content copied from an image. A silent server can make that last
    /// for ever, so whoever stops or removes something does not wait for it.
    busy: Mutex<()>,
    /// Containers that run with it: its device stays mounted. They are added under `busy`.
    mounted_for: Mutex<BTreeSet<String>>,
}

#[derive(Default)]
struct Index {
    entries: BTreeMap<String, Arc<Entry>>,
    /// Containers that have it.
    users: BTreeMap<String, BTreeSet<String>>,
    /// Names of volumes that are there but cannot be read.
    unreadable: BTreeSet<String>,
}

/// All volumes.
pub(crate) struct Store {
    paths: Paths,
    index: Mutex<Index>,
    events: broadcast::Sender<VolumeEvent>,
}

/// A volume that a container got; see [`Store::claim`].
pub(crate) struct Claim(Arc<Entry>);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Store {
    /// Reads what is there. `users` says which container has which volume. What belongs to a container that was removed
    /// goes; what belongs to one that cannot be read is in use by it.
    pub(crate) fn open(
        paths: &Paths,
        users: BTreeMap<String, BTreeSet<String>>,
        containers: &Loaded,
    ) -> io::Result<Store> {
        let store = Store {
            paths: paths.clone(),
            index: Mutex::default(),
            events: broadcast::Sender::new(QUEUE),
        };
        subpath::clear(&paths.mounts())?;
        let mut index = Index {
            users,
            ..Index::default()
        };
        // Version 0.2.0 may have been run on Docker's data root. A volume without a record is Docker's then.
        let shared_with_docker = paths.volumes().join(DOCKER_DATABASE).is_file();
        for entry in std::fs::read_dir(paths.volumes())? {
            let directory = entry?.path();
            let volume = match read(&directory) {
                Ok(volume) => volume,
                Err(error) => {
                    let path = directory.display();
                    let name = directory.file_name().unwrap_or_default().to_string_lossy();
                    // Without any record, whoever wants the volume next says what it is.
                    if !directory.join(META).exists() && !directory.join(COPY).exists() {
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

    fn emit(&self, event: VolumeEvent) {
        // Nobody may be listening.
        let _ = self.events.send(event);
    }

    pub(crate) fn list(&self) -> Vec<VolumeView> {
        let index = lock(&self.index);
        let views = index.entries.values().map(|entry| index.view(entry));
        views.collect()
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

    /// Gives a container the volume, which is made when it is not there.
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

    /// The lock of the index is held over the writing: making a volume takes a millisecond and is rare.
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
            request.name
        };
        let mut labels = request.labels;
        if unnamed || owner.is_some() {
            labels.insert(ANONYMOUS_LABEL.into(), String::new());
        }
        let directory = self.paths.volumes().join(&name);
        if index.unreadable.contains(&name) {
            let text = "it is damaged or of a later version: restore it, or move the volume's directory away, and restart the daemon";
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
        // One that was put there by hand since the start keeps what it is.
        let volume = match read(&directory) {
            Ok(found) => found,
            Err(_) if directory.join(DOCKER_OPTIONS).exists() => {
                let text = "it is a volume of Docker with options, which would be lost: choose another name";
                return Err(io_error(&directory)(io::Error::other(text)));
            }
            Err(_) => Self::write_new(&directory, volume)?,
        };
        self.emit(event(&volume.name, "create", None));
        let entry = Arc::new(Entry::new(volume));
        let name = entry.volume.name.clone();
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

    /// The container is gone: so are the volumes that belonged to it.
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
        // Without the lock of the index: a share may take long, and all other volumes would wait.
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
            // Of what is mounted nothing is freed.
            let bytes = match view.volume.options.is_empty() {
                true => crate::contents::size_below(&view.volume.mountpoint),
                false => 0,
            };
            // Somebody may have taken it meanwhile.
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
        match self.paths.discard_volume(name) {
            // Somebody has deleted its directory.
            Err(_) if matches!(self.paths.volumes().join(name).try_exists(), Ok(false)) => {}
            other => other?,
        }
        self.emit(event(name, "destroy", None));
        Ok(())
    }

    /// Discards the volume of a removed container, and says whether it is gone.
    fn discard_own(&self, entry: &Entry) -> bool {
        let gone = self.discard(entry).inspect_err(|error| {
            tracing::warn!(volume = entry.volume.name, %error, "the volume of a removed container stays");
        });
        gone.is_ok()
    }

    /// Fills an empty volume with what an image has at the mount's target.
    pub(crate) fn fill(
        &self,
        claim: &Claim,
        lower: &[PathBuf],
        target: &Path,
    ) -> Result<(), VolumeError> {
        let volume = &claim.0.volume;
        let _busy = lock(&claim.0.busy);
        device::mount(volume)?;
        let filled = self.fill_once(volume, claim.0.is_in_use(), lower, target);
        if !claim.0.is_in_use() && !volume.options.is_empty() {
            device::unmount(volume).map_err(io_error(&volume.mountpoint))?;
        }
        filled.map_err(|source| VolumeError::Copy {
            name: volume.name.clone(),
            target: target.into(),
            source,
        })
    }

    /// What a full disk or a crash has left half copied is copied again as a whole; but not where others may have written
    /// meanwhile: containers that run with the volume, other hosts that have its device.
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
        if in_use || !volume.options.is_empty() || rooted::is_mount_point(&volume.mountpoint)? {
            return copy(&|| Ok(()));
        }
        let directory = self.paths.volumes().join(&volume.name);
        let mark = directory.join(FILLING);
        if mark.exists() {
            clear(&volume.mountpoint)?;
        } else if std::fs::read_dir(&volume.mountpoint)?.next().is_some() {
            return Ok(());
        }
        let copied = copy(&|| std::fs::File::create(&mark).map(drop));
        if copied.is_err() {
            clear(&volume.mountpoint)?;
        }
        if mark.exists() {
            // It must not go before the content is on disk: the record of a container is synced next, and might take the
            // mark's end along.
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
        let entry = match entry {
            Some(entry) => entry,
            // Its record was lost, not its content.
            None if self.paths.volumes().join(&mount.name).is_dir() => {
                self.claim(mount, container)?.0
            }
            None => return Err(VolumeError::NotFound(mount.name.clone())),
        };
        let busy = lock(&entry.busy);
        // Also when others run with it: a container that was adopted has its own mount, but the host may not.
        device::mount(&entry.volume)?;
        // From now on its content is the container's.
        let directory = self.paths.volumes().join(&mount.name);
        end_filling(&directory).map_err(io_error(&directory))?;
        lock(&entry.mounted_for).insert(container.into());
        drop(busy);
        self.emit(VolumeEvent {
            place: Some(place),
            ..event(&mount.name, "mount", Some(container))
        });
        if mount.subpath.is_empty() {
            return Ok(entry.volume.mountpoint.clone());
        }
        let at = self.paths.mounts().join(format!("{container}.{number}"));
        subpath::mount(&entry.volume.mountpoint, &mount.subpath, &at).map_err(|source| {
            VolumeError::Subpath {
                name: mount.name.clone(),
                subpath: mount.subpath.clone(),
                source,
            }
        })?;
        Ok(at)
    }

    /// The container has its own mounts now, or will never have: parts of volumes are not needed any more.
    pub(crate) fn started(&self, container: &str) {
        if let Err(error) = subpath::unmount(&self.paths.mounts(), container) {
            tracing::warn!(container, %error, "a part of a volume stays mounted until the next start");
        }
    }

    /// The container runs already: it was started by an earlier daemon.
    pub(crate) fn adopt(&self, names: impl Iterator<Item = String>, container: &str) {
        for name in names {
            let entry = lock(&self.index).entries.get(&name).cloned();
            if let Some(entry) = entry {
                lock(&entry.mounted_for).insert(container.into());
            }
        }
    }

    /// The container does not run any more.
    pub(crate) fn unmount(&self, names: impl Iterator<Item = String>, container: &str) {
        for name in names {
            let entry = lock(&self.index).entries.get(&name).cloned();
            let Some(entry) = entry else {
                continue;
            };
            if !lock(&entry.mounted_for).remove(container) {
                continue;
            }
            self.emit(event(&name, "unmount", Some(container)));
            entry.tidy();
        }
    }

    /// Unmounts what an earlier daemon left and nobody uses.
    pub(crate) fn tidy(&self) {
        let entries: Vec<_> = lock(&self.index).entries.values().cloned().collect();
        for entry in entries {
            entry.tidy();
        }
    }
}

impl Entry {
    fn new(volume: Volume) -> Entry {
        Entry {
            volume,
            busy: Mutex::default(),
            mounted_for: Mutex::default(),
        }
    }

    fn is_in_use(&self) -> bool {
        !lock(&self.mounted_for).is_empty()
    }

    /// Fails, and does not wait, while somebody uses or mounts it.
    fn unmount_idle(&self) -> io::Result<()> {
        let busy = self.busy.try_lock();
        if matches!(busy, Err(TryLockError::WouldBlock)) || self.is_in_use() {
            let text = "it is being mounted or unmounted: try again when its server answers";
            return Err(io::Error::new(io::ErrorKind::WouldBlock, text));
        }
        device::unmount(&self.volume)
    }

    /// Unmounts its device if nobody needs it.
    fn tidy(&self) {
        let volume = &self.volume;
        if volume.options.is_empty()
            || matches!(rooted::is_mount_point(&volume.mountpoint), Ok(false))
        {
            return;
        }
        if let Err(error) = self.unmount_idle()
            && error.kind() != io::ErrorKind::WouldBlock
        {
            tracing::warn!(volume = volume.name, %error, "its device stays mounted");
        }
    }
}

impl Index {
    /// The volume of this name, unless a container has it.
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

fn check_driver(driver: &str) -> Result<(), VolumeError> {
    match driver {
        "" | LOCAL_DRIVER => Ok(()),
        other => Err(VolumeError::Driver(other.into())),
    }
}

/// Docker's rule and texts.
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

/// The volume as its file says, or the copy.
fn read(directory: &Path) -> io::Result<Volume> {
    let read = |name| read_file(&directory.join(name), directory);
    read(META).or_else(|error| {
        let volume = read(COPY).map_err(|_| error)?;
        tracing::warn!(
            volume = volume.name,
            "its record is damaged: the copy is used"
        );
        Ok(volume)
    })
}

fn read_file(path: &Path, directory: &Path) -> io::Result<Volume> {
    let row: Row = serde_json::from_slice(&std::fs::read(path)?)?;
    if row.format != FORMAT {
        return Err(io::Error::other("its record is of a later version"));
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
        return Err(io::Error::other("its record is of another volume"));
    }
    volume.mountpoint = directory.join("_data");
    Ok(volume)
}

/// The record comes last: without it there is no volume. Content of one that has lost its record stays.
fn write(directory: &Path, volume: &Volume) -> io::Result<()> {
    for (path, mode) in [(directory, MODE), (&volume.mountpoint, files::PUBLIC)] {
        match files::make_directory(path, mode) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            other => other?,
        }
    }
    let text = serde_json::to_string(volume)?;
    let row = Row {
        format: FORMAT,
        sum: Some(crc32c::crc32c(text.as_bytes())),
        volume: RawValue::from_string(text)?,
    };
    let text = serde_json::to_vec(&row)?;
    let new = directory.join(UNFINISHED);
    for name in [COPY, META] {
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(&new)?;
        file.write_all(&text)?;
        file.sync_all()?;
        std::fs::rename(&new, directory.join(name))?;
    }
    std::fs::File::open(directory)?.sync_all()?;
    let parent = directory.parent().unwrap_or(directory);
    std::fs::File::open(parent)?.sync_all()
}

/// Removes what [`write`] has left when it was cut short, and says whether that was all. Only what is empty goes: the content of
/// a volume whose record was lost is still there.
fn remove_unfinished(directory: &Path) -> bool {
    let _ = std::fs::remove_file(directory.join(UNFINISHED));
    let _ = std::fs::remove_dir(directory.join("_data"));
    std::fs::remove_dir(directory).is_ok()
}

/// Takes the mark of a half copied volume away, durably: if it came back, what containers have written would go.
fn end_filling(directory: &Path) -> io::Result<()> {
    match std::fs::remove_file(directory.join(FILLING)) {
        Ok(()) => std::fs::File::open(directory)?.sync_all(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Deletes what is in a directory.
fn clear(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        rooted::remove_tree(&entry?.path())?;
    }
    Ok(())
}
