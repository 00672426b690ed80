//! Corrects the times that a clock which was ahead has left in the state, so that no wait lasts longer than it was meant to.
//!
//! Times that are only displayed stay. So do those of schedules, certificates and notifications, whose loops judge them.

use super::Run;
use crate::Store;
use crate::object::{Stored, Table};
use model::stack::Stack;
use model::{Claim, Cluster, Node, Service, Task, Timestamp};
use std::sync::Arc;

/// An object with times from which waits or deadlines count.
trait Dated: Stored + PartialEq {
    /// Sets those that are in the future to `now`.
    fn clamp_times(&mut self, now: Timestamp);

    /// False only if [`Dated::clamp_times`] would change nothing. It spares the copy of a kind that has many objects.
    fn may_be_future(&self, _now: Timestamp) -> bool {
        true
    }
}

fn clamp<'a>(times: impl IntoIterator<Item = &'a mut Timestamp>, now: Timestamp) {
    times.into_iter().for_each(|at| at.clamp_to(now));
}

/// The corrected copies of the objects that need one.
fn clamped<T: Dated>(table: &Table<T>, now: Timestamp) -> impl Iterator<Item = T> {
    let suspects = table.values().filter(move |it| it.may_be_future(now));
    suspects.filter_map(move |old| {
        let mut new = T::clone(old);
        new.clamp_times(now);
        (new != **old).then_some(new)
    })
}

impl Dated for Task {
    fn clamp_times(&mut self, now: Timestamp) {
        if self.meta.created_at.is_future(now) || self.restarts.iter().any(|at| at.is_future(now)) {
            self.start_after = None;
        }
        clamp(
            [&mut self.meta.created_at, &mut self.status.applied_at],
            now,
        );
        clamp(&mut self.restarts, now);
        clamp(&mut self.running_at, now);
        clamp(&mut self.stop_delayed_at, now);
    }

    fn may_be_future(&self, now: Timestamp) -> bool {
        let times = [&self.meta.created_at, &self.status.applied_at].into_iter();
        let times = times.chain(&self.restarts).chain(&self.running_at);
        times
            .chain(&self.stop_delayed_at)
            .any(|at| at.is_future(now))
    }
}

impl Dated for Service {
    fn clamp_times(&mut self, now: Timestamp) {
        self.meta.updated_at.clamp_to(now);
        clamp(self.history.last_mut().map(|it| &mut it.created_at), now);
        clamp(self.job.as_mut().map(|it| &mut it.last_execution), now);
        if let Some(it) = &mut self.update_status {
            clamp(&mut it.started_at, now);
            clamp(&mut it.completed_at, now);
            clamp(&mut it.replaced_at, now);
            clamp(&mut it.progressed_at, now);
        }
    }
}

impl Dated for Node {
    fn clamp_times(&mut self, now: Timestamp) {
        clamp([&mut self.meta.created_at, &mut self.status.since], now);
    }
}

impl Dated for Stack {
    fn clamp_times(&mut self, now: Timestamp) {
        let last = self.revisions.last_mut();
        if let Some(last) = last.filter(|it| it.since.is_future(now)) {
            Arc::make_mut(last).since = now;
        }
    }
}

impl Dated for Claim {
    fn clamp_times(&mut self, now: Timestamp) {
        if let Some(it) = &mut self.moved {
            it.since.clamp_to(now);
            clamp(&mut it.stopped_at, now);
        }
        if let Some(it) = &mut self.backups {
            // The start of a run dates its backup, so it stays, and makes the next one due.
            clamp(it.run.as_mut().map(|run| &mut run.since), now);
            clamp(it.failure.as_mut().map(|failure| &mut failure.at), now);
        }
        let failover = self.standbys.as_mut().and_then(|it| it.failover.as_mut());
        clamp(failover.map(|it| &mut it.since), now);
    }
}

impl Store {
    /// Whether [`model::Change::ClampTimes`] would change anything at `now`. It reads all objects.
    pub fn has_future_times(&self, now: Timestamp) -> bool {
        let tables = &self.tables;
        clamped(&tables.nodes, now).next().is_some()
            || clamped(&tables.services, now).next().is_some()
            || clamped(&tables.stacks, now).next().is_some()
            || clamped(&tables.claims, now).next().is_some()
            || clamped(&tables.tasks, now).next().is_some()
    }
}

impl Run<'_> {
    pub(super) fn clamp_times(&mut self) {
        let now = self.at;
        self.clamp_wait_for_nodes();
        self.put_all(Vec::from_iter(clamped(&self.tables.nodes, now)));
        self.put_all(Vec::from_iter(clamped(&self.tables.services, now)));
        self.put_all(Vec::from_iter(clamped(&self.tables.stacks, now)));
        self.put_all(Vec::from_iter(clamped(&self.tables.tasks, now)));
        for claim in Vec::from_iter(clamped(&self.tables.claims, now)) {
            // Not `put`: `Meta::changed` tells whether a claim is still as in the swarm's backup.
            let event = Claim::set(self.tables, claim.volume.clone(), Some(Arc::new(claim)));
            self.events.push(event);
        }
    }

    fn put_all<T: Stored>(&mut self, objects: Vec<T>) {
        objects.into_iter().for_each(|it| self.put(it));
    }

    /// Begins a restore's wait again if it began in the future, which is when its first manager was created.
    fn clamp_wait_for_nodes(&mut self) {
        let managers = self.tables.nodes.values().filter(|it| it.manager.is_some());
        let began = managers.map(|it| it.meta.created_at).min();
        let (Some(began), Some(cluster)) = (began, self.tables.cluster()) else {
            return;
        };
        let mut cluster = Cluster::clone(cluster);
        if let Some(recovery) = &mut cluster.backups.recovery
            && !recovery.awaited.is_empty()
            && began.is_future(self.at)
        {
            recovery.wait_until = self.at + recovery.wait_until.since(began);
            self.put(cluster);
        }
    }
}
