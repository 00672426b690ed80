//! Canaries: an update replaces only a few tasks, and the others keep their spec until an operator promotes it.
//!
//! Until an update is promoted, only its canary slots get its spec. The service records the stable spec, and the store
//! creates tasks from either. The slots are derived from the tasks in each pass (`orchestrator::updater::canary`).

use crate::service::{RevisionCause, Service, ServiceSpec, UpdateState};
use std::sync::Arc;

/// Marks a service whose spec has not been promoted. Which slots run that spec is derived from the tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Canary {
    /// The spec from which the other slots get their tasks, and to which a rollback returns.
    pub stable: Arc<ServiceSpec>,
    /// The spec version of `stable`.
    pub stable_version: u64,
    /// Tasks with this spec version or a later one were created as canaries.
    pub since: u64,
}

impl Canary {
    /// The canary of the service `old` after an update to `spec`, which gets the spec version `version`. Further
    /// updates keep the stable spec, so that scaling does not promote anything.
    pub fn after(
        old: &Service,
        spec: &ServiceSpec,
        version: u64,
        cause: RevisionCause,
    ) -> Option<Canary> {
        if cause != RevisionCause::Update || spec.update_canary == 0 {
            return None;
        }
        let (stable, stable_version) = old.stable()?;
        spec.replaces_tasks_of(stable).then(|| Canary {
            stable: stable.clone(),
            stable_version,
            since: old.canary.as_ref().map_or(version, |canary| canary.since),
        })
    }
}

/// How far the canaries of a service have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CanaryState {
    /// Some do not run yet, or have not run for the monitoring time.
    Starting,
    /// The update can be promoted.
    Healthy,
    /// They failed, and the update is paused.
    Failed,
}

impl CanaryState {
    /// The name in the API and in events.
    pub fn name(self) -> &'static str {
        match self {
            CanaryState::Starting => "starting",
            CanaryState::Healthy => "healthy",
            CanaryState::Failed => "failed",
        }
    }
}

impl Service {
    /// The spec and spec version of new tasks that are not canaries; `None` while no task may be created.
    pub fn stable(&self) -> Option<(&Arc<ServiceSpec>, u64)> {
        match &self.canary {
            Some(canary) => Some((&canary.stable, canary.stable_version)),
            None => self.in_force(),
        }
    }

    /// The spec with this version, if tasks may be created from it.
    pub fn spec_for_tasks(&self, version: u64) -> Option<&Arc<ServiceSpec>> {
        let mut specs = self.in_force().into_iter().chain(self.stable());
        specs.find(|(_, at)| *at == version).map(|(spec, _)| spec)
    }

    /// The state of its canaries; `None` if it has nothing to promote.
    pub fn canary_state(&self) -> Option<CanaryState> {
        self.canary.as_ref()?;
        Some(match self.update_status.as_ref().map(|s| s.state) {
            Some(UpdateState::AwaitingPromotion) => CanaryState::Healthy,
            Some(UpdateState::Paused) if self.dependency_wait.is_none() => CanaryState::Failed,
            _ => CanaryState::Starting,
        })
    }

    /// Why its update cannot be promoted now, and what to do.
    pub fn why_not_promotable(&self) -> Option<String> {
        let name = &self.spec.name;
        let status = self.update_status.as_ref();
        let says = status.map_or("the update is starting", |status| &status.message);
        Some(match self.canary_state() {
            Some(CanaryState::Healthy) if status.is_some_and(|it| it.total_slots == 0) => format!(
                "service {name} runs no canaries: start it, scale it up or make a node available, or continue without them with 'starling service update --update-canary 0 {name}'"
            ),
            Some(CanaryState::Healthy) => return None,
            Some(CanaryState::Starting) => format!(
                "the canaries of service {name} are not healthy yet ({says}): wait for them, or continue without them with 'starling service update --update-canary 0 {name}'"
            ),
            Some(CanaryState::Failed) => format!(
                "the canaries of service {name} have failed ({says}): roll the service back, or update it again"
            ),
            None => format!(
                "service {name} has no canaries to promote: only an update with --update-canary waits for promotion"
            ),
        })
    }
}
