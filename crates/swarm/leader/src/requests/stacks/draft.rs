//! One proposal for several services. Each is decided on a copy of the state that has the changes before it, so a port or
//! a route can pass from one service to the next.

use super::switch::{Refusals, Removal};
use crate::requests::{Planned, Rejected, RequestContext, refused, services};
use model::control::{ControlError, Written};
use model::handover::Handover;
use model::network::Endpoint;
use model::service::RevisionCause;
use model::stack::{RollbackStep, StackChange, StackStep};
use model::{Change, Proposal, Service, ServiceId, TaskState};
use std::sync::Arc;
use store::Store;

pub(super) struct Draft<'a, 'b> {
    context: &'a mut RequestContext<'b>,
    pub(super) name: &'a str,
    pub(super) state: Store,
    pub(super) changes: Vec<Change>,
}

/// Says which service a refusal is about.
pub(super) fn about(name: &str, Rejected(mut error): Rejected) -> Rejected {
    use ControlError::*;
    // For a stack, these two mean that the daemon has no history, and clients then write each service alone.
    if let NotFound(text) | Unimplemented(text) = &error {
        error = FailedPrecondition(text.clone());
    }
    if let InvalidArgument(text)
    | InvalidValue { text, .. }
    | AlreadyExists(text)
    | FailedPrecondition(text) = &mut error
    {
        *text = format!("service {name}: {text}");
    }
    Rejected(error)
}

impl<'a, 'b> Draft<'a, 'b> {
    pub(super) fn new(context: &'a mut RequestContext<'b>, name: &'a str) -> Self {
        let state = context.view.without_tasks();
        Draft::with_state(context, name, state)
    }

    /// `state` is a copy of the context's view.
    pub(super) fn with_state(
        context: &'a mut RequestContext<'b>,
        name: &'a str,
        state: Store,
    ) -> Self {
        Draft {
            context,
            name,
            state,
            changes: Vec::new(),
        }
    }

    /// The state before the proposal, which has the tasks.
    pub(super) fn view(&self) -> &'b Store {
        self.context.view
    }

    /// Runs `steps`, and takes all of them back if one is refused.
    pub(super) fn whole(&mut self, steps: impl FnOnce(&mut Self) -> Refusals) -> Refusals {
        let (state, count) = (self.state.clone(), self.changes.len());
        let refusals = steps(self);
        if !refusals.is_empty() {
            self.state = state;
            self.changes.truncate(count);
        }
        refusals
    }

    /// Changes a service's part in handovers. If the store refuses that, it also refuses the write that needs it.
    pub(super) fn hand(&mut self, id: &ServiceId, edit: impl FnOnce(&mut Handover)) {
        let Some(from) = self.state.service(id).map(|it| it.handover.clone()) else {
            return;
        };
        let mut to = from.clone();
        edit(&mut to);
        if to == from {
            return;
        }
        let service = id.clone();
        let step = StackStep::Hand { service, from, to };
        // The copy of the state has no history.
        let change = StackChange {
            name: self.name.into(),
            after: 0,
            step: step.clone(),
        };
        if self.apply(vec![Change::Stack(Box::new(change))]).is_ok() {
            self.note(step);
        }
    }

    fn apply(&mut self, changes: Vec<Change>) -> Result<(), Rejected> {
        let proposal = Proposal {
            request: None,
            at: self.context.now,
            changes,
        };
        let applied = self.state.apply(self.context.view.index() + 1, &[proposal]);
        let outcome: Result<(), _> = applied.outcomes.into_iter().collect();
        outcome.map_err(|it| Rejected(refused(it)))
    }

    /// Adds the changes of one service, or none if they are refused.
    pub(super) fn add(
        &mut self,
        decide: impl FnOnce(&mut RequestContext<'_>) -> Planned,
    ) -> Result<Written, Rejected> {
        let (changes, written) = decide(&mut RequestContext {
            proposed_networks: &[],
            now: self.context.now,
            view: &self.state,
            ids: &mut *self.context.ids,
            grant: self.context.grant,
            check_key: self.context.check_key,
        })?;
        self.apply(changes.clone())?;
        let is_update = |it: &&Change| matches!(it, Change::UpdateService { .. });
        if let Some(Change::UpdateService { id, .. }) = changes.iter().rfind(is_update)
            && self
                .state
                .service(id)
                .is_some_and(|it| it.specs_in_use().count() == 1)
        {
            // The allocator is going to free the ports that the new spec lacks.
            self.apply(vec![Change::SetEndpoint {
                id: id.clone(),
                if_spec_version: self.state.index(),
                endpoint: Endpoint::default(),
            }])?;
        }
        self.changes.extend(changes);
        Ok(written)
    }

    /// Adds a change of the history.
    pub(super) fn note(&mut self, step: StackStep) {
        let is_record = |it: &&Change| matches!(it, Change::Stack(it) if matches!(it.step, StackStep::Record { .. }));
        let stored = self
            .context
            .view
            .stack(self.name)
            .map_or(0, |it| it.number());
        let after = stored + self.changes.iter().filter(is_record).count() as u64;
        let name = self.name.to_owned();
        self.changes
            .push(Change::Stack(Box::new(StackChange { name, after, step })));
    }

    /// Takes all steps, or none. Returns the refusals, with the names of their services.
    pub(super) fn go_back(
        &mut self,
        steps: &[RollbackStep<'_>],
        message: &str,
        may_lend: &dyn Fn(&Service) -> bool,
    ) -> Refusals {
        let (view, mut removals, mut writes) = (self.view(), Vec::new(), Vec::new());
        for step in steps {
            match step {
                RollbackStep::Remove(old) => removals.push(Removal {
                    id: old.id.clone(),
                    may_wait: !old.spec.mode.is_job()
                        && may_lend(old)
                        && (view.tasks_of_service(&old.id))
                            .any(|it| it.status.state == TaskState::Running),
                }),
                RollbackStep::Create(_) | RollbackStep::Update(..) => writes.push(step),
                RollbackStep::Keep(_) | RollbackStep::Stay(_) => {}
            }
        }
        let specs = Vec::from_iter(writes.iter().map(|it| it.spec()));
        self.switch(&removals, &specs, &|draft, at| {
            draft.take(writes[at], message)
        })
    }

    fn take(&mut self, step: &RollbackStep<'_>, message: &str) -> Result<(), Rejected> {
        let written = match step {
            RollbackStep::Keep(_) | RollbackStep::Stay(_) | RollbackStep::Remove(_) => {
                return Ok(());
            }
            RollbackStep::Create(spec) => self.add(|it| {
                model::validate::not_held_back(spec, None)?;
                services::create_resolved(it, Arc::clone(spec))
            })?,
            RollbackStep::Update(old, spec) => {
                let own = old
                    .history
                    .iter()
                    .rfind(|it| !it.spec.begins_revision(spec));
                let cause = RevisionCause::Rollback(own.map_or(0, |it| it.number));
                self.add(|it| services::go_back(it, old, Arc::clone(spec), cause, message.into()))?;
                Written::Service(old.id.clone())
            }
        };
        if let Written::Service(id) = written
            && step.spec().is_one_off()
        {
            self.note(StackStep::SkipRun(id));
        }
        Ok(())
    }
}
