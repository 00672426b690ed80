//! Reads of stacks and their history.

use crate::Store;
use crate::tables::Tables;
use model::service::UpdateState;
use model::stack::{self, RollbackStep, Stack, StackMember, StackOutcome, StackRevision};
use model::{Service, ServiceSpec};
use std::sync::Arc;

/// Whether the update of `service` to `spec` is paused or was rolled back.
pub(crate) fn is_behind(service: &Service, spec: &ServiceSpec) -> bool {
    match service.update_status.as_ref().map(|it| it.state) {
        Some(UpdateState::Paused | UpdateState::RollbackPaused) => true,
        Some(state) => state.is_rollback() && service.spec.replaces_tasks_of(spec),
        None => false,
    }
}

impl Tables {
    pub(crate) fn services_in<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Service>> {
        let ids = self.indexes.in_stack.get(name).into_iter().flatten();
        ids.filter_map(|id| self.services.get(id))
    }
}

impl Store {
    /// The history of the stack with this name.
    pub fn stack(&self, name: &str) -> Option<&Arc<Stack>> {
        self.tables.stacks.get(name)
    }

    /// The stacks that have a history, by name.
    pub fn stacks(&self) -> impl Iterator<Item = &Arc<Stack>> {
        self.tables.stacks.values()
    }

    /// Whether a restore is about to switch the volume, or has switched only some of its volumes. No task and no backup may
    /// begin on it meanwhile.
    pub fn is_being_restored(&self, volume: &str) -> bool {
        self.stacks()
            .filter_map(|it| it.open_restore())
            .any(|restore| {
                (restore.may_be_mixed() || restore.volumes.iter().all(|it| it.is_copied))
                    && restore.volumes.iter().any(|it| it.name == volume)
            })
    }

    /// The services of a stack, by ID.
    pub fn services_in<'a>(&'a self, stack: &str) -> impl Iterator<Item = &'a Arc<Service>> {
        self.tables.services_in(stack)
    }

    /// See [`stack::sharing_host`].
    pub fn sharing_host<'a>(&self, service: &'a Service) -> Option<&'a str> {
        stack::sharing_host(&service.spec)
    }

    /// The stacks that have such services.
    pub fn stacks_on_one_host(&self) -> impl Iterator<Item = &str> {
        self.tables.indexes.sharing_host.keys().map(String::as_str)
    }

    /// Those services of one stack, by ID.
    pub fn services_sharing_host<'a>(
        &'a self,
        stack: &str,
    ) -> impl Iterator<Item = &'a Service> + use<'a> {
        let ids = self.tables.indexes.sharing_host.get(stack);
        ids.into_iter()
            .flatten()
            .filter_map(|id| self.service(id).map(AsRef::as_ref))
    }

    /// The service with this name, if it belongs to `stack`.
    pub fn service_in(&self, stack: &str, name: &str) -> Option<&Arc<Service>> {
        let service = self.service_by_name(name);
        service.filter(|it| stack::of(&it.spec.labels) == Some(stack))
    }

    /// The specs that run, or to which a service or a stack can be rolled back. One may repeat.
    pub fn specs_with_history(&self) -> impl Iterator<Item = &ServiceSpec> {
        let of_services = self.services().flat_map(|it| it.specs_with_history());
        of_services.chain(self.stacks().flat_map(|it| it.specs()))
    }

    /// The steps that take a stack to `target`.
    pub fn rollback_steps(&self, stack: &str, target: &StackRevision) -> Vec<RollbackStep<'_>> {
        let tasks_of = |it: &Service| Vec::from_iter(self.tasks_of_service(&it.id));
        target.steps_from(self.services_in(stack), tasks_of)
    }

    /// The services that have not reached the stack's failed last revision, if others have.
    pub fn left_behind(&self, stack: &Stack) -> Vec<&Arc<Service>> {
        let failed = stack.last().filter(|it| it.outcome == StackOutcome::Failed);
        let members = failed.into_iter().flat_map(|it| &it.services);
        let (mut behind, mut has_others) = (Vec::new(), false);
        for StackMember { spec, .. } in members.filter(|it| it.is_written) {
            let Some(service) = self.service_in(&stack.name, &spec.name) else {
                continue;
            };
            let is_behind = is_behind(service, spec);
            behind.extend(is_behind.then_some(service));
            has_others |= !is_behind;
        }
        behind.retain(|_| has_others);
        behind
    }
}
