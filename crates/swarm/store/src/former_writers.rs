//! A protected volume that passes from one service to another, as when a database is split off an application.
//!
//! The new service waits until the task of the former one has ended. Only services with one replica count, because several
//! replicas write at once anyway.

use crate::Store;
use model::{Claim, Service, ServiceSpec, Task};

fn writes(service: &Service, spec: &ServiceSpec, volume: &str) -> bool {
    let volumes = spec.local_volumes(&service.id);
    volumes.iter().any(|it| it.writable && it.name == volume)
}

fn may_take_over(service: &Service) -> bool {
    service.spec.replicas() == 1 && service.spec.asks_for_protection()
}

impl Store {
    /// The task that `task` must wait for, because it writes to a volume that its own service has given up. A service that
    /// has run does not wait, or two that exchange their volumes would wait for each other.
    pub fn former_writer<'a>(&'a self, task: &Task, claim: &'a Claim) -> Option<&'a Task> {
        let mut own = self.tasks_of_service(&task.service);
        let is_first = may_take_over(self.service(&task.service)?)
            && own.all(|it| it.running_at.is_none())
            && self.tables.mounts(task, &claim.volume, true);
        let has_given_up = |old: &&Task| {
            self.service(&old.service).is_some_and(|it| {
                it.spec.replicas() == 1
                    && it.spec.task.container.mounts != old.spec.container.mounts
                    && self.tables.mounts(old, &claim.volume, true)
                    && !writes(it, &it.spec, &claim.volume)
            })
        };
        is_first.then(|| self.tasks_using(claim).find(has_given_up))?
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
