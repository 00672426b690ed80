//! A protected volume that passes from one service to another, as when a database is split off an application.
//!
//! The new service waits until the task of the former one has ended. A rollback of the former one alone waits while the new
//! one has the volume. Only services with one replica count, because several replicas write at once anyway. Two that have
//! run side by side on the volume never wait for each other.

use crate::Store;
use model::service::{RevisionCause, UpdateOrder};
use model::stack::{self, StackCause, StackRevision};
use model::{Claim, Service, ServiceSpec, Task};

fn writes(service: &Service, spec: &ServiceSpec, volume: &str) -> bool {
    let volumes = spec.local_volumes(&service.id);
    volumes.iter().any(|it| it.writable && it.name == volume)
}

fn may_take_over(service: &Service) -> bool {
    service.spec.replicas() == 1 && service.spec.asks_for_protection()
}

/// Whether the service has the volume only because it was rolled back.
fn has_regained(service: &Service, volume: &str) -> bool {
    let [.., undone, last] = &service.history[..] else {
        return false;
    };
    matches!(
        last.cause,
        RevisionCause::Rollback(_) | RevisionCause::FailedUpdate
    ) && undone.spec.task.container.mounts != service.spec.task.container.mounts
        && writes(service, &service.spec, volume)
        && !writes(service, &undone.spec, volume)
}

/// Whether both have run at the same time, by the leaders' clocks.
pub fn have_overlapped(one: &Task, other: &Task) -> bool {
    let has_outlasted = |task: &Task, begun: &Task| {
        (begun.running_at).is_some_and(|at| task.holds_resources() || task.status.applied_at > at)
    };
    has_outlasted(one, other) && has_outlasted(other, one)
}

impl Store {
    fn have_shared(&self, one: &Service, other: &Service, volume: &str) -> bool {
        let writers = |service: &Service| {
            let tasks = self.tasks_of_service(&service.id);
            Vec::from_iter(tasks.filter(|it| self.tables.mounts(it, volume, true)))
        };
        let theirs = writers(other);
        (writers(one).iter()).any(|own| theirs.iter().any(|it| have_overlapped(own, it)))
    }

    /// Whether `task` writes to a volume that its service no longer has.
    fn has_given_up(&self, task: &Task, volume: &str) -> bool {
        self.service(&task.service).is_some_and(|it| {
            it.spec.replicas() == 1
                && it.spec.task.container.mounts != task.spec.container.mounts
                && self.tables.mounts(task, volume, true)
                && !writes(it, &it.spec, volume)
        })
    }

    /// Whether the service of a running task gives one volume up and gets another. If its successor waits for a former
    /// writer, that may wait for this task.
    pub fn exchanges_volumes(&self, task: &Task) -> bool {
        let service = self.service(&task.service).filter(|it| may_take_over(it));
        let changed =
            service.filter(|it| it.spec.task.container.mounts != task.spec.container.mounts);
        changed.is_some_and(|service| {
            let is_awaited = |name: &String| {
                let mut users = self
                    .claim(name)
                    .into_iter()
                    .flat_map(|it| self.tasks_using(it));
                users.any(|it| it.service != service.id && self.tables.mounts(it, name, true))
            };
            let wanted = service.spec.local_volumes(&service.id);
            self.local_volumes(task)
                .iter()
                .any(|it| self.has_given_up(task, &it.name))
                && (wanted.iter()).any(|it| {
                    it.writable && !self.tables.mounts(task, &it.name, true) && is_awaited(&it.name)
                })
        })
    }

    /// Whether a rollback has given `service` the volume back, although no deploy has given it to both.
    fn competes(&self, service: &Service, other: &Service, volume: &str) -> bool {
        let has_both = |revision: &StackRevision| {
            [service, other].iter().all(|it| {
                (revision.service(&it.spec.name)).is_some_and(|then| writes(it, &then.spec, volume))
            })
        };
        let deploys = |name| self.stack(name).into_iter().flat_map(|it| &it.revisions);
        has_regained(service, volume)
            && service.id != other.id
            && service.spec.replicas() == 1
            && may_take_over(other)
            && writes(other, &other.spec, volume)
            && stack::of(&service.spec.labels).is_some_and(|name| {
                stack::of(&other.spec.labels) == Some(name)
                    && !deploys(name).any(|it| it.cause == StackCause::Deploy && has_both(it))
            })
            && !self.have_shared(service, other, volume)
    }

    /// The service that has got the volume since the spec to which the service of `task` was rolled back.
    pub fn later_writer(&self, task: &Task, claim: &Claim) -> Option<&Service> {
        let service = self
            .service(&task.service)
            .filter(|it| has_regained(it, &claim.volume))?;
        let mut others = self.services_in(stack::of(&service.spec.labels)?);
        others
            .find(|it| self.competes(service, it, &claim.volume))
            .map(AsRef::as_ref)
    }

    /// The task that `task` must wait for, because the volume passes from that one's service to its own.
    pub fn former_writer<'a>(&'a self, task: &Task, claim: &'a Claim) -> Option<&'a Task> {
        let (service, volume) = (self.service(&task.service)?, &claim.volume);
        if !may_take_over(service) || !self.tables.mounts(task, volume, true) {
            return None;
        }
        let must_end = |old: &&Task| {
            self.service(&old.service).is_some_and(|it| {
                it.id != service.id
                    && ((self.has_given_up(old, volume) && !self.have_shared(service, it, volume))
                        || self.competes(it, service, volume))
            })
        };
        let former = self.tasks_using(claim).find(must_end)?;
        // Its own task ends only after this one has started.
        let mut own = self.tasks_of_service(&service.id);
        let would_block = service.spec.update_config().order == UpdateOrder::StartFirst
            && own.any(|it| it.holds_resources() && self.exchanges_volumes(it));
        (!would_block).then_some(former)
    }

    /// Whether a volume that the `earlier` spec of `service` writes to has passed to another service.
    pub fn has_passed_volume(&self, service: &Service, earlier: &ServiceSpec) -> bool {
        let spec = &service.spec;
        if spec.replicas() != 1 || spec.task.container.mounts == earlier.task.container.mounts {
            return false;
        }
        let kept = spec.local_volumes(&service.id);
        let mut given_up = earlier.local_volumes(&service.id);
        given_up.retain(|old| {
            old.writable && !kept.iter().any(|it| it.writable && it.name == old.name)
        });
        let mut others = self.services().filter(|it| may_take_over(it));
        !given_up.is_empty()
            && others.any(|other| {
                let volumes = other.spec.local_volumes(&other.id);
                (volumes.iter())
                    .any(|it| it.writable && given_up.iter().any(|old| old.name == it.name))
            })
    }
}
