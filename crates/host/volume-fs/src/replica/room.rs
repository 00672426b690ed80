//! Keeps a standby from using the space that its disk must keep free.

use crate::tree::{Handle, Tree};
use crate::wire::{Change, Id, ROOT};
use reserve::Reserve;
use rustix::fs::{self, FallocateFlags};
use rustix::io::Result;
use std::io;
use std::time::{Duration, Instant};

/// The bytes and the time after which the free space is measured again.
const MAX_CREDIT: u64 = 1 << 20;
const CREDIT_LIFE: Duration = Duration::from_millis(100);
/// The fewest bytes that a write, a new name or an attribute counts as: one usual block.
const LEAST: u64 = 4096;

pub(super) struct Room {
    pub(super) reserve: Reserve,
    credit: u64,
    measured: Instant,
}

impl Room {
    pub(super) fn new(reserve: Reserve) -> Room {
        Room {
            reserve,
            credit: 0,
            measured: Instant::now(),
        }
    }

    /// The bytes that may still be written.
    pub(super) fn spare(&self, tree: &mut Tree) -> io::Result<u64> {
        let space = self.reserve.on(&tree.open(ROOT)?.file)?;
        let spare = space.free.saturating_sub(space.reserve);
        Ok(if space.lacks_inodes { 0 } else { spare })
    }

    /// Accounts for `bytes` that are about to be written. Fails if they would take from the reserve.
    pub(super) fn take(&mut self, tree: &mut Tree, bytes: u64) -> io::Result<()> {
        if bytes > self.credit || self.measured.elapsed() > CREDIT_LIFE {
            let spare = self.spare(tree)?;
            if bytes > spare {
                return Err(io::ErrorKind::StorageFull.into());
            }
            (self.credit, self.measured) = (spare.min(MAX_CREDIT), Instant::now());
        }
        self.credit = self.credit.saturating_sub(bytes);
        Ok(())
    }

    /// Applies a change, unless it would take from the reserve.
    pub(super) fn apply(&mut self, tree: &mut Tree, id: Id, change: Change<'_>) -> io::Result<()> {
        let keeps_size = FallocateFlags::KEEP_SIZE.bits();
        match change {
            Change::Allocate {
                offset,
                length,
                mode,
            } if mode & !keeps_size == 0 => {
                let (file, end) = (tree.open(id)?, offset.saturating_add(length));
                let size = file.size()?;
                let bytes = length.min(size.max(end) - file.occupied()?);
                // An allocation that does not fit is skipped, and only the size is set. The content is the same, so the standby
                // stays in step.
                if self.take(tree, bytes).is_ok() {
                    if tree.apply(id, change).is_ok() {
                        return Ok(());
                    }
                    deallocate(&file, size, offset, end)?;
                }
                if mode != keeps_size && end > size {
                    tree.apply(id, Change::Resize(end))?;
                }
                return Ok(());
            }
            Change::Write { data, .. } => self.take(tree, LEAST.max(data.len() as u64))?,
            Change::Create(_) | Change::Link(_) | Change::Attribute { value: Some(_), .. } => {
                self.take(tree, LEAST)?;
            }
            _ => {}
        }
        Ok(tree.apply(id, change)?)
    }
}

/// Frees the blocks that a failed allocation from `offset` to `end` has left. `size` is the file's size before the allocation.
pub(super) fn deallocate(file: &Handle, size: u64, mut offset: u64, end: u64) -> Result<()> {
    fs::ftruncate(&file.file, size)?;
    // The kernel reports allocated blocks that were never written as holes, so punching the holes frees them.
    while offset < end.min(size) {
        let (data, next) = file.next_data(offset, end.min(size))?;
        punch(file, offset, data)?;
        offset = next;
    }
    Ok(())
}

pub(super) fn punch(file: &Handle, start: u64, end: u64) -> Result<()> {
    let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match start < end {
        true => fs::fallocate(&file.file, mode, start, end - start),
        false => Ok(()),
    }
}
