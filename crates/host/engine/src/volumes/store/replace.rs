//! The last step of an import: one rename puts the unpacked files in the volume's place.

use super::{Entry, Index, MODE, Store, check_name, end_filling, lock, read, write};
use crate::contents::{FilesError, VolumeImport};
use crate::volumes::copies::write_chain;
use crate::volumes::mark::MARK;
use crate::volumes::{Volume, VolumeRequest, event, lease};
use crate::{clock, files};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// The volume that had the name when an import was admitted, or `None` if there was none.
pub(crate) struct Admitted(Option<Arc<Entry>>);

impl Store {
    /// The IDs of the running containers that mount a volume.
    pub(crate) fn mounted_for(&self, name: &str) -> BTreeSet<String> {
        let entry = lock(&self.index).entries.get(name).cloned();
        entry.map_or_else(BTreeSet::new, |entry| lock(&entry.mounted_for).clone())
    }

    /// Fails while `cp` may write to the volume.
    pub(crate) fn check_no_upload(&self, name: &str) -> Result<(), FilesError> {
        no_upload(&lock(&self.index), name)
    }

    /// Refuses an import before its archive is read. `running` names the containers that use the volume.
    pub(crate) fn check_replaceable(
        &self,
        name: &str,
        how: &VolumeImport,
        running: &[String],
    ) -> Result<Admitted, FilesError> {
        check_name(name)?;
        if !running.is_empty() {
            return Err(in_use(name, &running.join(", ")));
        }
        let index = lock(&self.index);
        self.has_content_directory(&index, name, how)?;
        Ok(Admitted(index.entries.get(name).cloned()))
    }

    /// Whether the volume's `_data` exists. Fails if it must not be replaced.
    fn has_content_directory(
        &self,
        index: &Index,
        name: &str,
        how: &VolumeImport,
    ) -> Result<bool, FilesError> {
        let is_still = self.check_not_leaving(name);
        let is_still = is_still.and_then(|()| self.check_not_arriving(name));
        is_still.map_err(|error| FilesError::Conflict(error.to_string()))?;
        no_upload(index, name)?;
        let content = self.paths.volumes().join(name).join("_data");
        let refuse = |why: &str| Err(FilesError::Conflict(format!("volume {name} {why}")));
        if index.unreadable.contains(name) {
            return refuse(
                "has a record that cannot be read: move its directory away, and restart the daemon",
            );
        }
        let running = index.mounted_without_record.get(name);
        if let Some(container) = running.and_then(|it| it.first()) {
            return Err(in_use(name, container));
        }
        if !content.try_exists()? {
            return Ok(false);
        }
        let directory = self.paths.volumes().join(name);
        if self.has_foreign_mount(name)?
            || rooted::is_mount_point(&directory)?
            || content.symlink_metadata()?.is_symlink()
        {
            return refuse(
                "is a mount point or a link, so it cannot be replaced in one step: unpack the archive there with tar",
            );
        }
        if how.is_in_swarm && could_be_undone(&directory, how)? {
            return refuse(
                "has a standby with failover=auto, which could bring back the replaced files: run the command on a manager and without --no-claim, or first remove failover=auto from the label starling.standby",
            );
        }
        if !how.force && std::fs::read_dir(&content)?.next().is_some() {
            return refuse("is not empty: use --force to replace all of its files");
        }
        Ok(true)
    }

    /// Makes `staged/_data` the content of a volume. The former content is left in `staged`.
    pub(crate) fn replace(
        &self,
        name: &str,
        admitted: &Admitted,
        staged: &Path,
        how: VolumeImport,
        is_private: bool,
    ) -> Result<(), FilesError> {
        let mut index = lock(&self.index);
        let entry = index.entries.get(name).cloned();
        // If the volume is another one by now, its claim may be elsewhere or have another mark, and no task would find the
        // imported files.
        if entry.as_ref().map(Arc::as_ptr) != admitted.0.as_ref().map(Arc::as_ptr) {
            return Err(FilesError::Conflict(format!(
                "volume {name} was created, removed or moved during the import: repeat the import"
            )));
        }
        // No container can mount the volume while this is held.
        let busy = entry.as_ref().map(|entry| entry.hold_if_idle());
        if matches!(busy, Some(None)) {
            return Err(in_use(name, "a container that started during the import"));
        }
        let exists = self.has_content_directory(&index, name, &how)?;
        let directory = self.paths.volumes().join(name);
        let new = || Volume {
            name: name.into(),
            labels: how.labels,
            options: Default::default(),
            created_at: clock::now(),
            owner: None,
            mountpoint: Default::default(),
        };
        let mut volume = entry
            .as_ref()
            .map_or_else(new, |entry| entry.volume.clone());
        let mark = |directory: &Path| -> io::Result<()> {
            let Some(mark) = &how.mark else { return Ok(()) };
            disk::replace(&directory.join(MARK), disk::PUBLIC).write(format!("{mark}\n"))?;
            write_chain(directory, mark, &how.follows);
            Ok(())
        };
        if directory.try_exists()? {
            volume.mountpoint = directory.join("_data");
            if is_private {
                files::set_mode(&directory, files::PRIVATE)?;
            }
            // The mark of a partial copy is removed. Otherwise the next container would mistake the imported files for a
            // partial copy of its image, and delete them.
            end_filling(&directory)?;
            super::stamp::remove(&directory)?;
            let flags = if exists {
                RenameFlags::EXCHANGE
            } else {
                RenameFlags::NOREPLACE
            };
            let uncovered = self.uncover(name)?;
            renameat_with(CWD, staged.join("_data"), CWD, &volume.mountpoint, flags)?;
            drop(uncovered);
            disk::sync_parent(&volume.mountpoint)?;
            // The mark is written after the content, so that a crash never leaves the new mark on the old files.
            mark(&directory)?;
            lease::remove_marker(&directory)?;
            if read(&directory).is_err() {
                write(&directory, &volume)?;
            }
        } else {
            volume.mountpoint = staged.join("_data");
            write(staged, &volume)?;
            mark(staged)?;
            files::set_mode(staged, if is_private { files::PRIVATE } else { MODE })?;
            renameat_with(CWD, staged, CWD, &directory, RenameFlags::NOREPLACE)?;
            disk::sync_parent(&directory)?;
        }
        let request = VolumeRequest {
            name: name.into(),
            ..VolumeRequest::default()
        };
        self.ensure(&mut index, request, None)?;
        self.emit(event(name, "import", None));
        Ok(())
    }
}

/// Whether a standby could bring back the replaced files without an operator. Its copy stays valid unless the import sets a new
/// mark. And it takes over by itself only if the volume has a lease, or standbys that may be in step.
fn could_be_undone(directory: &Path, how: &VolumeImport) -> io::Result<bool> {
    let old = disk::read_if_exists(&directory.join(MARK));
    let is_old = |mark: &String| matches!(&old, Ok(Some(old)) if old.trim() == mark);
    Ok(how.mark.as_ref().is_none_or(is_old)
        && (lease::has_marker(directory)? || directory.join(super::served::SERVED).try_exists()?))
}

fn no_upload(index: &Index, name: &str) -> Result<(), FilesError> {
    match index.entries.get(name).is_some_and(|it| it.has_uploads()) {
        true => Err(FilesError::Conflict(format!(
            "'cp' is writing to volume {name}: wait until it has ended"
        ))),
        false => Ok(()),
    }
}

pub(super) fn in_use(name: &str, by: &str) -> FilesError {
    FilesError::Conflict(format!(
        "volume {name} is in use by {by}: stop the container or its service first"
    ))
}
