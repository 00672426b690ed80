//! Updates the clones of the large files that are being written, several at once. They take most of a freeze, because each
//! waits for its writeback, and for the list of its extents.

use super::Step;
use super::extents::{Piece, Update};
use super::send::stamp;
use isolation::lock;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Mutex;

/// The most files that stay open between two passes, with two descriptors each. The others are updated in turn.
pub(super) const MAX_BUSY: usize = 64;
/// The most threads. They wait for the disk too, so even two cores gain from more than two.
const THREADS: usize = 8;

/// A file that the next pass has to update again, and its clone.
pub(super) struct Busy {
    pub(super) from: File,
    pub(super) to: File,
    /// See [`Update::known`].
    pub(super) pieces: Option<Vec<Piece>>,
    /// The ranges of the clone that the update has changed.
    pub(super) changes: Vec<Range<u64>>,
    /// The file's stamp before the update, if that was complete.
    pub(super) stamp: Option<u64>,
}

impl Busy {
    pub(super) fn new((from, to): (File, File), pieces: Option<Vec<Piece>>) -> Busy {
        Busy {
            from,
            to,
            pieces,
            changes: Vec::new(),
            stamp: None,
        }
    }

    pub(super) fn update(&mut self, is_last: bool, step: Step<'_>) -> io::Result<()> {
        let stat = self.from.metadata()?;
        let update = Update {
            from: &self.from,
            to: &self.to,
            size: stat.len(),
            known: &mut self.pieces,
            is_last,
        };
        let is_complete = update.run(step, |range| self.changes.push(range))?;
        self.stamp = is_complete.then(|| stamp(&stat));
        Ok(())
    }
}

pub(super) fn update_all(
    mut files: Vec<&mut Busy>,
    is_last: bool,
    step: &(dyn Fn() -> io::Result<()> + Sync),
) -> io::Result<()> {
    // The slowest begin first.
    files.sort_by_key(|it| it.pieces.as_ref().map(Vec::len));
    let (count, left) = (files.len().min(THREADS), Mutex::new(files));
    let work =
        || std::iter::from_fn(|| lock(&left).pop()).try_for_each(|it| it.update(is_last, step));
    std::thread::scope(|scope| {
        let spawn = |_| std::thread::Builder::new().spawn_scoped(scope, isolation::inherit(work));
        // If a thread cannot be started, the others do its work.
        let threads = Vec::from_iter((1..count).flat_map(spawn));
        let mut done = work();
        for thread in threads {
            done = done.and(
                thread
                    .join()
                    .unwrap_or_else(|_| Err(io::Error::other("internal error"))),
            );
        }
        done
    })
}
