//! Finds where to start reading: a number of lines before the end of a log, or an earlier reader's position. That may
//! be in a rotated file.

use super::parts::{Log, Part, PartId};
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

/// Bytes per read when scanning backwards.
const BLOCK: usize = 64 << 10;

/// A log's files at the time of the request, newest first. Finding the start position in them may be slow.
pub(super) struct Start {
    parts: Vec<Part>,
    position: LogPosition,
}

enum LogPosition {
    Beginning,
    /// This many lines before the end, which was at byte `end` of the newest file.
    Tail {
        lines: u64,
        end: Option<u64>,
    },
    /// At this byte of the oldest file.
    Offset(u64),
}

impl Start {
    /// Starts at the last `tail` lines, or at the beginning if `None`.
    pub(super) fn tail(log: &Log, tail: Option<u64>) -> io::Result<Start> {
        let parts = log.back_to(None)?;
        let newest = parts.first().filter(|part| !part.is_compressed);
        let newest = newest.map(|part| part.file.metadata()).transpose()?;
        let end = newest.map(|newest| newest.len());
        let position = tail.map_or(LogPosition::Beginning, |lines| LogPosition::Tail {
            lines,
            end,
        });
        Ok(Start { parts, position })
    }

    /// Starts at an offset in a file. If rotation has deleted that file, starts at the oldest remaining one.
    pub(super) fn at(log: &Log, part: &PartId, offset: u64) -> io::Result<Start> {
        let parts = log.back_to(Some(part))?;
        let position = match parts.last() {
            Some(oldest) if oldest.id == *part => LogPosition::Offset(offset),
            _ => LogPosition::Beginning,
        };
        Ok(Start { parts, position })
    }

    /// Returns the files to read, oldest first, each positioned at its start.
    pub(super) fn finish(mut self, log: &Log) -> io::Result<VecDeque<Part>> {
        let mut found = VecDeque::new();
        if let LogPosition::Tail { mut lines, mut end } = self.position {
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
        if let LogPosition::Offset(offset) = self.position
            && let Some(oldest) = self.parts.pop()
        {
            let mut oldest = log.inflate(oldest)?;
            // Otherwise the file was truncated.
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
    // If the file was truncated since then, all of its content is new.
    let mut end = end.map_or(length, |end| if end > length { 0 } else { end });
    file.seek(SeekFrom::Start(end))?;
    if wanted == 0 {
        return Ok(0);
    }
    let mut block = vec![0; BLOCK];
    // A final line without a newline counts too.
    let mut lines = u64::from(end > 0 && last_byte(file, end)? != b'\n');
    // The newline that ends the last line does not start another.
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
