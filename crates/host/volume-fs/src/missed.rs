//! Where the files have changed since a standby's queue has overflowed, so that it catches up without reading the rest.
//!
//! These are the places of the very records that it would have got. They count only for a standby that still has its place
//! in that session, which it loses when it crashes or finds damage.

use crate::outbox::Queue;
use crate::ranges::Ranges;
use crate::wire::{self, Hello, Id, Record};
use std::collections::BTreeMap;

/// The most ranges: 8 GiB of scattered pages, in about 30 MB. Beyond that, everything is compared.
const MAX_RANGES: usize = 1 << 20;
/// The ranges that take as much memory as a file's entry.
const RANGES_PER_FILE: usize = 8;

pub(crate) struct Missed {
    pub(crate) standby: String,
    /// The standby has the records up to this one.
    applied: u64,
    files: BTreeMap<Id, Ranges>,
    ranges: usize,
}

/// The bytes of a file from some offset up to an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Unchanged(u64),
    Changed(u64),
}

impl Missed {
    /// Returns it with its session, unless the standby had no complete copy.
    pub(crate) fn of(standby: String, queue: &Queue) -> Option<(u64, Missed)> {
        let mut missed = Missed {
            standby,
            applied: queue.last_applied,
            files: BTreeMap::new(),
            ranges: 0,
        };
        let mut note = |frame| wire::parse::<(u64, _)>(frame).is_ok_and(|it| missed.note(&it.1));
        let is_complete = queue.unapplied()?.all(&mut note);
        is_complete.then_some((queue.session, missed))
    }

    /// Returns false if it has become too large.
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

    /// Whether a standby of its session lacks nothing else. Its disk may have been restored from a snapshot.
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
