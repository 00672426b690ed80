//! What a rollback of a stack does with each service. The leader, the check of rights and the dry run share this.

use super::StackRevision;
use crate::container::MountKind;
use crate::service::Mode;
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
    /// It differs, but its only run has ended, which a rollback can neither undo nor repeat.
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

    /// Whether each write starts its tasks only once, as that of a migration does.
    pub fn runs_once(&self) -> bool {
        match self.mode.is_job() {
            true => self.is_one_off(),
            false => self.task.restart_policy().condition == RestartCondition::None,
        }
    }

    /// Stops or starts it, as `service stop` and `service start` do.
    pub fn set_stopped(&mut self, is_stopped: bool) {
        if self.stopped.is_some() == is_stopped {
            return;
        }
        let count = self.stopped.unwrap_or(self.replicas());
        self.stopped = is_stopped.then_some(count);
        if let Mode::Replicated { replicas } = &mut self.mode {
            *replicas = Some(if is_stopped { 0 } else { count });
        }
    }

    /// Whether going back from `current` to this spec would stop a service that runs. A stop was meant for its time, such as
    /// a restore or the copy of a volume. That of a migration stays, or the migration would run again.
    fn restores_stop(&self, current: &ServiceSpec) -> bool {
        self.stopped.is_some() && current.stopped.is_none() && !self.runs_once()
    }
}

impl Service {
    /// The spec that a rollback without a revision gives it: the previous one, without that one's stop.
    pub fn rollback_spec(&self) -> Option<Arc<ServiceSpec>> {
        let mut spec = self.previous_spec.clone()?;
        if spec.restores_stop(&self.spec) {
            Arc::make_mut(&mut spec).set_stopped(false);
        }
        Some(spec)
    }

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

/// The volumes and binds that a spec writes to: each path with its source and subpath.
fn written(spec: &ServiceSpec) -> BTreeSet<[&str; 3]> {
    let mounts = spec.task.container.mounts.iter();
    BTreeSet::from_iter(
        mounts
            .filter(|it| !it.source.is_empty() && !it.read_only)
            .map(|it| {
                let subpath = match &it.kind {
                    MountKind::Volume(Some(options)) => options.subpath.as_str(),
                    _ => "",
                };
                [it.target.as_str(), &it.source, subpath]
            }),
    )
}

/// The spec that takes a service from `current` back to `then`.
fn back(current: &ServiceSpec, then: &ServiceSpec) -> ServiceSpec {
    let mut spec = then.clone();
    // A restart since then is not a reason for another one, unless it was for other ports of routes.
    Arc::make_mut(&mut spec.task).force_update = current.task.force_update;
    if spec.task != current.task
        || current.changes_upstreams(then)
        || then.changes_upstreams(current)
    {
        spec.task = Arc::clone(&then.task);
    }
    // The earlier credentials may have expired, but the current ones must not reach another registry.
    let [from, to] = [current, then].map(|it| split_domain(&it.task.container.image).0);
    if from == to && current.registry_auth.is_some() {
        spec.registry_auth.clone_from(&current.registry_auth);
    }
    if then.restores_stop(current) {
        spec.set_stopped(false);
    }
    // Whoever has stopped it starts it again, as after a deploy.
    let keeps_mounts = written(then) == written(current);
    if current.stopped.is_some() && keeps_mounts && !current.runs_once() && !then.runs_once() {
        spec.set_stopped(true);
    }
    spec
}

/// `spec` in a form that repeats no migration. A job needs none, because the leader skips its run.
fn without_run(mut spec: Arc<ServiceSpec>) -> Arc<ServiceSpec> {
    if spec.runs_once() && !spec.mode.is_job() && spec.stopped.is_none() {
        Arc::make_mut(&mut spec).set_stopped(true);
    }
    spec
}

/// Whether the tasks of a service run until they are stopped. Its spec does not tell it from a migration.
fn is_server(service: &Service, tasks: &[&Arc<Task>]) -> bool {
    let earlier = tasks.iter().filter(|it| {
        let has_served = it.status.state == TaskState::Shutdown && it.running_at.is_some();
        it.spec != service.spec.task && (has_served || it.status.state == TaskState::Complete)
    });
    match earlier.max_by_key(|it| it.spec_version) {
        Some(last) => last.status.state == TaskState::Shutdown,
        None => tasks.iter().any(|it| it.status.state == TaskState::Running),
    }
}

/// The step that takes `current`, which has these tasks, back to `then`.
fn step<'a>(current: &'a Service, tasks: &[&Arc<Task>], then: &ServiceSpec) -> RollbackStep<'a> {
    let mut spec = Arc::new(back(&current.spec, then));
    if spec != current.spec && spec.runs_once() {
        if current.has_finished(tasks.iter().copied()) {
            return RollbackStep::Stay(current);
        }
        if !spec.mode.is_job() && !is_server(current, tasks) {
            // A stop would remove the task that says why it has failed.
            let was_tried = tasks.iter().any(|it| it.spec == current.spec.task);
            if was_tried && tasks.iter().all(|it| it.status.state.is_terminal()) {
                return RollbackStep::Stay(current);
            }
            spec = without_run(spec);
        }
    }
    match spec == current.spec {
        true => RollbackStep::Keep(current),
        false => RollbackStep::Update(current, spec),
    }
}

impl StackRevision {
    /// The steps from the stack's current `services` to this revision, removals first.
    pub fn steps_from<'a, 't>(
        &self,
        services: impl Iterator<Item = &'a Arc<Service>>,
        tasks_of: impl Fn(&Service) -> Vec<&'t Arc<Task>>,
    ) -> Vec<RollbackStep<'a>> {
        let mut left = BTreeMap::from_iter(services.map(|it| (it.spec.name.as_str(), &**it)));
        let mut steps = Vec::new();
        for then in self.services.iter().map(|it| &it.spec) {
            let current = left.get(then.name.as_str()).copied();
            // No update changes the kind of mode.
            let Some(current) = current.filter(|it| it.spec.mode.is_same_kind(&then.mode)) else {
                let mut spec = Arc::clone(then);
                if then.stopped.is_some() && !then.runs_once() {
                    Arc::make_mut(&mut spec).set_stopped(false);
                }
                steps.push(RollbackStep::Create(without_run(spec)));
                continue;
            };
            left.remove(then.name.as_str());
            steps.push(step(current, &tasks_of(current), then));
        }
        let removals = left.into_values().map(RollbackStep::Remove);
        removals.chain(steps).collect()
    }
}
