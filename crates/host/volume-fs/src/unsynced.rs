//! The files that the standbys may not have synced. They have synced all others at the end of catching up.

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
    /// Takes a record that all standbys get.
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

    /// The record after which such a sync has nothing to do, if there is one. 0 stands for catching up.
    pub(crate) fn covered_by(&self, id: Id, only_data: bool) -> Option<u64> {
        match self.0.get(&id) {
            None => Some(0),
            Some(last) => last
                .filter(|it| only_data || !it.only_data)
                .map(|it| it.number),
        }
    }
}
