//! Reads a client's directory, and of its files only those that no earlier build has brought.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use images::tarball::{Entry, EntryKind};
use tokio::sync::mpsc;

use super::{ClientDirectory, Context, Contexts, Offered, Selection};
use crate::cancel::blocking;
use crate::error::{Error, Result};
use crate::files::spool::{Incoming, Scratch, Spool, Stored};
use crate::files::tree::{Index, Node, split};
use crate::progress::Vertex;

/// Pieces that wait for the disk, of up to 128 KiB.
const QUEUE: usize = 64;
/// Files that a client may have begun and not ended; Docker's sends four at a time.
const MAX_OPEN: usize = 256;
/// The time between two reports of progress.
const REPORTS: Duration = Duration::from_millis(100);
/// Bytes up to which a file is fetched again when its size and time prove little: see [`Listing::recognise`].
const DOUBTED_SIZE: u64 = 64 << 10;
/// Entries of a project that a checkout can write within one tick of the clock.
const ONE_TICK: usize = 256;
/// How keys begin that stand for one directory. Docker's are the same for all directories of one name.
const UNIQUE_KEY: &str = "starling:";
/// A pack is left when less than one part in so many of it is of use.
const WORTH_KEEPING: u64 = 4;

pub(super) type Pieces<T> = mpsc::Receiver<T>;

/// The way from the network to a thread that writes.
pub(super) fn pieces<T>() -> (mpsc::Sender<T>, Pieces<T>) {
    mpsc::channel(QUEUE)
}

/// Tells how many bytes have come, until it is dropped.
pub(super) struct Meter<'a> {
    vertex: &'a Vertex,
    doing: &'static str,
    bytes: u64,
    total: Option<u64>,
    told: Instant,
}

impl<'a> Meter<'a> {
    pub(super) fn start(vertex: &'a Vertex, doing: &'static str, total: Option<u64>) -> Self {
        vertex.status(doing, 0, total, false);
        Self {
            vertex,
            doing,
            bytes: 0,
            total,
            told: Instant::now(),
        }
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.bytes += bytes as u64;
        if self.told.elapsed() >= REPORTS {
            self.told = Instant::now();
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
    /// `earlier` is what came under the same key, the newest first.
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
        let mut listing = blocking(move |_| {
            let mut listing = Listing {
                entries,
                contents: BTreeMap::new(),
                missing: BTreeSet::new(),
                scratch,
            };
            listing.recognise(&earlier, unique);
            Ok(listing)
        })
        .await?;
        let mut left = listing.missing.len();
        transfer.request(listing.missing.iter().copied().collect());
        let (sender, pieces) = pieces();
        let store = blocking(move |_| {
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

/// What a client has listed. Files are named by their places in `entries`.
struct Listing {
    entries: Vec<Offered>,
    contents: BTreeMap<usize, Stored>,
    missing: BTreeSet<usize>,
    scratch: Scratch,
}

impl Listing {
    /// A file is known by its path, size, mode, time and stamp. That proves little when the time has whole seconds, as archives and
    /// package managers set it, or when another small project with the same key may have been written in the same instant.
    fn recognise(&mut self, earlier: &[Context], unique_key: bool) {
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
                    "the client sends other files than were asked for, or too many at once",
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

    /// Takes the last files out of packs that are mostly outdated, so that these can go.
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
                    "the client lists {:?} where it cannot be",
                    entry.display_name()
                ))
            };
            let (directory, name) = split(&entry.name);
            let has_place = directory.is_empty()
                || index
                    .find(directory)
                    .is_some_and(|node| node.is_directory());
            if !has_place || matches!(name, b"" | b"." | b"..") || entry.name.starts_with(b"/") {
                return Err(misplaced(&entry));
            }
            let node = match self.contents.remove(&at) {
                // With the size that came: the file may have changed since it was listed.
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
