//! The proofs that a retired copy has no write that the volume lacks: a last round, a comparison with a standby, or the
//! leader's word that it is [spare](model::volume::moves::Spare), with its fingerprint since then.
//!
//! `<data root>/volumes/<name>/last-round` has the volume's fingerprint from before a last round. The file stays with the
//! retired copy, and is removed when a container mounts the copy. It is empty until a [`LastStreamedRound`] has finished.
//! Without the file, a copy is deleted only after a comparison.

use super::lock;
use crate::engine::Engine;
use crate::volumes::VolumeMark;
use crate::volumes::copies::RETIRED_LABEL;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};
use volume_copy::mirror::{Hash, fingerprint, fingerprint_and_last_change, is_contained};

const LAST_ROUND: &str = "last-round";
/// An empty file that exists during a comparison. A container's mount removes it too, which voids the comparison.
const COMPARING: &str = "comparing";

/// An empty file from when a spare copy is retired, which then gets its fingerprint. A container's mount removes it too.
const SPARE: &str = "spare";

/// How far the two clocks may disagree before the time of day counts as set back. They are read one after the other.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(10);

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

/// The last round of a synchronous copy. It needs no walk of its own, so the fingerprint is taken afterwards, while the service
/// runs again. That counts only if all change times are from before the round. No error here fails the round.
pub(crate) struct LastStreamedRound {
    root: File,
    /// Its change time is the start of the round. It is never created again, so a mount during the walk voids the proof.
    proof: File,
    began: (Instant, SystemTime),
}

impl LastStreamedRound {
    /// Call it before the stream is flushed, once the writers have stopped.
    pub(crate) fn begin(engine: &Engine, name: &str) -> Option<LastStreamedRound> {
        Self::begin_in(&engine.0.volumes.directory(name).ok()?)?.if_reliable()
    }

    fn if_reliable(self) -> Option<LastStreamedRound> {
        (rooted::has_reliable_times(&self.root) == Ok(true)).then_some(self)
    }

    fn begin_in(directory: &Path) -> Option<LastStreamedRound> {
        let (root, path) = (
            File::open(directory.join("_data")).ok()?,
            directory.join(LAST_ROUND),
        );
        let began = (Instant::now(), SystemTime::now());
        disk::replace(&path, disk::PRIVATE).write(b"").ok()?;
        let proof = File::options().write(true).open(path).ok()?;
        Some(LastStreamedRound { root, proof, began })
    }

    /// Stores the fingerprint in the background. Call it once the standby has committed.
    pub(crate) fn finish(self) {
        let warn = |error: io::Error| tracing::warn!(%error, "cannot record a last round, so the volume's old copy will stay");
        let thread = std::thread::Builder::new().spawn(move || self.record().unwrap_or_else(warn));
        thread.map_or_else(warn, drop);
    }

    fn record(mut self) -> io::Result<()> {
        let start = self.proof.metadata()?;
        let (fingerprint, last_change) = fingerprint_and_last_change(&self.root)?;
        let (passed, by_time_of_day) = (self.began.0.elapsed(), self.began.1.elapsed());
        if !by_time_of_day.is_ok_and(|it| it + CLOCK_TOLERANCE >= passed) {
            return Err(io::Error::other("the clock was set back"));
        }
        if last_change >= (start.ctime(), start.ctime_nsec()) {
            return Err(io::Error::other("a file has changed since the round began"));
        }
        self.proof.write_all(fingerprint.as_ref())?;
        self.proof.sync_data()
    }
}

impl Engine {
    /// Deletes a retired copy if it is unused, and has not changed since its last round. Returns whether it was deleted. This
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
        if recorded.is_empty() || self.retired_from(name)?.is_none() {
            return Ok(false);
        }
        if recorded != fingerprint(&File::open(directory.join("_data"))?)? {
            tracing::info!(
                volume = name,
                "an old copy may have changed since it was left, so it stays"
            );
            forget(&directory);
            return Ok(false);
        }
        self.remove_superseded(name, &proof)
    }

    /// Deletes a retired copy if it is unused, and a synchronous standby copy has all its data. `standby_of` gets the name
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

    /// The name that the retired copy `name` had before. Returns `None` if it is not retired, is in use, or has a mark.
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
            "removed an old copy that has no write of its own"
        );
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what a streamed round has recorded, if `meanwhile` happens before its walk. `None` if the proof is gone.
    fn recorded(meanwhile: impl FnOnce(&Path, &mut LastStreamedRound)) -> Option<bool> {
        let directory = tempfile::tempdir().unwrap();
        let (directory, data) = (directory.path(), directory.path().join("_data"));
        fs::create_dir(&data).unwrap();
        fs::write(data.join("file"), "old").unwrap();
        // The kernel's file times advance in ticks of up to 10 ms.
        std::thread::sleep(Duration::from_millis(20));
        let mut round = LastStreamedRound::begin_in(directory).unwrap();
        meanwhile(directory, &mut round);
        let is_recorded = round.record().is_ok();
        let proof = fs::read(directory.join(LAST_ROUND)).ok()?;
        let whole = fingerprint(&File::open(data).unwrap()).unwrap();
        assert_eq!(proof, if is_recorded { &whole[..] } else { &[] });
        Some(is_recorded)
    }

    #[test]
    fn a_fingerprint_after_the_round_counts_only_if_nothing_has_happened_since_its_start() {
        assert_eq!(recorded(|_, _| ()), Some(true));
        let write =
            |directory: &Path, _: &mut _| fs::write(directory.join("_data/file"), "new").unwrap();
        assert_eq!(recorded(write), Some(false));
        let set_back =
            |_: &Path, round: &mut LastStreamedRound| round.began.1 += Duration::from_secs(1);
        assert_eq!(recorded(set_back), Some(false));
        let set_back_less_than_has_passed =
            |_: &Path, round: &mut LastStreamedRound| round.began.0 -= Duration::from_secs(10);
        assert_eq!(recorded(set_back_less_than_has_passed), Some(false));
        assert_eq!(recorded(|directory, _| forget(directory)), None);
    }

    #[test]
    fn a_streamed_round_proves_nothing_on_a_file_system_whose_times_may_hide_a_write() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("_data")).unwrap();
        let begin = || LastStreamedRound::begin_in(directory.path()).unwrap();
        let has_times = rooted::has_reliable_times(&begin().root).unwrap();
        assert_eq!(begin().if_reliable().is_some(), has_times);
        let root = File::open("/proc").unwrap();
        assert!(
            LastStreamedRound { root, ..begin() }
                .if_reliable()
                .is_none()
        );
    }
}
