//! Compares a synchronous copy with its volumes. Unlike the copy's own hashes, this also covers what was written very recently.

use super::read_back::LOOK_AGAIN;
use super::step;
use crate::engine::Engine;
use crate::volumes::Transfer;
use isolation::lock;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};
use volume_copy::standby::check;
use volume_copy::standby::read_back::INTERVAL;
use volume_copy::standby::record::{self, Moment, Record};
use volume_fs::Urgency;

/// The file that records when the daily comparison last ended. If it is lost, the comparison only runs again sooner.
pub(super) const COMPARED: &str = "compared";
/// The pause before the next attempt, if a comparison is due but the copy is not ready, or another copy is being compared.
const TRY_AGAIN: Duration = Duration::from_secs(10);
/// How long a comparison waits for the streams of a daemon that has just started, and the time between its looks.
const STREAM_PATIENCE: Duration = Duration::from_secs(10);
const LOOK_FOR_STREAM: Duration = Duration::from_millis(100);

/// All of these block, but hold no lock of the copy.
impl Engine {
    /// Compares all of a synchronous copy with its volumes, and waits until any difference is repaired.
    ///
    /// # Errors
    /// When a stream fails or is missing, the primary cannot read its volume, or `transfer` is canceled.
    pub fn compare_standby(
        &self,
        id: &str,
        urgency: Urgency,
        transfer: &Transfer,
    ) -> io::Result<()> {
        let (directory, began) = (self.0.paths.standbys().join(id), Instant::now());
        let all = loop {
            let volumes = Record::read(&directory)?.map(|it| it.volumes);
            let streams = lock(&self.0.volumes.standbys.streams);
            let of = |name| {
                Some(Arc::clone(
                    &streams.get(&(directory.clone(), name))?.comparisons,
                ))
            };
            if let Some(all) =
                volumes.and_then(|it| it.into_keys().map(of).collect::<Option<Vec<_>>>())
            {
                break all;
            }
            drop(streams);
            step(transfer)?;
            if began.elapsed() > STREAM_PATIENCE {
                return Err(io::Error::other("the standby has no stream of changes"));
            }
            std::thread::sleep(LOOK_FOR_STREAM);
        };
        (all.iter()).try_for_each(|it| it.run(urgency, &|| step(transfer)))
    }

    /// Runs [`Engine::compare_standby`] at a limited rate, if the daily comparison is due. Returns the time until the next
    /// call.
    ///
    /// # Errors
    /// As [`Engine::compare_standby`].
    pub fn compare_standby_daily(&self, id: &str, transfer: &Transfer) -> io::Result<Duration> {
        let (standbys, directory) = (&self.0.volumes.standbys, self.0.paths.standbys().join(id));
        let (path, now) = (directory.join(COMPARED), Moment::now()?);
        let ended = record::read_checked(&path).ok();
        let ended = ended.and_then(|it| serde_json::from_slice::<Moment>(&it).ok());
        if ended.is_some_and(|it| now.since(&it) < INTERVAL) {
            return Ok(LOOK_AGAIN);
        }
        let is_complete = |record: Record| {
            record.snapshot.is_some()
                && record.reserved_for.is_none()
                && check::damage_of(&directory, &record).is_none()
        };
        if !Record::read(&directory)?.is_some_and(is_complete)
            || standbys.is_comparing.swap(true, SeqCst)
        {
            return Ok(TRY_AGAIN);
        }
        let compared = self.compare_standby(id, Urgency::Background, transfer);
        standbys.is_comparing.store(false, SeqCst);
        compared?;
        // If this write fails, as on a full disk, the comparison is only repeated sooner.
        let _ = record::write_checked(&path, &[&serde_json::to_vec(&Moment::now()?)?]);
        Ok(LOOK_AGAIN)
    }
}
