//! The job of a floating address. Each of its tasks is made for the holder of that moment, and each move begins a run.
//!
//! Entries before [`since::ADDRESS_JOBS`] write the holder into the job's spec instead.

use super::Run;
use crate::since;
use model::address::{FloatingAddress, without_holder};
use model::dependency::DependencyWait;
use model::schedule::JobRun;
use model::{Service, ServiceSpec, TaskSpec};
use std::sync::Arc;

impl Run<'_> {
    fn address_of(&self, job: &ServiceSpec) -> Option<&FloatingAddress> {
        if !job.mode.is_job() || self.format < since::ADDRESS_JOBS {
            return None;
        }
        self.tables.cluster()?.routing.address_of_job(&job.name)
    }

    /// The template of a new task of the service with this spec.
    pub(super) fn template_for_task(&self, spec: &ServiceSpec) -> Arc<TaskSpec> {
        let Some(address) = self.address_of(spec) else {
            return spec.task.clone();
        };
        let holder = address.holder.as_ref();
        let holder = holder.and_then(|id| self.tables.nodes.get(id));
        Arc::new(address.job_on(&spec.task, holder.map(AsRef::as_ref)))
    }

    /// The spec without the holder that a move of 0.4.0 has written into it.
    pub(super) fn without_former_holder(&self, spec: &Arc<ServiceSpec>) -> Arc<ServiceSpec> {
        let address = self.address_of(spec);
        match address.and_then(|_| without_holder(&spec.task)) {
            Some(task) => Arc::new(ServiceSpec {
                task: Arc::new(task),
                ..ServiceSpec::clone(spec)
            }),
            None => spec.clone(),
        }
    }

    /// Begins a run of the job of an address that has a new holder, unless the job is stopped or frozen.
    pub(super) fn run_job_of(&mut self, address: &FloatingAddress) {
        let name = address.spec.on_move.to_ascii_lowercase();
        let id = self.tables.indexes.names.get(&name);
        let Some(old) = id.and_then(|id| self.tables.services.get(id)) else {
            return;
        };
        let may_run = old.spec.stopped.is_none() && !self.is_frozen(&old.id);
        if !may_run || self.address_of(&old.spec).is_none() {
            return;
        }
        let mut new = Service::clone(old);
        new.spec = self.without_former_holder(&old.spec);
        if !Arc::ptr_eq(&new.spec, &old.spec) {
            let history = new.history.iter_mut().map(|it| &mut it.spec);
            for spec in history.chain(&mut new.previous_spec) {
                *spec = self.without_former_holder(spec);
            }
            self.write_spec(&mut new.meta);
        }
        // The scheduler places all tasks of one spec version by the same constraints.
        new.spec_version = self.index;
        new.job = self.run_of(&new.spec);
        (new.dependency_wait, new.update_status) = (DependencyWait::at_first(&new.spec), None);
        if new.spec.schedule.is_some() {
            new.schedule_status.last_run = Some(JobRun::started(None));
        }
        self.put(new);
    }
}
