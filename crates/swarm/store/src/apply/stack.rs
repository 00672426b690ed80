//! Changes of the history of stacks.

use super::Run;
use crate::guard::{ensure, version};
use crate::stacks::is_behind;
use crate::{Changed, Event};
use model::service::MAX_REVISIONS;
use model::stack::{
    self, Stack, StackCause, StackChange, StackMember, StackOutcome, StackRevision, StackStep,
};
use model::{Change, Feature, Refusal, Service};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn change_stack(&mut self, change: &StackChange) -> Result<(), Refusal> {
        let name = &change.name;
        let mut stack = match self.tables.stacks.get(name) {
            Some(old) => Stack::clone(old),
            None => Stack {
                name: name.clone(),
                meta: self.new_meta(),
                ..Stack::default()
            },
        };
        version(stack.number(), change.after)?;
        match &change.step {
            StackStep::Record {
                cause,
                restores,
                timeout,
                may_return,
                source,
            } => {
                let record = &source.record;
                let mut source = stack
                    .revision(*restores)
                    .map_or(source, |it| &it.source)
                    .clone();
                if !record.is_empty() {
                    source.record.clone_from(record);
                }
                stack.supersede(self.at);
                stack.revisions.push(Arc::new(StackRevision {
                    number: change.after + 1,
                    restores: *restores,
                    timeout: *timeout,
                    may_return: *may_return,
                    source,
                    ..self.revision_of_stack(name, *cause)
                }));
                if stack.revisions.len() > MAX_REVISIONS {
                    // Deploys that keep failing must not displace the last one that worked.
                    let is_target = stack
                        .rollback_target()
                        .is_some_and(|it| it.number == stack.revisions[0].number);
                    stack.revisions.remove(usize::from(is_target));
                }
                self.write_spec(&mut stack.meta);
                self.put(stack);
            }
            StackStep::Judge { outcome, failure } => {
                let open = stack.revisions.last_mut().filter(|it| it.outcome.is_open());
                let open = Arc::make_mut(open.ok_or(Refusal::OutOfSequence)?);
                (open.outcome, open.since, open.failure) = (*outcome, self.at, failure.clone());
                self.put(stack);
            }
            StackStep::Amend(record) => {
                let last = stack.revisions.last_mut().ok_or(Refusal::OutOfSequence)?;
                Arc::make_mut(last).source.record.clone_from(record);
                self.put(stack);
            }
            StackStep::Restore(restore) => {
                version(
                    stack.restore.as_ref().map_or(0, |it| it.step) + 1,
                    restore.step,
                )?;
                let begun = stack.restore.take_if(|it| it.number == restore.number);
                let mut restore = restore.clone();
                restore.user = match begun {
                    Some(begun) => begun.user,
                    None if self.format < Feature::RestoreUsers.since().format() => String::new(),
                    None => self.user.into(),
                };
                stack.restore = Some(restore);
                self.put(stack);
            }
            StackStep::Variables(edit) => {
                stack.variables = edit.applied_to(&stack.variables);
                self.put(stack);
            }
            StackStep::SkipRun(id) => {
                let mut service = Service::clone(&*self.tables.known_service(id)?);
                let run = service.job.as_mut();
                run.ok_or(Refusal::Invariant("only a job has runs"))?
                    .is_skipped = true;
                service.dependency_wait = None;
                self.put(service);
            }
            StackStep::Hand { service, from, to } => self.hand(service, from, to)?,
            StackStep::Forget => {
                ensure(
                    self.tables.services_in(name).next().is_none(),
                    "the stack still has services: remove them first",
                )?;
                self.forget_stack(name);
                self.dispose_of(name);
            }
        }
        Ok(())
    }

    fn revision_of_stack(&self, name: &str, cause: StackCause) -> StackRevision {
        let is_found = cause == StackCause::Found;
        let members = self.tables.services_in(name);
        let members = members.filter(|it| is_found || !it.handover.is_leaving);
        let mut services = Vec::from_iter(members.map(|service| {
            let is_written = !is_found && service.spec_version == self.index;
            // A rollback skips canaries and dependencies, so it must not find a spec that still waited for them.
            let spec = if is_written {
                &service.spec
            } else {
                service.serving_spec()
            };
            let own = service
                .history
                .iter()
                .rfind(|it| !it.spec.begins_revision(spec));
            StackMember {
                spec: Arc::clone(spec),
                revision: own.map_or(0, |it| it.number),
                is_written,
            }
        }));
        services.sort_by(|a, b| a.spec.name.cmp(&b.spec.name));
        let (user, outcome) = match is_found {
            true if self.is_still_failed(name) => ("", StackOutcome::Failed),
            true => ("", StackOutcome::Succeeded),
            false => (self.user, StackOutcome::Running),
        };
        StackRevision {
            index: self.index,
            created_at: self.at,
            user: user.into(),
            cause,
            outcome,
            since: self.at,
            services,
            ..StackRevision::default()
        }
    }

    /// Whether the last revision has not replaced a service, or has failed and nobody has repaired its services.
    fn is_still_failed(&self, name: &str) -> bool {
        let last = self.tables.stacks.get(name).and_then(|it| it.last());
        let failed = last.filter(|it| it.outcome == StackOutcome::Failed);
        self.tables.services_in(name).any(|service| {
            let member = failed.and_then(|it| it.service(&service.spec.name));
            service.handover.is_leaving || member.is_some_and(|it| is_behind(service, &it.spec))
        })
    }

    /// Adapts stacks to what the proposal has removed. Docker's `stack rm` knows no history, so that goes when a part of
    /// a stack is removed and no service is left.
    pub(super) fn follow_removals(&mut self, changes: &[Change]) -> Result<(), Refusal> {
        if self.tables.stacks.is_empty() || changes.iter().any(|it| matches!(it, Change::Stack(_)))
        {
            return Ok(());
        }
        let (mut names, mut ended) = (BTreeSet::new(), BTreeSet::new());
        for event in &self.events {
            let labels = match event {
                Event::Service(Changed {
                    old: Some(old),
                    new: None,
                    ..
                }) => {
                    let stack = stack::of(&old.spec.labels).filter(|_| old.handover.is_leaving);
                    ended.extend(stack.map(str::to_owned));
                    &old.spec.labels
                }
                Event::SecretOrConfig(Changed {
                    old: Some(old),
                    new: None,
                    ..
                }) => {
                    self.no_return_needs(|it| it.secrets_and_configs().any(|id| id == old.id))?;
                    &old.spec.labels
                }
                Event::Network(Changed {
                    old: Some(old),
                    new: None,
                    ..
                }) => {
                    let joins = |it: &StackMember| {
                        it.spec
                            .task
                            .joined_networks()
                            .any(|id| id == old.id.as_str())
                    };
                    self.no_return_needs(|it| it.services.iter().any(joins))?;
                    &old.spec.labels
                }
                _ => continue,
            };
            names.extend(stack::of(labels).map(str::to_owned));
        }
        // No revision lists a service that was to be pruned, but a return would create it again.
        for name in ended {
            let stack = self.tables.stacks.get(&name);
            if let Some(stack) = stack.filter(|it| it.fallback().is_some()) {
                let mut stack = Stack::clone(stack);
                stack.supersede(self.at);
                self.put(stack);
            }
        }
        for name in names {
            if self.tables.services_in(&name).next().is_none() {
                self.forget_stack(&name);
            }
        }
        Ok(())
    }

    fn no_return_needs(&self, needs: impl Fn(&StackRevision) -> bool) -> Result<(), Refusal> {
        let mut fallbacks = self.tables.stacks.values().filter_map(|it| it.fallback());
        ensure(
            !fallbacks.any(needs),
            "a deploy needs it to return its stack: remove it when that deploy has ended",
        )
    }
}
