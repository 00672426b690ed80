//! Reads a client's directory, transferring only the files that no earlier build has received.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use images::tarball::{Entry, EntryKind};
use tokio::sync::mpsc;

use super::{ClientDirectory, Context, Contexts, Offered, Selection};
use crate::cancel::cancelable;
use crate::error::{Error, Result};
use crate::files::spool::{Incoming, Scratch, Spool, Stored};
use crate::files::tree::{Index, Node, split};
use crate::progress::Vertex;

/// The number of chunks, of up to 128 KiB each, that may wait to be written to disk.
const QUEUE: usize = 64;
/// The number of files that a client may have in flight. Docker's client sends four at a time.
const MAX_OPEN: usize = 256;
/// The interval between progress reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// Files up to this many bytes are fetched again if their size and mtime are unreliable: see [`Listing::match_unchanged`].
const DOUBTED_SIZE: u64 = 64 << 10;
/// The number of entries that a checkout can write within one clock tick.
const ONE_TICK: usize = 256;
/// The prefix of keys that identify a single directory. Docker's keys are the same for all directories of one name.
const UNIQUE_KEY: &str = "starling:";
/// A pack is abandoned when less than 1/N of it is in use.
const WORTH_KEEPING: u64 = 4;

pub(super) type Pieces<T> = mpsc::Receiver<T>;

/// Creates the channel from the network to a writer thread.
pub(super) fn pieces<T>() -> (mpsc::Sender<T>, Pieces<T>) {
    mpsc::channel(QUEUE)
}

/// Reports the number of bytes received, until it is dropped.
pub(super) struct Meter<'a> {
    vertex: &'a Vertex,
    doing: &'static str,
    bytes: u64,
    total: Option<u64>,
    last_report: Instant,
}

impl<'a> Meter<'a> {
    pub(super) fn start(vertex: &'a Vertex, doing: &'static str, total: Option<u64>) -> Self {
        vertex.status(doing, 0, total, false);
        Self {
            vertex,
            doing,
            bytes: 0,
            total,
            last_report: Instant::now(),
        }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.last_report.elapsed() >= REPORT_INTERVAL {
            self.last_report = Instant::now();
            self.vertex
                .status(self.doing, self.bytes, self.total, false);
        }
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.vertex.status(self.doing, self.bytes, self.total, true);
    }
}

impl Contexts {
    /// `earlier` holds the contexts received under the same key, newest first.
    pub(super) async fn receive(
        &self,
        directory: &dyn ClientDirectory,
        selection: &Selection,
        earlier: Vec<Context>,
        mut meter: Meter<'_>,
    ) -> Result<Context> {
        let failed = |error| Error::failed(format!("cannot receive the build context: {error}"));
        let mut transfer = directory.open(selection).await.map_err(failed)?;
        let entries = transfer.list().await.map_err(failed)?;
        let (scratch, unique) = (
            self.scratch.clone(),
            directory.key().starts_with(UNIQUE_KEY),
        );
        let mut listing = cancelable(move |_| {
            let mut listing = Listing {
                entries,
                contents: BTreeMap::new(),
                missing: BTreeSet::new(),
                scratch,
            };
            listing.match_unchanged(&earlier, unique);
            Ok(listing)
        })
        .await?;
        let mut left = listing.missing.len();
        transfer.request(listing.missing.iter().copied().collect());
        let (sender, pieces) = pieces();
        let store = cancelable(move |_| {
            listing
                .store(pieces)
                .and_then(|()| listing.into_context())
                .map_err(failed)
        });
        let read = async move {
            while left > 0 {
                let (file, piece) = transfer.next().await.map_err(failed)?;
                left -= usize::from(piece.is_empty());
                meter.add(piece.len());
                if sender.send((file, piece)).await.is_err() {
                    return Ok(());
                }
            }
            transfer.finish().await.map_err(failed)
        };
        Ok(tokio::try_join!(read, store)?.1)
    }
}

/// A client's listing. Files are identified by their index in `entries`.
struct Listing {
    entries: Vec<Offered>,
    contents: BTreeMap<usize, Stored>,
    missing: BTreeSet<usize>,
    scratch: Scratch,
}

impl Listing {
    /// Matches files by path, size, mode, mtime and stamp. This is unreliable if the mtime has whole seconds, as set by
    /// archives and package managers, or if another small project with the same key may have been written at that time.
    fn match_unchanged(&mut self, earlier: &[Context], unique_key: bool) {
        let may_have_twin = !unique_key && self.entries.len() <= ONE_TICK;
        let looks = |entry: &Entry, stamp| (entry.size, entry.mode, entry.mtime, stamp);
        for (at, Offered { entry, stamp }) in self
            .entries
            .iter()
            .enumerate()
            .filter(|(_, it)| it.entry.kind == EntryKind::File)
        {
            let doubted = entry.size <= DOUBTED_SIZE && (may_have_twin || entry.mtime.1 == 0);
            let mut namesakes = earlier
                .iter()
                .filter_map(|context| context.0.find(&entry.name));
            let same = namesakes
                .find(|node| !doubted && looks(&node.entry, node.stamp) == looks(entry, *stamp));
            if let Some(stored) = same.and_then(|node| node.stored()) {
                self.contents.insert(at, stored.clone());
            } else {
                self.missing.insert(at);
            }
        }
    }

    fn store(&mut self, mut pieces: Pieces<(usize, Bytes)>) -> io::Result<()> {
        let mut spool = Spool::default();
        self.compact(&mut spool)?;
        let mut open = HashMap::new();
        while !self.missing.is_empty() {
            let (at, piece) = pieces.blocking_recv().ok_or(io::ErrorKind::UnexpectedEof)?;
            if !self.missing.contains(&at) || open.len() > MAX_OPEN {
                return Err(io::Error::other(
                    "the client sent files that were not requested, or too many at once",
                ));
            }
            let mut file = open
                .remove(&at)
                .unwrap_or_else(|| Incoming::new(&self.scratch));
            if piece.is_empty() {
                self.missing.remove(&at);
                self.contents.insert(at, spool.add(file)?);
            } else {
                file.write_all(&piece)?;
                open.insert(at, file);
            }
        }
        spool.close()
    }

    /// Moves the remaining files out of mostly outdated packs, so that those packs can be removed.
    fn compact(&mut self, spool: &mut Spool) -> io::Result<()> {
        let mut used = BTreeMap::<_, u64>::new();
        for stored in self.contents.values() {
            *used.entry(Arc::as_ptr(&stored.pack)).or_default() += stored.size;
        }
        for stored in self.contents.values_mut() {
            if used
                .get(&Arc::as_ptr(&stored.pack))
                .is_some_and(|used| *used < stored.pack.size() / WORTH_KEEPING)
            {
                let mut file = Incoming::new(&self.scratch);
                io::copy(&mut stored.open()?, &mut file)?;
                *stored = spool.add(file)?;
            }
        }
        Ok(())
    }

    fn into_context(mut self) -> io::Result<Context> {
        let mut index = Index::default();
        for (at, Offered { entry, stamp }) in self.entries.into_iter().enumerate() {
            let misplaced = |entry: &Entry| {
                io::Error::other(format!(
                    "the client listed {:?} at an invalid location",
                    entry.display_name()
                ))
            };
            let (directory, name) = split(&entry.name);
            let has_parent = directory.is_empty()
                || index
                    .find(directory)
                    .is_some_and(|node| node.is_directory());
            if !has_parent || matches!(name, b"" | b"." | b"..") || entry.name.starts_with(b"/") {
                return Err(misplaced(&entry));
            }
            let node = match self.contents.remove(&at) {
                // Use the received size: the file may have changed since it was listed.
                Some(stored) => Node {
                    inode: Some((0, at as u64)),
                    stamp,
                    ..Node::of(entry).with_content(stored)
                },
                None if entry.kind == EntryKind::HardLink => {
                    let first = index.find(&entry.link).filter(|node| !node.is_directory());
                    let mut node = Node::clone(first.ok_or_else(|| misplaced(&entry))?);
                    node.entry.name = entry.name;
                    node
                }
                None => Node::of(entry),
            };
            index.insert(Arc::new(node.owned_by(Some((0, 0)))))?;
        }
        Ok(Context(Arc::new(index)))
    }
}
