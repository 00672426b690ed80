//! Tells a standby what its complete copy must have, while the writers run and it stays in step.
//!
//! Each fact is read under the lock of the changes, so it is true at its place in the stream. A standby that finds a
//! difference catches up.

use crate::catch_up::{LOOK_AGAIN, each_entry, with};
use crate::tree::{Handle, Metadata};
use crate::volume::Volume;
use crate::wire::{self, CHUNK, Comparison, Fact, Id, Name, Record};
use isolation::lock;
use rustix::io::{Errno, Result};
use std::sync::Arc;
use std::time::Duration;

/// The bytes per second unless it is urgent, as for reading back a copy that gets rounds.
const RATE: u64 = 16 << 20;
/// The bytes that the standby may have yet to read. A commit waits behind them.
const WINDOW: u64 = 2 * CHUNK;
/// The bytes that opening a file counts as, and a name.
const FILE_BYTES: u64 = 64 << 10;
const NAME_BYTES: u64 = 8 << 10;

struct Comparer<'a> {
    volume: &'a Volume,
    session: u64,
    comparison: Comparison,
    /// The numbers of the facts that are under way, with their bytes.
    sent: Vec<(u64, u64)>,
}

/// Ends early if the standby asks for another comparison, or the session ends.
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
        // A file was removed past the server, so the standby still has it.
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
        // While the file is open, no other gets its ID.
        match opened? {
            Some(it) if it.kind.is_dir() => each_entry(self.volume, id, &it, |at| self.name(at)),
            Some(it) if it.kind.is_file() => self.content(id, &it),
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
        // What it gains meanwhile has only just been written.
        let (size, mut offset) = (handle.size()?, 0);
        while offset < size {
            let bytes = CHUNK.min(size - offset);
            self.wait(bytes)?;
            // Writers must not wait for the disk's read.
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
        self.sent.push((number, bytes));
    }

    /// Waits until so many bytes may be read.
    fn wait(&mut self, bytes: u64) -> Result<()> {
        if !self.comparison.is_urgent {
            std::thread::sleep(Duration::from_micros(bytes * 1_000_000 / RATE));
        }
        loop {
            let mut streams = lock(&self.volume.streams);
            let queue = (streams.outbox.queue(self.session))
                .filter(|it| it.comparison == Some(self.comparison))
                .ok_or(Errno::CANCELED)?;
            self.sent.retain(|(number, _)| !queue.has_passed(*number));
            if self.sent.iter().map(|it| it.1).sum::<u64>() + bytes <= WINDOW {
                return Ok(());
            }
            drop(self.volume.answered.wait_timeout(streams, LOOK_AGAIN));
        }
    }
}
