//! Replicated tables with indexes: applies changes at a log index, emits events, gives read views. Pure.
//!
//! Each manager has one [`Store`]. [`Store::apply`] is the only writer of its replicated state: it applies each proposal of a log entry
//! atomically or refuses it. The result is the same on every manager, because it reads no clock, generates no IDs and
//! uses only ordered maps. Objects are shared ([`std::sync::Arc`]) and never changed in place.
//!
//! The store checks invariants when it applies an entry: versions match, addresses, ports and routes are unique, task states
//! only advance, and a drained node gets no new task. Each proposal of an entry is applied atomically or refused,
//! independently of the others and with its own result.
#![forbid(unsafe_code)]

mod apply;
mod budget;
mod claims;
mod copies;
mod dirty;
mod disposable;
mod event;
mod failures;
mod find;
mod former_writers;
mod guard;
mod indexes;
mod local_volumes;
mod named_volumes;
mod object;
mod output_commit;
mod paused_updates;
mod read;
mod relocations;
mod removed;
mod requests;
mod routes;
mod since;
mod size;
mod snapshot;
mod stacks;
mod starts;
mod tables;
mod touched;
mod usage;
mod volume_users;
mod weights;

pub use apply::Applied;
pub use budget::Budget;
pub use dirty::Dirty;
pub use disposable::DueVolume;
pub use event::Event;
pub use failures::MAX_FAILURES_PER_NODE;
pub use find::FindError;
pub use former_writers::have_overlapped;
pub use guard::MAX_WANTED_PER_SLOT;
pub use indexes::AddressOwner;
pub use local_volumes::{MAX_EMPTY_SLOTS, templated_volumes};
pub use model::snapshot::{AppliedRequest, NodeFailures, RemovedNode, Snapshot};
pub use object::{Changed, Kind, Object};
pub use removed::REMEMBERED_BEYOND;
pub use requests::MAX_REQUESTS;
pub use size::{MAX_STATE_BYTES, hashed as hashed_size, spec as spec_size};
pub use starts::Survey;
pub use touched::MAX_TOUCHED;
pub use usage::{GenericUse, Usage, fits, leaves_room};
pub use weights::Memory;

use failures::Failures;
use model::audit::{AuditLog, AuditRecord};
use model::{NodeId, Timestamp};
use removed::Removed;
use requests::Requests;
use std::sync::Arc;
use tables::Tables;
use touched::Touched;

/// The replicated state of a cluster as of one log index.
#[derive(Clone, Debug, Default)]
pub struct Store {
    index: u64,
    tables: Tables,
    requests: Requests,
    audit: AuditLog,
    failures: Failures,
    weights: weights::WeightTable,
    relocations: relocations::History,
    touched: Touched,
    removed: Removed,
    time: Timestamp,
    format: u32,
    size: u64,
    starts: Arc<starts::Starts>,
}

impl Store {
    /// An empty store.
    pub fn new() -> Store {
        Store::default()
    }

    /// Log index of the last applied entry; 0 before the first.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// When the last change was decided (leader's clock).
    pub fn time(&self) -> Timestamp {
        self.time
    }

    /// The newest format of entries and snapshots that all managers can read; 0 until it is first raised.
    pub fn format(&self) -> u32 {
        self.format
    }

    /// Whether all managers have `feature`.
    pub fn has(&self, feature: model::Feature) -> bool {
        feature.is_in(self.format)
    }

    /// Tells the user that `what` is refused, if a manager's hold keeps the log in its format.
    pub fn refusal_by_hold(&self, what: &str) -> Option<String> {
        let is_at_format = |release: model::feature::Release| release.format() == self.format;
        let mut managers = self.nodes().filter(|it| it.manager.is_some());
        let held = managers.find(|it| it.held_at().is_some_and(is_at_format))?;
        Some(held.refusal_as_outdated(what))
    }

    /// Tells the user that `what` is refused, because a manager is older, or held.
    pub fn refusal_by_managers(&self, what: &str) -> String {
        let of_older = || model::feature::Outdated::SomeManager.refusal(what);
        self.refusal_by_hold(what).unwrap_or_else(of_older)
    }

    /// The audit log, oldest first.
    pub fn audit_records(&self) -> Vec<Arc<AuditRecord>> {
        self.audit.records()
    }

    /// Whether this node was removed while it may still have a valid certificate.
    pub fn was_removed(&self, node: &NodeId) -> bool {
        self.removed.contains(node)
    }
}

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
