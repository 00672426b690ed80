//! Changes to tasks: the observed and desired states, which only move forward, and the assignment to a node.

use super::Run;
use crate::AddressOwner;
use crate::guard::ensure;
use crate::since;
use model::change::{Change, NewTask, Refusal};
use model::task::GenericResource;
use model::{
    DesiredState, Feature, Labels, NodeId, Service, ServiceSpec, SlotKey, Task, TaskId, TaskState,
    TaskStatus,
};
use std::sync::Arc;

impl Run<'_> {
    pub(super) fn change_task(&mut self, change: &Change) -> Result<(), Refusal> {
        match change {
            Change::CreateTask(new) => self.create_task(new),
            Change::SetDesired { id, desired } => self.set_desired(id, *desired),
            Change::SetStopDelayed { id, at } => {
                let old = self.tables.known_task(id)?;
                ensure(!old.is_wanted(), "a wanted task has no stop to delay")?;
                self.write_task(&old, |task| task.stop_delayed_at = *at)
            }
            Change::SetReplace { id, reason } => {
                let old = self.tables.known_task(id)?;
                ensure(
                    old.is_wanted(),
                    "a task that is not wanted any more cannot be replaced",
                )?;
                self.write_task(&old, |task| task.replace = *reason)
            }
            Change::SetPredecessor { id, predecessor } => {
                let old = self.tables.known_task(id)?;
                let other = self.tables.known_task(predecessor)?;
                ensure(
                    old.placed_on().is_none() && old.desired == DesiredState::Ready,
                    "a task's predecessor must be set before the task is placed or desired to run",
                )?;
                ensure(
                    (&other.service, other.slot_key()) == (&old.service, old.slot_key()),
                    "a task and its predecessor must be in the same slot",
                )?;
                self.write_task(&old, |task| task.predecessor = Some(predecessor.clone()))
            }
            Change::AssignTask {
                id,
                node,
                generic,
                status,
            } => self.assign_task(id, node, generic, status),
            Change::AttachTask {
                id,
                attachments,
                status,
            } => {
                let old = self.tables.known_task(id)?;
                ensure(
                    old.status.state == TaskState::New && status.state == TaskState::Pending,
                    "a task's addresses can only be set once, before it is scheduled",
                )?;
                let owner = AddressOwner::Task(id.clone());
                self.tables.addresses_are_free(attachments, &owner)?;
                self.write_task(&old, |task| {
                    task.attachments = attachments.clone();
                    task.status = status.clone();
                })
            }
            Change::SetTaskStatus { id, status } => self.set_task_status(id, status),
            Change::SetFailureCounted { id } => {
                let old = self.tables.known_task(id)?;
                self.write_task(&old, |task| task.failure_counted = true)
            }
            Change::RemoveTask { id } => {
                let old = self.tables.known_task(id)?;
                self.tables.task_may_be_removed(&old)?;
                self.remove::<Task>(id);
                Ok(())
            }
            _ => unreachable!("Run::one sends only changes of tasks"),
        }
    }

    /// Writes a task. A change with no effect emits no event.
    fn write_task(&mut self, old: &Task, write: impl FnOnce(&mut Task)) -> Result<(), Refusal> {
        let mut new = old.clone();
        write(&mut new);
        if new != *old {
            self.put(new);
        }
        Ok(())
    }

    fn create_task(&mut self, new: &NewTask) -> Result<(), Refusal> {
        let original = self.tables.original_of(new);
        let original = original.filter(|_| Feature::CopiedTasks.is_in(self.format));
        let service = self.tables.task_may_be_created(new, original.is_some())?;
        let spec = service.spec_for_tasks(new.spec_version);
        let spec = spec.unwrap_or(&service.spec);
        let ((service_name, service_labels), template, endpoint) = match original {
            Some(task) => (
                (task.service_name.clone(), task.service_labels.clone()),
                task.spec.clone(),
                task.endpoint.clone(),
            ),
            None => (
                self.shared_names(&service, new.spec_version),
                self.template_for_task(spec),
                spec.endpoint.clone(),
            ),
        };
        let service_labels = self.with_host_name(service_labels, new, spec);
        self.put(Task {
            id: new.id.clone(),
            meta: self.new_meta(),
            service: service.id.clone(),
            slot: new.slot,
            spec: template,
            spec_version: new.spec_version,
            service_name,
            service_labels,
            endpoint,
            node: new.node.clone(),
            generic: Vec::new(),
            job_iteration: service.job.map(|job| job.iteration),
            replace: None,
            desired: new.desired,
            start_after: new.start_after,
            restarts: new.restarts.clone(),
            status: TaskStatus::new(TaskState::New, self.at, "created"),
            running_at: None,
            start_time: None,
            failure_counted: false,
            stop_delayed_at: None,
            attachments: Vec::new(),
            predecessor: None,
        });
        Ok(())
    }

    fn with_host_name(
        &self,
        labels: Arc<Labels>,
        new: &NewTask,
        spec: &ServiceSpec,
    ) -> Arc<Labels> {
        if self.format < since::HOST_NAMES {
            return labels;
        }
        let of_service = self.tables.indexes.services.get(&new.service);
        let slot = of_service.and_then(|it| it.slots.get(&SlotKey::Replica(new.slot)));
        let earlier = slot.into_iter().flatten().rev().map(|task| {
            let node = task.node.as_ref().and_then(|id| self.tables.nodes.get(id));
            (&**task, node.map(|it| &**it))
        });
        model::stack::host_name::for_new_task(labels, spec, earlier)
    }

    /// The service's name and labels, shared by all tasks of one spec version.
    fn shared_names(&self, service: &Service, spec_version: u64) -> (Arc<str>, Arc<Labels>) {
        let of_service = self.tables.indexes.services.get(&service.id);
        let newest = of_service
            .and_then(|s| s.slots.values().next_back())
            .and_then(|slot| slot.last())
            .filter(|t| t.spec_version == spec_version);
        match newest {
            Some(task) => (task.service_name.clone(), task.service_labels.clone()),
            None => {
                // A node checks a task by the routes in these labels, so a stable task must not get those of a waiting spec.
                let own = service.spec_for_tasks(spec_version).filter(|own| {
                    own.routes != service.spec.routes && self.format >= since::READINESS
                });
                let labels = match own {
                    Some(own) => service.spec.with_routes_of(own).labels.to_map(),
                    None => service.spec.labels.to_map(),
                };
                (service.spec.name.as_str().into(), Arc::new(labels))
            }
        }
    }

    fn set_desired(&mut self, id: &TaskId, desired: DesiredState) -> Result<(), Refusal> {
        let old = self.tables.known_task(id)?;
        ensure(
            desired >= old.desired,
            "the desired state of a task never goes back",
        )?;
        self.write_task(&old, |task| task.desired = desired)
    }

    fn assign_task(
        &mut self,
        id: &TaskId,
        node: &NodeId,
        generic: &[GenericResource],
        status: &TaskStatus,
    ) -> Result<(), Refusal> {
        let old = self.tables.known_task(id)?;
        let node = self.tables.task_may_be_assigned(&old, node, generic)?;
        ensure(
            status.state == TaskState::Assigned,
            "an assignment must have the state assigned",
        )?;
        let mut new = Task::clone(&old);
        new.node = Some(node.id.clone());
        new.generic = generic.to_vec();
        self.write_status(&mut new, status);
        self.put(new);
        Ok(())
    }

    fn set_task_status(&mut self, id: &TaskId, status: &TaskStatus) -> Result<(), Refusal> {
        let old = self.tables.known_task(id)?;
        ensure(
            status.state >= old.status.state,
            "the state of a task never goes back",
        )?;
        ensure(
            old.placed_on().is_some()
                || status.state < TaskState::Assigned
                || status.state.is_terminal(),
            "a task without a node cannot have this state",
        )?;
        let mut new = Task::clone(&old);
        self.write_status(&mut new, status);
        if new.status != old.status {
            self.put(new);
        }
        Ok(())
    }

    /// Writes a status. `applied_at` changes only with the state, not with a new message.
    fn write_status(&self, task: &mut Task, status: &TaskStatus) {
        let applied_at = if status.state == task.status.state {
            task.status.applied_at
        } else {
            self.at
        };
        if status.state == TaskState::Running && task.running_at.is_none() {
            task.running_at = Some(self.at);
            // The node may have merged the reports of a quick start.
            let starting = (task.status.state == TaskState::Starting).then_some(&task.status);
            let time = starting.map(|it| self.at.since(it.applied_at));
            let is_stored = self.format >= since::START_TIMES;
            task.start_time = is_stored.then(|| time.unwrap_or_default());
        }
        task.status = TaskStatus {
            applied_at,
            ..status.clone()
        };
    }
}
