//! Dependencies between services. A service waits before its first start and before an update, but never to replace a
//! task.
//!
//! A waiting service keeps running its previous spec. Tasks, ports and names follow `Service::serving_spec`.

use crate::service::{RevisionCause, Service, ServiceSpec};
use std::sync::Arc;

/// A dependency on another service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Dependency {
    /// The other service's name; it need not exist yet.
    pub service: String,
    /// The condition that all of its tasks must meet with its current spec.
    pub condition: Condition,
}

/// The condition that the tasks of a [`Dependency`] must meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Condition {
    /// Their containers are started.
    Started,
    /// They are running (and healthy, if they have a health check), and no update is in progress.
    Healthy,
    /// They have exited without an error.
    Completed,
}

impl Condition {
    /// All conditions.
    pub const ALL: [Condition; 3] = [Self::Started, Self::Healthy, Self::Completed];

    /// The name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Condition::Started => "started",
            Condition::Healthy => "healthy",
            Condition::Completed => "completed",
        }
    }
}

/// Marks a waiting service: no task is created from its spec until its dependencies are met.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DependencyWait {
    /// The spec and spec version from which tasks are created meanwhile. A replica that is lost during a migration must
    /// not come back as the version that needs the migration. Absent before the first start, and for jobs.
    pub meanwhile: Option<(Arc<ServiceSpec>, u64)>,
}

impl DependencyWait {
    /// The wait of a new service, if it needs one.
    pub fn at_first(spec: &ServiceSpec) -> Option<DependencyWait> {
        (!spec.depends_on.is_empty()).then(DependencyWait::default)
    }

    /// The wait of the service `old` after an update to `spec`, if it needs one.
    pub fn after(
        old: &Service,
        spec: &ServiceSpec,
        cause: RevisionCause,
    ) -> Option<DependencyWait> {
        let in_force = old.in_force().filter(|_| !spec.mode.is_job());
        let Some((running, _)) = in_force else {
            return DependencyWait::at_first(spec);
        };
        let waits = cause == RevisionCause::Update;
        (waits && spec.replaces_tasks_of(running) && !spec.depends_on.is_empty()).then(|| {
            DependencyWait {
                meanwhile: old.stable().map(|(spec, version)| (spec.clone(), version)),
            }
        })
    }
}

impl Service {
    /// The spec and spec version from which new tasks are created; `None` while no task may be created.
    pub fn in_force(&self) -> Option<(&Arc<ServiceSpec>, u64)> {
        match &self.dependency_wait {
            None => Some((&self.spec, self.spec_version)),
            Some(wait) => wait.meanwhile.as_ref().map(|(spec, at)| (spec, *at)),
        }
    }

    /// The spec that determines ports, addresses and names. They stay with the running tasks while an update waits.
    pub fn serving_spec(&self) -> &Arc<ServiceSpec> {
        self.stable().map_or(&self.spec, |(spec, _)| spec)
    }

    /// The specs whose secrets, networks and images must be kept: the current one, and the one that runs during a wait or
    /// beside canaries.
    pub fn specs_in_use(&self) -> impl Iterator<Item = &Arc<ServiceSpec>> {
        let waits = self.dependency_wait.is_some() || self.canary.is_some();
        let stable = self.stable().filter(|_| waits);
        std::iter::once(&self.spec).chain(stable.map(|(spec, _)| spec))
    }
}
