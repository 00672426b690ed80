//! A snapshot that is taken again and again in one directory, so that each time only the changes are copied and hashed.

use super::area::Area;
use super::{PreparedSnapshot, copier};
use crate::contents::FilesError;
use crate::volumes::Volume;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use volume_copy::mirror::{Basis, Index, identity};

/// A snapshot that can be brought up to date. Its files are deleted when it is dropped.
pub(crate) struct KeptSnapshot {
    prepared: PreparedSnapshot,
    latest: Option<Arc<Version>>,
}

/// One point in time of a [`KeptSnapshot`]. The files change when the next version is taken, so data read from them is valid
/// only if it matches the hashes in the index.
pub(crate) struct Version {
    /// The volumes, sorted by name, each with the directory that was copied. The directory stays open, so that no other
    /// directory gets its inode.
    pub(crate) volumes: Vec<(Volume, File)>,
    pub(crate) indexes: Vec<Index>,
    /// When the version was taken, by `CLOCK_BOOTTIME`. It may be slightly too early, but never too late.
    pub(crate) taken_at: Duration,
    area: Arc<Area>,
    is_overwritten: AtomicBool,
}

impl Version {
    /// Fails if the version's files may have changed.
    pub(crate) fn check_files(&self) -> io::Result<()> {
        self.area.check().map_err(io::Error::other)?;
        match self.is_overwritten.load(SeqCst) {
            true => Err(io::Error::other(
                "its snapshot had to make room for a newer one: the next round continues the transfer",
            )),
            false => Ok(()),
        }
    }

    /// Aborts the snapshot to which this version belongs, so that a new snapshot is taken.
    pub(crate) fn give_up(&self, why: String) {
        self.area.abort(why);
    }

    /// Fails if a volume is no longer the one that was copied.
    pub(crate) fn check_volumes(&self) -> io::Result<()> {
        for (volume, copied) in &self.volumes {
            let (name, path) = (&volume.name, &volume.mountpoint);
            if !path.try_exists()? || identity(&path.metadata()?) != identity(&copied.metadata()?) {
                return Err(io::Error::other(format!(
                    "the volume {name} was removed or replaced during the round"
                )));
            }
        }
        Ok(())
    }
}

impl KeptSnapshot {
    pub(crate) fn new(mut prepared: PreparedSnapshot) -> KeptSnapshot {
        prepared.is_kept = true;
        KeptSnapshot {
            prepared,
            latest: None,
        }
    }

    pub(crate) fn latest(&self) -> Option<&Arc<Version>> {
        self.latest.as_ref()
    }

    /// Whether another version can be taken. It cannot after an abort, or after an error in the middle of a pass.
    pub(crate) fn is_usable(&self) -> bool {
        !self.prepared.copiers.is_empty() && self.prepared.area.check().is_ok()
    }

    /// Takes the next version. The first version reuses hashes from `other`, a version of another snapshot, whose files must
    /// not change meanwhile. With `is_down`, the writers have stopped, and their service waits for this version.
    pub(crate) async fn take(
        &mut self,
        max_pause: Duration,
        is_down: bool,
        other: Option<Arc<Version>>,
    ) -> Result<Arc<Version>, FilesError> {
        let (prepared, earlier) = (&mut self.prepared, self.latest.clone());
        prepared.options.max_pause = max_pause;
        if let Some(earlier) = &earlier {
            earlier.is_overwritten.store(true, SeqCst);
        }
        prepared.engine.check_snapshot(&prepared.volumes)?;
        // First passes only shorten the pause, so they are skipped if the writers have stopped. Without reflinks, each would
        // read all of every file that was just written.
        if !is_down || earlier.is_none() {
            prepared.on_thread(copier::first_passes).await?;
        }
        let taken = prepared.take_paused().await;
        // This runs after a failure too, because it turns skipping off. A last round has no first pass, and must skip nothing.
        let checked = prepared.on_thread(copier::check_skipped).await;
        let (_, pause) = taken?;
        checked?;
        prepared.log(pause);
        let (mut copiers, area) = (std::mem::take(&mut prepared.copiers), prepared.area.share());
        let taken_at = prepared.still_at;
        let indexed = isolation::blocking::<_, FilesError>(move || {
            let other = other.filter(|it| it.check_files().is_ok());
            let (mut volumes, mut indexes) = (Vec::new(), Vec::new());
            for (position, copier) in copiers.iter_mut().enumerate() {
                let (written, name) = (copier.written().restart(), &copier.name);
                let basis = match (&earlier, &other) {
                    (Some(it), _) => Basis::Earlier(&it.indexes[position], &written),
                    (_, Some(it)) if copier.has_reflinks() => Basis::Clone(&it.indexes[position]),
                    _ => Basis::None,
                };
                let root = File::open(area.directory.join(name).join(copier::CONTENT))?;
                indexes.push(Index::new(name, &root, basis, &|| area.step())?);
                let copied = copier
                    .copied
                    .take()
                    .ok_or_else(|| io::Error::other("internal error"))?;
                volumes.push((area.engine.volume(name)?.volume, copied));
            }
            // The index may have read a snapshot that was being deleted, which just looks like a smaller snapshot.
            area.check()?;
            let is_overwritten = AtomicBool::new(false);
            Ok((
                copiers,
                Version {
                    volumes,
                    indexes,
                    taken_at,
                    area,
                    is_overwritten,
                },
            ))
        });
        let (copiers, version) = indexed.await?;
        prepared.copiers = copiers;
        Ok(Arc::clone(self.latest.insert(Arc::new(version))))
    }
}
