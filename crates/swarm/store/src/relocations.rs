//! The history of failovers and moves; see [`model::volume::relocation`].

use crate::since;
use crate::{Changed, Event, Store};
use model::volume::relocation::{Cause, FailoverCause, MAX_RELOCATIONS, Relocation};
use model::{Availability, Change, Claim, Proposal, Task, Timestamp};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Oldest first. Copies of the store share it.
pub(crate) type History = Arc<VecDeque<Arc<Relocation>>>;

impl Store {
    /// The failovers and moves, oldest first.
    pub fn relocations(&self) -> impl DoubleEndedIterator<Item = &Arc<Relocation>> {
        self.relocations.iter()
    }

    /// The failover or move that has given a claim its mark, if the history has it.
    pub fn relocation_of(&self, claim: &Claim) -> Option<&Arc<Relocation>> {
        self.relocations.get(self.position_in_history(claim)?)
    }

    fn position_in_history(&self, claim: &Claim) -> Option<usize> {
        let mut all = self.relocations.iter();
        all.rposition(|it| it.id.as_str() == claim.mark.as_str() && it.volume == claim.volume)
    }

    /// Follows one event of a proposal that was applied.
    pub(crate) fn note_relocation(&mut self, proposal: &Proposal, event: &Event) {
        match event {
            Event::Claim(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) if old.node != new.node && self.format >= since::RELOCATIONS => {
                if let Some(entry) = self.describe_switch(old, new, proposal) {
                    let history = Arc::make_mut(&mut self.relocations);
                    if history.len() == MAX_RELOCATIONS {
                        history.pop_front();
                    }
                    history.push_back(Arc::new(entry));
                }
            }
            Event::Task(Changed {
                old: Some(old),
                new: Some(new),
                ..
            }) if old.running_at.is_none() && new.running_at.is_some() => {
                self.end_pauses(new, proposal.at);
            }
            _ => {}
        }
    }

    fn describe_switch(&self, old: &Claim, new: &Claim, proposal: &Proposal) -> Option<Relocation> {
        let left = new
            .retired
            .last()
            .filter(|it| it.id.as_str() == new.mark.as_str())?;
        let service = self.service_by_name(&new.service);
        let stack = service.and_then(|it| model::stack::of(&it.spec.labels));
        let mut entry = Relocation {
            id: left.id.clone(),
            volume: new.volume.clone(),
            stack: stack.unwrap_or_default().into(),
            at: proposal.at,
            from: left.host.clone(),
            to: new.host.clone(),
            is_failover: false,
            cause: Cause::Request,
            error: String::new(),
            stopped_at: None,
            pause: None,
            age: Duration::ZERO,
            has_all_writes: true,
        };
        if let Some(moved) = new.moved.as_ref().filter(|it| it.id == left.id) {
            let run = self.reboots().run.as_ref();
            entry.stopped_at = moved.stopped_at;
            if moved.undoes.is_some() {
                entry.cause = Cause::Undo;
            } else if run.is_some_and(|it| it.moving.as_ref() == Some(&moved.id)) {
                entry.cause = Cause::Reboot;
            } else if self.node(&old.node).is_some_and(|it| it.disk_nearly_full()) {
                entry.cause = Cause::FullDisk;
            } else if self.has(model::Feature::MoveCauses) {
                let node = self.node(&old.node);
                if node.is_some_and(|it| it.spec.availability == Availability::Drain) {
                    entry.cause = Cause::Drain;
                } else if self.joins_its_stack(&entry.stack, new) {
                    entry.cause = Cause::Stack;
                }
            }
            return Some(entry);
        }
        let failover = new.standbys.as_ref()?.failover.as_ref();
        entry.age = failover.filter(|it| it.id == left.id)?.age?;
        (entry.is_failover, entry.has_all_writes) = (true, left.is_handed_over);
        for change in &proposal.changes {
            if let Change::ExplainFailover(FailoverCause {
                id,
                cause,
                error,
                stopped_at,
            }) = change
                && *id == left.id
            {
                (entry.cause, entry.stopped_at) = (*cause, *stopped_at);
                entry.error.clone_from(error);
            }
        }
        // In a shutdown, the store has stopped and saved.
        if entry.cause != Cause::Shutdown && self.has(model::Feature::UnsavedWrites) {
            let unsaved = service.and_then(|it| model::volume::unsaved::of(&it.spec));
            entry.age += unsaved.map_or(Duration::ZERO, |it| it.age);
            entry.has_all_writes &= unsaved.is_none();
        }
        Some(entry)
    }

    /// Whether a stack on one host had another volume on the node of `moved` before that move.
    fn joins_its_stack(&self, stack: &str, moved: &Claim) -> bool {
        let settings = self.stack(stack).and_then(|it| it.settings.as_ref());
        let together = settings.filter(|it| it.options.protect.is_some() && !it.options.spread);
        let volumes = together.into_iter().flat_map(|it| &it.volumes);
        let mut claims = volumes.filter_map(|it| self.claim(&it.name));
        claims.any(|it| it.node == moved.node && it.meta.version != moved.meta.version)
    }

    /// Records the pause of the volumes with which `task` is the first to run on their new host.
    fn end_pauses(&mut self, task: &Task, now: Timestamp) {
        if self.relocations.is_empty() || task.spec.container.mounts.is_empty() {
            return;
        }
        let claims = self.claims_held_by(task).into_iter();
        for at in Vec::from_iter(claims.filter_map(|it| self.position_in_history(it))) {
            let entry = &self.relocations[at];
            if let Some(stopped_at) = entry.stopped_at.filter(|_| entry.pause.is_none()) {
                let history = Arc::make_mut(&mut self.relocations);
                Arc::make_mut(&mut history[at]).pause = Some(now.since(stopped_at));
            }
        }
    }
}
