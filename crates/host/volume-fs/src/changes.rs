//! Which blocks of which files have been written, so that a backup reads only those.
//!
//! A block is marked before it is changed, under the lock of the changes. So it has either its content from the time of a
//! [`Mark`], or is among the [`Changes`] since that mark. The marks are only in the server's memory: after a crash, or
//! when there are too many, the changes are unknown, and a reader reads everything.

use crate::wire::Id;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The bytes of a block, which a backup stores as one. Smaller ones would make its indexes too large.
pub const BLOCK: u64 = 128 << 10;
/// The most marks: 64 GiB of scattered changes, in about 30 MB.
const MAX_MARKS: usize = 1 << 19;
/// All blocks of a file.
pub const WHOLE: Range<u64> = 0..u64::MAX;

/// The file beside a volume's directory in which backups note what they have read. It counts only with the server that has
/// made its mark.
pub fn catalog_of(content: &Path) -> PathBuf {
    content.with_file_name("catalog")
}

/// A moment in the life of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    server: u64,
    generation: u64,
}

/// The numbers of some blocks of a file. The ranges are sorted, and apart.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockSet(Vec<Range<u64>>);

/// What was written since a mark.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Changes {
    /// The moment of this answer.
    pub mark: Mark,
    /// By inode, or `None` if that is unknown. A new file has all its blocks, because its inode may have been another's.
    pub files: Option<BTreeMap<u64, BlockSet>>,
}

/// The files whose content at a mark a reader has, except for the blocks that were written after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// That moment.
    pub mark: Mark,
    /// Their inodes.
    pub files: BTreeSet<u64>,
}

/// Describes a copy of a volume that has only the blocks that a [`Baseline`] lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartialCopy {
    /// That of the baseline.
    pub mark: Mark,
    /// By the inode in the copy: the inode in the volume, and the blocks that the copy has.
    pub files: BTreeMap<u64, (u64, BlockSet)>,
}

impl BlockSet {
    /// Its ranges.
    pub fn ranges(&self) -> &[Range<u64>] {
        &self.0
    }

    /// Whether it has this block.
    pub fn contains(&self, block: u64) -> bool {
        let at = self.0.partition_point(|range| range.end <= block);
        self.0.get(at).is_some_and(|range| range.start <= block)
    }

    /// Adds a range that starts no earlier than the last.
    fn push(&mut self, range: Range<u64>) {
        match self.0.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => self.0.push(range),
        }
    }
}

impl FromIterator<Range<u64>> for BlockSet {
    fn from_iter<T: IntoIterator<Item = Range<u64>>>(ranges: T) -> BlockSet {
        let (mut ranges, mut set) = (Vec::from_iter(ranges), BlockSet::default());
        ranges.retain(|range| !range.is_empty());
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.into_iter().for_each(|range| set.push(range));
        set
    }
}

impl Baseline {
    /// The blocks of a file that it lacks, given all that were written since its mark.
    pub fn lacks(&self, inode: u64, written: &BTreeMap<u64, BlockSet>) -> BlockSet {
        match self.files.contains(&inode) {
            true => written.get(&inode).cloned().unwrap_or_default(),
            false => BlockSet::from_iter([WHOLE]),
        }
    }
}

/// How far a mark reaches.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Block,
    EndOfFile,
}

/// The marks of a server. It keeps none until somebody has asked.
pub(crate) struct Tracker {
    /// Changes get this one's generation, which each answer ends.
    now: Mark,
    /// All changes after this generation are marked.
    complete_after: Option<u64>,
    /// The last generation in which each block has changed.
    marks: BTreeMap<(Id, u64, Reach), u64>,
}

impl Tracker {
    pub(crate) fn new(server: u64) -> Tracker {
        Tracker {
            now: Mark {
                server,
                generation: 0,
            },
            complete_after: None,
            marks: BTreeMap::new(),
        }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.complete_after.is_some()
    }

    /// Notes that these bytes of a file that has `size` bytes are about to be replaced.
    pub(crate) fn overwrite(&mut self, id: Id, bytes: Range<u64>, size: u64) {
        if bytes.end > size {
            self.resize(id, size.min(bytes.start));
        } else if !bytes.is_empty() {
            for block in bytes.start / BLOCK..bytes.end.div_ceil(BLOCK) {
                if !self.mark((id, block, Reach::Block)) {
                    break;
                }
            }
        }
    }

    /// Notes that a file keeps only this many of its bytes. Whatever follows them from now on is new.
    pub(crate) fn resize(&mut self, id: Id, kept: u64) {
        self.mark((id, kept / BLOCK, Reach::EndOfFile));
    }

    /// Returns whether the changes are still known.
    fn mark(&mut self, key: (Id, u64, Reach)) -> bool {
        if self.marks.len() >= MAX_MARKS {
            self.give_up();
        }
        if self.is_on() {
            self.marks.insert(key, self.now.generation);
        }
        self.is_on()
    }

    /// Makes all changes so far unknown.
    pub(crate) fn give_up(&mut self) {
        (self.complete_after, self.marks) = (None, BTreeMap::new());
    }

    fn generation_of(&self, mark: Mark) -> Option<u64> {
        let known = self.complete_after?..self.now.generation;
        Some(mark.generation).filter(|it| mark.server == self.now.server && known.contains(it))
    }

    /// With `forgets`, the changes up to `since` are no longer kept.
    pub(crate) fn changes(
        &mut self,
        since: Option<Mark>,
        forgets: bool,
        inode_of: impl Fn(Id) -> u64,
    ) -> Changes {
        let (mark, since) = (self.now, since.and_then(|it| self.generation_of(it)));
        if forgets || !self.is_on() {
            let last = since.unwrap_or(mark.generation);
            self.marks.retain(|_, generation| *generation > last);
            self.complete_after = Some(last);
        }
        self.now.generation += 1;
        let files = since.map(|since| {
            let mut files = BTreeMap::<u64, BlockSet>::new();
            for ((id, block, reach), _) in self.marks.iter().filter(|it| *it.1 > since) {
                let end = match reach {
                    Reach::Block => block + 1,
                    Reach::EndOfFile => WHOLE.end,
                };
                files.entry(inode_of(*id)).or_default().push(*block..end);
            }
            files
        });
        Changes { mark, files }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(tracker: &mut Tracker, since: Option<Mark>) -> Changes {
        tracker.changes(since, false, |id| id)
    }

    fn blocks(tracker: &mut Tracker, since: Mark) -> Option<Vec<(u64, u64)>> {
        let set = ask(tracker, Some(since))
            .files?
            .remove(&7)
            .unwrap_or_default();
        Some(set.0.iter().map(|it| (it.start, it.end)).collect())
    }

    #[test]
    fn each_reader_gets_the_blocks_since_its_own_mark() {
        let (mut tracker, size) = (Tracker::new(1), 100 * BLOCK);
        let first = ask(&mut tracker, None).mark;
        tracker.overwrite(7, BLOCK - 1..BLOCK + 1, size);
        let second = ask(&mut tracker, None).mark;
        tracker.overwrite(7, 5 * BLOCK..6 * BLOCK, size);
        // The gap before a write beyond the end is new too.
        tracker.overwrite(7, 200 * BLOCK..201 * BLOCK, size + 1);
        let later = [(5, 6), (100, WHOLE.end)];
        assert_eq!(blocks(&mut tracker, second).unwrap(), later);
        assert_eq!(blocks(&mut tracker, first).unwrap()[0], (0, 2));
        tracker.changes(Some(second), true, |id| id);
        assert_eq!(blocks(&mut tracker, second).unwrap(), later);
        assert_eq!(blocks(&mut tracker, first), None);
    }

    #[test]
    fn changes_are_unknown_after_a_restart_or_too_many() {
        let mut tracker = Tracker::new(1);
        let mark = ask(&mut tracker, None).mark;
        let mut restarted = Tracker::new(2);
        ask(&mut restarted, None);
        assert_eq!(blocks(&mut restarted, mark), None);
        tracker.overwrite(7, 0..1 << 60, 1 << 60);
        assert!(tracker.marks.is_empty());
        assert_eq!(blocks(&mut tracker, mark), None);
        // That question has begun the tracking again, but not for the past.
        assert_eq!(blocks(&mut tracker, mark), None);
        let again = ask(&mut tracker, None).mark;
        assert_eq!(blocks(&mut tracker, again), Some(Vec::new()));
    }
}
