//! Synchronous copies, which get each change of their volumes.
//!
//! ```text
//! <data root>/standbys/<id>/standby.json           the record
//!                           trees/<volume>/_data   the volume's copy, once it has caught up
//!                           trees/<volume>/damaged while it exists, the copy counts as no copy
//!                           next/<volume>/         what [`Replica`] needs to catch up, or to resume
//!                           compared               when the daily comparison has last ended
//! ```
//! A round of a synchronous copy carries no files. The primary waits until this host's disk has all changes, and then sends
//! what the record needs.

use super::{RoundOptions, Standbys, convert, step};
use crate::engine::Engine;
use crate::volumes::Transfer;
use crate::volumes::store::{LastStreamedRound, Leaving};
use isolation::lock;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use volume_copy::mirror::{self, Fields, Frame, seal};
use volume_copy::standby::record::{Committed, Moment, Record};
use volume_copy::standby::trees::{self, are_directories, has_trees, tree};
use volume_copy::standby::wire::{self, Header};
use volume_copy::standby::{check, remove};
use volume_fs::{Comparisons, Replica};

pub(super) const NEXT: &str = "next";
/// The number with which the standby begins a round of a synchronous copy, in place of a [`wire::Kind`].
const ROUND: u64 = 4;
/// Replaces [`ROUND`] if the copy has just been compared with its volumes. Only after such a round may the primary delete those
/// volumes once they are retired.
const COMPARED_ROUND: u64 = 5;
/// How long a takeover looks for damage. The service is down meanwhile.
const CHECK_LIMIT: Duration = Duration::from_secs(2);
/// The same for a move, which has compared all of the copy shortly before.
const MOVE_CHECK_LIMIT: Duration = Duration::from_millis(100);

/// The last connection of a volume, and its state.
pub(super) struct Stream {
    socket: UnixStream,
    replica: Arc<Mutex<Replica>>,
    pub(super) comparisons: Arc<Comparisons>,
}

/// The streams by the copy's directory and the volume's name.
pub(super) type Streams = BTreeMap<(PathBuf, String), Stream>;

fn new_replica(directory: &Path, name: &str) -> Replica {
    let scratch = directory.join(NEXT).join(name);
    Replica::new(tree(directory, name).join("_data"), scratch)
}

impl Standbys {
    /// Closes the streams of a copy, and returns their replicas by volume. Once this returns, the copy neither changes nor
    /// confirms anything. The caller holds the copy's lock.
    pub(super) fn disconnect(
        &self,
        directory: &Path,
    ) -> io::Result<BTreeMap<String, Arc<Mutex<Replica>>>> {
        let ended =
            Vec::from_iter(lock(&self.streams).extract_if(.., |(copy, _), _| copy == directory));
        let mut replicas = BTreeMap::new();
        for ((_, name), stream) in ended {
            stream.socket.shutdown(Shutdown::Both)?;
            drop(lock(&stream.replica));
            replicas.insert(name, stream.replica);
        }
        Ok(replicas)
    }

    /// Closes the streams of a copy, and leaves only its last complete trees. Any damage that is found in them is noted.
    pub(super) fn end_streams(&self, directory: &Path) -> io::Result<()> {
        self.end_streams_within(directory, CHECK_LIMIT)
    }

    /// As [`Standbys::end_streams`], for a move, which has compared the copy.
    pub(super) fn end_streams_for_move(&self, directory: &Path) -> io::Result<()> {
        self.end_streams_within(directory, MOVE_CHECK_LIMIT)
    }

    fn end_streams_within(&self, directory: &Path, limit: Duration) -> io::Result<()> {
        let (mut replicas, next) = (self.disconnect(directory)?, directory.join(NEXT));
        if next.try_exists()? {
            for entry in std::fs::read_dir(&next)? {
                let name = entry?.file_name().to_string_lossy().into_owned();
                let replica = Arc::new(Mutex::new(new_replica(directory, &name)));
                replicas.entry(name).or_insert(replica);
            }
        }
        let until = Instant::now() + limit;
        (replicas.values()).try_for_each(|it| lock(it).settle(until))?;
        remove(&next)
    }
}

pub(super) fn new_record(volumes: &[String]) -> Record {
    Record {
        volumes: volumes
            .iter()
            .map(|it| (it.clone(), Default::default()))
            .collect(),
        is_streamed: true,
        ..Record::default()
    }
}

fn check_open(record: Record) -> io::Result<Record> {
    match record.is_streamed && record.reserved_for.is_none() {
        true => Ok(record),
        false => Err(io::Error::other(
            "the standby copy is reserved, or gets rounds",
        )),
    }
}

/// All of these block.
impl Engine {
    /// The stream of a volume's changes for the standby copy `id`.
    ///
    /// # Errors
    /// When the volume has no server, with the reason.
    pub fn open_stream(&self, name: &str, id: &str) -> io::Result<UnixStream> {
        self.0.volumes.marked_server(name)?.stream(id)
    }

    /// Applies the stream from [`Engine::open_stream`] to the copy of the group `volumes`, until the connection ends. Calls
    /// `heard` at each sign of life.
    ///
    /// # Errors
    /// When the copy is reserved or cannot be written, or this host has no FUSE.
    pub fn receive_stream(
        &self,
        id: &str,
        volumes: &[String],
        name: &str,
        socket: &UnixStream,
        heard: &(dyn Fn() + Sync),
    ) -> io::Result<()> {
        // A host without FUSE is refused, because it could not serve the volume after a failover.
        volume_fs::open_device()?;
        let (standbys, mut found) = (&self.0.volumes.standbys, None);
        volumes
            .iter()
            .try_for_each(|it| self.0.volumes.directory(it).map(drop))?;
        standbys.change(id, |directory, progress| {
            disk::create_private_dir(&self.0.paths.standbys())?;
            self.0
                .paths
                .check_beside_volumes(&self.0.paths.standbys())?;
            *progress = None;
            convert::prepare_for_streams(directory, volumes)?;
            Record::read(directory)?.map(check_open).transpose()?;
            disk::create_private_dir(&tree(directory, name))?;
            // A reservation by 0.6.0 may have left a seal, which the stream's changes would break.
            let sealed = tree(directory, name).join(seal::SEAL);
            if sealed.try_exists()? {
                remove(&sealed).and_then(|()| disk::sync_parent(&sealed))?;
            }
            let (mut streams, own) = (lock(&standbys.streams), socket.try_clone()?);
            let stream = match streams.entry((directory.to_owned(), name.to_owned())) {
                Entry::Occupied(known) => {
                    let stream = known.into_mut();
                    std::mem::replace(&mut stream.socket, own).shutdown(Shutdown::Both)?;
                    stream
                }
                Entry::Vacant(vacant) => {
                    let replica = new_replica(directory, name).beside(&standbys.applied, name);
                    vacant.insert(Stream {
                        socket: own,
                        comparisons: replica.comparisons(),
                        replica: Arc::new(Mutex::new(replica)),
                    })
                }
            };
            found = Some(Arc::clone(&stream.replica));
            Ok(())
        })?;
        let (replica, former) = (
            found.ok_or_else(trees::incomplete)?,
            self.former_volume(name),
        );
        let similar = former.as_ref().map(|it| rooted::proc_path(it, b""));
        let mut step = || {
            heard();
            Ok(())
        };
        let received = lock(&replica).receive(socket, similar.as_deref(), &mut step);
        received.map_err(mirror::explain)
    }

    /// Ends the streams of all copies, and stores their positions, so that the next daemon need not catch up.
    pub fn suspend_streams(&self) {
        self.forget_gate_orders();
        let standbys = &self.0.volumes.standbys;
        let copies = BTreeSet::from_iter(
            lock(&standbys.streams)
                .keys()
                .map(|(directory, _)| directory.clone()),
        );
        for directory in copies {
            let suspended = standbys.change_at(&directory, |directory, _| {
                let replicas = standbys.disconnect(directory)?;
                replicas.values().try_for_each(|it| lock(it).suspend())
            });
            if let Err(error) = suspended {
                tracing::warn!(%error, "a standby cannot store its place in the stream, so it will catch up");
            }
        }
    }

    /// If the record of a copy of these volumes is damaged, writes one without a snapshot or a reservation. The next streams
    /// catch up, which compares all files.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn replace_damaged_record(&self, id: &str, volumes: &[String]) -> io::Result<()> {
        let standbys = &self.0.volumes.standbys;
        standbys.change(id, |directory, _| {
            // The record is not replaced if a tree is missing. That tree may have become a volume, and the rest of its group
            // must then stay as it is.
            if !Record::is_damaged(directory)?
                || !are_directories(volumes.iter().map(|it| tree(directory, it)))?
            {
                return Ok(());
            }
            tracing::warn!(
                id,
                "the record of a standby copy is damaged, so it catches up again"
            );
            standbys.end_streams(directory)?;
            new_record(volumes).write(directory)
        })
    }

    /// Serves one [`Engine::receive_streamed_round`], and succeeds once the standby has committed it.
    ///
    /// # Errors
    /// When a stream is interrupted, which the standby is told too, or when the standby gives up.
    pub fn serve_streamed_round(
        &self,
        id: &str,
        volumes: &[String],
        socket: &UnixStream,
        options: &RoundOptions,
    ) -> io::Result<()> {
        let (mut socket, mut last_rounds) = (socket, Vec::new());
        let mut serve = || {
            let is_compared = match Fields(&mut socket).number()? {
                ROUND => false,
                COMPARED_ROUND => true,
                _ => return Err(mirror::invalid()),
            };
            let mut header = Header {
                volumes: BTreeMap::new(),
                term: options.term.clone(),
                taken_after: 0,
                bytes: 0,
                listing_bytes: 0,
            };
            let mut leaving = Vec::new();
            for name in volumes {
                let volume = self.volume(name).map_err(io::Error::other)?.volume;
                let root = File::open(&volume.mountpoint)?;
                header.bytes += self.0.volumes.size_for_round(name, options.is_down());
                if options.is_last {
                    leaving.push((Leaving::watch(self, name)?, root));
                }
                if options.is_down() && is_compared {
                    last_rounds.extend(LastStreamedRound::begin(self, name));
                }
                self.0
                    .volumes
                    .marked_server(name)?
                    .flush(id, &mut || Frame::Working.write(&mut socket))?;
                header.volumes.insert(name.clone(), self.describe(&volume)?);
            }
            leaving
                .iter()
                .try_for_each(|(leaving, root)| leaving.check(root))?;
            Frame::Header(serde_json::to_vec(&header)?).write(&mut socket)?;
            wire::expect(&mut socket, wire::COMMITTED)
        };
        serve().map_err(|error| wire::give_up(error, &mut socket))?;
        last_rounds.into_iter().for_each(LastStreamedRound::finish);
        Ok(())
    }

    /// Waits until the copy has all that was written before this call, and records that. `is_compared` says that
    /// [`Engine::compare_standby`] has just succeeded.
    ///
    /// # Errors
    /// When either side fails, or the copy is reserved.
    pub fn receive_streamed_round(
        &self,
        id: &str,
        mut socket: &UnixStream,
        transfer: &Transfer,
        is_compared: bool,
    ) -> io::Result<()> {
        let (taken_at, mut input) = (Moment::now()?, BufReader::new(socket));
        let kind = if is_compared { COMPARED_ROUND } else { ROUND };
        socket.write_all(&kind.to_be_bytes())?;
        let Header {
            volumes,
            term,
            bytes,
            ..
        } = loop {
            match Frame::read(&mut input).map_err(mirror::explain)? {
                Frame::Working => step(transfer)?,
                Frame::Header(header) => break serde_json::from_slice(&header)?,
                _ => return Err(mirror::invalid()),
            }
        };
        let standbys = &self.0.volumes.standbys;
        standbys.change(id, |directory, _| {
            let old = Record::read(directory)?.map(check_open).transpose()?;
            let is_whole = old
                .as_ref()
                .map_or(Ok(false), |it| has_trees(directory, it))?;
            let Some(old) = old.filter(|_| is_whole) else {
                // Somebody has deleted the record or a tree, so the copy must catch up again.
                return standbys
                    .end_streams(directory)
                    .and(Err(trees::incomplete()));
            };
            if !volumes.keys().eq(old.volumes.keys()) || term.len() > wire::MAX_TERM {
                return Err(mirror::invalid());
            }
            if check::damage_of(directory, &old).is_some() {
                return Err(io::Error::other("it is catching up again"));
            }
            Record {
                volumes,
                snapshot: Some(Committed {
                    term,
                    bytes,
                    taken_at,
                }),
                ..old
            }
            .write(directory)
        })?;
        self.0.volumes.note_change();
        socket.write_all(&wire::COMMITTED.to_be_bytes())
    }
}
