//! Stored specs that the leader does not work on. Versions up to 0.3.0 accepted lists of any length.
//!
//! This is derived from the spec and not stored, so it ends with the update that corrects the spec.
//!
//! The allocator and the scheduler skip the tasks of such a spec, and the orchestrator still updates and removes them.

use crate::{Service, ServiceSpec, TaskSpec};
use std::fmt;

/// The most placement preferences that are worked on. The scheduler recurses once for each.
pub const MAX_STORED_PREFERENCES: u64 = 1_024;
/// The most entries that are worked on in the other lists that the leader goes through for each node or task.
pub const MAX_STORED_ENTRIES: u64 = 10_000;
/// The most simultaneous tasks of one service that are created. Each takes more than 1 KiB on every manager.
pub const MAX_STORED_TASKS: u64 = 250_000;

/// Why a service is held back: no new task of it gets a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldBack {
    /// What it has too many of.
    pub what: &'static str,
    /// How many it has.
    pub count: u64,
    /// How many it may have.
    pub limit: u64,
}

impl HeldBack {
    fn above(what: &'static str, count: u64, limit: u64) -> Option<HeldBack> {
        (count > limit).then_some(HeldBack { what, count, limit })
    }
}

impl fmt::Display for HeldBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HeldBack { what, count, limit } = self;
        write!(
            f,
            "held back, because its spec has {count} {what}: update the service to at most {limit}, or remove it"
        )
    }
}

impl TaskSpec {
    /// Why tasks with this template get neither addresses nor a node.
    pub fn held_back(&self) -> Option<HeldBack> {
        let placement = self.placement.as_ref();
        let preferences = placement.map_or(0, |it| it.preferences.len()) as u64;
        let constraints = placement.map_or(0, |it| it.constraints.len());
        let others = [
            ("placement constraints", constraints),
            ("platforms", self.platforms().len()),
            ("generic resources", self.generic_reservations().len()),
            ("mounts", self.container.mounts.len()),
            ("networks", self.networks.len()),
        ];
        let too_long = |(what, count)| HeldBack::above(what, count as u64, MAX_STORED_ENTRIES);
        HeldBack::above("placement preferences", preferences, MAX_STORED_PREFERENCES)
            .or_else(|| others.into_iter().find_map(too_long))
    }
}

impl ServiceSpec {
    /// How many tasks should run at the same time; 0 if that depends on the nodes.
    pub fn simultaneous_tasks(&self) -> u64 {
        let of_job = self.completions();
        of_job.map_or(self.replicas(), |(concurrent, total)| concurrent.min(total))
    }

    /// Set if the service gets no more slots than it has.
    pub fn has_too_many_tasks(&self) -> Option<HeldBack> {
        HeldBack::above("replicas", self.simultaneous_tasks(), MAX_STORED_TASKS)
    }

    /// Why a service with this spec is held back.
    pub fn held_back(&self) -> Option<HeldBack> {
        self.task.held_back().or_else(|| self.has_too_many_tasks())
    }
}

impl Service {
    /// Why the service is held back.
    pub fn held_back(&self) -> Option<HeldBack> {
        self.specs_in_use().find_map(|spec| spec.held_back())
    }
}
