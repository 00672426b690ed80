//! An update fails when more tasks fail than its configuration allows, and not before.

use super::updates::config_of;
use super::{CheckResult, Step};
use model::service::{FailureAction, RevisionCause, Service, UpdateState, UpdateStatus};
use model::{ServiceId, Task, TaskId, TaskState};
use std::collections::BTreeMap;
use store::{Changed, Event};

/// Tasks that ended too early, per service.
#[derive(Default)]
pub(super) struct Failures {
    services: BTreeMap<ServiceId, Vec<End>>,
}

struct End {
    /// Log index.
    at: u64,
    spec_version: u64,
    /// Whether the task was desired during its update, so that its failure must be counted.
    counts: bool,
    /// The task without which this exit with 0 would be no failure.
    server: Option<TaskId>,
}

impl Failures {
    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        for event in step.events {
            match event {
                Event::Service(Changed { id, new: None, .. }) => {
                    self.services.remove(id);
                }
                Event::Service(Changed {
                    id,
                    old: Some(old),
                    new: Some(new),
                    ..
                }) => {
                    self.check_update_result(step, old, new)
                        .map_err(|what| format!("the update of {id} {what}"))?;
                    if is_under_way(new)
                        && (!is_under_way(old) || old.spec_version != new.spec_version)
                    {
                        // A task that exited before the update started only counts if its exit was too recent to see.
                        let ends = self.services.entry(id.clone()).or_default();
                        ends.retain(|end| step.is_fresh(end.at));
                        for end in ends {
                            end.counts = false;
                        }
                    }
                }
                Event::Task(Changed {
                    old: Some(old),
                    new: Some(new),
                    ..
                }) => self.note(step, old, new),
                _ => {}
            }
        }
        Ok(())
    }

    fn note(&mut self, step: &Step<'_>, old: &Task, new: &Task) {
        let Some(service) = step.view.service(&new.service) else {
            return;
        };
        let by_itself = [TaskState::Complete, TaskState::Failed, TaskState::Rejected];
        let ends = !old.status.state.is_terminal() && by_itself.contains(&new.status.state);
        let monitor = config_of(service).monitor();
        let is_within = |time| {
            new.running_at
                .is_none_or(|at| new.status.applied_at.since(at) <= time)
        };
        // A task on trial may also fail its update until its first regular probe.
        let details = new.status.container.iter().flat_map(|it| &it.details);
        let trial = details.filter_map(|it| it.probe_interval).next();
        let trial = trial.filter(|_| config_of(service).monitor.is_none());
        let early = is_within(monitor.max(trial.unwrap_or_default()));
        if !ends {
            return;
        }
        let all = self.services.entry(service.id.clone()).or_default();
        // The leader may first see both exits together.
        for end in all.iter_mut() {
            end.counts &= end.server.as_ref() != Some(&new.id);
        }
        if early && new.spec_version == service.spec_version {
            let may_be_done = new.status.state == TaskState::Complete && service.spec.may_finish();
            let server = may_be_done.then(|| replaced_server(step, new)).flatten();
            let is_failure = !may_be_done || server.is_some();
            all.push(End {
                at: step.index,
                spec_version: new.spec_version,
                counts: is_under_way(service)
                    && old.is_wanted()
                    && is_failure
                    && is_within(monitor),
                server,
            });
        }
    }

    /// Whether the share of slots that failed is too large; `all` also counts what may not have been seen.
    fn are_too_many(
        &self,
        step: &Step<'_>,
        of: &Service,
        status: &UpdateStatus,
        all: bool,
    ) -> bool {
        let ends = self.services.get(&of.id).into_iter().flatten();
        let ends = ends.filter(|end| end.spec_version == of.spec_version);
        let count = ends
            .filter(|end| all || (end.counts && !step.is_fresh(end.at)))
            .count();
        let share = count as f64 / status.total_slots.max(1) as f64;
        share > f64::from(config_of(of).max_failure_ratio)
    }

    fn check_update_result(&self, step: &Step<'_>, old: &Service, new: &Service) -> CheckResult {
        let (Some(was), Some(is)) = (&old.update_status, &new.update_status) else {
            return Ok(());
        };
        // Canaries fail after any time, also concurrently with their promotion.
        let is_canary =
            old.canary.is_some() || (old.spec.update_canary > 0 && was.progressed_at.is_none());
        if !was.state.is_under_way() || is_canary {
            return Ok(());
        }
        let for_failures = is.message.contains("due to failure");
        let goes_back = old.spec_version != new.spec_version;
        let last = new.history.last().map(|revision| revision.cause);
        let ended = match is.state {
            UpdateState::Paused | UpdateState::RollbackPaused => Some(is),
            _ if goes_back && last == Some(RevisionCause::FailedUpdate) => Some(was),
            _ => None,
        };
        if let Some(status) = ended
            && for_failures
            && !self.are_too_many(step, old, status, true)
        {
            let most = config_of(old).max_failure_ratio;
            return Err(format!("failed with no more failures than {most} allows"));
        }
        let completed = [UpdateState::Completed, UpdateState::RollbackCompleted];
        if completed.contains(&is.state)
            && !goes_back
            && !old.spec.mode.is_job()
            && config_of(old).failure_action != FailureAction::Continue
            && self.are_too_many(step, old, is, false)
        {
            let most = config_of(old).max_failure_ratio;
            return Err(format!("completed with more failures than {most} allows"));
        }
        Ok(())
    }
}

/// The slot's last task from before the update, if it has run another container, and has not exited by itself.
fn replaced_server(step: &Step<'_>, task: &Task) -> Option<TaskId> {
    let slot = step.view.tasks_in_slot(&task.service, &task.slot_key());
    let last = slot
        .iter()
        .rfind(|it| it.spec_version < task.spec_version)?;
    let differs = last.spec.container != task.spec.container
        || last.spec.force_update != task.spec.force_update;
    let has_exited = matches!(last.status.state, TaskState::Complete | TaskState::Failed);
    (differs && last.running_at.is_some() && !has_exited).then(|| last.id.clone())
}

fn is_under_way(service: &Service) -> bool {
    let status = service.update_status.as_ref();
    status.is_some_and(|status| status.state.is_under_way())
}
