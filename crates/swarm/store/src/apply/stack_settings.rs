//! Keeps the [settings](model::stack::StackSettings) of stacks current. They and the last restore stay without services,
//! for as long as the stack has variables, or one of its volumes has a claim.

use super::Run;
use crate::tables::Tables;
use crate::{Changed, Event, since};
use model::stack::{self, Claims, Stack};
use model::{Change, Claim};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Claims for Tables {
    fn has(&self, volume: &str) -> bool {
        self.claims.contains_key(volume)
    }

    fn all(&self) -> impl Iterator<Item = &Claim> {
        self.claims.values().map(AsRef::as_ref)
    }
}

/// The volumes whose claims keep a stack.
fn volumes(stack: &Stack) -> impl Iterator<Item = &String> {
    let restored = (stack.restore.iter()).flat_map(|it| it.volumes.iter().chain(&it.earlier));
    let restored = restored.map(|it| &it.name);
    let own = stack.settings.iter().flat_map(|it| &it.volumes);
    own.map(|it| &it.name).chain(restored)
}

impl Run<'_> {
    /// Updates the settings of the stacks that the proposal concerns. The entry that begins their format gives all stacks theirs.
    pub(super) fn follow_settings(&mut self, changes: &[Change]) {
        let begins = |it: &Change| matches!(it, Change::RaiseFormat { format } if *format >= since::STACK_SETTINGS);
        let names = if changes.iter().any(begins) {
            self.tables.stacks.keys().cloned().collect()
        } else if self.format >= since::STACK_SETTINGS {
            self.concerned_stacks()
        } else {
            return;
        };
        for name in names {
            let Some(old) = self.tables.stacks.get(&name).cloned() else {
                continue;
            };
            let services = Vec::from_iter(self.tables.services_in(&name));
            let settings = old.settings_with(&services, &*self.tables);
            let has_ended = services.is_empty() && old.revisions.is_empty();
            if has_ended && old.settings.is_some() && !self.is_kept(&old) {
                self.remove::<Stack>(&name);
            } else if old.settings.as_deref() != Some(&settings) {
                self.put(Stack {
                    settings: Some(Box::new(settings)),
                    ..Stack::clone(&old)
                });
            }
        }
    }

    fn concerned_stacks(&self) -> BTreeSet<String> {
        let (mut names, mut unclaimed) = (BTreeSet::new(), BTreeSet::new());
        for event in &self.events {
            match event {
                Event::Stack(Changed { id, .. }) => drop(names.insert(id.clone())),
                Event::Claim(Changed { id, new: None, .. }) => drop(unclaimed.insert(id)),
                Event::Service(Changed { old, new, .. }) => {
                    let specs = [old, new].map(|it| it.as_ref().map(|it| &it.spec));
                    let changed = specs.iter().flatten().filter(|_| specs[0] != specs[1]);
                    names.extend(
                        changed
                            .filter_map(|it| stack::of(&it.labels))
                            .map(str::to_owned),
                    );
                }
                _ => {}
            }
        }
        let stacks = self
            .tables
            .stacks
            .values()
            .filter(|_| !unclaimed.is_empty());
        let stacks = stacks.filter(|it| volumes(it).any(|name| unclaimed.contains(name)));
        names.extend(stacks.map(|it| it.name.clone()));
        names
    }

    /// Removes the revisions of a stack without services.
    pub(super) fn forget_stack(&mut self, name: &String) {
        let Some(mut old) = self.tables.stacks.get(name).cloned() else {
            return;
        };
        // The next stack of that name may be somebody else's.
        let is_disposable =
            (self.tables.cluster()).is_some_and(|it| it.users.disposable.contains_key(name));
        let drops_variables = is_disposable && !old.variables.is_empty();
        if drops_variables {
            Arc::make_mut(&mut old).variables.clear();
        }
        if !self.is_kept(&old) {
            self.remove::<Stack>(name);
        } else if drops_variables
            || !old.revisions.is_empty()
            || self.format < since::STACK_SETTINGS
        {
            self.put(Stack {
                revisions: Vec::new(),
                ..Stack::clone(&old)
            });
        }
    }

    /// Whether it stays without services. An open restore does in any case, or its volumes could remain half switched.
    fn is_kept(&self, stack: &Stack) -> bool {
        stack.open_restore().is_some()
            || !stack.variables.is_empty()
            || (self.format >= since::STACK_SETTINGS
                && volumes(stack).any(|it| self.tables.has(it)))
    }
}
