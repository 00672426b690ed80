//! A set of a file's bytes.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Parts of a file that do not touch each other: the end of each, by its start.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    pub(crate) fn insert(&mut self, start: u64, end: u64) {
        self.remove(start, end);
        let end = self.0.remove(&end).unwrap_or(end);
        let before = self.0.range(..start).next_back();
        let start = before.filter(|it| *it.1 == start).map_or(start, |it| *it.0);
        self.0.insert(start, end);
    }

    pub(crate) fn remove(&mut self, start: u64, end: u64) {
        while let Some((&from, &to)) = self.0.range(..end).next_back()
            && start < to.min(end)
        {
            self.0.remove(&from);
            self.0.extend((from < start).then_some((from, start)));
            self.0.extend((end < to).then_some((end, to)));
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, u64)> {
        self.0.iter().map(|(start, end)| (*start, *end))
    }

    /// The first range that ends after `offset`.
    pub(crate) fn next(&self, offset: u64) -> Option<(u64, u64)> {
        let before = self.0.range(..=offset).next_back();
        let next = before.filter(|(_, end)| **end > offset);
        let (start, end) = next.or_else(|| self.0.range(offset..).next())?;
        Some((*start, *end))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.iter().map(|(start, end)| end - start).sum()
    }
}
