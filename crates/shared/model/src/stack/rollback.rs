//! What a rollback of a stack does with each service. The leader, the check of rights and the dry run share this.

use super::StackRevision;
use crate::task::RestartCondition;
use crate::{Service, ServiceSpec, Task, TaskState};
use notation::reference::split_domain;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a rollback does with one service.
#[derive(Clone, Debug)]
pub enum RollbackStep<'a> {
    /// The revision lacks it. Its volumes stay.
    Remove(&'a Service),
    /// It was removed since.
    Create(Arc<ServiceSpec>),
    /// It gets this spec.
    Update(&'a Service, Arc<ServiceSpec>),
    /// It has the spec of the revision.
    Keep(&'a Service),
    /// It differs, but it has done its work, which a rollback can neither undo nor repeat.
    Stay(&'a Service),
}

impl RollbackStep<'_> {
    /// The spec after the rollback, or before the removal.
    pub fn spec(&self) -> &ServiceSpec {
        match self {
            Self::Create(spec) | Self::Update(_, spec) => spec,
            Self::Remove(it) | Self::Keep(it) | Self::Stay(it) => &it.spec,
        }
    }
}

impl ServiceSpec {
    /// Whether it is a job without a schedule, which runs whenever it is written.
    pub fn is_one_off(&self) -> bool {
        self.mode.is_job() && self.schedule.is_none()
    }
}

impl Service {
    /// Whether its job counts as completed without a run.
    pub fn is_skipped(&self) -> bool {
        self.spec.is_one_off() && self.job.is_some_and(|it| it.is_skipped)
    }

    /// Whether all its work has completed with its current spec, and nothing will start again. `tasks` are its own.
    pub fn has_finished<'a>(&self, tasks: impl Iterator<Item = &'a Arc<Task>>) -> bool {
        let spec = &self.spec;
        let restarts = spec.task.restart_policy().condition == RestartCondition::Any;
        if spec.schedule.is_some() || (restarts && !spec.mode.is_job()) {
            return false;
        }
        let run = self.job.map(|it| it.iteration);
        let (mut tried, mut done) = (BTreeSet::new(), BTreeSet::new());
        for task in tasks.filter(|it| it.job_iteration == run && it.spec == spec.task) {
            if task.status.state == TaskState::Complete {
                done.insert(task.slot_key());
            } else if task.is_wanted() && !task.status.state.is_terminal() {
                return false;
            }
            tried.insert(task.slot_key());
        }
        let needed = spec.completions().map_or(spec.replicas(), |it| it.1);
        self.is_skipped() || (done == tried && done.len() as u64 >= needed.max(1))
    }
}

/// The spec that takes a service from `current` back to `then`.
fn back(current: &ServiceSpec, then: &ServiceSpec) -> ServiceSpec {
    let mut spec = then.clone();
    // A restart since then is not a reason for another one.
    Arc::make_mut(&mut spec.task).force_update = current.task.force_update;
    if spec.task != current.task {
        spec.task = Arc::clone(&then.task);
    }
    // The earlier credentials may have expired, but the current ones must not reach another registry.
    let [from, to] = [current, then].map(|it| split_domain(&it.task.container.image).0);
    if from == to && current.registry_auth.is_some() {
        spec.registry_auth.clone_from(&current.registry_auth);
    }
    spec
}

impl StackRevision {
    /// The steps from the stack's current `services` to this revision, removals first.
    pub fn steps_from<'a>(
        &self,
        services: impl Iterator<Item = &'a Arc<Service>>,
        has_finished: impl Fn(&Service) -> bool,
    ) -> Vec<RollbackStep<'a>> {
        let mut left = BTreeMap::from_iter(services.map(|it| (it.spec.name.as_str(), &**it)));
        let runs_once = |it: &ServiceSpec| match it.mode.is_job() {
            true => it.is_one_off(),
            false => it.task.restart_policy().condition == RestartCondition::None,
        };
        let mut steps = Vec::new();
        for then in self.services.iter().map(|it| &it.spec) {
            let current = left.get(then.name.as_str()).copied();
            // No update changes the kind of mode.
            let Some(current) = current.filter(|it| it.spec.mode.is_same_kind(&then.mode)) else {
                steps.push(RollbackStep::Create(Arc::clone(then)));
                continue;
            };
            left.remove(then.name.as_str());
            let spec = back(&current.spec, then);
            steps.push(if spec == *current.spec {
                RollbackStep::Keep(current)
            } else if runs_once(then) && has_finished(current) {
                RollbackStep::Stay(current)
            } else {
                RollbackStep::Update(current, Arc::new(spec))
            });
        }
        let removals = left.into_values().map(RollbackStep::Remove);
        removals.chain(steps).collect()
    }
}
