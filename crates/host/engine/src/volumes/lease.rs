//! Leases: a volume that another host may take over is written to only until a deadline, which the supervisor enforces.
//!
//! ```text
//! <data root>/volumes/<name>/leased   an empty file: no writer starts until this daemon was given a lease
//! ```
//! A container's spec names every volume that it writes to, with or without a deadline. A start either includes a change of a
//! lease, or reaches the supervisor before that change, so no writer misses one.

mod starts;

use crate::container::{Container, run_to_completion};
use crate::engine::Engine;
use crate::error::StopError;
use crate::interrupt::START_PATIENCE;
use crate::record::{Phase, State};
use crate::stop::KILL_TIMEOUT;
use futures_util::future::{BoxFuture, join_all};
use sandbox::{Fencing, VolumeLease};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{RwLock, watch};

const MARKER: &str = "leased";

/// How long containers of this host may write to a volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lease {
    /// The volume needs no lease.
    Unlimited,
    /// The volume's writers are paused from this [`boot_time`](crate::boot_time) on.
    Until(Duration),
    /// Another host has taken over, so the volume's writers are killed.
    Revoked,
}

/// The leases that this daemon was given since its start.
#[derive(Default)]
pub(crate) struct Leases {
    /// The lease of each volume. A deadline is valid only while the volume's marker file exists. `Unlimited` and `Revoked` are
    /// here only while they are being applied.
    known: watch::Sender<BTreeMap<String, Lease>>,
    /// A start holds this for reading, from its look at `known` until its request to the supervisor is queued. A change of
    /// `known` holds it for writing.
    order: Arc<RwLock<()>>,
    /// A lock for each volume, so that the changes of its lease run one at a time.
    turns: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

impl Leases {
    fn turn(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut turns = isolation::lock(&self.turns);
        turns.retain(|_, it| Arc::strong_count(it) > 1);
        Arc::clone(turns.entry(name.into()).or_default())
    }

    async fn record(&self, name: &str, lease: Option<Lease>) {
        let _order = self.order.write().await;
        self.known.send_if_modified(|known| match lease {
            Some(lease) => known.insert(name.into(), lease) != Some(lease),
            None => known.remove(name).is_some(),
        });
    }
}

/// What a volume's directory shows about its lease.
#[derive(Clone, Copy)]
struct Found {
    /// See [`VolumeLease::directory`]. A writer's mount keeps the inode from being reused.
    directory: (u64, u64),
    is_leased: bool,
}

impl Found {
    fn at(path: &Path) -> io::Result<Option<Found>> {
        let metadata = match path.metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        Ok(Some(Found {
            directory: (metadata.dev(), metadata.ino()),
            is_leased: metadata.is_dir() && has_marker(path)?,
        }))
    }

    fn lease(self, name: &str, until: Option<Duration>) -> VolumeLease {
        VolumeLease {
            name: name.into(),
            directory: self.directory,
            until,
        }
    }
}

pub(super) fn has_marker(directory: &Path) -> io::Result<bool> {
    directory.join(MARKER).try_exists()
}

/// Creates the marker durably. The file is empty, so that this works on a full disk.
fn write_marker(directory: &Path) -> io::Result<()> {
    let marker = directory.join(MARKER);
    if !marker.try_exists()? {
        File::create(&marker)?;
    }
    disk::sync_parent(&marker)
}

/// Lets new writers use the volume in this directory without a lease. Running ones keep their deadlines.
pub(super) fn remove_marker(directory: &Path) -> io::Result<()> {
    let marker = directory.join(MARKER);
    match fs::remove_file(&marker) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| disk::sync_parent(&marker)),
    }
}

impl Engine {
    /// Changes the lease of a volume. A deadline that is earlier than the one in force changes nothing. Only [`Lease::Revoked`]
    /// reaches the writers of a retired copy that had this name. Runs to completion even if the caller is cancelled.
    ///
    /// # Errors
    /// When the supervisor or the disk fails, or killed writers do not exit. For [`Lease::Until`], also when the volume
    /// is missing ([`ErrorKind::NotFound`]).
    pub fn set_lease(&self, volume: &str, lease: Lease) -> BoxFuture<'static, io::Result<()>> {
        let (engine, name) = (self.clone(), volume.to_owned());
        Box::pin(async move {
            engine.0.volumes.directory(&name)?;
            let turn = engine.0.leases.turn(&name).lock_owned().await;
            run_to_completion(async move {
                let _turn = turn;
                match lease {
                    Lease::Until(until) => return engine.extend_lease(&name, until).await,
                    Lease::Unlimited => engine.lift_lease(&name).await?,
                    Lease::Revoked => engine.revoke_lease(&name).await?,
                }
                engine.in_volume(&name, remove_marker).await?;
                engine.0.leases.record(&name, None).await;
                Ok(())
            })
            .await
        })
    }

    /// The names of the volumes that need a lease, sorted. Blocks.
    ///
    /// # Errors
    /// When a volume's directory cannot be read.
    pub fn leased_volumes(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.0.paths.volumes())? {
            let entry = entry?;
            if Found::at(&entry.path())?.is_some_and(|it| it.is_leased) {
                names.push(entry.file_name().to_string_lossy().into_owned());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    /// Whether a container that may write to one of these volumes is running, paused or starting.
    pub fn has_writers(&self, volumes: &[String]) -> bool {
        !self.writers_of(volumes).is_empty()
    }

    /// Runs `work` on a volume's directory. It takes none of the store's locks, because others hold those while they wait for
    /// the disk.
    async fn in_volume<T: Send + 'static>(
        &self,
        name: &str,
        work: fn(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let directory = self.0.paths.volumes().join(name);
        let done = isolation::spawn_blocking(move || work(&directory)).await;
        done.map_err(io::Error::other)?
    }

    async fn extend_lease(&self, name: &str, mut until: Duration) -> io::Result<()> {
        let missing = || io::Error::new(ErrorKind::NotFound, format!("no such volume: {name}"));
        let found = self.in_volume(name, Found::at).await?.ok_or_else(missing)?;
        let leases = &self.0.leases;
        let known = leases.known.borrow().get(name).copied();
        match known {
            Some(Lease::Until(earlier)) if found.is_leased => until = until.max(earlier),
            _ => {
                // Any known lease is forgotten first. It may be that of an earlier volume of this name, and the marker would
                // make it valid again.
                leases.record(name, None).await;
                self.in_volume(name, write_marker).await?;
            }
        }
        leases.record(name, Some(Lease::Until(until))).await;
        let lease = found.lease(name, Some(until));
        self.supervisor()
            .set_lease(&lease)
            .await
            .map_err(io::Error::other)
    }

    async fn lift_lease(&self, name: &str) -> io::Result<()> {
        let Some(found) = self
            .in_volume(name, Found::at)
            .await?
            .filter(|it| it.is_leased)
        else {
            return Ok(());
        };
        self.0.leases.record(name, Some(Lease::Unlimited)).await;
        let lease = found.lease(name, None);
        self.supervisor()
            .set_lease(&lease)
            .await
            .map_err(io::Error::other)
    }

    async fn revoke_lease(&self, name: &str) -> io::Result<()> {
        self.0.leases.record(name, Some(Lease::Revoked)).await;
        self.supervisor()
            .revoke_lease(name)
            .await
            .map_err(io::Error::other)?;
        // The daemon kills the writers too. That waits for starts in progress to fail, and cancels restarts by policy.
        let mut writers = self.0.all();
        writers.retain(|it| self.written_by(it).contains(name));
        let kills = join_all(writers.iter().map(|it| self.kill_writer(it))).await;
        Result::<(), _>::from_iter(kills).map_err(io::Error::other)
    }

    async fn kill_writer(&self, writer: &Arc<Container>) -> Result<(), StopError> {
        self.keep_stopped(writer).await;
        match tokio::time::timeout(START_PATIENCE + KILL_TIMEOUT, self.kill_hard(writer)).await {
            Ok(Err(StopError::NotRunning(_))) => Ok(()),
            Ok(killed) => killed,
            Err(_) => Err(StopError::StillRuns(writer.id.clone())),
        }
    }

    /// Records the supervisor's report that it has paused or resumed a writer.
    pub(crate) fn note_fencing(&self, id: &str, run: u64, fencing: Fencing) {
        let Some(container) = self.0.get(id) else {
            return;
        };
        let (_, before) = container.fencing.send_replace((run, fencing));
        let what = match (before.since, fencing.since) {
            (_, Some(_)) => {
                "a volume's lease has expired: its writer is paused until this host reaches the leader or all standbys"
            }
            (Some(_), None) => {
                "a paused writer has the leases of its volumes again, and may resume"
            }
            (None, None) => return,
        };
        let volumes = Vec::from_iter(self.written_by(&container)).join(",");
        tracing::warn!(
            container = container.record().config.name,
            volumes,
            "{what}"
        );
    }
}

impl Container {
    /// Whether the container is running in this state, but paused for lack of a lease.
    pub(crate) fn lacks_lease(&self, state: &State) -> bool {
        state.phase == Phase::Running && self.fencing_of(state.run).since.is_some()
    }

    /// When this run was paused for lack of a lease.
    pub(crate) fn fencing_of(&self, run: u64) -> Fencing {
        match *self.fencing.borrow() {
            (of, fencing) if of == run => fencing,
            _ => Fencing::default(),
        }
    }
}
