//! The states on disk of a volume that moves between hosts. Each step is one rename or one file, and can be repeated.
//!
//! ```text
//! <data root>/incoming/.rounds-<hash>      a temporary standby copy, which the next daemon continues
//! <data root>/incoming/.partial-<random>   the same, left by an earlier version; it is deleted
//! <data root>/incoming/<name>/<move>       a sealed copy: a complete, marked volume that is not installed yet
//! <data root>/volumes/<name>/leaving       the last copy has begun, so no container may start with the volume
//! ```

use super::{COPY, Entry, FILLING, Index, META, Store, check_name, io_error, lock};
use super::{read, read_file, write, write_record};
use crate::engine::Engine;
use crate::error::VolumeError;
use crate::files;
use crate::record::Phase;
use crate::volumes::copies::{RETIRED_LABEL, as_retired, write_chain};
use crate::volumes::mark::MARK;
use crate::volumes::{ANONYMOUS_LABEL, Transfer, Volume, VolumeMark, event};
use rustix::fs::{CWD, RenameFlags};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use volume_copy::mirror::{identity, seal};

const LEAVING: &str = "leaving";
/// The prefix of the name of a partial copy's directory. No volume's name begins like this.
const PARTIAL: &str = ".partial-";

/// Renames durably, and never over something that exists.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)?;
    disk::sync_parent(to)?;
    disk::sync_parent(from)
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk::sync_parent(path)),
    }
}

/// Writes one of a volume's two records. If the disk is full, which is a common reason for a move, the old file is deleted
/// first to make room.
pub(super) fn rewrite_record(directory: &Path, volume: &Volume, name: &str) -> io::Result<()> {
    let write = || write_record(directory, volume, name, disk::Durability::Full);
    write().or_else(|error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            remove_if_exists(&directory.join(name))?;
            write()
        }
        _ => Err(error),
    })
}

/// Shows whether a volume has been closed to containers without interruption.
pub(crate) struct Leaving {
    name: String,
    directory: PathBuf,
    /// The marker file, kept open. Its inode shows whether it was removed, even if a new marker has replaced it.
    marker: File,
}

fn disturbed(name: &str) -> io::Error {
    io::Error::other(format!(
        "the volume {name} was open to containers during the last copy, or was removed or replaced"
    ))
}

impl Leaving {
    /// Fails unless the volume is leaving.
    pub(crate) fn watch(engine: &Engine, name: &str) -> io::Result<Leaving> {
        let directory = engine.0.volumes.directory(name)?;
        match File::open(directory.join(LEAVING)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Err(disturbed(name)),
            marker => Ok(Leaving {
                name: name.into(),
                directory,
                marker: marker?,
            }),
        }
    }

    /// Fails unless the volume has been leaving ever since [`Leaving::watch`], and `root` is still its content. Without this
    /// check, a volume that is being deleted, or a new volume of its name, would just look like a smaller volume.
    pub(crate) fn check(&self, root: &File) -> io::Result<()> {
        for (name, open) in [(LEAVING, &self.marker), ("_data", root)] {
            let path = self.directory.join(name);
            if !path.try_exists()? || identity(&path.metadata()?) != identity(&open.metadata()?) {
                return Err(disturbed(&self.name));
            }
        }
        Ok(())
    }
}

impl Store {
    /// The directory of a volume. Fails if the name could lead elsewhere.
    pub(crate) fn directory(&self, name: &str) -> io::Result<PathBuf> {
        check_name(name).map_err(io::Error::other)?;
        Ok(self.paths.volumes().join(name))
    }

    fn sealed_copy(&self, id: &str, name: &str) -> io::Result<PathBuf> {
        check_name(name).map_err(io::Error::other)?;
        if id.is_empty() || id.starts_with('.') || id.contains('/') {
            return Err(io::Error::other(format!("{id:?} is not a valid move ID")));
        }
        Ok(self.paths.incoming().join(name).join(id))
    }

    pub(crate) fn discard_partial(&self, directory: &Path) {
        if self.paths.discard_copy(directory).is_ok() {
            return;
        }
        // A full disk may have no room for another name in the trash. The copy is then deleted on a new thread, because the
        // caller may be on a thread of the async runtime.
        let directory = directory.to_owned();
        let delete = move || {
            if let Err(error) = rooted::remove_tree(&directory)
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(path = %directory.display(), %error, "cannot delete a partial copy of a volume");
            }
        };
        // If no thread can be started, the next daemon deletes the copy.
        let _ = std::thread::Builder::new().spawn(delete);
    }

    /// Deletes the partial copies that earlier versions have left.
    pub(super) fn discard_partials(&self) {
        let entries = fs::read_dir(self.paths.incoming()).into_iter().flatten();
        for entry in entries.flatten() {
            if entry.file_name().to_string_lossy().starts_with(PARTIAL) {
                self.discard_partial(&entry.path());
            }
        }
    }

    /// Fails if a copy could not be installed under this name.
    pub(crate) fn check_vacant(&self, name: &str) -> io::Result<()> {
        if !self.directory(name)?.try_exists()? {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the new host already has a volume named {name}, with other data: try again, or choose another node"
        )))
    }

    /// Refuses to create a volume whose name a sealed copy needs.
    pub(super) fn check_not_arriving(&self, name: &str) -> Result<(), VolumeError> {
        let copies = self.paths.incoming().join(name);
        let copy = match fs::read_dir(&copies) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            entries => entries.map_err(io_error(&copies))?.flatten().next(),
        };
        let standbys = self.paths.standbys();
        let reserved = self
            .standbys
            .reservations(name)
            .map_err(io_error(&standbys))?;
        let reserved = reserved.first().map(|it| standbys.join(&it.id));
        copy.map(|it| it.path())
            .or(reserved)
            .map_or(Ok(()), |copy| {
                Err(VolumeError::Invalid(model::volume::restore::arriving(
                    name,
                    &copy.to_string_lossy(),
                )))
            })
    }

    /// The file that exists while a volume is leaving.
    fn leaving_marker(&self, name: &str) -> io::Result<PathBuf> {
        Ok(self.directory(name)?.join(LEAVING))
    }

    pub(super) fn check_not_leaving(&self, name: &str) -> Result<(), VolumeError> {
        let marker = self.paths.volumes().join(name).join(LEAVING);
        if !marker.try_exists().map_err(io_error(&marker))? {
            return Ok(());
        }
        Err(VolumeError::Invalid(format!(
            "the volume {name} is being moved to another host: wait until the move has ended. If this host has left that swarm or the claim was given up, delete {} to use data that may be outdated",
            marker.display()
        )))
    }

    /// Whether the volume is or may become a retired copy, which is removed only by name.
    pub(super) fn is_left_by_move(&self, volume: &Volume) -> bool {
        volume.labels.contains_key(RETIRED_LABEL) || self.check_not_leaving(&volume.name).is_err()
    }

    /// Turns a partial copy, whose content is verified and synced, into a sealed one.
    pub(crate) fn seal(
        &self,
        partial: &Path,
        volume: &Volume,
        id: &str,
        transfer: &Transfer,
    ) -> io::Result<()> {
        let sealed = self.sealed_copy(id, &volume.name)?;
        write(partial, volume)?;
        disk::replace(&partial.join(MARK), disk::PUBLIC).write(format!("{id}\n"))?;
        // The sender chose the setuid files and devices, so this host's users must not reach them.
        files::set_mode(partial, files::PRIVATE)?;
        let _index = lock(&self.index);
        self.check_vacant(&volume.name)?;
        if transfer.is_canceled.load(Ordering::SeqCst) {
            return Err(io::Error::other("the move was canceled"));
        }
        disk::create_private_dir(&self.paths.incoming().join(&volume.name))?;
        disk::sync_parent(&self.paths.incoming())?;
        rename(partial, &sealed)
    }

    /// Makes a volume of a private directory whose `_data` is complete and synced.
    pub(crate) fn install_tree(
        &self,
        tree: &Path,
        volume: &Volume,
        mark: Option<&str>,
    ) -> io::Result<()> {
        write(tree, volume)?;
        match mark {
            Some(mark) => {
                disk::replace(&tree.join(MARK), disk::PUBLIC).write(format!("{mark}\n"))?
            }
            None => remove_if_exists(&tree.join(MARK))?,
        }
        self.install(&mut lock(&self.index), tree, &volume.name)
    }

    /// Gives a volume the name and the label of a retired one. It rewrites only the record [`COPY`]; the caller rewrites
    /// [`META`].
    pub(super) fn rename_retired(
        &self,
        index: &mut Index,
        name: &str,
        retired: &str,
    ) -> io::Result<Volume> {
        let (old, new) = (self.directory(name)?, self.directory(retired)?);
        let mut volume = read(&old)?;
        (volume.name, volume.mountpoint) = (retired.into(), new.join("_data"));
        volume.labels.remove(ANONYMOUS_LABEL);
        volume.labels.insert(RETIRED_LABEL.into(), name.into());
        // A record is valid only in a directory of its name. With one record for the old name and one for the new, a crash
        // leaves a valid volume.
        rewrite_record(&old, &volume, COPY)?;
        let _uncovered = self.uncover(name)?;
        rename(&old, &new)?;
        index.entries.remove(name);
        let entry = Arc::new(Entry::new(volume.clone()));
        index.entries.insert(retired.into(), entry);
        self.emit(event(name, "destroy", None));
        self.emit(event(retired, "create", None));
        Ok(volume)
    }

    /// Makes retired copies of the sealed copies with this name.
    pub(crate) fn retire_sealed(&self, name: &str) -> io::Result<()> {
        check_name(name).map_err(io::Error::other)?;
        let copies = self.paths.incoming().join(name);
        let mut index = lock(&self.index);
        let entries = match fs::read_dir(&copies) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            self.retire_copy(&mut index, &entry?.path(), name, None)?;
        }
        let _ = fs::remove_dir(copies);
        Ok(())
    }

    /// Makes a retired copy of one sealed copy, and returns its name.
    fn retire_copy(
        &self,
        index: &mut Index,
        sealed: &Path,
        name: &str,
        damage: Option<&str>,
    ) -> io::Result<String> {
        let volume = read_file(&sealed.join(META), &self.directory(name)?)?;
        let volume = as_retired(volume, &crate::create::new_id()?, damage);
        // With one record for the old name and one for the new, a crash leaves a valid copy.
        rewrite_record(sealed, &volume, COPY)?;
        self.install(index, sealed, &volume.name)?;
        let retired = self.directory(&volume.name)?;
        remove_if_exists(&retired.join(MARK))?;
        rewrite_record(&retired, &volume, META)?;
        Ok(volume.name)
    }

    fn install(&self, index: &mut Index, sealed: &Path, name: &str) -> io::Result<()> {
        let directory = self.directory(name)?;
        self.check_vacant(name)?;
        rename(sealed, &directory)?;
        // The seal has no meaning once the copy is a volume, so a failure to remove it does no harm.
        let _ = fs::remove_file(directory.join(seal::SEAL));
        let entry = Arc::new(Entry::new(read(&directory)?));
        index.entries.insert(name.into(), entry);
        self.emit(event(name, "create", None));
        Ok(())
    }
}

/// All of these block.
impl Engine {
    /// Checks that a volume can be moved. With `is_last`, no container may be running with it, and none can start from
    /// now on, even after a restart, until [`Engine::cancel_leaving`].
    ///
    /// # Errors
    /// When a container is in the way, or the volume's data is not on this host.
    pub fn prepare_leaving(&self, name: &str, is_last: bool) -> io::Result<()> {
        let store = &self.0.volumes;
        let view = store.get(name).map_err(io::Error::other)?;
        let entry = lock(&store.index).entries.get(name).cloned();
        let Some(entry) = entry.filter(|it| it.volume.options.is_empty()) else {
            return Err(io::Error::other(format!(
                "the volume {name} mounts a device or a share, which cannot be moved: create it on the other host, and give up the claim"
            )));
        };
        let _busy = lock(&entry.busy);
        let mounted = lock(&entry.mounted_for).clone();
        for id in view.users.union(&mounted) {
            let Some(container) = self.0.get(id) else {
                continue;
            };
            let (record, is_up) = (container.record(), container.state.borrow().is_up());
            let is_using = is_up || mounted.contains(id);
            // A managed container that has exited never runs again, even if its mounts are still registered.
            let is_harmless =
                record.config.managed && (!is_last || container.phase() == Phase::Exited);
            if is_using && !is_harmless {
                let container = &record.config.name;
                return Err(io::Error::other(format!(
                    "the container {container} uses the volume {name}: stop it first"
                )));
            }
        }
        if store.directory(name)?.join(FILLING).try_exists()? {
            return Err(io::Error::other(format!(
                "the volume {name} has only a part of its image's files, because the daemon was interrupted: let its task start first"
            )));
        }
        if is_last {
            // Uploads are checked after the containers, so that an upload through a container that has just stopped is not
            // missed.
            if entry.has_uploads() {
                return Err(io::Error::other(format!(
                    "'cp' is writing to the volume {name}: wait until it has ended"
                )));
            }
            let marker = store.directory(name)?.join(LEAVING);
            File::create(&marker)?;
            disk::sync_parent(&marker)?;
        }
        Ok(())
    }

    /// Whether the last copy of a move has begun, and the result is not known yet.
    ///
    /// # Errors
    /// When the volume's directory cannot be read.
    pub fn is_leaving(&self, name: &str) -> io::Result<bool> {
        self.0.volumes.leaving_marker(name)?.try_exists()
    }

    /// Lets containers use the volume again, if it has this mark.
    ///
    /// # Errors
    /// When the volume's directory cannot be written.
    pub fn cancel_leaving(&self, name: &str, mark: &str) -> io::Result<()> {
        if self.is_leaving(name)? && self.volume_mark(name)? == VolumeMark::Marked(mark.into()) {
            remove_if_exists(&self.0.volumes.directory(name)?.join(LEAVING))?;
        }
        Ok(())
    }

    /// Whether the move `id` has a sealed copy or a reserved standby copy here, which may be installed already.
    ///
    /// # Errors
    /// When the directories cannot be read.
    pub fn has_copy(&self, id: &str, name: &str) -> io::Result<bool> {
        Ok(self.0.volumes.sealed_copy(id, name)?.try_exists()?
            || self
                .0
                .volumes
                .standbys
                .reservations(name)?
                .iter()
                .any(|it| it.mark == id)
            || self.volume_mark(name)? == VolumeMark::Marked(id.into()))
    }

    /// Makes the sealed copy of the move `id`, if there is one, the volume `name` with the mark `id`.
    ///
    /// # Errors
    /// When the name is taken, or on an I/O error. A damaged copy fails once, and becomes a retired copy.
    pub fn install_copy(&self, id: &str, name: &str) -> io::Result<()> {
        let store = &self.0.volumes;
        let sealed = store.sealed_copy(id, name)?;
        // The seal is checked before the index is locked, since that takes long. If another call installs the copy meanwhile,
        // the result is not used.
        let is_broken = seal::is_broken(&sealed);
        let mut index = lock(&store.index);
        if !sealed.try_exists()? {
            drop(index);
            return self.install_standby(id, name);
        }
        let installed = match is_broken? {
            false => store.install(&mut index, &sealed, name),
            true => store
                .retire_copy(&mut index, &sealed, name, Some(seal::BROKEN))
                .and_then(|retired| Err(seal::refusal(&retired))),
        };
        let _ = fs::remove_dir(store.paths.incoming().join(name));
        installed
    }

    /// Ends the transfer of a move that has failed, and deletes its temporary or sealed copy.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn discard_copy(&self, id: &str, name: &str) -> io::Result<()> {
        let store = &self.0.volumes;
        let sealed = store.sealed_copy(id, name)?;
        self.cancel_incoming(id, name)?;
        let _index = lock(&store.index);
        if sealed.try_exists()? {
            store.paths.discard_copy(&sealed)?;
            self.0.trash.notify_one();
            let _ = fs::remove_dir(store.paths.incoming().join(name));
        }
        Ok(())
    }

    /// Renames the volume to `retired` and removes its mark, if it has this one. Returns whether `retired` exists.
    /// A sealed copy with that mark becomes a retired copy too, under a name of its own.
    ///
    /// # Errors
    /// When that name is taken, or on an I/O error.
    pub fn retire_volume(&self, name: &str, mark: &str, retired: &str) -> io::Result<bool> {
        let store = &self.0.volumes;
        let (old, new) = (store.directory(name)?, store.directory(retired)?);
        let (mark_text, mark) = (mark, VolumeMark::Marked(mark.into()));
        let mut index = lock(&store.index);
        // A mark that is not valid as the ID of a move cannot have a sealed copy.
        if let Ok(sealed) = store.sealed_copy(mark_text, name)
            && sealed.try_exists()?
        {
            store.retire_copy(&mut index, &sealed, name, None)?;
            let _ = fs::remove_dir(store.paths.incoming().join(name));
        }
        if self.volume_mark(name)? == mark {
            write_chain(&old, mark_text, &[]);
            store.rename_retired(&mut index, name, retired)?;
        }
        if self.volume_mark(retired)? == mark {
            rewrite_record(&new, &read_file(&new.join(COPY), &new)?, META)?;
            remove_if_exists(&new.join(LEAVING))?;
            remove_if_exists(&new.join(super::served::SERVED))?;
            crate::volumes::lease::remove_marker(&new)?;
            remove_if_exists(&new.join(MARK))?;
            store.note_change();
        }
        new.try_exists()
    }
}
