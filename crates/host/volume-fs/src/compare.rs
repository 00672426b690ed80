//! Sends a standby facts about every file, against which it checks its copy. Meanwhile the writers run, and the standby stays
//! in step.
//!
//! Each fact is read under the lock that writers take, so it is true at its position in the stream. A standby that finds a
//! difference catches up.

use crate::catch_up::{LOOK_AGAIN, each_entry, with};
use crate::tree::{Handle, Metadata};
use crate::volume::Volume;
use crate::wire::{self, CHUNK, Comparison, Fact, Id, Name, Record};
use isolation::lock;
use rustix::io::{Errno, Result};
use std::sync::Arc;
use std::time::Duration;

/// The bytes per second of a comparison that is not urgent. A copy that gets rounds is read back at the same rate.
const RATE: u64 = 16 << 20;
/// The most bytes that the standby has been told to read and has not confirmed. A commit waits behind those reads.
const WINDOW: u64 = 2 * CHUNK;
/// What opening a file and checking a name cost against the rate and the window, in bytes.
const FILE_BYTES: u64 = 64 << 10;
const NAME_BYTES: u64 = 8 << 10;

struct Comparer<'a> {
    volume: &'a Volume,
    session: u64,
    comparison: Comparison,
    /// The facts that the standby has not confirmed yet.
    sent: Vec<SentFact>,
}

struct SentFact {
    /// The number of its record.
    number: u64,
    /// What checking the fact costs the standby.
    bytes: u64,
}

/// Sends the facts of one comparison. It ends early if the standby asks for another comparison, or the session ends.
pub(crate) fn run(volume: &Volume, session: u64, comparison: Comparison) {
    let mut comparer = Comparer {
        volume,
        session,
        comparison,
        sent: Vec::new(),
    };
    let ids = volume.edit().files.tree.ids();
    let error = match ids.into_iter().try_for_each(|id| comparer.file(id)) {
        Err(Errno::CANCELED) => return,
        // Someone has removed a file without going through the server. The standby still has it, and so must catch up.
        Err(Errno::NOENT) => return volume.update(|outbox, _| outbox.end(session)),
        // The standby stays in step, because it may have the only readable copy.
        ran => ran.err().map(Errno::raw_os_error),
    };
    let ticket = comparison.ticket;
    volume.send(Some(session), &Record::Compared { ticket, error });
}

impl Comparer<'_> {
    fn file(&mut self, id: Id) -> Result<()> {
        self.wait(FILE_BYTES)?;
        let opened = with(self.volume, id, |handle| {
            let metadata = Metadata::of(handle)?;
            if metadata.stat.st_nlink == 0 {
                return Err(Errno::NOENT);
            }
            self.send(id, Fact::Metadata(metadata.digest()), FILE_BYTES);
            Ok(Arc::clone(handle))
        });
        // The open handle keeps the inode number, and so the ID, from going to another file.
        match opened? {
            Some(handle) if handle.kind.is_dir() => {
                each_entry(self.volume, id, &handle, |at| self.name(at))
            }
            Some(handle) if handle.kind.is_file() => self.content(id, &handle),
            _ => Ok(()),
        }
    }

    fn name(&mut self, at: Name<'_>) -> Result<()> {
        self.wait(NAME_BYTES)?;
        let volume = self.volume;
        let tree = &mut volume.edit().files.tree;
        if !tree.is_deleted(at.0) {
            match tree.find(at) {
                Err(Errno::NOENT) => {}
                found => self.send(found?, Fact::Name(at), NAME_BYTES),
            }
        }
        Ok(())
    }

    fn content(&mut self, id: Id, handle: &Handle) -> Result<()> {
        // Bytes that are appended during the comparison are left out, because the standby has only just written them.
        let (size, mut offset) = (handle.size()?, 0);
        while offset < size {
            let bytes = CHUNK.min(size - offset);
            self.wait(bytes)?;
            // This read fills the cache, so that writers do not wait for the disk when the chunk is read again under the lock.
            handle.read(offset, bytes as usize)?;
            let next = with(self.volume, id, |handle| {
                let (data, _) = handle.next_data(offset, size)?;
                let (fact, next) = match data - offset >= bytes {
                    true => (Fact::Zeros(offset, data), data),
                    false => {
                        let hash = wire::hash(&handle.read(offset, CHUNK as usize)?);
                        (Fact::Content(offset, hash), offset + CHUNK)
                    }
                };
                self.send(id, fact, bytes);
                Ok(next)
            });
            offset = next?.unwrap_or(size);
        }
        Ok(())
    }

    fn send(&mut self, id: Id, fact: Fact<'_>, bytes: u64) {
        let record = Record::Check(id, fact);
        let number = self.volume.send(Some(self.session), &record);
        self.sent.push(SentFact { number, bytes });
    }

    /// Waits until the rate and the window allow `bytes` more to be read.
    fn wait(&mut self, bytes: u64) -> Result<()> {
        if !self.comparison.is_urgent {
            std::thread::sleep(Duration::from_micros(bytes * 1_000_000 / RATE));
        }
        loop {
            let mut streams = lock(&self.volume.streams);
            let queue = (streams.outbox.queue(self.session))
                .filter(|it| it.comparison == Some(self.comparison))
                .ok_or(Errno::CANCELED)?;
            self.sent.retain(|it| !queue.has_passed(it.number));
            if self.sent.iter().map(|it| it.bytes).sum::<u64>() + bytes <= WINDOW {
                return Ok(());
            }
            drop(self.volume.answered.wait_timeout(streams, LOOK_AGAIN));
        }
    }
}
