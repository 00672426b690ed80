//! Brings a standby up to date while the writers run. It builds a new tree, and keeps its old one until that is complete.
//!
//! The standby gets every change from the start. Between them it gets all names, and then the hashes of all content. Each
//! is read under the lock of the changes, so it is right at its place in the stream, and one pass suffices. A change of a
//! file or a directory that has not had its turn gives it its turn.

use crate::outbox::Queue;
use crate::tree::{Handle, Tree};
use crate::volume::{Files, Volume};
use crate::wire::{self, BLOCK, CHUNK, Change, Id, Name, NewFile, ROOT, Range, Record, UNPLACED};
use isolation::lock;
use rustix::fs::{AtFlags, SeekFrom};
use rustix::io::{Errno, Result};
use serde_bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// The interval between looks at a session that may have overflowed.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Which names one standby has got.
pub(crate) struct Listing {
    pub(crate) session: u64,
    known: BTreeSet<Id>,
    /// The known directories whose entries it lacks.
    unlisted: BTreeSet<Id>,
}

impl Listing {
    /// Call it under the lock under which the session has begun.
    pub(crate) fn begin(volume: &Volume, tree: &mut Tree, session: u64) -> Result<Listing> {
        describe(volume, session, ROOT, &*tree.open(ROOT)?)?;
        Ok(Listing {
            session,
            known: [ROOT].into(),
            unlisted: [ROOT].into(),
        })
    }

    pub(crate) fn add_created(&mut self, id: Id) {
        self.known.insert(id);
        self.unlisted.remove(&id);
    }

    /// Creates a file in [`UNPLACED`], without its content, unless it is known.
    pub(crate) fn introduce(&mut self, volume: &Volume, tree: &mut Tree, id: Id) -> Result<()> {
        if !self.known.insert(id) {
            return Ok(());
        }
        let (handle, name) = (tree.open(id)?, id.to_string());
        let stat = rustix::fs::fstat(&handle.file)?;
        let target = if handle.kind.is_symlink() {
            handle.target()?
        } else {
            Vec::new()
        };
        let send = |change| volume.send(Some(self.session), &Record::Change(id, change));
        send(Change::Create(NewFile {
            at: Name(UNPLACED, Bytes::new(name.as_bytes())),
            mode: stat.st_mode,
            owner: (stat.st_uid, stat.st_gid),
            device: stat.st_rdev,
            target: Bytes::new(&target),
        }));
        if handle.kind.is_file() {
            send(Change::Resize(stat.st_size.cast_unsigned()));
        } else if handle.kind.is_dir() {
            self.unlisted.insert(id);
            // New files inherit from it.
            describe(volume, self.session, id, &handle)?;
        }
        Ok(())
    }

    /// Sends the entries of a directory, unless the standby has them.
    pub(crate) fn list(&mut self, volume: &Volume, tree: &mut Tree, directory: Id) -> Result<()> {
        self.introduce(volume, tree, directory)?;
        if !self.unlisted.remove(&directory) || tree.is_deleted(directory) {
            return Ok(());
        }
        tree.open(directory)?.list(0, |entry| {
            let to = Name(directory, Bytes::new(entry.file_name().to_bytes()));
            if matches!(&**to.1, b"." | b"..") {
                return Ok(true);
            }
            let id = tree.find(to)?;
            self.introduce(volume, tree, id)?;
            let name = id.to_string();
            let from = Name(UNPLACED, Bytes::new(name.as_bytes()));
            let change = match tree.open(id)?.kind.is_dir() {
                true => Change::Rename {
                    from,
                    to,
                    other: None,
                    exchanges: false,
                },
                // It may lose this name before the next is found.
                false => Change::Link(to),
            };
            volume.send(Some(self.session), &Record::Change(id, change));
            Ok(true)
        })
    }
}

/// Sends a file's metadata. A new owner would remove the setuid bit and the capabilities, so that comes first.
fn describe(volume: &Volume, session: u64, id: Id, handle: &Handle) -> Result<()> {
    let send = |change: Change<'_>| volume.send(Some(session), &Record::Change(id, change));
    let stat = rustix::fs::fstat(&handle.file)?;
    send(Change::Owner(Some(stat.st_uid), Some(stat.st_gid)));
    for name in handle.attribute_names()? {
        let value = handle.attribute(&name)?;
        send(Change::Attribute {
            name: Bytes::new(&name),
            value: Some(Bytes::new(&value)),
        });
    }
    if !handle.kind.is_symlink() {
        send(Change::Mode(stat.st_mode));
    }
    send(Change::Times {
        accessed: Some((stat.st_atime, stat.st_atime_nsec as u32)),
        modified: Some((stat.st_mtime, stat.st_mtime_nsec as u32)),
    });
    Ok(())
}

struct CatchUp<'a> {
    volume: &'a Volume,
    session: u64,
    connection: u64,
    /// The comparisons whose answers may still come, with their numbers.
    unanswered: VecDeque<(u64, Range)>,
}

/// Queues all that a session with a [`Listing`] lacks.
pub(crate) fn run(volume: &Volume, session: u64) -> Result<()> {
    let ran = CatchUp {
        volume,
        session,
        connection: 0,
        unanswered: VecDeque::new(),
    }
    .run();
    if ran.is_err() {
        volume.update(|outbox, _| outbox.end(session));
        volume
            .edit()
            .files
            .listings
            .retain(|it| it.session != session);
    }
    ran
}

impl CatchUp<'_> {
    fn run(&mut self) -> Result<()> {
        let (volume, session) = (self.volume, self.session);
        let all = loop {
            self.wait(Queue::has_room)?;
            self.read_ahead()?;
            let Files { tree, listings } = &mut *volume.edit().files;
            let at = listings
                .iter()
                .position(|it| it.session == session)
                .ok_or(Errno::CANCELED)?;
            match listings[at].unlisted.first().copied() {
                Some(directory) => listings[at].list(volume, tree, directory)?,
                None => break listings.remove(at).known,
            }
        };
        all.iter().try_for_each(|id| self.compare(*id))?;
        let last = self.unanswered.back().map_or(0, |it| it.0);
        self.wait(|queue| queue.has_passed(last))?;
        // Entries and content have changed the times.
        for id in all {
            self.wait(Queue::has_room)?;
            self.with(id, |handle| describe(volume, session, id, handle))?;
        }
        // The stream stands still during the last sync, so most is written before.
        let synced = volume.send(Some(session), &Record::SyncAll);
        self.wait(|queue| queue.has_passed(synced))?;
        volume.send(Some(session), &Record::Complete);
        Ok(())
    }

    /// Brings the next directory's files into the kernel's cache, because writers wait while it is listed.
    fn read_ahead(&self) -> Result<()> {
        let next = self
            .volume
            .edit()
            .files
            .listings
            .iter()
            .find(|it| it.session == self.session)
            .and_then(|it| it.unlisted.first().copied());
        if let Some(id) = next
            && let Some(directory) = self.with(id, |it| Ok(Arc::clone(it)))?
        {
            // It may change meanwhile, and its listing reports any error that lasts.
            let _ = directory.list(0, |entry| {
                let _ = rustix::fs::statat(
                    &directory.file,
                    entry.file_name(),
                    AtFlags::SYMLINK_NOFOLLOW,
                );
                Ok(true)
            });
        }
        Ok(())
    }

    /// Works on a file while nothing changes, unless it is deleted.
    fn with<T>(&self, id: Id, work: impl FnOnce(&Arc<Handle>) -> Result<T>) -> Result<Option<T>> {
        let tree = &mut self.volume.edit().files.tree;
        (!tree.is_deleted(id))
            .then(|| work(&tree.open(id)?))
            .transpose()
    }

    /// Reads a range while nothing changes. The ID may have gone to another file, of which the standby has everything.
    fn read(&self, range: Range, send: impl FnOnce(&[u8]) -> u64) -> Result<Option<u64>> {
        let sent = self.with(range.id, |handle| {
            let data = handle
                .kind
                .is_file()
                .then(|| handle.read(range.offset, range.length.min(CHUNK) as usize));
            Ok(data.transpose()?.map(|data| send(&data)))
        });
        Ok(sent?.flatten())
    }

    fn compare(&mut self, id: Id) -> Result<()> {
        let Some(handle) = self
            .with(id, |it| Ok(Arc::clone(it)))?
            .filter(|it| it.kind.is_file())
        else {
            return Ok(());
        };
        let size = rustix::fs::fstat(&handle.file)?.st_size.cast_unsigned();
        let seek = |to| match rustix::fs::seek(&handle.file, to) {
            Err(Errno::NXIO) => Ok(size),
            found => found.map(|at| at.min(size)),
        };
        let mut end = 0;
        while end < size {
            let start = seek(SeekFrom::Data(end))?;
            end = seek(SeekFrom::Hole(start))?;
            for offset in (start..end).step_by(CHUNK as usize) {
                self.wait(Queue::has_room)?;
                let range = Range {
                    id,
                    offset,
                    length: CHUNK.min(end - offset),
                };
                // Writers must not wait for the disk's read.
                handle.read(offset, range.length as usize)?;
                let number = self.read(range, |data| {
                    let range = Range {
                        length: data.len() as u64,
                        ..range
                    };
                    let hashes = data.chunks(BLOCK).map(wire::hash).collect();
                    self.volume
                        .send(Some(self.session), &Record::Compare(range, hashes))
                })?;
                self.unanswered.extend(number.map(|number| (number, range)));
            }
        }
        Ok(())
    }

    /// Sends what the standby needs, until it needs nothing and `holds`.
    fn wait(&mut self, holds: impl Fn(&Queue) -> bool) -> Result<()> {
        loop {
            let mut streams = lock(&self.volume.streams);
            let queue = streams.outbox.queue(self.session).ok_or(Errno::CANCELED)?;
            let mut needed = std::mem::take(&mut queue.needed);
            // Their answers may have been lost.
            if std::mem::replace(&mut self.connection, queue.connection) != queue.connection {
                needed.extend(self.unanswered.iter().map(|it| it.1));
            }
            self.unanswered
                .retain(|(number, _)| !queue.has_passed(*number));
            if needed.is_empty() {
                if holds(queue) {
                    return Ok(());
                }
                self.volume.queued.notify_all();
                drop(self.volume.answered.wait_timeout(streams, LOOK_AGAIN));
                continue;
            }
            drop(streams);
            for range in needed {
                self.read(range, |data| {
                    let write = Change::Write {
                        offset: range.offset,
                        data: Bytes::new(data),
                    };
                    self.volume
                        .send(Some(self.session), &Record::Change(range.id, write))
                })?;
            }
        }
    }
}
