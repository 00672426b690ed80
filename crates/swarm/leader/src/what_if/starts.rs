//! The new tasks of a simulation: how long they take to start, and which may not run in reality.

use super::loss::Loss;
use model::container::Healthcheck;
use model::service::UpdateState;
use model::start::Verdict;
use model::{Service, Task};
use std::time::Duration;

/// The allowance for starting a container whose image is on its host, and for its first early probe.
pub(super) const START: Duration = Duration::from_secs(5);

/// Why an answer does not count on a new task's spec, with which the task may well run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpecDoubt {
    /// The update to it has failed.
    Failed,
    /// The update to it is under way, and no task has run with it.
    Untried,
    /// The loss would fail an update, which returns to it. No host was asked about that version.
    Fallback,
}

impl Loss<'_> {
    /// The time until a new task serves. That is the longest start that the service's tasks have shown with data that was
    /// not new. Without one, the health check is taken to pass after its start period.
    pub(super) fn start_time(&self, service: &Service, task: &Task) -> Duration {
        let view = self.before.view;
        let earlier = view.tasks_of_service(&service.id);
        let earlier = earlier.filter(|it| !self.before.is_ideal && it.start_time.is_some());
        let earlier = earlier.filter(|it| !orchestrator::initializes(view, it));
        if let Some(observed) = earlier.filter_map(|it| it.start_time).max() {
            return START + observed;
        }
        let check = task.spec.container.healthcheck.iter();
        let waits = check.filter(|it| it.test != ["NONE"]).map(|check| {
            let interval = match check.interval {
                _ if check.start_interval.is_zero() => Duration::ZERO,
                Duration::ZERO => Healthcheck::DEFAULT_INTERVAL,
                interval => interval,
            };
            check.start_period + interval
        });
        START + waits.sum()
    }

    fn may_be_doubted(&self, task: &Task) -> bool {
        let before = self.before.view.task(&task.id);
        !self.before.is_ideal && before.is_none_or(|it| it.running_at.is_none())
    }

    pub(super) fn doubt_about_spec(&self, service: &Service, task: &Task) -> Option<SpecDoubt> {
        if !self.may_be_doubted(task) {
            return None;
        }
        let has_run = || {
            let mut tasks = self.before.view.tasks_of_service(&service.id);
            tasks.any(|other| other.running_at.is_some() && other.spec == task.spec)
        };
        match service.update_status.as_ref()?.state {
            UpdateState::Paused | UpdateState::RollbackPaused => {
                (task.spec_version == service.spec_version).then_some(SpecDoubt::Failed)
            }
            _ if task.spec_version > service.spec_version => Some(SpecDoubt::Fallback),
            state => (state.is_under_way() && !has_run()).then_some(SpecDoubt::Untried),
        }
    }

    /// Why a task that serves after the simulated loss cannot be counted on, and the remedy.
    pub(super) fn doubt_about(&self, service: &Service, task: &Task) -> Option<(String, String)> {
        if !self.may_be_doubted(task) {
            return None;
        }
        let name = &service.spec.name;
        if let Some(doubt) = self.doubt_about_spec(service, task) {
            let (reason, remedy) = match doubt {
                SpecDoubt::Failed => (
                    "its next task has the spec of an update that has failed",
                    format!("run 'starling service rollback {name}', or correct its spec"),
                ),
                SpecDoubt::Untried => (
                    "its next task has a spec that has not run yet",
                    "ask again after the update".into(),
                ),
                SpecDoubt::Fallback => (
                    "its update would be rolled back, and no host was asked about the earlier spec",
                    "ask again after the update".into(),
                ),
            };
            return Some((reason.into(), remedy));
        }
        let node = self.after.node(task.placed_on()?)?;
        let host = node.hostname();
        match self.after.can_start(service, task.spec_version, node) {
            Verdict::Yes => None,
            Verdict::No(_, why) => {
                Some((why, format!("give {host} what service {name} lacks there")))
            }
            Verdict::NotAsked(why) | Verdict::Unknown(why) => Some((
                why,
                "remove what keeps a host from answering, and ask again".into(),
            )),
        }
    }
}
