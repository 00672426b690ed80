//! The proof that a volume has no write that its standby lacks.
//!
//! `<data root>/volumes/<name>/last-round` has the volume's fingerprint from before a last round. The file stays with the
//! retired copy, and is removed when a container mounts that. Without it, a copy is never deleted by the swarm.

use super::lock;
use crate::engine::Engine;
use crate::volumes::VolumeMark;
use crate::volumes::copies::RETIRED_LABEL;
use crate::volumes::mirror::{Hash, fingerprint};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const LAST_ROUND: &str = "last-round";

/// If this fails, the fingerprint still shows any write.
pub(super) fn forget(directory: &Path) {
    let _ = fs::remove_file(directory.join(LAST_ROUND));
}

/// A volume as it was before a last round. An error only leaves its retired copy to an operator, so none fails the round.
pub(crate) struct LastRound {
    directory: PathBuf,
    fingerprint: Hash,
}

impl LastRound {
    /// Call it before the snapshot, once the writers have stopped.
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

    /// Call it just before the standby commits, because the volume may be retired at once afterwards.
    pub(crate) fn record(&self) {
        if let Err(error) =
            disk::replace(&self.directory.join(LAST_ROUND), disk::PRIVATE).write(self.fingerprint)
        {
            tracing::warn!(%error, "cannot record a last round, so the volume's old copy will stay");
        }
    }

    /// The round has failed.
    pub(crate) fn withdraw(&self) {
        forget(&self.directory);
    }
}

impl Engine {
    /// Deletes a retired volume if it is unused, and as its last round left it. Returns whether it has. This blocks.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove_handed_over(&self, name: &str) -> io::Result<bool> {
        let (store, directory) = (&self.0.volumes, self.0.volumes.directory(name)?);
        let proof = directory.join(LAST_ROUND);
        let recorded = match fs::read(&proof) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            recorded => recorded?,
        };
        let entry = lock(&store.index).unused(name);
        let is_retired = entry.is_ok_and(|entry| entry.volume.labels.contains_key(RETIRED_LABEL));
        if !is_retired || self.volume_mark(name)? != VolumeMark::Unmarked {
            return Ok(false);
        }
        if recorded != fingerprint(&File::open(directory.join("_data"))?)? {
            tracing::info!(
                volume = name,
                "a retired copy has changed since its last round, so it stays"
            );
            forget(&directory);
            return Ok(false);
        }
        let mut index = lock(&store.index);
        // A container may have come, or come and gone, while the files were compared.
        let (Ok(entry), true) = (index.unused(name), proof.try_exists()?) else {
            return Ok(false);
        };
        store.discard(&entry)?;
        index.entries.remove(name);
        self.0.trash.notify_one();
        tracing::info!(
            volume = name,
            "removed a retired copy, which a standby copy supersedes"
        );
        Ok(true)
    }
}
