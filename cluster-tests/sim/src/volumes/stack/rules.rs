//! What must hold at each moment, and once a step has ended.

use super::{STACK, World};
use crate::volumes::disk::Directory;
use model::stack::{RestoredVolume, StackRestore};
use model::{TaskId, TaskState};
use std::collections::{BTreeMap, BTreeSet};
use store::{Changed, Event};

/// The lines of the trace that a failure shows.
const TRACE_LINES: usize = 120;

/// What no part of the swarm knows.
#[derive(Default)]
pub(super) struct Truth {
    /// The rows that each volume must have.
    acknowledged: BTreeMap<String, Directory>,
    /// The same before a restore has replaced them, by the volume and the mark of that data.
    replaced: BTreeMap<(String, String), Directory>,
    writers: BTreeMap<TaskId, u64>,
    /// Whether the user has accepted several writers of a volume.
    pub(super) may_share: bool,
}

impl Truth {
    pub(super) fn writer(&mut self, task: &TaskId) -> u64 {
        let next = self.writers.len() as u64;
        *self.writers.entry(task.clone()).or_insert(next)
    }

    pub(super) fn acknowledge(&mut self, volume: &str, writer: u64, row: u64) {
        let rows = self.acknowledged.entry(volume.into()).or_default();
        rows.writes.insert(writer, row);
    }
}

impl World {
    pub(super) fn fail(&self, what: String) -> ! {
        let tasks = self.store.tasks().filter(|it| it.is_wanted()).map(|it| {
            let host = it.node.as_ref().map(|it| self.host_of(it));
            format!(
                "{} on {host:?}: {} {}",
                it.name(),
                it.status.state.name(),
                it.status.error
            )
        });
        let trace = self.trace[self.trace.len().saturating_sub(TRACE_LINES)..].join("\n");
        let standbys = self.planner.standby_status(&self.store, self.clocks());
        let obstacles = standbys
            .iter()
            .map(|it| format!("{:?}: {} {}", it.volumes, it.shortage, it.obstacle));
        panic!(
            "{trace}\n{}\n{what}",
            Vec::from_iter(tasks.chain(obstacles)).join("\n")
        );
    }

    pub(super) fn note_events(&mut self, events: &[Event]) {
        for event in events {
            let lines = match event {
                Event::Claim(Changed { id, old, new, .. }) => [old, new].map(|claim| {
                    let Some(claim) = claim else {
                        return format!("{id} has no claim");
                    };
                    let standbys = claim.standbys.iter().flat_map(|state| {
                        (state.members.iter()).map(|it| (&state.volumes, &it.host, state.lists(it)))
                    });
                    let moving = claim.moving().map(|it| it.phase);
                    let is_failing_over = claim.failing_over().is_some();
                    format!(
                        "{id} is on {}: {:?}, {moving:?}, {is_failing_over}",
                        claim.host,
                        Vec::from_iter(standbys)
                    )
                }),
                Event::Stack(Changed { old, new, .. }) => [old, new].map(|stack| {
                    let restore = stack.as_ref().and_then(|it| it.restore.as_ref());
                    format!(
                        "restore: {:?}",
                        restore.map(|it| (it.number, it.phase, &it.obstacle))
                    )
                }),
                _ => continue,
            };
            if let [old, new] = lines
                && old != new
            {
                self.note(new);
            }
        }
    }

    /// A task gets a volume only with all its acknowledged rows.
    pub(super) fn check_rows(&self, host: usize, volume: &str) {
        let has_all = |files: &Directory| {
            self.truth
                .acknowledged
                .get(volume)
                .is_none_or(|it| files.has_writes_of(it))
        };
        if !self.files(host, volume).is_some_and(has_all) {
            self.fail(format!(
                "a task on host{host} has volume {volume} without its rows"
            ));
        }
    }

    /// The user has asked for the rows of a backup, or in an undo for all that the restore has replaced.
    pub(super) fn note_switch(
        &mut self,
        restore: &StackRestore,
        volume: &RestoredVolume,
        files: &Directory,
    ) {
        let (name, truth) = (&volume.name, &mut self.truth);
        let former = truth.acknowledged.insert(name.clone(), files.clone());
        (truth
            .replaced
            .entry((name.clone(), volume.replaces.clone())))
        .or_insert(former.unwrap_or_default());
        let source = volume.source.trim_end_matches(".standby").to_owned();
        let wanted = truth.replaced.get(&(name.clone(), source));
        if restore.at.is_none() && wanted.is_some_and(|it| !files.has_writes_of(it)) {
            self.fail(format!("the undo of volume {name} lacks rows"));
        }
    }

    /// No volume has a writer that nobody has asked for, and none is written while a restore may have mixed them.
    pub(super) fn check_writers(&self) {
        let open = self.store.stack(STACK).and_then(|it| it.open_restore());
        let switched = open
            .iter()
            .flat_map(|it| &it.volumes)
            .filter(|it| it.is_switched);
        let mut used = BTreeSet::from_iter(switched.map(|it| &it.name));
        for volume in self.hosts.iter().flat_map(|it| it.used_volumes()) {
            if !used.insert(volume) && !self.truth.may_share {
                self.fail(format!(
                    "volume {volume} has a writer that nobody has asked for"
                ));
            }
        }
    }

    /// The volumes that the stack's services mount.
    pub(super) fn mounted(&self) -> BTreeSet<String> {
        let settings = self.store.stack(STACK).and_then(|it| it.settings.as_ref());
        let mounted = settings
            .iter()
            .flat_map(|it| &it.volumes)
            .filter(|it| !it.mounts.is_empty());
        mounted.map(|it| it.name.clone()).collect()
    }

    /// Those among them that have a standby in step.
    pub(super) fn in_step(&self) -> BTreeSet<String> {
        let mut all = self.mounted();
        all.retain(|volume| {
            let state = self.store.claim(volume).and_then(|it| it.standbys.as_ref());
            state.is_some_and(|it| !it.list().standbys.is_empty())
        });
        all
    }

    /// Why the stack is not at rest: whole on one host, and protected.
    pub(super) fn unrest(&self) -> Option<String> {
        let stack = self.store.stack(STACK)?;
        let mut hosts = BTreeSet::new();
        for service in self.store.services().filter(|it| !it.handover.is_leaving) {
            let tasks = self
                .store
                .tasks_of_service(&service.id)
                .filter(|it| it.is_wanted());
            let tasks = Vec::from_iter(tasks.filter(|it| it.status.state == TaskState::Running));
            let is_current = tasks
                .iter()
                .all(|it| it.spec.container == service.spec.task.container);
            if tasks.len() as u64 != service.spec.replicas() || !is_current {
                return Some(format!("service {} does not run", service.spec.name));
            }
            hosts.extend(tasks.iter().map(|it| &it.node));
        }
        let is_busy = |it: &&std::sync::Arc<model::Claim>| {
            it.moving().is_some() || it.failing_over().is_some()
        };
        let unprotected = &self.mounted() - &self.in_step();
        if hosts.len() > 1 {
            Some("the stack runs on several hosts".into())
        } else if stack.open_restore().is_some() || stack.open().is_some() {
            Some("a restore or a deploy has not ended".into())
        } else if let Some(claim) = self.store.claims().find(is_busy) {
            Some(format!("volume {} is still on its way", claim.volume))
        } else {
            (!unprotected.is_empty()).then(|| format!("{unprotected:?} have no standby in step"))
        }
    }
}
