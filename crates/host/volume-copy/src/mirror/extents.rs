//! Finds the differences between a file and its clone without reading either, and clones only those.
//!
//! A shared block is never written in place. So two files without dirty pages are equal wherever they have the same
//! address at the same offset. Until its writeback, a changed page still shows the old address.

use super::Step;
use super::in_flight::XFS_MAGIC;
use rustix::io::Errno;
use sandbox::extents::{clone_range, visit};
use std::fs::File;
use std::io;
use std::ops::Range;

/// `FIEMAP_EXTENT_LAST`, `MERGED` and `SHARED`. With any other flag, an address does not identify the content.
const HARMLESS: u32 = 0x1 | 0x1000 | 0x2000;
/// `FIEMAP_EXTENT_UNWRITTEN`. Such an extent reads as zeros, and XFS clones it as a hole.
const UNWRITTEN: u32 = 0x800;
/// The most extents that one call clones. The file's writers wait meanwhile, for a few milliseconds.
const EXTENTS_PER_CLONE: usize = 128;

/// A part of a file that is not a hole.
#[derive(Clone, Copy)]
pub(super) struct Piece {
    start: u64,
    end: u64,
    /// The piece's address on the disk minus its offset in the file. `None` if the address does not identify the content.
    shift: Option<u64>,
}

/// Appends the pieces within `range`.
fn read(file: &File, range: Range<u64>, writes_back: bool, map: &mut Vec<Piece>) -> io::Result<()> {
    let mut reached = range.start;
    visit(file, range.clone(), writes_back, &mut |extent| {
        let (start, end) = (
            extent.logical.max(reached),
            range.end.min(extent.logical + extent.length),
        );
        let flags = extent.flags & !HARMLESS;
        if start < end && flags != UNWRITTEN {
            let shift = (flags == 0).then_some(extent.physical.wrapping_sub(extent.logical));
            map.push(Piece { start, end, shift });
            reached = end;
        }
    })
}

/// The pieces of the first `size` bytes, after a writeback.
fn map(file: &File, size: u64) -> io::Result<Vec<Piece>> {
    // Btrfs records a new address some time after the writeback, and only recent kernels let `FIEMAP` wait for that.
    if rustix::fs::fstatfs(file)?.f_type as u32 != XFS_MAGIC {
        file.sync_data()?;
    }
    let mut map = Vec::new();
    read(file, 0..size, true, &mut map).map(|()| map)
}

/// Returns the pieces that both files share, and the ranges in which they may differ.
fn compare(mut ours: &[Piece], mut theirs: &[Piece], size: u64) -> (Vec<Piece>, Vec<Range<u64>>) {
    /// Returns where the piece or hole at `offset` ends, and for a piece also its shift.
    fn at(map: &mut &[Piece], offset: u64) -> (u64, Option<Option<u64>>) {
        loop {
            match *map {
                [] => return (u64::MAX, None),
                [first, rest @ ..] if first.end <= offset => *map = rest,
                [first, ..] if first.start > offset => return (first.start, None),
                [first, ..] => return (first.end, Some(first.shift)),
            }
        }
    }
    let (mut same, mut ranges) = (Vec::new(), Vec::<Range<u64>>::new());
    let (mut start, mut joined) = (0, 0);
    while start < size {
        let (our_end, our_shift) = at(&mut ours, start);
        let (their_end, their_shift) = at(&mut theirs, start);
        let end = size.min(our_end).min(their_end);
        match (our_shift, their_shift, ranges.last_mut()) {
            (None, None, _) => {}
            (Some(shift @ Some(_)), Some(other), _) if shift == other => {
                same.push(Piece { start, end, shift });
            }
            (_, _, Some(last)) if last.end == start && joined < EXTENTS_PER_CLONE => {
                (last.end, joined) = (end, joined + 1);
            }
            _ => {
                ranges.push(start..end);
                joined = 1;
            }
        }
        start = end;
    }
    (same, ranges)
}

/// The ranges of the first `size` bytes in which two clones may differ. Nothing may write to either meanwhile.
pub(super) fn differences(ours: &File, theirs: &File, size: u64) -> io::Result<Vec<Range<u64>>> {
    let (_, ranges) = compare(&map(ours, size)?, &map(theirs, size)?, size);
    Ok(ranges)
}

/// Brings a clone up to date.
pub(super) struct Update<'a> {
    pub(super) from: &'a File,
    pub(super) to: &'a File,
    pub(super) size: u64,
    /// The clone's pieces. They are kept until the last pass, so that this pass has to list only the source's pieces.
    pub(super) known: &'a mut Option<Vec<Piece>>,
    pub(super) is_last: bool,
    /// Whether later passes skip the file for as long as its change time stays the same.
    pub(super) is_settled: bool,
}

impl Update<'_> {
    /// Clones the ranges that differ, and reports each to `changes`. Returns false if the kernel refused a range, as it does if
    /// the source's size has changed.
    pub(super) fn run(
        self,
        step: Step<'_>,
        mut changes: impl FnMut(Range<u64>),
    ) -> io::Result<bool> {
        let Update { from, to, size, .. } = self;
        let (block, old_size) = (rustix::fs::fstatvfs(to)?.f_frsize, to.metadata()?.len());
        let mut known = self.known.take().map_or_else(|| map(to, old_size), Ok)?;
        if old_size != size {
            // The clone is cut at a block's boundary. A cut within a block would make the kernel write zeros there, which
            // changes the block's address.
            let kept = old_size.min(size) / block * block;
            changes(kept..u64::MAX);
            to.set_len(kept)?;
            to.set_len(size)?;
            known.truncate(known.partition_point(|it| it.start < kept));
            if let Some(last) = known.last_mut() {
                last.end = last.end.min(kept);
            }
        }
        let mut is_complete = true;
        let mut clone = |range: Range<u64>| {
            step()?;
            changes(range.clone());
            match clone_range(from, to, range) {
                Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => {
                    is_complete = false
                }
                cloned => cloned?,
            }
            io::Result::Ok(())
        };
        if self.is_last || self.is_settled {
            // The first block is always cloned. Unlike `FIEMAP`, a clone waits for the writes in flight, also those that a
            // paused process has submitted.
            let first = 0..block.min(size);
            clone(first.clone())?;
            // The clone's first block may now have another address.
            known.retain_mut(|piece| {
                piece.start = piece.start.max(first.end);
                piece.start < piece.end
            });
            let mut pieces = Vec::new();
            read(to, first, false, &mut pieces)?;
            known.splice(..0, pieces);
        }
        let (mut pieces, ranges) = compare(&map(from, size)?, &known, size);
        for range in ranges {
            clone(range.clone())?;
            if !self.is_last {
                // The addresses are read from the clone, because those of the source may have changed since they were listed.
                read(to, range, false, &mut pieces)?;
            }
        }
        if !self.is_last {
            pieces.sort_by_key(|it| it.start);
            *self.known = Some(pieces);
        }
        Ok(is_complete)
    }
}
