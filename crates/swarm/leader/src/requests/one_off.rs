//! `service run`: creates the job of a [one-off task](model::one_off).

use super::{Planned, Rejected, RequestContext, invalid, not_found, precondition, services};
use model::one_off::OneOff;
use model::{NodeId, Service, ServiceId, Task, validate};
use std::sync::Arc;
use store::Store;

/// The one-off tasks of one service at a time. Each has a client, so only a script that has gone wrong needs more.
const MAX_OF_A_SERVICE: usize = 256;

pub(super) fn run(context: &mut RequestContext<'_>, id: &ServiceId, asked: &OneOff) -> Planned {
    let view = context.view;
    let Some(service) = view.service(id) else {
        return not_found("service", id.as_str());
    };
    let name = &service.spec.name;
    if let Some(of) = service.spec.task.one_off_of() {
        return invalid(format!("{name} is a one-off task: name its service, {of}"));
    }
    services::ensure_not_frozen(view, id)?;
    if jobs_of(view, name).count() >= MAX_OF_A_SERVICE {
        return precondition(format!(
            "service {name} has {MAX_OF_A_SERVICE} one-off tasks, which is the limit: wait until some have ended"
        ));
    }
    let node = match asked.with_data {
        true => host_of_data(view, service)?,
        false => None,
    };
    let job = asked.job(service, ServiceId::generate(context.ids).as_str(), node)?;
    validate::size(&job, &[&service.spec])?;
    services::create_resolved(context, Arc::new(job))
}

/// The characters of a service's name in that of its jobs.
const NAME_CHARS: usize = model::validate::MAX_NAME_LEN - "-run-12345678".len();

/// The jobs of the one-off tasks of the service with this name.
pub(crate) fn jobs_of<'a>(
    view: &'a Store,
    name: &'a str,
) -> impl Iterator<Item = &'a Arc<Service>> {
    // A job's name begins with its service's, which is cut to leave room for the suffix.
    let all = view.services_with_prefix(&format!("{name:.NAME_CHARS$}-run-"));
    all.filter(move |it| it.spec.task.one_off_of() == Some(name))
}

/// The node to which the task must be tied, unless claims tie it. On any other, it would find empty directories.
fn host_of_data<'a>(view: &'a Store, service: &'a Service) -> Result<Option<&'a NodeId>, Rejected> {
    let spec = &service.spec;
    let (mounts, volumes) = (spec.data_mounts(), spec.local_volumes(&service.id));
    let are_claimed = !spec.mode.is_global()
        && mounts.iter().all(|it| it.is_claimable())
        && volumes.iter().all(|it| view.claim(&it.name).is_some());
    if mounts.is_empty() || are_claimed {
        return Ok(None);
    }
    let has_run = |task: &&Arc<Task>| {
        task.slot <= 1 && (task.running_at.is_some() || task.status.had_process())
    };
    let tasks = view.tasks_of_service(&service.id).filter(has_run);
    let last = tasks.max_by_key(|it| (it.may_run(), it.meta.created_at));
    match last.and_then(|it| it.placed_on()) {
        Some(node) => Ok(Some(node)),
        None => precondition(format!(
            "no claim and no task tells which host has the data of service {}: start the service first, or omit --volumes",
            spec.name
        )),
    }
}
