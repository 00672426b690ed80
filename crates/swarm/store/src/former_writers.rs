//! A protected volume that passes from one service to another, as when a database is split off an application.
//!
//! The new service waits until the task of the former one has ended. A rollback of the former one alone waits while the new
//! one has the volume. Only services with one replica count, because several replicas write at once anyway. Two that have
//! run side by side on the volume never wait for each other. A directory of a volume passes in the same way.

use crate::Store;
use model::container::MountKind;
use model::service::{Revision, RevisionCause, UpdateOrder};
use model::stack::{self, StackCause, StackRevision};
use model::{Claim, Service, ServiceSpec, Task, TaskSpec, Timestamp};
use std::path::Path;

/// A volume, and a directory of it.
type Part<'a> = (&'a str, &'a Path);

fn writes(service: &Service, spec: &ServiceSpec, volume: &str) -> bool {
    let volumes = spec.local_volumes(&service.id);
    volumes.iter().any(|it| it.writable && it.name == volume)
}

/// The directories of a volume that a task with this spec writes to, given that it writes to the volume.
fn directories<'a>(spec: &'a TaskSpec, volume: &str) -> Vec<&'a Path> {
    let mounts = spec.container.mounts.iter();
    let mounts = mounts.filter(|it| !it.read_only && it.source == volume);
    let mut all = Vec::from_iter(mounts.map(|mount| match &mount.kind {
        MountKind::Volume(Some(options)) => {
            let path = Path::new(&options.subpath);
            path.strip_prefix(".").unwrap_or(path)
        }
        _ => Path::new(""),
    }));
    // A template names it, and counts as all of it.
    all.extend(all.is_empty().then_some(Path::new("")));
    all
}

fn written_by_spec<'a>(service: &Service, spec: &'a ServiceSpec, volume: &str) -> Vec<&'a Path> {
    if writes(service, spec, volume) {
        directories(&spec.task, volume)
    } else {
        Vec::new()
    }
}

/// The `directories` that lie in none of the `others`.
fn outside<'a>(mut directories: Vec<&'a Path>, others: &[&Path]) -> Vec<&'a Path> {
    directories.retain(|it| !others.iter().any(|other| it.starts_with(other)));
    directories
}

fn intersect(one: &[&Path], other: &[&Path]) -> bool {
    (one.iter()).any(|a| other.iter().any(|b| a.starts_with(b) || b.starts_with(a)))
}

fn may_take_over(service: &Service) -> bool {
    service.spec.replicas() == 1 && service.spec.asks_for_protection()
}

/// Whether `spec` writes to this directory of the volume, or to one that contains it.
fn covers(service: &Service, spec: &ServiceSpec, (volume, directory): Part<'_>) -> bool {
    let written = written_by_spec(service, spec, volume);
    written.iter().any(|it| directory.starts_with(it))
}

/// The revision that has last given the service the directory; `None` if all that it remembers have it.
fn gain<'a>(service: &'a Service, part: Part<'_>) -> Option<&'a Revision> {
    let history = &service.history;
    let without = (history.iter()).rposition(|it| !covers(service, &it.spec, part))?;
    history.get(without + 1)
}

fn is_rollback(revision: &Revision) -> bool {
    matches!(
        revision.cause,
        RevisionCause::Rollback(_) | RevisionCause::FailedUpdate
    )
}

/// When a rollback has given the service the directory back, if that is why it has it.
fn regained_at(service: &Service, part: Part<'_>) -> Option<Timestamp> {
    let revision = gain(service, part).filter(|it| is_rollback(it))?;
    Some(revision.created_at)
}

/// Whether both have run at the same time, by the leaders' clocks.
pub fn have_overlapped(one: &Task, other: &Task) -> bool {
    let has_outlasted = |task: &Task, begun: &Task| {
        (begun.running_at).is_some_and(|at| task.holds_resources() || task.status.applied_at > at)
    };
    has_outlasted(one, other) && has_outlasted(other, one)
}

impl Store {
    fn written_by_task<'a>(&self, task: &'a Task, volume: &str) -> Vec<&'a Path> {
        if self.tables.mounts(task, volume, true) {
            directories(&task.spec, volume)
        } else {
            Vec::new()
        }
    }

    fn have_shared(&self, one: &Service, other: &Service, volume: &str) -> bool {
        self.have_shared_at(one, other, volume, &[Path::new("")])
    }

    fn have_shared_at(&self, one: &Service, other: &Service, volume: &str, at: &[&Path]) -> bool {
        let writers = |service: &Service| {
            let tasks = self.tasks_of_service(&service.id);
            Vec::from_iter(tasks.filter(|it| intersect(&self.written_by_task(it, volume), at)))
        };
        let theirs = writers(other);
        (writers(one).iter()).any(|own| theirs.iter().any(|it| have_overlapped(own, it)))
    }

    /// The directories of a volume that `task` writes to, and that its service no longer has.
    fn given_up<'a>(&self, task: &'a Task, volume: &str) -> Vec<&'a Path> {
        let changed = self.service(&task.service).filter(|it| {
            it.spec.replicas() == 1 && it.spec.task.container.mounts != task.spec.container.mounts
        });
        changed.map_or_else(Vec::new, |it| {
            let kept = written_by_spec(it, &it.spec, volume);
            outside(self.written_by_task(task, volume), &kept)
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
            let gets = |name: &String| {
                let wanted = written_by_spec(service, &service.spec, name);
                !outside(wanted, &self.written_by_task(task, name)).is_empty()
            };
            let wanted = service.spec.local_volumes(&service.id);
            self.local_volumes(task)
                .iter()
                .any(|it| !self.given_up(task, &it.name).is_empty())
                && (wanted.iter()).any(|it| gets(&it.name) && is_awaited(&it.name))
        })
    }

    /// Whether a rollback has given `service` a directory of the volume back, although no deploy has given it to both.
    fn competes(&self, service: &Service, other: &Service, volume: &str) -> bool {
        let Some(stack) = stack::of(&service.spec.labels) else {
            return false;
        };
        // Most services have never been rolled back, and these tests are cheap.
        let may_compete = service.history.iter().any(is_rollback)
            && service.id != other.id
            && service.spec.replicas() == 1
            && may_take_over(other)
            && stack::of(&other.spec.labels) == Some(stack);
        if !may_compete {
            return false;
        }
        let is_contested = |directory: &Path| {
            let part = (volume, directory);
            let has_both = |revision: &StackRevision| {
                [service, other].iter().all(|it| {
                    (revision.service(&it.spec.name))
                        .is_some_and(|then| covers(it, &then.spec, part))
                })
            };
            let mut revisions = self.stack(stack).into_iter().flat_map(|it| &it.revisions);
            let gained_at = gain(other, part).map_or(other.meta.created_at, |it| it.created_at);
            [service, other].iter().all(|it| covers(it, &it.spec, part))
                && regained_at(service, part).is_some_and(|time| gained_at <= time)
                && !revisions.any(|it| it.cause == StackCause::Deploy && has_both(it))
                && !self.have_shared_at(service, other, volume, &[directory])
        };
        let written = [service, other].map(|it| written_by_spec(it, &it.spec, volume));
        written.into_iter().flatten().any(is_contested)
    }

    /// Whether `next` gets a protected volume that `old` writes to, and that the two have never shared.
    pub fn takes_over(&self, next: &Service, old: &Service) -> bool {
        let is_passed =
            |volume: &str| writes(old, &old.spec, volume) && !self.have_shared(next, old, volume);
        [next, old].iter().all(|it| it.spec.replicas() == 1)
            && (may_take_over(next) || may_take_over(old))
            && (next.spec.local_volumes(&next.id).iter())
                .any(|it| it.writable && is_passed(&it.name))
    }

    /// The service that has got the volume since the spec to which the service of `task` was rolled back.
    pub fn later_writer(&self, task: &Task, claim: &Claim) -> Option<&Service> {
        let service = self
            .service(&task.service)
            .filter(|it| it.history.iter().any(is_rollback))?;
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
        let wanted = self.written_by_task(task, volume);
        let must_end = |old: &&Task| {
            let mut passed = self.given_up(old, volume);
            passed.retain(|it| intersect(&[it], &wanted));
            self.service(&old.service).is_some_and(|it| {
                it.id != service.id
                    && ((passed.iter()).any(|at| !self.have_shared_at(service, it, volume, &[at]))
                        || self.competes(it, service, volume))
            })
        };
        let former = self.tasks_using(claim).find(must_end)?;
        // Its own task ends only after this one has started.
        let mut own = self.tasks_of_service(&service.id);
        let would_block = service.spec.update_config().order == Some(UpdateOrder::StartFirst)
            && own.any(|it| it.holds_resources() && self.exchanges_volumes(it));
        (!would_block).then_some(former)
    }

    /// Whether a volume that the `earlier` spec of `service` writes to has passed to another service.
    pub fn has_passed_volume(&self, service: &Service, earlier: &ServiceSpec) -> bool {
        let spec = &service.spec;
        if spec.replicas() != 1 || spec.task.container.mounts == earlier.task.container.mounts {
            return false;
        }
        earlier.local_volumes(&service.id).iter().any(|volume| {
            let [had, kept] = [earlier, spec].map(|it| written_by_spec(service, it, &volume.name));
            let given_up = outside(had, &kept);
            let mut others = self
                .services()
                .filter(|it| it.id != service.id && may_take_over(it));
            !given_up.is_empty()
                && others
                    .any(|it| intersect(&written_by_spec(it, &it.spec, &volume.name), &given_up))
        })
    }
}
