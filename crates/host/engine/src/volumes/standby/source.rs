//! The primary's snapshots, and which of them a round gets.
//!
//! Usually there is one snapshot, which each round brings up to date. While a slow standby reads it, the other standbys get a
//! second snapshot. If there is no room for that, the slow standby's round fails, and its next round continues the transfer.

use crate::contents::FilesError;
use crate::engine::Engine;
use crate::volumes::snapshot::{KeptSnapshot, Version};
use crate::volumes::store::{LastRound, Leaving};
use futures_util::future::BoxFuture;
use model::volume::backup::SnapshotOptions;
use sandbox::boot_time;
use std::io::{self, BufReader, BufWriter, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, watch};
use volume_copy::mirror::{BUFFER, Frame};
use volume_copy::standby::record::Description;
use volume_copy::standby::wire::{self, Header, Kind};

/// The most snapshots of one source. Without reflinks, each is a full copy.
const MAX_SNAPSHOTS: usize = 3;
/// How long a round waits for another round to finish reading a snapshot. Waiting costs less than a further snapshot.
const READER_PATIENCE: Duration = Duration::from_secs(2);
/// The age at which a further snapshot that nobody reads is deleted. Until then, a standby that is often slow reuses it.
const SPARE_LIFETIME: Duration = Duration::from_secs(600);
/// The interval between signs of progress, and between looks at a snapshot's readers.
pub(super) const PERIOD: Duration = Duration::from_millis(100);

/// How a round is served.
#[derive(Clone, Debug)]
pub struct RoundOptions {
    /// The longest pause of the writers.
    pub max_pause: Duration,
    /// The last snapshot is reused if it is of the same term, and was younger than this at the time of the call.
    pub max_age: Duration,
    /// The term that is stored with the copy. It has at most 64 bytes.
    pub term: String,
    /// Whether this is the last round of a move. It then fails unless all volumes are marked as leaving, from before its new
    /// snapshot until the standby commits it.
    pub is_last: bool,
    /// Whether the writers have stopped for a shutdown. As with `is_last`, each volume then records this round as its last.
    pub has_stopped: bool,
}

impl RoundOptions {
    pub(super) fn is_down(&self) -> bool {
        self.is_last || self.has_stopped
    }
}

/// Serves the standbys of a group of volumes. Dropping it ends its rounds and deletes its snapshots.
pub struct StandbySource {
    shared: Arc<Shared>,
    _alive: watch::Sender<()>,
}

struct Shared {
    engine: Engine,
    volumes: Vec<String>,
    work: Arc<AtomicU64>,
    /// The snapshots, with the newest last. The lock is held while one is taken.
    snapshots: Mutex<Vec<TermSnapshot>>,
    alive: watch::Receiver<()>,
}

/// A snapshot, with the term for which it was last taken.
struct TermSnapshot {
    kept: KeptSnapshot,
    term: String,
}

/// Ends the thread that uses the socket, when dropped.
struct Closing(Arc<UnixStream>);

impl Drop for Closing {
    fn drop(&mut self) {
        // This fails if the peer has closed the socket already.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

fn ended() -> io::Error {
    io::Error::other("this host no longer serves the standby copy")
}

impl Engine {
    pub(super) fn describe(&self, volume: &crate::Volume) -> io::Result<Description> {
        let copy = self.as_copy(volume)?;
        Ok(Description {
            labels: volume.labels.clone(),
            created_at: volume.created_at,
            marks: copy.iter().flat_map(|it| it.marks().cloned()).collect(),
        })
    }

    /// Creates a source of rounds of these volumes. It does nothing until the first round.
    pub fn standby_source(&self, mut volumes: Vec<String>) -> StandbySource {
        volumes.sort_unstable();
        volumes.dedup();
        let (_alive, alive) = watch::channel(());
        let shared = Arc::new(Shared {
            engine: self.clone(),
            volumes,
            work: Arc::default(),
            snapshots: Mutex::default(),
            alive,
        });
        StandbySource { shared, _alive }
    }
}

impl StandbySource {
    /// Serves one [`Engine::receive_round`], and succeeds once the standby has committed it. Dropping the future ends the
    /// round, but a snapshot that has begun is completed for the next one.
    ///
    /// # Errors
    /// When the snapshot fails, which the standby is told too, or when the standby gives up.
    pub fn serve(
        &self,
        socket: UnixStream,
        options: RoundOptions,
    ) -> BoxFuture<'static, io::Result<()>> {
        let (shared, socket) = (Arc::clone(&self.shared), Arc::new(socket));
        let oldest = boot_time().saturating_sub(options.max_age);
        Box::pin(async move {
            let (_closing, mut alive) = (Closing(Arc::clone(&socket)), shared.alive.clone());
            let served = isolation::spawn_blocking(move || {
                socket.set_nonblocking(false)?;
                let mut out = BufWriter::with_capacity(BUFFER, &*socket);
                shared
                    .round(&socket, &mut out, options, oldest)
                    .map_err(|error| wire::give_up(error, &mut out))
            });
            tokio::select! {
                served = served => served.map_err(io::Error::other)?,
                _ = alive.changed() => Err(ended()),
            }
        })
    }
}

impl Shared {
    /// Serves one round. This blocks.
    fn round(
        self: &Arc<Self>,
        socket: &Arc<UnixStream>,
        out: &mut impl Write,
        options: RoundOptions,
        mut oldest: Duration,
    ) -> io::Result<()> {
        let mut input = BufReader::with_capacity(BUFFER, &**socket);
        wire::expect(&mut input, Kind::Snapshot as u64)?;
        let (asked_at, term) = (boot_time(), options.term.clone());
        if term.len() > wire::MAX_TERM || self.volumes.is_empty() {
            return Err(io::Error::other(
                "the round has no volumes, or its term is too long",
            ));
        }
        let mut leaving = Vec::new();
        for name in self.volumes.iter().filter(|_| options.is_last) {
            leaving.push(Leaving::watch(&self.engine, name)?);
        }
        let mut last_rounds = Vec::new();
        if options.is_down() {
            last_rounds.extend(
                self.volumes
                    .iter()
                    .filter_map(|name| LastRound::begin(&self.engine, name)),
            );
            oldest = boot_time();
        }
        let version = self.await_version(options, oldest, Arc::downgrade(socket), out)?;
        let volumes = version
            .volumes
            .iter()
            .map(|(volume, _)| Ok((volume.name.clone(), self.engine.describe(volume)?)));
        let indexes = &version.indexes;
        let header = Header {
            volumes: volumes.collect::<io::Result<_>>()?,
            term,
            taken_after: version.taken_at.as_nanos() as i64 - asked_at.as_nanos() as i64,
            bytes: indexes.iter().map(|it| it.bytes).sum(),
            listing_bytes: indexes.iter().map(|it| it.listing.len() as u64).sum(),
        };
        Kind::Snapshot.limit().check(header.listing_bytes)?;
        let confirm = || {
            version.check_volumes()?;
            let mut all = leaving.iter().zip(&version.volumes);
            all.try_for_each(|(leaving, (_, root))| leaving.check(root))?;
            last_rounds.iter().for_each(LastRound::record);
            Ok(())
        };
        wire::send(
            Kind::Snapshot,
            &header,
            indexes,
            &mut input,
            out,
            &|| version.check_files(),
            &confirm,
        )
        .inspect_err(|error| {
            last_rounds.iter().for_each(LastRound::withdraw);
            if error.get_ref().is_some_and(|it| it.is::<wire::Damaged>()) {
                version.give_up(error.to_string());
            }
        })
    }

    /// Blocks until there is a snapshot, and tells the standby of the progress. Another task takes the snapshot, because the
    /// first one may need longer than a connection lasts.
    fn await_version(
        self: &Arc<Self>,
        options: RoundOptions,
        oldest: Duration,
        round: Weak<UnixStream>,
        out: &mut impl Write,
    ) -> io::Result<Arc<Version>> {
        let (shared, mut alive) = (Arc::clone(self), self.alive.clone());
        let (sender, result) = mpsc::channel();
        isolation::spawn(async move {
            tokio::select! {
                taken = shared.version(options, oldest, round) => drop(sender.send(taken)),
                _ = alive.changed() => {}
            }
        });
        let mut told = self.work.load(Relaxed);
        loop {
            match result.recv_timeout(PERIOD) {
                Ok(taken) => return taken.map_err(io::Error::other),
                Err(RecvTimeoutError::Disconnected) => return Err(ended()),
                Err(RecvTimeoutError::Timeout) if told == self.work.load(Relaxed) => {}
                Err(RecvTimeoutError::Timeout) => {
                    told = self.work.load(Relaxed);
                    Frame::Working.write(out)?;
                    out.flush()?;
                }
            }
        }
    }

    /// A snapshot that was taken after `oldest`.
    async fn version(
        &self,
        options: RoundOptions,
        oldest: Duration,
        round: Weak<UnixStream>,
    ) -> Result<Arc<Version>, FilesError> {
        let mut all = self.snapshots.lock().await;
        if round.strong_count() == 0 {
            return Err(ended().into());
        }
        all.retain(|it| it.kept.is_usable());
        if let Some(newest) = all.last()
            && let Some(version) = newest.kept.latest()
            && version.taken_at > oldest
            && newest.term == options.term
            && version.check_files().and(version.check_volumes()).is_ok()
        {
            return Ok(Arc::clone(version));
        }
        let mut kept = self.choose(&mut all, options.is_last).await?;
        let other = all.last().and_then(|it| it.kept.latest().cloned());
        let taken = kept.take(options.max_pause, options.is_down(), other).await;
        let is_recent = |it: &Arc<Version>| boot_time() < it.taken_at + SPARE_LIFETIME;
        all.retain(|it| !is_idle(&it.kept) || it.kept.latest().is_some_and(is_recent));
        all.extend(kept.is_usable().then_some(TermSnapshot {
            kept,
            term: options.term,
        }));
        taken
    }

    /// Removes from `all` the snapshot to bring up to date next, or makes a new one.
    async fn choose(
        &self,
        all: &mut Vec<TermSnapshot>,
        is_last: bool,
    ) -> Result<KeptSnapshot, FilesError> {
        let begun = Instant::now();
        while !all.is_empty() {
            if let Some(idle) = all.iter().rposition(|it| is_idle(&it.kept)) {
                return Ok(all.remove(idle).kept);
            }
            let has_waited = begun.elapsed() >= READER_PATIENCE;
            // The last round of a move does not wait for a reader, because the service is down.
            if is_last || has_waited && all.len() >= MAX_SNAPSHOTS {
                return Ok(all.remove(all.len() - 1).kept);
            } else if has_waited {
                break;
            }
            tokio::time::sleep(PERIOD).await;
        }
        let (volumes, work) = (self.volumes.clone(), Arc::clone(&self.work));
        match self
            .engine
            .begin_snapshot(
                volumes
                    .into_iter()
                    .map(|name| (name, crate::Stored::Nothing))
                    .collect(),
                SnapshotOptions::default(),
                work,
            )
            .await
        {
            Ok(prepared) => Ok(KeptSnapshot::new(prepared)),
            Err(error) => all.pop().map(|it| it.kept).ok_or(error),
        }
    }
}

fn is_idle(kept: &KeptSnapshot) -> bool {
    kept.latest().is_none_or(|it| Arc::strong_count(it) == 1)
}
