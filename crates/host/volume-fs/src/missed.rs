//! Records which ranges of which files have changed since a standby's queue overflowed, so that it can catch up without a
//! comparison of the rest.
//!
//! The ranges come from exactly the records that the standby would have got. So they are valid only if the standby still knows
//! its position in that session, which it forgets when it crashes or finds damage.

use crate::outbox::Queue;
use crate::ranges::Ranges;
use crate::wire::{self, Hello, Id, Record};
use std::collections::BTreeMap;

/// The most ranges: 8 GiB of scattered pages, in about 30 MB. Beyond that, everything is compared.
const MAX_RANGES: usize = 1 << 20;
/// How many ranges take as much memory as the entry of one file.
const RANGES_PER_FILE: usize = 8;

pub(crate) struct Missed {
    pub(crate) standby: String,
    /// The last record that the standby had confirmed. The ranges cover all later records.
    applied: u64,
    files: BTreeMap<Id, Ranges>,
    ranges: usize,
}

/// Whether a file's bytes from a given offset on have changed. The number is the offset at which that part ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Unchanged(u64),
    Changed(u64),
}

impl Missed {
    /// Collects the changes in a queue that has overflowed, and returns them with the queue's session. Returns `None` if the
    /// standby had no complete copy, or there are too many ranges.
    pub(crate) fn of(standby: String, queue: &Queue) -> Option<(u64, Missed)> {
        let mut missed = Missed {
            standby,
            applied: queue.last_applied,
            files: BTreeMap::new(),
            ranges: 0,
        };
        let mut note =
            |frame| wire::parse::<(u64, _)>(frame).is_ok_and(|(_, record)| missed.note(&record));
        let is_complete = queue.unapplied()?.all(&mut note);
        is_complete.then_some((queue.session, missed))
    }

    /// Adds the range that a record replaces. Returns false once there are too many ranges.
    pub(crate) fn note(&mut self, record: &Record<'_>) -> bool {
        if let Record::Change(id, change) = record
            && let Some(bytes) = change.replaced().filter(|it| !it.is_empty())
        {
            let file = self.files.entry(*id).or_default();
            self.ranges -= file.count();
            file.insert(bytes.start, bytes.end);
            self.ranges += file.count();
        }
        self.ranges + RANGES_PER_FILE * self.files.len() <= MAX_RANGES
    }

    /// Whether the ranges cover all that this standby lacks. They do not if it has lost records that it had confirmed, as when
    /// its disk was restored from a snapshot.
    pub(crate) fn covers(&self, hello: &Hello) -> bool {
        self.applied <= hello.applied
    }

    pub(crate) fn part(&self, id: Id, offset: u64) -> Part {
        match self.files.get(&id).and_then(|it| it.next(offset)) {
            Some((start, end)) if start <= offset => Part::Changed(end),
            next => Part::Unchanged(next.map_or(u64::MAX, |(start, _)| start)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standby_that_has_gone_back_in_its_session_is_not_covered() {
        let missed = Missed {
            standby: String::new(),
            applied: 5,
            files: BTreeMap::new(),
            ranges: 0,
        };
        let hello = |applied| Hello {
            version: 0,
            session: Some(1),
            applied,
        };
        let covered = [4, 5, 6].map(|it| missed.covers(&hello(it)));
        assert_eq!(covered, [false, true, true]);
    }
}
