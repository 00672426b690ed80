//! Snapshots: copies of volumes on this host, as they were at one point in time.
//!
//! ```text
//! <data root>/snapshots/<random>/<volume>/_data   only root can reach it; the next daemon deletes it
//! ```
//! A first copy is made while the writers run. During a last pass they are paused or stopped, and starts and `cp` wait. With
//! paused writers, the snapshot has what killing them all would leave. Processes of the host are not paused, but a last pass
//! that notices a change fails.

mod area;
mod before;
mod copier;
mod held;
mod kept;
mod pauses;
mod restore_test;
mod stopping;
mod writers;

pub(super) use kept::{KeptSnapshot, Version};
pub(crate) use pauses::Pauses;
pub use restore_test::RestoreTest;

use crate::clock;
use crate::container::Container;
use crate::contents::{FilesError, refuse_device};
use crate::engine::Engine;
use crate::record::Phase;
use area::{Area, Owner};
use copier::Copier;
use futures_util::future::BoxFuture;
use held::Held;
use model::Timestamp;
use model::volume::backup::SnapshotOptions;
use sandbox::FreezeEnd;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};
use volume_copy::mirror::cold::{self, LeftOutFiles};
use volume_copy::mirror::{Hash, fingerprint};
use volume_fs::changes::{Baseline, PartialCopy};
use writers::Probes;

/// The longest wait for the mapped pages of served volumes to be written back. Later pages are left out, as a power cut would
/// lose them too.
const WRITE_BACK_LIMIT: Duration = Duration::from_secs(2);

/// What the reader of a volume's copy has already, so that the copy may leave it out.
#[derive(Default)]
pub enum Stored {
    /// The copy is whole.
    #[default]
    Nothing,
    /// These blocks of a volume with tracked writes.
    Blocks(Baseline),
    /// These cold files.
    Files(BTreeSet<cold::Version>),
}

/// A snapshot that lacks its last pass. It is deleted when dropped.
pub struct PreparedSnapshot {
    engine: Engine,
    volumes: Vec<String>,
    options: SnapshotOptions,
    area: Owner,
    /// One for each volume. Empty while a thread has them for a pass, and after that pass has failed.
    copiers: Vec<Copier>,
    /// Whether the copies are used again after a missed deadline.
    is_kept: bool,
    /// When the last pass began, by `CLOCK_BOOTTIME`.
    still_at: Duration,
}

/// A copy of volumes at one point in time. It is deleted when dropped.
///
/// It is aborted if the disk becomes nearly full, and deleted a few seconds later even if it is being read. So a reader
/// must stop at [`Snapshot::aborted`], and may use what it has read only if [`Snapshot::verifier`] succeeds afterwards.
pub struct Snapshot {
    engine: Engine,
    area: Owner,
    /// The fingerprint of the snapshot's directory when it was complete.
    fingerprint: Hash,
    taken_at: Timestamp,
    pause: Duration,
    /// What each partial copy contains, by volume.
    partial: BTreeMap<String, PartialCopy>,
    /// The cold files that each copy lacks, by volume.
    left_out: BTreeMap<String, LeftOutFiles>,
}

/// The snapshot's point in time in nanoseconds since 1970, and how long the writers could not run.
type Taken = (u64, Duration);

impl Engine {
    /// Checks the space, runs `options.before` and makes the first copy. The counter `work` rises meanwhile, and during
    /// [`PreparedSnapshot::take`]. Dropping the future cancels it. The command runs in a managed container that has the label
    /// `before_in`. If no label is given, it runs in a standalone container.
    ///
    /// # Errors
    /// When a volume is missing or on a device, the disk has too little space, a writer cannot be paused, or the command
    /// fails.
    pub fn prepare_snapshot(
        &self,
        volumes: Vec<String>,
        options: SnapshotOptions,
        before_in: Option<(&'static str, String)>,
        work: Arc<AtomicU64>,
    ) -> BoxFuture<'static, Result<PreparedSnapshot, FilesError>> {
        let whole = volumes.into_iter().map(|name| (name, Stored::Nothing));
        self.prepare_partial_snapshot(whole.collect(), options, before_in, work)
    }

    /// The directory of a volume without a server, if it has so many cold files that a backup should store those before its
    /// snapshot. Blocks.
    pub fn directory_with_cold_files(&self, name: &str) -> Option<PathBuf> {
        self.check_snapshot(&[name.to_owned()]).ok()?;
        let live = self.volume(name).ok()?.volume.mountpoint;
        let is_served = self.0.volumes.server_of(name).is_some();
        (!is_served && cold::is_worthwhile(&File::open(&live).ok()?)).then_some(live)
    }

    /// As [`Engine::prepare_snapshot`], but each copy may leave out what is stored.
    ///
    /// # Errors
    /// Also when a volume with a baseline has no [`Engine::tracking_server`] that knows the baseline's mark.
    pub fn prepare_partial_snapshot(
        &self,
        volumes: BTreeMap<String, Stored>,
        options: SnapshotOptions,
        before_in: Option<(&'static str, String)>,
        work: Arc<AtomicU64>,
    ) -> BoxFuture<'static, Result<PreparedSnapshot, FilesError>> {
        let engine = self.clone();
        Box::pin(async move {
            let mut prepared = engine.begin_snapshot(volumes, options, work).await?;
            if !prepared.options.before.is_empty() {
                let writers = prepared.engine.writers_of(&prepared.volumes);
                let (options, area) = (&prepared.options, &prepared.area);
                before::run(&prepared.engine, &writers, options, before_in, area).await?;
                prepared.on_thread(copier::check_room).await?;
            }
            prepared.on_thread(copier::first_passes).await?;
            Ok(prepared)
        })
    }

    fn check_snapshot(&self, volumes: &[String]) -> Result<(), FilesError> {
        for name in volumes {
            refuse_device(&self.volume(name)?.volume)?;
            self.0.volumes.check_no_upload(name)?;
        }
        Ok(())
    }

    /// Makes an empty snapshot, if there is room to fill it.
    pub(super) async fn begin_snapshot(
        &self,
        stored: BTreeMap<String, Stored>,
        options: SnapshotOptions,
        work: Arc<AtomicU64>,
    ) -> Result<PreparedSnapshot, FilesError> {
        // The names are sorted, so that all snapshots lock the volumes' gates in the same order.
        let volumes = Vec::from_iter(stored.keys().cloned());
        self.check_snapshot(&volumes)?;
        let host = self.clone();
        let area =
            isolation::blocking::<_, FilesError>(move || Ok(Area::create(host, work)?)).await?;
        let shared = area.share();
        let copier = move |(name, stored): (String, _)| Copier::new(&shared, &name, stored);
        let open = move || stored.into_iter().map(copier).collect();
        let mut prepared = PreparedSnapshot {
            copiers: isolation::blocking::<_, FilesError>(open).await?,
            engine: self.clone(),
            volumes,
            options,
            area,
            is_kept: false,
            still_at: Duration::ZERO,
        };
        prepared.on_thread(copier::check_room).await?;
        Ok(prepared)
    }
}

impl PreparedSnapshot {
    /// Pauses the running writers for the last pass. With `stop`, it stops standalone containers and starts them again,
    /// even if the future is dropped.
    ///
    /// # Errors
    /// When the writers were not still until the end, the disk is nearly full, or with `stop`, a task is running.
    pub fn take(mut self) -> BoxFuture<'static, Result<Snapshot, FilesError>> {
        Box::pin(async move {
            let (at, pause) = match self.options.stop {
                true => self.take_stopped().await?,
                false => self.take_paused().await?,
            };
            self.on_thread(copier::check_skipped).await?;
            self.on_thread(copier::finish).await?;
            self.log(pause);
            let (area, copiers) = (self.area.share(), std::mem::take(&mut self.copiers));
            let described = isolation::blocking::<_, FilesError>(move || {
                // The fingerprint comes first, so that it covers the directories that are described.
                let (fingerprint, mut partial) = (fingerprint_of(&area)?, BTreeMap::new());
                let mut left_out = BTreeMap::new();
                for mut copier in copiers {
                    left_out.insert(copier.name.clone(), copier.left_out(&area)?);
                    partial.extend(copier.partial_copy(&area)?.map(|it| (copier.name, it)));
                }
                Ok((fingerprint, partial, left_out))
            });
            let (fingerprint, partial, left_out) = described.await?;
            Ok(Snapshot {
                partial,
                left_out,
                fingerprint,
                engine: self.engine,
                area: self.area,
                taken_at: Timestamp(at.cast_signed()),
                pause,
            })
        })
    }

    fn log(&self, pause: Duration) {
        tracing::info!(
            volumes = self.volumes.join(","),
            reflinks = self.copiers.iter().all(Copier::has_reflinks),
            cold_files = self.copiers.iter().map(Copier::cold_files).sum::<usize>(),
            pause_ms = pause.as_millis(),
            "took a snapshot"
        );
    }

    async fn take_paused(&mut self) -> Result<Taken, FilesError> {
        self.on_thread(copier::catch_up).await?;
        let (engine, limit) = (self.engine.clone(), self.options.max_pause);
        let gates = engine.close_gates(&self.volumes).await?;
        let writers = engine.writers_of(&self.volumes);
        let running = writers.iter().filter(|it| it.phase() == Phase::Running);
        let ids = Vec::from_iter(running.map(|it| it.id.clone()));
        if ids.is_empty() {
            return Ok((self.last_pass(None, Held::default()).await?, Duration::ZERO));
        }
        let is_incremental = self.copiers.iter().all(Copier::is_incremental);
        let probes = Probes::suspend(writers);
        let timed = engine.0.supervisor().timed_freeze(&ids, limit);
        let begun = Instant::now();
        let held = tokio::select! {
            end = timed.freeze() => match end.map_err(not_paused)? {
                Some(end) => return Err(pauses::never_still(end, limit)),
                None => Held::default(),
            },
            held = Held::wait(&engine, &self.volumes) => held,
        };
        let left = limit.saturating_sub(begun.elapsed());
        let is_kept = self.is_kept;
        let mut pass = Box::pin(self.last_pass(begun.checked_add(limit), held));
        let copied = tokio::time::timeout(left, &mut pass).await;
        let is_late = begun.elapsed() >= limit;
        let end = timed.release().await.map_err(not_paused)?;
        let (pause, pauses) = (begun.elapsed(), &engine.0.pauses);
        drop((probes, gates));
        if is_kept && copied.is_err() {
            // The pass is completed, so that the copies stay usable. Its result is ignored, because the missed deadline is the
            // error to report.
            let _ = (&mut pass).await;
        }
        drop(pass);
        match (end, copied.ok().filter(|_| !is_late)) {
            (FreezeEnd::Stopped, _) => Err(pauses::interrupted()),
            (FreezeEnd::Deadline, _) | (_, None) => {
                Err(pauses.missed(&self.volumes, limit, is_incremental))
            }
            (FreezeEnd::Released, Some(at)) => {
                let at = at?;
                pauses.note(&self.volumes, pause, limit, is_incremental);
                Ok((at, pause))
            }
        }
    }

    async fn take_stopped(&mut self) -> Result<Taken, FilesError> {
        let (engine, begun) = (self.engine.clone(), Instant::now());
        let writers = engine.writers_of(&self.volumes);
        let has_writers = !writers.is_empty();
        let stopped = engine.stop_for_snapshot(writers).await?;
        // The gates are closed only after the stops. A stop waits for a start in progress, and that start would wait at a
        // closed gate.
        let gates = engine.close_gates(&self.volumes).await?;
        if let Some(writer) = engine.writers_of(&self.volumes).first() {
            return Err(refusal(
                writer,
                "was started during the snapshot: try again",
            ));
        }
        let at = self.last_pass(None, Held::default()).await;
        drop(gates);
        stopped.start_again().await;
        let at = at?;
        engine.0.pauses.forget(&self.volumes);
        Ok((
            at,
            if has_writers {
                begun.elapsed()
            } else {
                Duration::ZERO
            },
        ))
    }

    /// Runs the last pass, and returns the snapshot's point in time.
    async fn last_pass(
        &mut self,
        resumes_at: Option<Instant>,
        held: Held,
    ) -> Result<u64, FilesError> {
        self.copiers
            .iter_mut()
            .for_each(|it| it.set_resume(resumes_at));
        let left = resumes_at.map_or(Duration::MAX, |resume| {
            resume.saturating_duration_since(Instant::now())
        });
        let until = Instant::now() + WRITE_BACK_LIMIT.min(left / 3);
        for server in self
            .volumes
            .iter()
            .filter_map(|it| self.engine.0.volumes.server_of(it))
        {
            isolation::blocking::<_, FilesError>(move || Ok(server.write_back(until)?)).await?;
        }
        let changes = held.changes().await?;
        self.still_at = sandbox::boot_time();
        let at = clock::now();
        self.on_thread(copier::last_pass).await?;
        match held.changes().await? == changes {
            true => (self.copiers.iter_mut().find_map(|it| it.disturbance.take()))
                .map_or(Ok(at), |error| Err(error.into())),
            false => Err(FilesError::Conflict(
                "a writer that was waiting for a standby went on during the snapshot: try again"
                    .into(),
            )),
        }
    }

    /// Runs a stage of the snapshot on a blocking thread. If the future is dropped, the work ends once the snapshot is dropped
    /// too.
    async fn on_thread(&mut self, work: copier::Work) -> Result<(), FilesError> {
        let (mut copiers, area) = (std::mem::take(&mut self.copiers), self.area.share());
        let done = isolation::blocking::<_, FilesError>(move || {
            let done = work(&mut copiers, &area);
            // An abort is reported first, because it causes the other errors.
            area.check().and(done).map(|()| copiers)
        });
        self.copiers = done.await?;
        Ok(())
    }
}

impl Snapshot {
    /// The copy of one of its volumes.
    pub fn directory(&self, volume: &str) -> PathBuf {
        self.area.directory.join(volume).join(copier::CONTENT)
    }

    /// What the copy of a volume has, if it was made with a baseline.
    pub fn partial_copy(&self, volume: &str) -> Option<&PartialCopy> {
        self.partial.get(volume)
    }

    /// The cold files that the copy of one of its volumes lacks.
    pub fn left_out(&self, volume: &str) -> LeftOutFiles {
        self.left_out.get(volume).cloned().unwrap_or_default()
    }

    /// The directory of which [`Snapshot::directory`] is a copy.
    pub fn live_directory(&self, volume: &str) -> PathBuf {
        self.engine
            .0
            .paths
            .volumes()
            .join(volume)
            .join(copier::CONTENT)
    }

    /// The snapshot's point in time, by this host's clock.
    pub fn taken_at(&self) -> Timestamp {
        self.taken_at
    }

    /// How long the writers were paused, or standalone containers were stopped.
    pub fn pause(&self) -> Duration {
        self.pause
    }

    /// Succeeds if the snapshot has been complete at all times until now.
    ///
    /// # Errors
    /// When it was aborted.
    pub fn check(&self) -> Result<(), FilesError> {
        self.area.check()
    }

    /// Returns a function that checks that the snapshot was not aborted, and that no program has changed it. That function
    /// blocks.
    pub fn verifier(&self) -> impl FnOnce() -> Result<(), FilesError> + Send + use<> {
        let (area, taken) = (self.area.share(), self.fingerprint);
        move || match fingerprint_of(&area)? == taken {
            true => Ok(()),
            false => Err(FilesError::Conflict(
                "another program has changed the snapshot's files: try again".into(),
            )),
        }
    }

    /// Returns the reason once the snapshot is aborted or dropped, before any of its files is deleted.
    pub fn aborted(&self) -> BoxFuture<'static, FilesError> {
        self.area.aborted()
    }
}

fn fingerprint_of(area: &Area) -> Result<Hash, FilesError> {
    let found = File::open(&area.directory).and_then(|it| fingerprint(&it));
    // An abort is reported first, because it causes the other errors.
    area.check()?;
    Ok(found?)
}

fn not_paused(error: sandbox::ClientError) -> FilesError {
    io::Error::other(format!("cannot pause the volume's writers: {error}")).into()
}

fn refusal(writer: &Container, why: &str) -> FilesError {
    let name = &writer.record().config.name;
    FilesError::Conflict(format!("container {name} writes to the volume, and {why}"))
}
