//! The stream of a round, and the primary's half of it.
//!
//! | The standby sends | The primary answers, unless with `Failed` |
//! |---|---|
//! | [`VERSION`] | `Working` during the snapshot, then a [`Header`] and the listing |
//! | A count, and as many [`Request`]s; repeatedly | For each, a `Block` or `Hole` for each page that differs, and `Leave` |
//! | The count 0, when all is synced | `Leave`, if the snapshot may be committed |
//! | [`COMMITTED`] | |

use super::record::Description;
use crate::volumes::mirror::chunk::{self, HOLE, Hashes};
use crate::volumes::mirror::{Fields, Frame, Hash, Index, Step, fast_hash, put};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt as _;

pub(super) const VERSION: u64 = 1;
pub(super) const COMMITTED: u64 = 1;
/// The most requests for one round trip. They take 1 MB of memory.
pub(super) const MAX_REQUESTS: usize = 1024;
/// The most bytes of a term, which is reported with each copy.
pub(super) const MAX_TERM: usize = 64;

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) volumes: BTreeMap<String, Description>,
    pub(super) term: String,
    /// The nanoseconds from the arrival of [`VERSION`] until the snapshot. Negative for one that existed.
    pub(super) taken_after: i64,
    pub(super) bytes: u64,
    pub(super) listing_bytes: u64,
}

/// Asks for the pages of a chunk that do not have these hashes.
pub(super) struct Request {
    pub(super) key: Hash,
    pub(super) chunk: u64,
    pub(super) hashes: Hashes,
}

fn invalid() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the standby sent an invalid request: run the same version on both hosts",
    )
}

/// The error for a snapshot whose files are not what its index says.
#[derive(Debug, thiserror::Error)]
#[error("its snapshot was damaged ({0}), so the next round takes a new one")]
pub(super) struct Damaged(io::Error);

fn damaged(error: io::Error) -> io::Error {
    match super::check::is_damage(&error) {
        true => io::Error::other(Damaged(error)),
        false => error,
    }
}

/// Reads a number that must be `wanted`.
pub(super) fn expect(input: &mut impl Read, wanted: u64) -> io::Result<()> {
    (Fields(input).number()? == wanted)
        .then_some(())
        .ok_or_else(invalid)
}

impl Request {
    pub(super) fn write(&self, out: &mut impl Write) -> io::Result<()> {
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

/// Serves a snapshot, from the header until the standby has committed it. `check` is called after each read of the
/// snapshot's files, and `confirm` before the commit.
pub(super) fn send(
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
            let file = index
                .open(key)
                .or_else(|error| check().and(Err(damaged(error))))?;
            for request in requests {
                let sent = send_pages(index, &file, request, out);
                check().and(sent)?;
                Frame::Leave.write(out)?;
            }
        }
    }
    confirm()?;
    Frame::Leave.write(out)?;
    out.flush()?;
    expect(input, COMMITTED)
}

fn send_pages(
    index: &Index,
    file: &std::fs::File,
    request: &Request,
    out: &mut impl Write,
) -> io::Result<()> {
    let (size, hashes) = index
        .chunk(&request.key, request.chunk)
        .ok_or_else(invalid)?;
    for page in (0..chunk::PAGES).filter(|page| hashes[*page] != request.hashes[*page]) {
        let (number, (offset, length)) = (page as u64, chunk::locate(request.chunk, page, size));
        if hashes[page] == HOLE {
            Frame::Hole(number).write(out)?;
            continue;
        }
        let mut data = vec![0; length as usize];
        file.read_exact_at(&mut data, offset).map_err(damaged)?;
        if fast_hash(&data) != hashes[page] {
            return Err(damaged(io::Error::new(
                io::ErrorKind::InvalidData,
                "a file has changed",
            )));
        }
        Frame::Block {
            number,
            is_sparse: false,
            data,
        }
        .write(out)?;
    }
    Ok(())
}
