//! Brings a standby up to date while the writers run. The standby builds a new tree, and keeps its old one until the new one is
//! complete.
//!
//! The standby gets every change from the start of its session. Between the changes it gets all names, and then the hashes of
//! all content. The server reads each of these under the lock that writers take, so it is correct at its position in the
//! stream, and one pass suffices. If a writer changes a file or a name that the standby has not got yet, that file or name is
//! sent first. So writers wait for one entry, never for a whole directory.
//!
//! If the server knows which ranges the standby has [missed](crate::missed), it sends their data instead of the hashes, and
//! tells the standby to keep the other ranges.

#[cfg(test)]
mod tests;

use crate::missed::Part;
use crate::outbox::Queue;
use crate::tree::{Handle, Metadata, Tree};
use crate::volume::{Files, Volume};
use crate::wire::{self, BLOCK, CHUNK, Change, Id, Name, NewFile, ROOT, Range, Record, UNPLACED};
use isolation::lock;
use rustix::fs::AtFlags;
use rustix::io::{Errno, Result};
use serde_bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How often a thread that waits for a standby checks whether the session has ended because its queue overflowed.
pub(crate) const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Records which files and names have been sent to one standby that is catching up.
pub(crate) struct Listing {
    pub(crate) session: u64,
    known: BTreeSet<Id>,
    /// The directories whose entries the standby may still lack, each with the names that have been handled already.
    unlisted: BTreeMap<Id, BTreeSet<Box<[u8]>>>,
    /// The bytes that the files sent so far occupy on disk.
    bytes: u64,
}

impl Listing {
    /// Begins with the root. The caller must still hold the lock on the files under which it began the session.
    pub(crate) fn begin(volume: &Volume, tree: &mut Tree, session: u64) -> Result<Listing> {
        describe(volume, session, ROOT, &*tree.open(ROOT)?)?;
        Ok(Listing {
            session,
            known: [ROOT].into(),
            unlisted: [(ROOT, BTreeSet::new())].into(),
            bytes: 0,
        })
    }

    pub(crate) fn add_created(&mut self, id: Id) {
        self.known.insert(id);
        self.unlisted.remove(&id);
    }

    /// Makes the standby create a file in [`UNPLACED`], without content, unless the standby already has the file.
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
            self.bytes += handle.occupied()?;
        } else if handle.kind.is_dir() {
            self.unlisted.insert(id, BTreeSet::new());
            // A directory's metadata is sent at once, because the files that are created in it inherit from it.
            describe(volume, self.session, id, &handle)?;
        }
        Ok(())
    }

    /// Sends an entry of a directory, unless the standby has it or it does not exist.
    pub(crate) fn place(&mut self, volume: &Volume, tree: &mut Tree, to: Name<'_>) -> Result<()> {
        self.introduce(volume, tree, to.0)?;
        let placed = self.unlisted.get_mut(&to.0);
        if !placed.is_some_and(|it| it.insert(to.1[..].into())) || tree.is_deleted(to.0) {
            return Ok(());
        }
        let id = match tree.find(to) {
            Err(Errno::NOENT | Errno::NAMETOOLONG) => return Ok(()),
            found => found?,
        };
        self.introduce(volume, tree, id)?;
        let name = id.to_string();
        let change = match tree.open(id)?.kind.is_dir() {
            true => Change::Rename {
                from: Name(UNPLACED, Bytes::new(name.as_bytes())),
                to,
                other: None,
                exchanges: false,
            },
            // The file keeps its name in `UNPLACED`, because a writer may remove this name before its other names are found.
            false => Change::Link(to),
        };
        volume.send(Some(self.session), &Record::Change(id, change));
        Ok(())
    }
}

/// Sends a file's metadata.
fn describe(volume: &Volume, session: u64, id: Id, handle: &Handle) -> Result<()> {
    for change in Metadata::of(handle)?.changes() {
        volume.send(Some(session), &Record::Change(id, change));
    }
    Ok(())
}

/// Runs `work` on a file while all changes to the volume wait. Returns `None` if the file is deleted.
pub(crate) fn with<T>(
    volume: &Volume,
    id: Id,
    work: impl FnOnce(&Arc<Handle>) -> Result<T>,
) -> Result<Option<T>> {
    let tree = &mut volume.edit().files.tree;
    (!tree.is_deleted(id))
        .then(|| work(&tree.open(id)?))
        .transpose()
}

/// Visits the entries of a directory while the writers run. An entry that a writer changes meanwhile may be left out.
pub(crate) fn each_entry(
    volume: &Volume,
    id: Id,
    directory: &Handle,
    mut visit: impl FnMut(Name<'_>) -> Result<()>,
) -> Result<()> {
    let listed = directory.list(0, |entry| {
        let name = entry.file_name();
        if !matches!(name.to_bytes(), b"." | b"..") {
            // This loads the inode into the cache, so that writers do not wait for the disk while `visit` holds the lock. If an
            // error persists, `visit` reports it.
            let _ = rustix::fs::statat(&directory.file, name, AtFlags::SYMLINK_NOFOLLOW);
            visit(Name(id, Bytes::new(name.to_bytes())))?;
        }
        Ok(true)
    });
    match listed {
        Err(Errno::NOENT) if volume.edit().files.tree.is_deleted(id) => Ok(()),
        listed => listed,
    }
}

struct CatchUp<'a> {
    volume: &'a Volume,
    session: u64,
    /// The standby's previous session, if the server knows which changes that session has missed.
    earlier: Option<u64>,
    connection: u64,
    /// The comparisons that were sent, and that the standby may still answer.
    unanswered: VecDeque<Unanswered>,
}

/// A [`Record::Compare`] that was sent.
struct Unanswered {
    /// The number of the record.
    number: u64,
    range: Range,
}

/// Queues all names, content and metadata that the standby of a session lacks. The session must have a [`Listing`].
pub(crate) fn run(volume: &Volume, session: u64, earlier: Option<u64>) -> Result<()> {
    let ran = CatchUp {
        volume,
        session,
        earlier,
        connection: 0,
        unanswered: VecDeque::new(),
    }
    .run();
    // After a cancellation, the record of missed changes stays, because the session that has replaced this one may need it.
    if ran != Err(Errno::CANCELED) {
        (lock(&volume.streams).missed).retain(|id, _| Some(*id) != earlier);
    }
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
        let Listing {
            known: all, bytes, ..
        } = self.send_names()?;
        volume.send(Some(session), &Record::Estimate(bytes));
        all.iter().try_for_each(|id| self.compare(*id))?;
        let last = self.unanswered.back().map_or(0, |it| it.number);
        self.wait(|queue| queue.has_passed(last))?;
        // The metadata comes last, because adding entries and content has changed the times on the standby.
        for id in all {
            self.wait(Queue::has_room)?;
            with(volume, id, |handle| describe(volume, session, id, handle))?;
        }
        // The standby applies no records during the sync that `Complete` causes. This earlier sync keeps that one short.
        let synced = volume.send(Some(session), &Record::SyncAll);
        self.wait(|queue| queue.has_passed(synced))?;
        volume.send(Some(session), &Record::Complete);
        Ok(())
    }

    /// Sends all names of the volume, and returns the finished listing.
    fn send_names(&mut self) -> Result<Listing> {
        let (volume, session) = (self.volume, self.session);
        let position = |listings: &[Listing]| {
            let found = listings.iter().position(|it| it.session == session);
            found.ok_or(Errno::CANCELED)
        };
        loop {
            let id = {
                let listings = &mut volume.edit().files.listings;
                let at = position(listings)?;
                match listings[at].unlisted.keys().next().copied() {
                    Some(id) => id,
                    None => return Ok(listings.remove(at)),
                }
            };
            if let Some(directory) = with(volume, id, |it| Ok(Arc::clone(it)))?
                && directory.kind.is_dir()
            {
                each_entry(volume, id, &directory, |name| {
                    self.wait(Queue::has_room)?;
                    let Files { tree, listings, .. } = &mut *volume.edit().files;
                    let at = position(listings)?;
                    listings[at].place(volume, tree, name)
                })?;
            }
            let listings = &mut volume.edit().files.listings;
            let at = position(listings)?;
            listings[at].unlisted.remove(&id);
        }
    }

    /// Reads a range and passes it to `send`, while all changes to the volume wait. The ID may meanwhile belong to a new file.
    /// That does no harm, because the standby has got every change of such a file.
    fn read(&self, range: Range, send: impl FnOnce(&[u8]) -> u64) -> Result<Option<u64>> {
        let sent = with(self.volume, range.id, |handle| {
            let data = handle
                .kind
                .is_file()
                .then(|| handle.read(range.offset, range.length.min(CHUNK) as usize));
            Ok(data.transpose()?.map(|data| send(&data)))
        });
        Ok(sent?.flatten())
    }

    fn compare(&mut self, id: Id) -> Result<()> {
        let Some(handle) =
            with(self.volume, id, |it| Ok(Arc::clone(it)))?.filter(|it| it.kind.is_file())
        else {
            return Ok(());
        };
        let size = handle.size()?;
        let (mut start, mut end) = handle.next_data(0, size)?;
        while start < size {
            while start < end {
                self.wait(Queue::has_room)?;
                let rest = Range {
                    id,
                    offset: start,
                    length: end - start,
                };
                start += match self.part(id, 0) {
                    // Hashes are tried even for a new file, because it may have the same content as the file that it has
                    // replaced.
                    Part::Changed(u64::MAX) => self.send_hashes(&handle, rest)?,
                    _ => self.send_missed(&handle, rest)?,
                };
            }
            (start, end) = handle.next_data(end, size)?;
        }
        Ok(())
    }

    /// Tells whether the bytes from `offset` on have changed. All count as changed if the server does not know what the standby
    /// has missed.
    fn part(&self, id: Id, offset: u64) -> Part {
        let streams = lock(&self.volume.streams);
        let missed = self.earlier.and_then(|it| streams.missed.get(&it));
        missed.map_or(Part::Changed(u64::MAX), |it| it.part(id, offset))
    }

    /// Sends the first part of `rest` if it has changed, or else tells the standby to keep that part. Returns the part's
    /// length.
    fn send_missed(&self, handle: &Handle, rest: Range) -> Result<u64> {
        let up_to = |end: u64| Range {
            length: rest.length.min(end - rest.offset),
            ..rest
        };
        let editor = self.volume.edit();
        match self.part(rest.id, rest.offset) {
            _ if editor.files.tree.is_deleted(rest.id) => Ok(rest.length),
            Part::Unchanged(end) => {
                let kept = up_to(end);
                self.volume.send(Some(self.session), &Record::Keep(kept));
                Ok(kept.length)
            }
            Part::Changed(end) => {
                drop(editor);
                let range = up_to(end.min(rest.offset + CHUNK));
                // This read fills the cache, so that writers do not wait for the disk when the range is read again under the
                // lock.
                handle.read(range.offset, range.length as usize)?;
                self.send_data(range).map(|()| range.length)
            }
        }
    }

    /// Sends the hashes of the first chunk of `rest`, and returns its length.
    fn send_hashes(&mut self, handle: &Handle, rest: Range) -> Result<u64> {
        let range = Range {
            length: CHUNK.min(rest.length),
            ..rest
        };
        // This read fills the cache, so that writers do not wait for the disk when the range is read again under the lock.
        handle.read(range.offset, range.length as usize)?;
        let number = self.read(range, |data| {
            let range = Range {
                length: data.len() as u64,
                ..range
            };
            let hashes = data.chunks(BLOCK).map(wire::hash).collect();
            self.volume
                .send(Some(self.session), &Record::Compare(range, hashes))
        })?;
        self.unanswered
            .extend(number.map(|number| Unanswered { number, range }));
        Ok(range.length)
    }

    fn send_data(&self, range: Range) -> Result<()> {
        let sent = self.read(range, |data| {
            let write = Change::Write {
                offset: range.offset,
                data: Bytes::new(data),
            };
            self.volume
                .send(Some(self.session), &Record::Change(range.id, write))
        });
        sent.map(drop)
    }

    /// Sends the ranges that the standby asks for, until it asks for no more and `holds` is true of its queue.
    fn wait(&mut self, holds: impl Fn(&Queue) -> bool) -> Result<()> {
        loop {
            let mut streams = lock(&self.volume.streams);
            let queue = streams.outbox.queue(self.session).ok_or(Errno::CANCELED)?;
            let mut needed = std::mem::take(&mut queue.needed);
            // A broken connection may have lost the answers to comparisons, so the data of all their ranges is sent.
            if std::mem::replace(&mut self.connection, queue.connection) != queue.connection {
                needed.extend(self.unanswered.iter().map(|it| it.range));
            }
            self.unanswered.retain(|it| !queue.has_passed(it.number));
            if needed.is_empty() {
                if holds(queue) {
                    return Ok(());
                }
                self.volume.queued.notify_all();
                drop(self.volume.answered.wait_timeout(streams, LOOK_AGAIN));
                continue;
            }
            drop(streams);
            needed.into_iter().try_for_each(|it| self.send_data(it))?;
        }
    }
}
