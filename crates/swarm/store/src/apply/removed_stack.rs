//! What stays of a stack without services: its options and its last restore, for as long as its volumes have claims.

use super::Run;
use crate::{Changed, Event, since};
use model::stack::{RemovedStack, Stack, StackOptions, StackOutcome};
use std::collections::BTreeSet;

impl Run<'_> {
    /// Removes the revisions. An open restore stays in any case, or its volumes could remain half switched.
    pub(super) fn forget_stack(&mut self, name: &String) {
        let Some(old) = self.tables.stacks.get(name).cloned() else {
            return;
        };
        let mut new = Stack {
            revisions: Vec::new(),
            ..Stack::clone(&old)
        };
        if self.format >= since::REMOVED_STACKS {
            new.removed = self.left_by(&old).or(new.removed);
        }
        if new.open_restore().is_some() {
            self.put(new);
        } else if self.format < since::REMOVED_STACKS || !self.has_claims(&new) {
            self.remove::<Stack>(name);
        } else if new != *old {
            self.put(new);
        }
    }

    /// Removes the stacks of which the proposal has removed the last claim.
    pub(super) fn follow_claims(&mut self) {
        let is_removal = |it: &Event| matches!(it, Event::Claim(Changed { new: None, .. }));
        if self.format < since::REMOVED_STACKS || !self.events.iter().any(is_removal) {
            return;
        }
        let ended = self.tables.stacks.values().filter(|it| {
            it.revisions.is_empty() && it.open_restore().is_none() && !self.has_claims(it)
        });
        for name in Vec::from_iter(ended.map(|it| it.name.clone())) {
            self.remove::<Stack>(&name);
        }
    }

    /// `None` if it has had no services since its last removal, apart from those of a deploy that was undone.
    fn left_by(&self, stack: &Stack) -> Option<Box<RemovedStack>> {
        let last = (stack.revisions.iter())
            .rfind(|it| !it.services.is_empty() && it.outcome != StackOutcome::Returned)?;
        let specs = last.services.iter().map(|it| &it.spec);
        let mounts = specs.clone().flat_map(|it| &it.task.container.mounts);
        let mounted = BTreeSet::from_iter(mounts.map(|it| &it.source));
        let claims = (self.tables.claims.values())
            .filter(|it| mounted.contains(&it.volume) || last.service(&it.service).is_some());
        Some(Box::new(RemovedStack {
            options: StackOptions::of(specs.map(|it| (&it.name, &*it.labels))),
            volumes: claims.map(|it| it.volume.clone()).collect(),
        }))
    }

    fn has_claims(&self, stack: &Stack) -> bool {
        let restored = (stack.restore.iter()).flat_map(|it| it.replaced().map(|it| &it.name));
        let left = stack.removed.iter().flat_map(|it| &it.volumes);
        (left.chain(restored)).any(|it| self.tables.claims.contains_key(it))
    }
}
