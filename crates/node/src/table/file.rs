//! The rows of a table in one file, to which changes are appended.
//!
//! The file has a header, and then a frame for each flush: its length, its CRC-32C and its changes. A change is a key and
//! a value, each after its length. Numbers are big endian.
//!
//! The header has the format and a length up to which the file was synced. After a power loss that length may be behind,
//! but never ahead. So a bad frame before it is damage, and one after it is a write that was never acknowledged.

use super::Rows;
use anyhow::{Context, ensure};
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The file in the table's directory.
pub(super) const NAME: &str = "rows";
const FORMAT: &[u8; 8] = b"rows 2\n\0";
/// The bytes of the format and the synced length.
const HEADER: usize = FORMAT.len() + size_of::<u64>();
/// The length of the value of a deleted row.
const DELETED: u32 = u32::MAX;
/// A file is rewritten when it has doubled, but not for fewer appended bytes than this: about 500 changes of tasks.
pub(super) const MIN_APPENDED: u64 = 256 << 10;

/// A key and its new value, or `None` to delete the row.
pub(super) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// A file that is open for appending.
pub(super) struct RowFile {
    file: File,
    length: u64,
    /// The length at which it is rewritten.
    limit: u64,
}

impl RowFile {
    /// Atomically replaces the file with one that has this frame.
    pub(super) fn create(directory: &Path, frame: &[u8]) -> io::Result<RowFile> {
        let length = (HEADER + frame.len()) as u64;
        let bytes = [&FORMAT[..], &length.to_be_bytes(), frame].concat();
        let path = directory.join(NAME);
        // The rows contain the environment variables of containers.
        let file = disk::replace(&path, disk::PRIVATE).write_with(|file| file.write_all(&bytes))?;
        Ok(RowFile {
            file,
            length,
            limit: length + length.max(MIN_APPENDED),
        })
    }

    pub(super) fn has_room(&self) -> bool {
        self.length < self.limit
    }

    /// Durably appends a frame. After a failure, the file's end is unknown.
    pub(super) fn append(mut self, frame: &[u8]) -> io::Result<RowFile> {
        self.file.write_all_at(frame, self.length)?;
        self.file.sync_data()?;
        self.length += frame.len() as u64;
        let synced = self.length.to_be_bytes();
        self.file.write_all_at(&synced, FORMAT.len() as u64)?;
        Ok(self)
    }
}

/// Encodes changes that take effect together.
pub(super) fn frame<'a>(changes: impl Iterator<Item = Change<'a>>) -> Vec<u8> {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("a table is far below 4 GiB");
    let mut body = Vec::new();
    for (key, value) in changes {
        body.extend(length(key).to_be_bytes());
        body.extend(key);
        body.extend(value.map_or(DELETED, length).to_be_bytes());
        body.extend(value.unwrap_or_default());
    }
    let length = length(&body).to_be_bytes();
    [&length[..], &checksum(length, &body).to_be_bytes(), &body].concat()
}

/// Covers the length, so that zeros are not a frame.
fn checksum(length: [u8; 4], body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&length), body)
}

/// Reads all rows; there are none without a file. Fails if an acknowledged change may be missing.
pub(super) fn read(directory: &Path) -> anyhow::Result<Rows> {
    let mut rows = Rows::new();
    let bytes = match std::fs::read(directory.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(rows),
        bytes => bytes?,
    };
    let header = bytes.strip_prefix(FORMAT);
    let header = header.and_then(|rest| rest.split_first_chunk());
    let (synced, mut rest) = header.context("its format is unknown")?;
    while let Some((body, after)) = split_frame(rest) {
        apply(body, &mut rows).context("a change is malformed")?;
        rest = after;
    }
    let valid = (bytes.len() - rest.len()) as u64;
    ensure!(
        valid >= u64::from_be_bytes(*synced),
        "changes are missing or damaged"
    );
    Ok(rows)
}

fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = split_number(bytes)?;
    let (sum, rest) = split_number(rest)?;
    let (body, rest) = rest.split_at_checked(length as usize)?;
    (checksum(length.to_be_bytes(), body) == sum).then_some((body, rest))
}

fn split_number(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u32::from_be_bytes(*number), rest))
}

fn apply(mut body: &[u8], rows: &mut Rows) -> Option<()> {
    while !body.is_empty() {
        let (length, rest) = split_number(body)?;
        let (key, rest) = rest.split_at_checked(length as usize)?;
        let (length, rest) = split_number(rest)?;
        if length == DELETED {
            rows.remove(key);
            body = rest;
        } else {
            let (value, rest) = rest.split_at_checked(length as usize)?;
            rows.insert(key.to_vec(), value.to_vec());
            body = rest;
        }
    }
    Some(())
}
