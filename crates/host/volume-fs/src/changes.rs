//! Tracks which blocks of which files have been written, so that a backup, a round or a move reads only those blocks.
//!
//! The server records a block before it changes it, under the lock that writers take. So a block either still has its content
//! from the time of a [`Mark`], or is among the [`Changes`] since that mark. The record is only in the server's memory. After a
//! crash, or after too many further changes, the changes since a mark are unknown, and a reader reads everything.

use crate::wire::Id;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The bytes of a block, which a backup stores as one. Smaller ones would make its indexes too large.
pub const BLOCK: u64 = 128 << 10;
/// The most entries that a tracker keeps, which take about 30 MB. It then drops the older half, so at least 32 GiB of scattered
/// changes stay known.
const MAX_MARKS: usize = 1 << 19;
/// The most blocks of one change that are recorded one by one: 1 GiB. A larger hole is recorded as reaching the file's end.
const MAX_RUN: u64 = 8192;
/// The seconds within which a reader compares every block once, written or not: a day, as for a standby's copy.
const COMPARED_EVERY: u64 = 24 * 3600;
/// The blocks that are compared together: 8 MiB, which a disk reads at full speed.
const COMPARED_TOGETHER: u64 = 64;
/// All blocks of a file.
pub const WHOLE: Range<u64> = 0..u64::MAX;

/// The path of the catalog: the file beside a volume's directory in which backups note what they have read. A catalog is valid
/// only with the server that made the [`Mark`] in it.
pub fn catalog_of(content: &Path) -> PathBuf {
    content.with_file_name("catalog")
}

/// The blocks of a file that a reader must compare although they were not written. `seconds` is a span of time, in seconds
/// since 1970. Each group of blocks is due at its own second of the day.
pub fn due_blocks(inode: u64, size: u64, seconds: &Range<u64>) -> BlockSet {
    let (start, length) = (seconds.start, seconds.end.saturating_sub(seconds.start));
    let is_due = |group: &u64| {
        // Consecutive multiples of this number are spread evenly over a day.
        let second = inode.wrapping_add(*group) % COMPARED_EVERY * 53_399;
        (second + COMPARED_EVERY - start % COMPARED_EVERY) % COMPARED_EVERY < length
    };
    let groups = (0..size.div_ceil(BLOCK * COMPARED_TOGETHER)).filter(is_due);
    let blocks = |group| group * COMPARED_TOGETHER..(group + 1) * COMPARED_TOGETHER;
    groups.map(blocks).collect()
}

/// A moment in the life of one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    server: u64,
    generation: u64,
}

/// A set of block numbers of one file. The ranges are sorted, and neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockSet(Vec<Range<u64>>);

/// What was written since a mark.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Changes {
    /// The moment of this answer.
    pub mark: Mark,
    /// The written blocks by inode, or `None` if the changes are unknown. All blocks of a new file count as written, because
    /// its inode may have belonged to another file.
    pub files: Option<BTreeMap<u64, BlockSet>>,
    /// The inodes with a change of any kind, and the directories above them. Empty if `files` is `None`. If a file has several
    /// names, some of its directories may be missing.
    pub touched: BTreeSet<u64>,
}

/// What a reader already has: the content that these files had at a mark. It lacks the blocks that were written later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Baseline {
    /// The moment from which the reader has the content.
    pub mark: Mark,
    /// The inodes of the files.
    pub files: BTreeSet<u64>,
    /// The inodes of the directories that it has with all below them.
    pub directories: BTreeSet<u64>,
    /// The bytes of the files, without holes.
    pub bytes: u64,
}

/// A directory of a [`PartialCopy`] that has no file with several names below it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct CopiedDirectory {
    /// Its inode in the volume.
    pub inode: u64,
    /// Whether it is left empty, because the baseline has it and nothing below it has changed.
    pub is_left_out: bool,
}

/// Describes a copy of a volume that has only the blocks that a [`Baseline`] lacks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartialCopy {
    /// The mark of the baseline.
    pub mark: Mark,
    /// By the inode in the copy: the inode in the volume, and the blocks that the copy has.
    pub files: BTreeMap<u64, (u64, BlockSet)>,
    /// By the inode in the copy.
    pub directories: BTreeMap<u64, CopiedDirectory>,
    /// [`Changes::touched`] since the baseline's mark.
    pub touched: BTreeSet<u64>,
}

impl BlockSet {
    /// The ranges of block numbers, in ascending order.
    pub fn ranges(&self) -> &[Range<u64>] {
        &self.0
    }

    /// Whether the set contains this block.
    pub fn contains(&self, block: u64) -> bool {
        let at = self.0.partition_point(|range| range.end <= block);
        self.0.get(at).is_some_and(|range| range.start <= block)
    }

    /// Adds a range, which must not start before the last range of the set.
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

impl Changes {
    /// Whether nothing at all has changed, not even a name or a time.
    pub fn is_idle(&self) -> bool {
        self.files.is_some() && self.touched.is_empty()
    }
}

impl Baseline {
    /// The blocks of a file that the baseline lacks. `written` has all blocks that were written since the baseline's mark.
    pub fn lacks(&self, inode: u64, written: &BTreeMap<u64, BlockSet>) -> BlockSet {
        match self.files.contains(&inode) {
            true => written.get(&inode).cloned().unwrap_or_default(),
            false => BlockSet::from_iter([WHOLE]),
        }
    }
}

/// What an entry of the [`Tracker`] covers, from its block on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Block,
    EndOfFile,
    /// The entry covers no block. It only says that the inode has changed, for [`Changes::touched`].
    Inode,
}

/// The part of a file that an entry of the [`Tracker`] covers. Entries sort by file, and then by block.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    id: Id,
    block: u64,
    reach: Reach,
}

/// A server's record of changes. It records nothing until the first reader has asked for the changes.
pub(crate) struct Tracker {
    /// The current generation, which new changes get. Each answer to a reader begins the next generation.
    now: Mark,
    /// All changes after this generation are recorded. `None` while tracking is off.
    complete_after: Option<u64>,
    /// The last generation in which each block has changed.
    marks: BTreeMap<Span, u64>,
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

    /// Notes a change of any kind to a file, or below a directory. Returns whether it is the first such change in this
    /// generation.
    pub(crate) fn touch(&mut self, id: Id) -> bool {
        let key = Span {
            id,
            block: 0,
            reach: Reach::Inode,
        };
        let is_news = self.is_on() && self.marks.get(&key) != Some(&self.now.generation);
        if is_news {
            self.mark(key);
        }
        is_news
    }

    /// Notes that these bytes of a file that has `size` bytes are about to be replaced.
    pub(crate) fn overwrite(&mut self, id: Id, bytes: Range<u64>, size: u64) {
        if bytes.end > size || bytes.end - bytes.start > MAX_RUN * BLOCK {
            self.resize(id, size.min(bytes.start));
        } else if !bytes.is_empty() {
            for block in bytes.start / BLOCK..bytes.end.div_ceil(BLOCK) {
                self.mark(Span {
                    id,
                    block,
                    reach: Reach::Block,
                });
            }
        }
    }

    /// Notes that only the first `kept` bytes of a file stay as they are. All later blocks count as written.
    pub(crate) fn resize(&mut self, id: Id, kept: u64) {
        self.mark(Span {
            id,
            block: kept / BLOCK,
            reach: Reach::EndOfFile,
        });
    }

    fn mark(&mut self, key: Span) {
        if self.marks.len() >= MAX_MARKS {
            let mut generations = Vec::from_iter(self.marks.values().copied());
            let median = *generations.select_nth_unstable(MAX_MARKS / 2).1;
            self.marks.retain(|_, generation| *generation > median);
            self.complete_after = Some(median);
        }
        if self.is_on() {
            self.marks.insert(key, self.now.generation);
        }
    }

    /// Forgets all changes so far, so that every reader must read everything once.
    pub(crate) fn give_up(&mut self) {
        (self.complete_after, self.marks) = (None, BTreeMap::new());
    }

    fn generation_of(&self, mark: Mark) -> Option<u64> {
        let known = self.complete_after?..self.now.generation;
        Some(mark.generation).filter(|it| mark.server == self.now.server && known.contains(it))
    }

    pub(crate) fn changes(&mut self, since: Option<Mark>, inode_of: impl Fn(Id) -> u64) -> Changes {
        let (mark, since) = (self.now, since.and_then(|it| self.generation_of(it)));
        self.complete_after.get_or_insert(mark.generation);
        self.now.generation += 1;
        let mut touched = BTreeSet::new();
        let files = since.map(|since| {
            let mut files = BTreeMap::<u64, BlockSet>::new();
            let newer = self
                .marks
                .iter()
                .filter(|(_, generation)| **generation > since);
            for (Span { id, block, reach }, _) in newer {
                let end = match reach {
                    Reach::Block => block + 1,
                    Reach::EndOfFile => WHOLE.end,
                    Reach::Inode => {
                        touched.insert(inode_of(*id));
                        continue;
                    }
                };
                files.entry(inode_of(*id)).or_default().push(*block..end);
            }
            files
        });
        Changes {
            mark,
            files,
            touched,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(tracker: &mut Tracker, since: Option<Mark>) -> Changes {
        tracker.changes(since, |id| id)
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
        let third = ask(&mut tracker, None).mark;
        assert!(ask(&mut tracker, Some(third)).is_idle());
        assert!(tracker.touch(7) && !tracker.touch(7));
        assert!(!ask(&mut tracker, Some(third)).is_idle());
        tracker.overwrite(7, BLOCK..1 << 60, 1 << 60);
        assert_eq!(blocks(&mut tracker, third).unwrap(), [(1, WHOLE.end)]);
    }

    #[test]
    fn changes_are_unknown_after_a_restart_or_too_many() {
        let mut tracker = Tracker::new(1);
        let mark = ask(&mut tracker, None).mark;
        let mut restarted = Tracker::new(2);
        ask(&mut restarted, None);
        assert_eq!(blocks(&mut restarted, mark), None);
        assert!(!ask(&mut restarted, Some(mark)).is_idle());
        (8..8 + MAX_MARKS as u64 - 1).for_each(|id| tracker.resize(id, 0));
        let later = ask(&mut tracker, None).mark;
        tracker.overwrite(7, 0..2 * BLOCK, 9 * BLOCK);
        assert_eq!(tracker.marks.len(), 2);
        assert_eq!(blocks(&mut tracker, mark), None);
        assert_eq!(blocks(&mut tracker, later).unwrap(), [(0, 2)]);
        tracker.give_up();
        assert_eq!(blocks(&mut tracker, later), None);
        // That question has begun the tracking again, but not for the past.
        assert_eq!(blocks(&mut tracker, later), None);
        let again = ask(&mut tracker, None).mark;
        assert_eq!(blocks(&mut tracker, again), Some(Vec::new()));
    }

    #[test]
    fn nothing_is_recorded_before_the_first_reader_or_for_an_empty_write() {
        let mut tracker = Tracker::new(1);
        tracker.resize(7, 0);
        assert!(!tracker.touch(7) && tracker.marks.is_empty());
        let mark = ask(&mut tracker, None).mark;
        tracker.overwrite(7, 5..5, BLOCK);
        assert_eq!(blocks(&mut tracker, mark), Some(Vec::new()));
    }

    #[test]
    fn a_set_has_only_the_blocks_of_its_ranges() {
        let set = BlockSet::from_iter([5..6, 8..8, 1..3]);
        assert_eq!(set.ranges(), [1..3, 5..6]);
        let blocks = Vec::from_iter((0..10).filter(|it| set.contains(*it)));
        assert_eq!(blocks, [1, 2, 5]);
    }

    #[test]
    fn a_baseline_lacks_the_written_blocks_of_its_files_and_all_of_any_other() {
        let baseline = Baseline {
            mark: Tracker::new(1).now,
            files: [7, 8].into(),
            directories: BTreeSet::new(),
            bytes: 0,
        };
        let some = BlockSet::from_iter([1..2, 4..5]);
        let written = BTreeMap::from([(7, some.clone())]);
        assert_eq!(
            [7, 8, 9].map(|inode| baseline.lacks(inode, &written)),
            [some, BlockSet::default(), BlockSet::from_iter([WHOLE])]
        );
    }
}
