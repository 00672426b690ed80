//! The proofs that a retired copy has no write that the volume lacks: a last round, a comparison with a standby, or the
//! leader's word that it is [spare](model::volume::moves::Spare), with its fingerprint since then.
//!
//! `<data root>/volumes/<name>/last-round` has the volume's fingerprint from before a last round. The file stays with the
//! retired copy, and is removed when a container mounts the copy. Without the file, a copy is deleted only after a comparison.

use super::lock;
use crate::engine::Engine;
use crate::volumes::VolumeMark;
use crate::volumes::copies::RETIRED_LABEL;
use crate::volumes::mirror::{Hash, fingerprint, is_contained};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

const LAST_ROUND: &str = "last-round";
/// An empty file that exists during a comparison. A container's mount removes it too, which voids the comparison.
const COMPARING: &str = "comparing";

/// An empty file from when a spare copy is retired, which then gets its fingerprint. A container's mount removes it too.
const SPARE: &str = "spare";

/// Removes all proofs. A failure is ignored, because the fingerprint still shows any write.
pub(super) fn forget(directory: &Path) {
    for proof in [LAST_ROUND, COMPARING, SPARE] {
        let _ = fs::remove_file(directory.join(proof));
    }
}

/// A volume's fingerprint from before a last round. No error here fails the round: it only leaves the retired copy for an
/// operator to remove.
pub(crate) struct LastRound {
    directory: PathBuf,
    fingerprint: Hash,
}

impl LastRound {
    /// Takes the fingerprint. Call it before the snapshot, once the writers have stopped.
    pub(crate) fn begin(engine: &Engine, name: &str) -> Option<LastRound> {
        let directory = engine.0.volumes.directory(name).ok()?;
        let root = File::open(directory.join("_data")).ok()?;
        rooted::has_reliable_times(&root).ok().filter(|has| *has)?;
        let fingerprint = fingerprint(&root).ok()?;
        Some(LastRound {
            directory,
            fingerprint,
        })
    }

    /// Stores the fingerprint. Call it just before the standby commits, because the volume may be retired immediately
    /// afterwards.
    pub(crate) fn record(&self) {
        if let Err(error) =
            disk::replace(&self.directory.join(LAST_ROUND), disk::PRIVATE).write(self.fingerprint)
        {
            tracing::warn!(%error, "cannot record a last round, so the volume's old copy will stay");
        }
    }

    /// Removes the stored fingerprint, after the round has failed.
    pub(crate) fn withdraw(&self) {
        forget(&self.directory);
    }
}

impl Engine {
    /// Deletes a retired volume if it is unused, and has not changed since its last round. Returns whether it was deleted. This
    /// blocks.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove_handed_over(&self, name: &str) -> io::Result<bool> {
        self.remove_unchanged(name, LAST_ROUND)
    }

    /// Notes that a volume which has just been retired is spare.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn mark_spare(&self, name: &str) -> io::Result<()> {
        disk::replace(&self.0.volumes.directory(name)?.join(SPARE), disk::PRIVATE).write(b"")
    }

    /// Records the fingerprint of a spare copy, unless it has one or was mounted. This blocks.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn fingerprint_spare(&self, name: &str) -> io::Result<()> {
        // The file is not created, so a mount during the walk still voids the proof.
        let mut proof = match File::options()
            .write(true)
            .open(self.0.volumes.directory(name)?.join(SPARE))
        {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            proof => proof?,
        };
        if proof.metadata()?.len() == 0
            && let Some(taken) = LastRound::begin(self, name)
        {
            proof.write_all(taken.fingerprint.as_ref())?;
            proof.sync_data()?;
        }
        Ok(())
    }

    /// As [`Engine::remove_handed_over`], for a copy that has not changed since [`Engine::fingerprint_spare`].
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove_spare(&self, name: &str) -> io::Result<bool> {
        self.remove_unchanged(name, SPARE)
    }

    fn remove_unchanged(&self, name: &str, proof: &str) -> io::Result<bool> {
        let directory = self.0.volumes.directory(name)?;
        let proof = directory.join(proof);
        let recorded = match fs::read(&proof) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            recorded => recorded?,
        };
        if self.retired_from(name)?.is_none() {
            return Ok(false);
        }
        if recorded != fingerprint(&File::open(directory.join("_data"))?)? {
            tracing::info!(
                volume = name,
                "a retired copy may have changed since it was left, so it stays"
            );
            forget(&directory);
            return Ok(false);
        }
        self.remove_superseded(name, &proof)
    }

    /// Deletes a retired volume if it is unused, and a synchronous standby copy has all its data. `standby_of` gets the name
    /// that the volume had, and returns the ID of that standby copy. Returns whether the volume was deleted. This blocks.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove_contained(
        &self,
        name: &str,
        standby_of: impl Fn(&str) -> Option<String>,
    ) -> io::Result<bool> {
        let volume = self.retired_from(name)?;
        let Some((id, volume)) = volume.and_then(|it| Some((standby_of(&it)?, it))) else {
            return Ok(false);
        };
        let directory = self.0.volumes.directory(name)?;
        let (old, later) = (
            File::open(directory.join("_data"))?,
            self.open_streamed_tree(&id, &volume)?,
        );
        let proof = directory.join(COMPARING);
        File::create(&proof)?;
        let before = fingerprint(&old)?;
        if is_contained(&old, &later)? && before == fingerprint(&old)? {
            return self.remove_superseded(name, &proof);
        }
        fs::remove_file(proof).map(|()| false)
    }

    /// The name that the retired volume `name` had before. Returns `None` if it is not retired, is in use, or has a mark.
    fn retired_from(&self, name: &str) -> io::Result<Option<String>> {
        let entry = lock(&self.0.volumes.index).unused(name).ok();
        match entry.and_then(|it| it.volume.labels.get(RETIRED_LABEL).cloned()) {
            Some(volume) if self.volume_mark(name)? == VolumeMark::Unmarked => Ok(Some(volume)),
            _ => Ok(None),
        }
    }

    fn remove_superseded(&self, name: &str, proof: &Path) -> io::Result<bool> {
        let store = &self.0.volumes;
        let mut index = lock(&store.index);
        // While the files were compared, a container may have begun to use the volume. If it has gone again, its mount has
        // removed the proof.
        let (Ok(entry), true) = (index.unused(name), proof.try_exists()?) else {
            return Ok(false);
        };
        store.discard(&entry)?;
        index.entries.remove(name);
        self.0.trash.notify_one();
        tracing::info!(
            volume = name,
            "removed a retired copy that has no write of its own"
        );
        Ok(true)
    }
}
