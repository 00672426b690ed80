//! A log of index changes, for caches that keep additional data about hosts.

use crate::class::HostNo;

/// The minimum number of changes kept, enough for several decisions. Beyond that, scanning all hosts is faster.
const KEPT: usize = 65_536;

/// The changed hosts, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Journal {
    hosts: Vec<HostNo>,
    /// The number of changes that were discarded.
    dropped: u64,
    /// Incremented when a host is removed or changes class, or a class is created.
    era: u64,
    /// Incremented when the free capacity of any host may have changed.
    room: u64,
}

/// A reader's position in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bookmark {
    changes: u64,
    era: u64,
}

impl Journal {
    /// Records that a host is new, or that its node, load or tasks may have changed.
    pub(crate) fn note(&mut self, no: HostNo) {
        if self.hosts.len() >= 2 * KEPT {
            self.hosts.drain(..KEPT);
            self.dropped += KEPT as u64;
        }
        self.hosts.push(no);
    }

    /// Records that a host may have become able or unable to accept a task.
    pub(crate) fn note_room(&mut self) {
        self.room += 1;
    }

    /// Invalidates all bookmarks, because a host was removed or changed class, or a class was created.
    pub(crate) fn invalidate(&mut self) {
        self.era += 1;
        self.room += 1;
    }

    /// A counter that stays the same as long as no host's free capacity changes.
    pub(crate) fn room(&self) -> u64 {
        self.room
    }

    /// The position after the last change.
    pub(crate) fn end(&self) -> Bookmark {
        Bookmark {
            changes: self.dropped + self.hosts.len() as u64,
            era: self.era,
        }
    }

    /// The hosts changed since `seen`. `None` if those changes were discarded or the bookmark was invalidated.
    pub(crate) fn since(&self, seen: Bookmark) -> Option<&[HostNo]> {
        let begin = usize::try_from(seen.changes.checked_sub(self.dropped)?).ok()?;
        self.hosts.get(begin..).filter(|_| seen.era == self.era)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_noted_is_kept_for_a_while() {
        let mut journal = Journal::default();
        let begin = journal.end();
        journal.note(7);
        let one = journal.end();
        journal.note(9);
        assert_eq!(journal.since(begin), Some(&[7, 9][..]));
        assert_eq!(journal.since(one), Some(&[9][..]));
        for _ in 0..KEPT {
            journal.note(1);
        }
        assert_eq!(journal.since(one).map(<[_]>::len), Some(KEPT + 1));
        for _ in 0..KEPT {
            journal.note(1);
        }
        assert_eq!(journal.since(one), None);
        assert_eq!(journal.since(journal.end()), Some(&[][..]));
    }

    #[test]
    fn removing_a_host_invalidates_bookmarks() {
        let mut journal = Journal::default();
        let begin = journal.end();
        journal.note(7);
        journal.invalidate();
        assert_eq!(journal.since(begin), None);
        assert_eq!(journal.since(journal.end()), Some(&[][..]));
    }
}
