//! Services that wait for others: at their first start and before an update, never to replace a task.

use crate::service::{RevisionCause, Service, ServiceSpec};
use std::sync::Arc;

/// What a service waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The other service's name; it need not exist yet.
    pub service: String,
    /// What all its tasks must have reached, with its current specification.
    pub condition: Condition,
}

/// How far the tasks of a [`Dependency`] must have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// Their containers are started.
    Started,
    /// They run, which a task with a health check does when it is healthy, and no update is under way.
    Healthy,
    /// They have ended without an error.
    Completed,
}

impl Condition {
    /// Each one.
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

/// No task of a service's specification is made until its dependencies are met.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hold {
    /// What tasks are made of meanwhile, with its spec version: a replica that is lost while a migration runs must not come
    /// back as the program that needs it. Absent before the first start, and for jobs.
    pub meanwhile: Option<(Arc<ServiceSpec>, u64)>,
}

impl Hold {
    /// Of a new service.
    pub fn at_first(spec: &ServiceSpec) -> Option<Hold> {
        (!spec.depends_on.is_empty()).then(Hold::default)
    }

    /// Of the service `old` once it has `spec`.
    pub fn after(old: &Service, spec: &ServiceSpec, cause: RevisionCause) -> Option<Hold> {
        let in_force = old.in_force().filter(|_| !spec.mode.is_job());
        let Some((running, version)) = in_force else {
            return Hold::at_first(spec);
        };
        let waits = cause == RevisionCause::Update;
        let replaces = running.task != spec.task || running.endpoint != spec.endpoint;
        (waits && replaces && !spec.depends_on.is_empty()).then(|| Hold {
            meanwhile: Some((running.clone(), version)),
        })
    }
}

impl Service {
    /// What new tasks are made of, with its spec version; nothing while none may be made.
    pub fn in_force(&self) -> Option<(&Arc<ServiceSpec>, u64)> {
        match &self.hold {
            None => Some((&self.spec, self.spec_version)),
            Some(hold) => hold.meanwhile.as_ref().map(|(spec, at)| (spec, *at)),
        }
    }

    /// What its ports, addresses and names follow: they stay with the tasks that run while an update waits.
    pub fn serving_spec(&self) -> &Arc<ServiceSpec> {
        self.in_force().map_or(&self.spec, |(spec, _)| spec)
    }

    /// The specifications whose secrets, networks and images have to stay: the current one, and what runs while it waits.
    pub fn specs_in_use(&self) -> impl Iterator<Item = &Arc<ServiceSpec>> {
        let meanwhile = self.hold.iter().flat_map(|hold| &hold.meanwhile);
        std::iter::once(&self.spec).chain(meanwhile.map(|(spec, _)| spec))
    }
}
