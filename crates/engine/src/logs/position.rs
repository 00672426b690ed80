//! Where to begin reading: so many lines before the end of a log, or where an earlier reader was. That may lie in rotated
//! files.

use super::parts::{Log, Part, PartId};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

/// Bytes that are read at once, going backwards.
const BLOCK: usize = 64 << 10;

/// The files of a log as they were when it was asked for, the newest first. Finding the place in them may take a while.
pub(super) struct Start {
    parts: Vec<Part>,
    place: Place,
}

enum Place {
    Beginning,
    /// So many lines before the end, which was at this byte of the newest file.
    Tail {
        lines: u64,
        end: Option<u64>,
    },
    /// At this byte of the oldest file.
    Offset(u64),
}

impl Start {
    /// At the last `tail` lines; at the beginning without.
    pub(super) fn tail(log: &Log, tail: Option<u64>) -> io::Result<Start> {
        let parts = log.back_to(None)?;
        let newest = parts.first().filter(|part| !part.is_compressed);
        let newest = newest.map(|part| part.file.metadata()).transpose()?;
        let end = newest.map(|newest| newest.len());
        let place = tail.map_or(Place::Beginning, |lines| Place::Tail { lines, end });
        Ok(Start { parts, place })
    }

    /// At a byte of a file. When that has been rotated away, all that is left comes after it.
    pub(super) fn at(log: &Log, part: &PartId, offset: u64) -> io::Result<Start> {
        let parts = log.back_to(Some(part))?;
        let place = match parts.last() {
            Some(oldest) if oldest.id == *part => Place::Offset(offset),
            _ => Place::Beginning,
        };
        Ok(Start { parts, place })
    }

    /// The files to read from their positions on, the oldest first.
    pub(super) fn finish(mut self, log: &Log) -> io::Result<VecDeque<Part>> {
        let mut found = VecDeque::new();
        if let Place::Tail { mut lines, mut end } = self.place {
            for part in self.parts {
                let mut part = log.inflate(part)?;
                lines -= seek_back(&mut part.file, lines, end.take())?;
                found.push_front(part);
                if lines == 0 {
                    break;
                }
            }
            return Ok(found);
        }
        if let Place::Offset(offset) = self.place
            && let Some(oldest) = self.parts.pop()
        {
            let mut oldest = log.inflate(oldest)?;
            // Otherwise it was cut short.
            if offset <= oldest.file.metadata()?.len() {
                oldest.file.seek(SeekFrom::Start(offset))?;
            }
            found.push_back(oldest);
        }
        found.extend(self.parts.into_iter().rev());
        Ok(found)
    }
}

/// Moves to the beginning of the last `wanted` lines before `end`; returns how many there are at most.
fn seek_back(file: &mut File, wanted: u64, end: Option<u64>) -> io::Result<u64> {
    let length = file.metadata()?.len();
    // All in a file that was cut short since then is new.
    let mut end = end.map_or(length, |end| if end > length { 0 } else { end });
    file.seek(SeekFrom::Start(end))?;
    if wanted == 0 {
        return Ok(0);
    }
    let mut block = vec![0; BLOCK];
    // A line without its newline at the end is one, too.
    let mut lines = u64::from(end > 0 && last_byte(file, end)? != b'\n');
    // The newline that ends the last line begins none.
    let mut newlines = 0;
    let goal = wanted + 1 - lines;
    while end > 0 {
        let size = end.min(BLOCK as u64);
        let begin = end - size;
        let block = &mut block[..usize::try_from(size).unwrap_or(BLOCK)];
        file.seek(SeekFrom::Start(begin))?;
        file.read_exact(block)?;
        for (at, _) in block
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, byte)| **byte == b'\n')
        {
            newlines += 1;
            if newlines == goal {
                file.seek(SeekFrom::Start(begin + at as u64 + 1))?;
                return Ok(wanted);
            }
        }
        end = begin;
    }
    lines += newlines;
    file.seek(SeekFrom::Start(0))?;
    Ok(lines.min(wanted))
}

fn last_byte(file: &mut File, end: u64) -> io::Result<u8> {
    let mut byte = [0];
    file.seek(SeekFrom::Start(end - 1))?;
    file.read_exact(&mut byte)?;
    Ok(byte[0])
}
