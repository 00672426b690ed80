//! Recognizes the writes to SQLite's write-ahead log that a further write must follow before any transaction is committed.
//!
//! SQLite appends a *frame* with two writes: its header, and then its page. A transaction is committed by the write that makes
//! a *commit frame* valid. That write waits for the standbys, and the stream is ordered, so the earlier ones need not wait.
//! Only the bytes in the file and that pattern of writes count as evidence. Any other write waits.

use crate::wire::Id;
use std::collections::HashMap;

/// The bytes of the log's header, and of a frame's.
const LOG_HEADER: usize = 32;
const FRAME_HEADER: usize = 24;
/// The bytes of a checksum, which ends both headers.
const CHECKSUM: usize = 8;
/// The log's first number. Its last bit is set if checksums read words as big-endian.
const MAGIC: u32 = 0x377f_0682;
const VERSION: u32 = 3_007_000;
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 512..=65_536;
/// The most unfinished frames that are remembered. Each database has at most one, which stays only if its writer is killed.
const MAX_UNFINISHED: usize = 1024;

/// Reads so many bytes at an offset of the file, or fewer at its end. `None` is an error.
pub(crate) type Read<'a> = &'a dyn Fn(u64, usize) -> Option<Vec<u8>>;

/// A frame whose header is written, but not all of its page. The kernel splits a page that is not aligned.
struct Unfinished {
    next: u64,
    end: u64,
    is_commit: bool,
}

#[derive(Default)]
pub(crate) struct WalFrames(HashMap<Id, Unfinished>);

impl WalFrames {
    /// Notes a write that the file has just got. Returns true if no commit is complete without a later write.
    pub(crate) fn precedes_commit(
        &mut self,
        id: Id,
        offset: u64,
        data: &[u8],
        read: Read<'_>,
    ) -> bool {
        let next = offset + data.len() as u64;
        let frame = match self.0.remove(&id) {
            Some(frame) if frame.next == offset && next == frame.end => return !frame.is_commit,
            Some(frame) if frame.next == offset && next < frame.end => Unfinished { next, ..frame },
            _ => match begun_by(offset, data, read) {
                Some(frame) => frame,
                None => return false,
            },
        };
        if self.0.len() >= MAX_UNFINISHED {
            self.0.clear();
        }
        self.0.insert(id, frame);
        true
    }

    /// Notes any other change of a file, or a new file with its ID.
    pub(crate) fn forget(&mut self, id: Id) {
        self.0.remove(&id);
    }
}

fn number(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(bytes.as_chunks().0[at / 4])
}

/// Continues the checksum `before` over `data`.
fn checksum(before: &[u8], data: &[u8], is_big_endian: bool) -> Vec<u8> {
    let word = |bytes: [u8; 4]| match is_big_endian {
        true => u32::from_be_bytes(bytes),
        false => u32::from_le_bytes(bytes),
    };
    let (mut first, mut second) = (number(before, 0), number(before, 4));
    for [one, other] in data.as_chunks().0.as_chunks().0 {
        first = first.wrapping_add(word(*one)).wrapping_add(second);
        second = second.wrapping_add(word(*other)).wrapping_add(first);
    }
    [first.to_be_bytes(), second.to_be_bytes()].concat()
}

/// The frame whose header this write is, unless the write may have completed a commit.
fn begun_by(offset: u64, header: &[u8], read: Read<'_>) -> Option<Unfinished> {
    let place = offset.checked_sub(LOG_HEADER as u64)?;
    if header.len() != FRAME_HEADER {
        return None;
    }
    let log = read(0, LOG_HEADER).filter(|it| it.len() == LOG_HEADER)?;
    let (page_size, is_big_endian) = (number(&log, 8), number(&log, 0) & 1 == 1);
    let frame_size = FRAME_HEADER as u64 + u64::from(page_size);
    let is_log = number(&log, 0) & !1 == MAGIC
        && number(&log, 4) == VERSION
        && PAGE_SIZES.contains(&page_size)
        && page_size.is_power_of_two()
        && checksum(&[0; CHECKSUM], &log[..24], is_big_endian) == log[24..];
    let has_its_salts = header[8..16] == log[16..24];
    if !is_log || !has_its_salts || !place.is_multiple_of(frame_size) {
        return None;
    }
    let (next, is_commit) = (offset + FRAME_HEADER as u64, number(header, 4) != 0);
    // A transaction that has overwritten one of its pages ends by writing its headers again, with new checksums. Its last
    // write is then this header, and the page is there already.
    if is_commit {
        let page = read(next, page_size as usize)?;
        let previous = match place {
            0 => log[24..].to_vec(),
            _ => read(offset - frame_size + 16, CHECKSUM).filter(|it| it.len() == CHECKSUM)?,
        };
        let own = checksum(&previous, &header[..8], is_big_endian);
        if page.len() == page_size as usize && checksum(&own, &page, is_big_endian) == header[16..]
        {
            return None;
        }
    }
    Some(Unfinished {
        next,
        end: offset + frame_size,
        is_commit,
    })
}

#[cfg(test)]
mod tests;
