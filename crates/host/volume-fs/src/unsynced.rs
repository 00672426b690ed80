//! Tracks which files the standbys may not have synced. A file that this server has not changed is synced, because catching up
//! ends with a sync of everything.

use crate::wire::{Id, Record};
use std::collections::HashMap;

/// The last sync of a file that has not changed since.
#[derive(Clone, Copy)]
struct LastSync {
    number: u64,
    only_data: bool,
}

/// The files that this server has changed.
#[derive(Default)]
pub(crate) struct Unsynced(HashMap<Id, Option<LastSync>>);

impl Unsynced {
    /// Notes a record that is sent to all standbys.
    pub(crate) fn note(&mut self, number: u64, record: &Record<'_>) {
        match *record {
            Record::Sync { id, only_data } => {
                if let Some(last) = self.0.get_mut(&id) {
                    *last = Some(LastSync { number, only_data });
                }
            }
            Record::Change(id, change) => {
                self.0.extend(change.touched(id).map(|it| (it, None)));
            }
            _ => {}
        }
    }

    pub(crate) fn forget(&mut self, deleted: Id) {
        self.0.remove(&deleted);
    }

    /// Returns the number of an earlier record that has already synced the file as far as requested, if there is one. The
    /// number is 0 if the sync at the end of catching up has done so.
    pub(crate) fn covered_by(&self, id: Id, only_data: bool) -> Option<u64> {
        match self.0.get(&id) {
            None => Some(0),
            Some(last) => last
                .filter(|it| only_data || !it.only_data)
                .map(|it| it.number),
        }
    }
}
