//! Each time of a schedule is run once or recorded as skipped, and only a forced update starts another run.

use super::{CheckResult, Step};
use crate::schedules::INTERVAL;
use model::schedule::Overlap;
use model::{Service, ServiceId, Timestamp};
use std::collections::BTreeMap;
use store::{Changed, Event, Store};

/// The times that each job has run for.
#[derive(Default)]
pub(super) struct Schedules(BTreeMap<ServiceId, Vec<Timestamp>>);

impl Schedules {
    pub(super) fn runs(&self, job: &ServiceId) -> usize {
        self.0.get(job).map_or(0, Vec::len)
    }

    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        for event in step.events {
            match event {
                Event::Service(Changed {
                    id,
                    old: Some(old),
                    new: Some(new),
                    ..
                }) if new.spec.schedule.is_some() => self
                    .changes(step, old, new)
                    .map_err(|what| format!("job {id}: {what}"))?,
                Event::Task(Changed {
                    old: None,
                    new: Some(task),
                    ..
                }) => {
                    // A run may reach its time limit in the step that retries one of its tasks.
                    let job = step.view.service(&task.service);
                    let job = job.filter(|job| job.spec.schedule.is_some());
                    let rests = |job: &Service| {
                        !job.schedule_status.is_running() && job.meta.changed < step.index
                    };
                    if job.is_some_and(|job| rests(job)) {
                        return Err(format!("task {} was created between two runs", task.id));
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn changes(&mut self, step: &Step<'_>, old: &Service, new: &Service) -> Result<(), &str> {
        let (was, is) = (old.schedule_status, new.schedule_status);
        let starts = old.job != new.job;
        if old.spec_version != new.spec_version {
            let is_forced = new.spec.task.force_update > old.spec.task.force_update;
            return ensure(is_forced || !starts, "an update started a run");
        }
        let due = is.last_run.and_then(|run| run.due).filter(|_| starts);
        if let Some(passed) = was.next.filter(|_| is.next != was.next && due != was.next) {
            let is_recorded = is.last_skip.is_some_and(|(at, _)| at >= passed);
            ensure(is_recorded, "a time was neither run nor skipped")?;
        }
        if !starts {
            return Ok(());
        }
        let due = due.ok_or("a run has no time")?;
        let is_a_time = due
            .since(Timestamp(0))
            .as_nanos()
            .is_multiple_of(INTERVAL.as_nanos());
        ensure(is_a_time, "a run is for a time that the schedule lacks")?;
        let runs = self.0.entry(new.id.clone()).or_default();
        ensure(runs.last() < Some(&due), "a time was run twice")?;
        runs.push(due);
        let forbids = new
            .spec
            .schedule
            .iter()
            .any(|it| it.overlap == Overlap::Forbid);
        let mut tasks = step.view.tasks_of_service(&new.id);
        let overlaps = tasks.any(|task| {
            task.may_run()
                && task.placed_on().is_some_and(|node| step.is_healthy(node))
                && !super::claims::is_paused(step, task)
                && task.is_wanted()
        });
        ensure(!(forbids && overlaps), "a run started during the last one")
    }
}

/// Checks that the last run has ended, and that the schedule goes on.
pub(super) fn rests(view: &Store, job: &Service, now: Timestamp) -> CheckResult {
    let status = job.schedule_status;
    let goes_on = status.next.is_some_and(|next| next > now);
    let mut tasks = view.tasks_of_service(&job.id);
    match tasks.find(|task| !task.status.state.is_terminal()) {
        Some(task) => Err(format!("task {} outlives its run", task.id)),
        None if status.is_running() || goes_on == job.spec.stopped.is_some() => {
            Err(format!("its schedule hangs: {status:?}"))
        }
        None => Ok(()),
    }
}

fn ensure(holds: bool, what: &'static str) -> Result<(), &'static str> {
    holds.then_some(()).ok_or(what)
}
