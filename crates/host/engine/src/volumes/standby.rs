//! This host's standby copies: their locks, their sources, and their takeovers. [`volume_copy::standby`] has their files and
//! the rounds.
//!
//! A move to a host without a standby uses the same rounds: [`live`] serves them from the volume itself, and [`incoming`]
//! keeps a temporary copy. A former primary begins its copy from its own disk ([`seed`]). A synchronous copy is [`streamed`],
//! and [`convert`] changes a copy from one format to the other.

mod compare;
mod convert;
mod incoming;
mod live;
mod read_back;
mod seed;
mod source;
mod streamed;
mod takeover;

pub use incoming::IncomingCopy;
pub use live::MoveSource;
pub use read_back::ReadBackStep;
pub use source::{RoundOptions, StandbySource};
pub use volume_copy::standby::read_back::ReadBack;
pub use volume_fs::Urgency;

use super::Transfer;
use crate::engine::Engine;
use crate::paths::Paths;
use isolation::lock;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use volume_copy::standby::record::{self, Record};
use volume_copy::standby::staging::Progress;
use volume_copy::standby::{check, receive, remove, wire};

/// The most bytes of a copy's ID, which is a file name.
const MAX_ID: usize = 128;

/// A standby copy on this host.
#[derive(Clone, Debug)]
pub struct StandbyCopy {
    /// The copy's ID.
    pub id: String,
    /// The names of its volumes, sorted.
    pub volumes: Vec<String>,
    /// `None` until the first round is committed, and while it is damaged.
    pub snapshot: Option<StandbySnapshot>,
    /// What is damaged, until a round has repaired it.
    pub damage: Option<String>,
    /// If the copy is reserved for a takeover, the mark that its volumes will get.
    pub reserved_for: Option<String>,
}

/// What a standby copy holds.
#[derive(Clone, Debug)]
pub struct StandbySnapshot {
    /// The [`RoundOptions::term`] of the round that brought the snapshot.
    pub term: String,
    /// The time since the snapshot was taken, or slightly more. Only this host's clocks are compared.
    pub age: Duration,
    /// The size of its files without their holes.
    pub bytes: u64,
}

/// The standby copies of this host.
pub(super) struct Standbys {
    paths: Paths,
    /// A lock for each copy, with the progress of its unfinished round. It is held while the copy is changed, and is taken
    /// before the lock of the index of volumes.
    locks: Mutex<BTreeMap<PathBuf, Arc<Mutex<Option<Progress>>>>>,
    /// The transfers of temporary copies, by the names of their directories.
    incoming: Mutex<BTreeMap<String, Weak<Transfer>>>,
    /// When the rate allows the next step of reading a copy back.
    reads_from: Mutex<Instant>,
    streams: Mutex<streamed::Streams>,
    pub(super) applied: Arc<volume_fs::Progress>,
    /// Whether the daily comparison of a synchronous copy is running. Only one runs at a time, so that its rate limits the
    /// whole host.
    is_comparing: AtomicBool,
}

fn is_id(id: &str) -> bool {
    (1..=MAX_ID).contains(&id.len()) && id.bytes().all(|it| it.is_ascii_alphanumeric())
}

impl Standbys {
    pub(super) fn open(paths: &Paths) -> Standbys {
        let standbys = Standbys {
            paths: paths.clone(),
            locks: Mutex::default(),
            incoming: Mutex::default(),
            reads_from: Mutex::new(Instant::now()),
            streams: Mutex::default(),
            applied: Arc::default(),
            is_comparing: AtomicBool::new(false),
        };
        for (id, directory) in standbys.all().unwrap_or_default() {
            if let Err(error) = standbys.tidy_installed(&directory) {
                tracing::warn!(id, %error, "this standby copy cannot be read: it is left alone");
            }
        }
        standbys
    }

    /// The directories of all copies, by ID.
    fn all(&self) -> io::Result<BTreeMap<String, PathBuf>> {
        let mut all = BTreeMap::new();
        let entries = match std::fs::read_dir(self.paths.standbys()) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(all),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let id = entry.file_name().to_string_lossy().into_owned();
            if is_id(&id) && entry.file_type()?.is_dir() {
                all.insert(id, entry.path());
            }
        }
        Ok(all)
    }

    /// Waits until nothing else changes a copy, and calls `work` with its directory.
    fn change(
        &self,
        id: &str,
        work: impl FnOnce(&Path, &mut Option<Progress>) -> io::Result<()>,
    ) -> io::Result<()> {
        if !is_id(id) {
            return Err(io::Error::other(format!(
                "{id:?} is not a valid ID of a standby copy"
            )));
        }
        self.change_at(&self.paths.standbys().join(id), work)
    }

    /// As [`Standbys::change`], for the copy in any directory.
    fn change_at(
        &self,
        directory: &Path,
        work: impl FnOnce(&Path, &mut Option<Progress>) -> io::Result<()>,
    ) -> io::Result<()> {
        let own = Arc::clone(lock(&self.locks).entry(directory.into()).or_default());
        let done = work(directory, &mut lock(&own));
        drop(own);
        lock(&self.locks).retain(|_, it| Arc::strong_count(it) > 1 || lock(it).is_some());
        done
    }

    fn discard(&self, directory: &Path) -> io::Result<()> {
        self.disconnect(directory)?;
        if !directory.try_exists()? {
            return Ok(());
        }
        // A full disk may have no room for another name in the trash.
        if self.paths.discard_copy(directory).is_err() {
            Record::remove(directory)?;
            remove(directory)?;
        }
        disk::sync_parent(directory)
    }
}

fn step(transfer: &Transfer) -> io::Result<()> {
    transfer.steps.fetch_add(1, Relaxed);
    match transfer.is_canceled.load(SeqCst) {
        true => Err(io::Error::other("the round was canceled")),
        false => Ok(()),
    }
}

/// All of these block.
impl Engine {
    /// Pulls one round of exactly these volumes from [`StandbySource::serve`], after any earlier round of this copy.
    ///
    /// # Errors
    /// When either side fails, or the copy is reserved. It then has the previous snapshot or the new one.
    pub fn receive_round(
        &self,
        id: &str,
        volumes: &[String],
        socket: UnixStream,
        transfer: Arc<Transfer>,
    ) -> io::Result<()> {
        let mut volumes = volumes.to_vec();
        volumes.sort_unstable();
        volumes.dedup();
        for name in &volumes {
            self.0.volumes.directory(name)?;
        }
        let step = || step(&transfer);
        socket.set_nonblocking(false)?;
        self.0.volumes.standbys.change(id, |directory, progress| {
            let (begun, before) = (Instant::now(), transfer.bytes.load(Relaxed));
            disk::create_private_dir(&self.0.paths.standbys())?;
            self.0
                .paths
                .check_beside_volumes(&self.0.paths.standbys())?;
            let had = takeover::as_copies(id, directory);
            let round = receive::Round {
                kind: wire::Kind::Snapshot,
                directory: &self.0.volumes.standbys.place_of_rounds(directory)?,
                volumes: &volumes,
                socket: &socket,
                transfer: &transfer,
                step: &step,
            };
            let ran = round
                .run(progress)
                .and_then(|()| convert::adopt_rounds(directory));
            if had != takeover::as_copies(id, directory) {
                self.0.volumes.note_change();
            }
            ran.map_err(volume_copy::mirror::explain)?;
            tracing::info!(
                id,
                volumes = volumes.join(","),
                bytes = transfer.bytes.load(Relaxed) - before,
                ms = begun.elapsed().as_millis(),
                "received a standby round"
            );
            Ok(())
        })
    }

    /// Reads all of a copy from the disk, unless it is reserved. The next round repairs what is damaged.
    ///
    /// # Errors
    /// When `transfer` is canceled, or on an I/O error that does not indicate damage.
    pub fn check_standby(&self, id: &str, transfer: &Transfer) -> io::Result<()> {
        self.0.volumes.standbys.change(id, |directory, _| {
            if convert::is_streamed(directory) {
                return Ok(());
            }
            match Record::read_or_recover(directory)?.filter(|it| it.reserved_for.is_none()) {
                Some(record) => {
                    check::copy(directory, &record, check::Depth::All, &|| step(transfer)).map(drop)
                }
                None => Ok(()),
            }
        })
    }

    /// The copies whose records can be read. This does not wait for a round in progress.
    ///
    /// # Errors
    /// When their directory cannot be listed.
    pub fn standby_copies(&self) -> io::Result<Vec<StandbyCopy>> {
        let (mut copies, all) = (Vec::new(), self.0.volumes.standbys.all()?);
        for (id, directory) in all {
            // The next round replaces a damaged record, or reports why it cannot.
            let Ok(Some(record)) = Record::read(&directory) else {
                continue;
            };
            let now = record::Moment::now()?;
            let damage = check::damage_of(&directory, &record);
            let snapshot = record
                .snapshot
                .filter(|_| damage.is_none())
                .map(|committed| StandbySnapshot {
                    age: now.since(&committed.taken_at),
                    term: committed.term,
                    bytes: committed.bytes,
                });
            let volumes = record.volumes.into_keys().collect();
            copies.push(StandbyCopy {
                id,
                volumes,
                snapshot,
                damage,
                reserved_for: record.reserved_for,
            });
        }
        Ok(copies)
    }

    /// Deletes a copy, if it exists. Volumes that were installed from it stay.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn remove_standby(&self, id: &str) -> io::Result<()> {
        let standbys = &self.0.volumes.standbys;
        standbys.change(id, |directory, progress| {
            *progress = None;
            standbys.discard(directory)
        })?;
        self.0.volumes.note_change();
        self.0.trash.notify_one();
        Ok(())
    }
}
