//! The new tasks of a simulation: how long they take to start, and which may not run in reality.

use super::loss::Loss;
use model::container::Healthcheck;
use model::feature::Release;
use model::service::UpdateState;
use model::start::Verdict;
use model::{Service, Task};
use std::time::Duration;

/// The allowance for starting a container whose image is on its host, and for its first early probe.
pub(super) const START: Duration = Duration::from_secs(5);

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
        let node = task.placed_on().and_then(|id| view.node(id));
        let probes_early = node.is_some_and(|it| it.features().has_all(Release::V0_7.features()));
        let check = task.spec.container.healthcheck.iter();
        let waits = check.filter(|it| it.test != ["NONE"]).map(|check| {
            let interval = match check.interval {
                _ if probes_early && check.start_interval.is_zero() => Duration::ZERO,
                Duration::ZERO => Healthcheck::DEFAULT_INTERVAL,
                interval => interval,
            };
            check.start_period + interval
        });
        START + waits.sum()
    }

    /// Why a task that serves after the simulated loss cannot be counted on, and the remedy.
    pub(super) fn doubt_about(&self, service: &Service, task: &Task) -> Option<(String, String)> {
        let (view, name) = (self.before.view, &service.spec.name);
        let was_there = view
            .task(&task.id)
            .is_some_and(|it| it.running_at.is_some());
        if was_there || self.before.is_ideal {
            return None;
        }
        let update = service.update_status.as_ref().map(|it| it.state);
        let is_of_update = task.spec_version == service.spec_version;
        if is_of_update
            && matches!(
                update,
                Some(UpdateState::Paused | UpdateState::RollbackPaused)
            )
        {
            let remedy = format!("run 'starling service rollback {name}', or correct its spec");
            return Some((
                "its next task has the spec of an update that has failed".into(),
                remedy,
            ));
        }
        let has_run = |other: &Task| other.running_at.is_some() && other.spec == task.spec;
        if update.is_some_and(UpdateState::is_under_way)
            && !view.tasks_of_service(&service.id).any(|it| has_run(it))
        {
            return Some((
                "its next task has a spec that has not run yet".into(),
                "ask again after the update".into(),
            ));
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
