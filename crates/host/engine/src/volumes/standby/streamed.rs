//! Synchronous copies, which get each change of their volumes. A copy has this format or that of rounds for its whole life.
//!
//! ```text
//! <data root>/standbys/<id>/standby.json           the record
//!                           trees/<volume>/_data   the volume's copy, once it has caught up
//!                           next/<volume>/         the tree that replaces it, while it catches up again
//! ```
//! A round carries no files. The primary waits until this host's disk has all changes, and then sends the record.

use super::promote::{self, tree};
use super::record::{Committed, Moment, Record};
use super::wire::{self, Header, Kind};
use super::{RoundOptions, Standbys, remove, staging, step};
use crate::engine::Engine;
use crate::volumes::Transfer;
use crate::volumes::mirror::{self, Frame};
use crate::volumes::store::{LastRound, Leaving};
use isolation::lock;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use volume_fs::Replica;

const NEXT: &str = "next";
/// The first number of such a round, in place of a [`Kind`].
const ROUND: u64 = 4;
/// The interval between looks at the free space.
const CHECK_ROOM: Duration = Duration::from_millis(100);

/// The last connection of each volume and its state, by the copy's directory and the volume's name.
pub(super) type Streams = BTreeMap<(PathBuf, String), (UnixStream, Arc<Mutex<Replica>>)>;

impl Standbys {
    /// Once this returns, the copy changes and confirms nothing. The caller has its lock.
    pub(super) fn end_streams(&self, directory: &Path) -> io::Result<()> {
        let ended = Vec::from_iter(lock(&self.streams).extract_if(.., |key, _| key.0 == directory));
        for (_, (socket, replica)) in ended {
            socket.shutdown(Shutdown::Both)?;
            drop(lock(&replica));
        }
        remove(&directory.join(NEXT))
    }
}

/// Fails unless each volume has caught up at some time.
pub(super) fn check_trees(directory: &Path, record: &Record) -> io::Result<()> {
    let is_whole = record
        .volumes
        .keys()
        .all(|name| tree(directory, name).join("_data").is_dir());
    is_whole.then_some(()).ok_or_else(promote::incomplete)
}

fn new_record(volumes: &[String]) -> Record {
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

    /// Applies that stream to the copy of the group `volumes`, until the connection ends. Calls `heard` at each sign of life.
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
        // This host could not serve the volume after a failover.
        volume_fs::open_device()?;
        let (standbys, mut found) = (&self.0.volumes.standbys, None);
        volumes
            .iter()
            .try_for_each(|it| self.0.volumes.directory(it).map(drop))?;
        standbys.change(id, |directory, _| {
            disk::create_private_dir(&self.0.paths.standbys())?;
            self.0
                .paths
                .check_beside_volumes(&self.0.paths.standbys())?;
            if Record::read(directory)?
                .map(check_open)
                .transpose()?
                .is_none()
            {
                volumes
                    .iter()
                    .try_for_each(|it| disk::create_private_dir(&tree(directory, it)))?;
                new_record(volumes).write(directory)?;
            }
            disk::create_private_dir(&tree(directory, name))?;
            let (mut streams, key, own) = (
                lock(&standbys.streams),
                (directory.to_owned(), name.to_owned()),
                socket.try_clone()?,
            );
            let replica = match streams.get(&key) {
                Some((earlier, replica)) => earlier
                    .shutdown(Shutdown::Both)
                    .map(|()| Arc::clone(replica))?,
                None => Arc::new(Mutex::new(Replica::new(
                    tree(directory, name).join("_data"),
                    directory.join(NEXT).join(name),
                ))),
            };
            streams.insert(key, (own, Arc::clone(&replica)));
            found = Some((replica, File::open(directory)?));
            Ok(())
        })?;
        let (replica, directory) = found.ok_or_else(promote::incomplete)?;
        let (former, mut next_check) = (self.former_volume(name), Instant::now());
        let mut step = || {
            heard();
            if Instant::now() >= next_check {
                next_check = Instant::now() + CHECK_ROOM;
                staging::check_room(Kind::Snapshot, &directory, 0)?;
            }
            Ok(())
        };
        let similar = former.as_ref().map(|it| rooted::proc_path(it, b""));
        let received = lock(&replica).receive(socket, similar.as_deref(), &mut step);
        received.map_err(mirror::explain)
    }

    /// If the record of a copy of these volumes is damaged, writes one without a snapshot or a reservation. The next streams
    /// catch up, which compares all files.
    ///
    /// # Errors
    /// On an I/O error.
    pub fn replace_damaged_record(&self, id: &str, volumes: &[String]) -> io::Result<()> {
        let standbys = &self.0.volumes.standbys;
        standbys.change(id, |directory, _| {
            // A missing tree may have become a volume, whose group needs the others as they are.
            if !Record::is_damaged(directory)?
                || !volumes.iter().all(|it| tree(directory, it).is_dir())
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
            wire::expect(&mut socket, ROUND)?;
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
                header.bytes += crate::contents::size_below(&volume.mountpoint);
                if options.is_last {
                    leaving.push((Leaving::watch(self, name)?, root));
                }
                if options.is_down() {
                    last_rounds.extend(LastRound::begin(self, name));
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
            last_rounds.iter().for_each(LastRound::record);
            Frame::Header(serde_json::to_vec(&header)?).write(&mut socket)?;
            wire::expect(&mut socket, wire::COMMITTED)
        };
        serve().map_err(|error| {
            last_rounds.iter().for_each(LastRound::withdraw);
            wire::give_up(error, &mut socket)
        })
    }

    /// Waits until the copy has all that was written before this call, and records that.
    ///
    /// # Errors
    /// When either side fails, or the copy is reserved.
    pub fn receive_streamed_round(
        &self,
        id: &str,
        mut socket: &UnixStream,
        transfer: &Transfer,
    ) -> io::Result<()> {
        let (taken_at, mut input) = (Moment::now()?, BufReader::new(socket));
        socket.write_all(&ROUND.to_be_bytes())?;
        let Header {
            volumes,
            term,
            bytes,
            ..
        } = loop {
            match Frame::read(&mut input).map_err(mirror::explain)? {
                Frame::Working => step(transfer)?,
                Frame::Header(header) => break serde_json::from_slice(&header)?,
                Frame::Failed(why) => {
                    return Err(io::Error::other(
                        notation::text::printable(&why).to_string(),
                    ));
                }
                _ => return Err(mirror::invalid()),
            }
        };
        let standbys = &self.0.volumes.standbys;
        standbys.change(id, |directory, _| {
            let old = Record::read(directory)?.map(check_open).transpose()?;
            let Some(old) = old.filter(|it| check_trees(directory, it).is_ok()) else {
                // Somebody has deleted it, so it must catch up again.
                return standbys
                    .end_streams(directory)
                    .and(Err(promote::incomplete()));
            };
            if !volumes.keys().eq(old.volumes.keys()) || term.len() > wire::MAX_TERM {
                return Err(mirror::invalid());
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
