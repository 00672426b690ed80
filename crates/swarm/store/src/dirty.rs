//! The objects that a control loop must check again: a hint that is collected from events.

use crate::{Changed, Event};
use model::{Claim, NodeId, ServiceId, Task, TaskId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What changed since a loop last ran. This is only a hint: a loop reads the state from the store, and must reach the
/// same result if more than necessary is marked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dirty {
    /// Check all objects, after a leader change or missed events.
    pub everything: bool,
    /// The cluster object, which holds the history limit, changed.
    pub cluster: bool,
    /// Services that changed, were removed, or have a task that changed.
    pub services: BTreeSet<ServiceId>,
    /// Nodes that changed or were removed, excluding those where only a task changed. They affect all
    /// [`crate::Store::global_services`].
    pub nodes: BTreeSet<NodeId>,
    /// Tasks that changed or were removed.
    pub tasks: BTreeSet<TaskId>,
    /// A volume claim changed.
    pub claims: bool,
    /// A move or a backup of a volume has progressed or reached a time limit, which affects no task.
    pub moves: bool,
    /// A task freed capacity on some node, so a pending task may now fit.
    pub room: bool,
}

fn differ_only_in_progress(old: &model::Cluster, new: &model::Cluster) -> bool {
    let mut expected = old.clone();
    (expected.meta, expected.receivers) = (new.meta, new.receivers.clone());
    expected.reboots.clone_from(&new.reboots);
    (old.receivers != new.receivers || old.reboots != new.reboots) && expected == *new
}

impl Dirty {
    /// Marks everything.
    pub fn everything() -> Dirty {
        Dirty {
            everything: true,
            ..Dirty::default()
        }
    }

    /// Whether nothing is marked.
    pub fn is_empty(&self) -> bool {
        *self == Dirty::default()
    }

    /// Returns the marks and clears them.
    pub fn take(&mut self) -> Dirty {
        std::mem::take(self)
    }

    /// Adds what `other` marks.
    pub fn merge(&mut self, other: Dirty) {
        self.everything |= other.everything;
        self.cluster |= other.cluster;
        self.claims |= other.claims;
        self.moves |= other.moves;
        self.room |= other.room;
        self.services.extend(other.services);
        self.nodes.extend(other.nodes);
        self.tasks.extend(other.tasks);
    }

    /// Marks what `event` touched.
    pub fn note(&mut self, event: &Event) {
        match event {
            // Notifications and the steps of reboots change no task, and are written when the loops are busiest.
            Event::Cluster(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) if differ_only_in_progress(old, new) => {}
            Event::Cluster(_) => self.cluster = true,
            Event::Service(Changed { id, .. }) => {
                self.services.insert(id.clone());
            }
            Event::Node(Changed { id, .. }) => {
                self.nodes.insert(id.clone());
            }
            // Services are checked for their secrets and configs when they are written; a loop needs none of them.
            Event::SecretOrConfig(_) => {}
            // Tasks and backups wait for a restore.
            Event::Stack(Changed { old: Some(old), .. }) if old.open_restore().is_some() => {
                self.room = true;
            }
            // No task depends on a certificate or on history.
            Event::SiteCertificate(_) | Event::Stack(_) => {}
            // Tasks and services that wait for an address are retried when one may be free.
            Event::Network(_) => self.room = true,
            Event::Claim(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) if is_progress(old, new) => self.moves = true,
            // A claim affects the tasks on its node, and those that wait for a node.
            Event::Claim(Changed { old, new, .. }) => {
                self.claims = true;
                let claims = old.iter().chain(new);
                self.nodes.extend(claims.map(|claim| claim.node.clone()));
            }
            Event::Task(Changed { id, old, new, .. }) => {
                self.tasks.insert(id.clone());
                if let Some(task) = new.as_ref().or(old.as_ref()) {
                    self.services.insert(task.service.clone());
                }
                self.room |= occupancy(old.as_ref()) > occupancy(new.as_ref());
            }
        }
    }
}

/// Whether a claim has changed only within one phase of a move or a backup, as it does every second during a copy.
fn is_progress(old: &Claim, new: &Claim) -> bool {
    let [was, is] = [old, new].map(|claim| {
        let moved = claim.moving().map(|it| it.phase);
        let run = claim.backup_run().map(|it| it.phase);
        let wanted = claim.backups.as_ref().map(|it| (&it.policy, it.requested));
        (claim.state, moved, run, wanted)
    });
    was == is && (new.moving().is_some() || new.backup_run().is_some())
}

/// A measure of what a task occupies on its node. It decreases when the task releases its resources or stops counting
/// for the scheduler's spread.
fn occupancy(task: Option<&Arc<Task>>) -> u8 {
    task.map_or(0, |t| {
        u8::from(t.holds_resources()) + u8::from(t.holds_resources() && t.is_wanted())
    })
}
