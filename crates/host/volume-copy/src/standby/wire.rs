//! The stream of a round, and the primary's half of it.
//!
//! | The standby sends | The primary answers, unless with `Failed` |
//! |---|---|
//! | The [`Kind`] | `Working` until the tree is listed, then a [`Header`] and the listing |
//! | A count, and as many [`Request`]s; repeatedly | For each, a `Block` or `Hole` for each page that differs, and `Leave` |
//! | The count 0, when all is synced | `Leave`, if the snapshot may be committed |
//! | [`COMMITTED`] | |
//!
//! In a [`Kind::Live`] round, `Estimate` may precede the header. A chunk that has changed since the listing has the pages
//! as they are now, and ends with `End` and their digest instead of `Leave`.

use super::record::Description;
use crate::mirror::chunk::{self, HOLE, Hashes};
use crate::mirror::listing::Limit;
use crate::mirror::{self, Fields, Frame, Hash, Index, Step, fast_hash, put};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};

/// The standby's last number of a round.
pub const COMMITTED: u64 = 1;
/// The most requests for one round trip. They take 1 MB of memory.
pub(crate) const MAX_REQUESTS: usize = 1024;
/// The most bytes of a term, which is reported with each copy.
pub const MAX_TERM: usize = 64;

/// What a round copies. The number is also the version of the round's stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A snapshot, for a standby.
    Snapshot = 1,
    /// A moving volume while it is written. The result is not from one point in time, and only shortens the last round.
    Live = 2,
    /// A moving volume while it is marked as leaving, so that no container writes to it.
    Last = 3,
}

impl Kind {
    /// The limit of such a round's listing.
    pub fn limit(self) -> Limit {
        match self {
            Kind::Snapshot => Limit::Standby,
            Kind::Live | Kind::Last => Limit::Move,
        }
    }
}

/// Describes what a round copies.
#[derive(Serialize, Deserialize)]
pub struct Header {
    /// The volumes by name.
    pub volumes: BTreeMap<String, Description>,
    /// The standby stores it with the snapshot.
    pub term: String,
    /// The nanoseconds from the arrival of the [`Kind`] until the snapshot was taken. It is negative if an existing snapshot is
    /// reused.
    pub taken_after: i64,
    /// The size of the files without their holes.
    pub bytes: u64,
    /// The length of the listing that follows.
    pub listing_bytes: u64,
}

/// Asks for the pages of a chunk that do not have these hashes.
pub(crate) struct Request {
    pub(crate) key: Hash,
    pub(crate) chunk: u64,
    pub(crate) hashes: Hashes,
}

/// The error for a request that breaks the format.
pub fn invalid() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the standby sent an invalid request: run the same version on both hosts",
    )
}

/// The error for a snapshot whose files are not what its index says.
#[derive(Debug, thiserror::Error)]
#[error("its snapshot was damaged ({0}), so the next round takes a new one")]
pub struct Damaged(io::Error);

fn damaged(error: io::Error) -> io::Error {
    match super::check::is_damage(&error) {
        true => io::Error::other(Damaged(error)),
        false => error,
    }
}

/// Tells the standby why a round has failed, and returns the error for this host's log.
pub fn give_up(error: io::Error, out: &mut impl Write) -> io::Error {
    // Telling the standby fails if the socket caused the error.
    let told = Frame::Failed(error.to_string()).write(out);
    let _ = told.and_then(|()| out.flush());
    match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe | ErrorKind::ConnectionReset => {
            io::Error::new(
                error.kind(),
                "the standby gave up, or the connection to it was lost",
            )
        }
        _ => error,
    }
}

/// Reads a number that must be `wanted`.
pub fn expect(input: &mut impl Read, wanted: u64) -> io::Result<()> {
    (Fields(input).number()? == wanted)
        .then_some(())
        .ok_or_else(invalid)
}

impl Request {
    pub(crate) fn write(&self, out: &mut impl Write) -> io::Result<()> {
        put(
            out,
            &[self.chunk],
            &[&self.key, chunk::trim(&self.hashes).as_flattened()],
        )
    }

    /// Reads all requests before any is answered, since the standby does not read while it writes.
    fn read_all(input: &mut impl Read) -> io::Result<Vec<Request>> {
        let mut fields = Fields(input);
        let count = fields.number()?;
        if count > MAX_REQUESTS as u64 {
            return Err(invalid());
        }
        let read = |_| {
            Ok(Request {
                chunk: fields.number()?,
                key: fields.hash()?,
                hashes: chunk::pad(fields.bytes(size_of::<Hashes>() as u64)?.as_chunks().0),
            })
        };
        (0..count).map(read).collect()
    }
}

/// Serves a round, from the header until the standby has committed it. `check` is called after each read of the
/// snapshot's files, and `confirm` before the commit.
pub fn send(
    kind: Kind,
    header: &Header,
    indexes: &[Index],
    input: &mut impl Read,
    out: &mut impl Write,
    check: Step<'_>,
    confirm: Step<'_>,
) -> io::Result<()> {
    Frame::Header(serde_json::to_vec(header)?).write(out)?;
    indexes
        .iter()
        .try_for_each(|it| out.write_all(&it.listing))?;
    loop {
        out.flush()?;
        let requests = Request::read_all(input)?;
        if requests.is_empty() {
            break;
        }
        for requests in requests.chunk_by(|a, b| a.key == b.key) {
            let Request { key, chunk, .. } = &requests[0];
            let index = indexes.iter().find(|it| it.chunk(key, *chunk).is_some());
            let index = index.ok_or_else(invalid)?;
            let file = match index.open(key) {
                Ok(file) => Some(file),
                Err(error) if kind != Kind::Snapshot && is_gone(&error) => None,
                Err(error) if kind != Kind::Snapshot => return Err(error),
                Err(error) => return check().and(Err(damaged(error))),
            };
            for request in requests {
                let sent = send_pages(kind, index, file.as_ref(), request, out);
                check().and(sent)?.write(out)?;
            }
        }
    }
    confirm()?;
    Frame::Leave.write(out)?;
    out.flush()?;
    expect(input, COMMITTED)
}

/// Whether a path of a live tree no longer leads to a regular file.
fn is_gone(error: &io::Error) -> bool {
    super::check::is_wrong(error) || error.kind() == ErrorKind::NotADirectory
}

/// Sends the pages of a chunk that differ from the request, and returns the frame that ends the chunk. A file that is gone is
/// read as zeros, like the end of a file that has shrunk.
fn send_pages(
    kind: Kind,
    index: &Index,
    file: Option<&File>,
    request: &Request,
    out: &mut impl Write,
) -> io::Result<Frame> {
    let (size, listed) = index
        .chunk(&request.key, request.chunk)
        .ok_or_else(invalid)?;
    let mut sent = listed;
    for page in (0..chunk::PAGES).filter(|page| listed[*page] != request.hashes[*page]) {
        let (number, (offset, length)) = (page as u64, chunk::locate(request.chunk, page, size));
        if listed[page] == HOLE {
            Frame::Hole(number).write(out)?;
            continue;
        }
        let data = match file.map(|file| mirror::read(file, offset, length)) {
            Some(read) if kind == Kind::Snapshot => read.map_err(damaged)?,
            Some(read) => read?,
            None => vec![0; length as usize],
        };
        sent[page] = fast_hash(&data);
        match kind {
            Kind::Snapshot if sent[page] != listed[page] => {
                let error = io::Error::new(ErrorKind::InvalidData, "a file has changed");
                return Err(damaged(error));
            }
            Kind::Last if sent[page] != listed[page] => return Err(mirror::changed()),
            _ => {}
        }
        Frame::Block {
            number,
            is_sparse: false,
            data,
        }
        .write(out)?;
    }
    Ok(match sent == listed {
        true => Frame::Leave,
        false => Frame::End(chunk::digest(&sent)),
    })
}
