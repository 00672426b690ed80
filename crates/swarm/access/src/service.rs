//! Services: the spec that a deployer sends, and the one that it replaces.

use crate::{
    Verdict, aliases, backups, container, names, only_if, own_stack, owned, references, require,
    routes, settings, volumes,
};
use model::actor::{Grant, UserRole};
use model::network::{FREE_PORTS, Port};
use model::service::EndpointSpec;
use model::{Service, ServiceSpec, TaskSpec, stack};
use notation::reference::split_domain;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::Store;

pub(crate) fn create(view: &Store, grant: &Grant, spec: &mut Arc<ServiceSpec>) -> Verdict {
    let stack = &*check(view, grant, spec)?.to_owned();
    names::new(view, grant, stack, &spec.name)?;
    routes::sent(view, grant, stack, None, spec)?;
    aliases::check(view, grant, None, spec)?;
    settle(view, grant, stack, None, spec)?;
    backups::command(view, grant, stack, None, spec)
}

pub(crate) fn update(
    view: &Store,
    grant: &Grant,
    old: &Service,
    spec: &mut Arc<ServiceSpec>,
) -> Verdict {
    existing(view, grant, old)?;
    let stack = &*check(view, grant, spec)?.to_owned();
    let stays = stack == own_stack(grant, &old.spec.labels)?;
    only_if(stays, "moving a service to another stack")?;
    credentials(old, spec)?;
    routes::sent(view, grant, stack, Some(old), spec)?;
    aliases::check(view, grant, Some(&old.spec), spec)?;
    backups::labels(view, stack, old, spec)?;
    settle(view, grant, stack, Some(&old.spec), spec)?;
    backups::command(view, grant, stack, Some(old), spec)
}

pub(crate) fn rollback(view: &Store, grant: &Grant, old: &Service, to: Option<u64>) -> Verdict {
    existing(view, grant, old)?;
    let target = match to {
        None => old.rollback_spec(),
        Some(number) => {
            let revision = old.history.iter().find(|it| it.number == number);
            revision.map(|it| Arc::new(back_to(&old.spec, &it.spec)))
        }
    };
    let Some(target) = target else { return Ok(()) };
    let later = old.history.iter();
    let later = later.filter(|it| to.is_some_and(|number| it.number > number));
    earlier(
        view,
        grant,
        Some(old),
        &target,
        later.map(|it| &*it.spec.task),
    )
}

pub(crate) fn rollback_code(
    view: &Store,
    grant: &Grant,
    old: &Service,
    to: Option<u64>,
) -> Verdict {
    existing(view, grant, old)?;
    code_of(grant, old, to).map_or(Ok(()), |target| {
        earlier(view, grant, Some(old), &target, std::iter::empty())
    })
}

/// The spec after a rollback of only the code, to a revision or else to the previous spec; `None` if there is no such.
/// The template is a new one, so a deployer's is marked as in an update.
pub fn code_of(grant: &Grant, service: &Service, to: Option<u64>) -> Option<ServiceSpec> {
    let then = match to {
        None => service.previous_spec.as_ref()?,
        Some(number) => &service.history.iter().find(|it| it.number == number)?.spec,
    };
    let mut spec = service.spec.with_code_of(then);
    let has_volumes = volumes::named(&spec.task).next().is_some();
    if grant.role != UserRole::Admin && has_volumes && spec.task != service.spec.task {
        Arc::make_mut(&mut spec.task).volumes_of = stack::of(&spec.labels).map(str::to_owned);
    }
    Some(spec)
}

/// Checks the spec to which the leader returns a deployer's atomic deploy. Its volumes were the stack's when that began.
pub(crate) fn returned(
    view: &Store,
    grant: &Grant,
    old: Option<&Service>,
    target: &ServiceSpec,
) -> Verdict {
    let stack = check(view, grant, target)?;
    aliases::check(view, grant, old.map(|it| &*it.spec), target)?;
    routes::check(view, grant, stack, old, &target.routes)?;
    match old {
        Some(_) => Ok(()),
        None => names::new(view, grant, stack, &target.name),
    }
}

/// Checks an earlier spec that replaces `old`, or creates its service again. `later` are the templates in between.
pub(crate) fn earlier<'a>(
    view: &Store,
    grant: &Grant,
    old: Option<&Service>,
    target: &ServiceSpec,
    later: impl Iterator<Item = &'a TaskSpec>,
) -> Verdict {
    let in_target = |why| format!("in the spec to roll back to, {why}");
    let stack = check(view, grant, target).map_err(in_target)?;
    aliases::check(view, grant, old.map(|it| &*it.spec), target).map_err(in_target)?;
    routes::check(view, grant, stack, old, &target.routes).map_err(in_target)?;
    for since in later {
        volumes::were_kept(stack, &target.task, since).map_err(in_target)?;
    }
    let current: Arc<TaskSpec> = old.map(|it| Arc::clone(&it.spec.task)).unwrap_or_default();
    volumes::were_kept(stack, &target.task, &current).map_err(in_target)?;
    backups::command(view, grant, stack, old, target).map_err(in_target)?;
    let mut added = volumes::named(&target.task)
        .filter(|it| !volumes::named(&current).any(|known| known == *it));
    added.try_for_each(|it| volumes::new(view, grant, stack, &target.name, it))?;
    match old {
        Some(old) => credentials(old, target),
        None => names::new(view, grant, stack, &target.name),
    }
}

/// Checks a service that is to be changed. A failed update returns to its spec, so that must be allowed too.
pub(crate) fn existing(
    view: &impl references::Objects,
    grant: &Grant,
    service: &Service,
) -> Verdict {
    owned(grant, "service", &service.spec.labels)?;
    for spec in service.specs_in_use() {
        check(view, grant, spec).map_err(|why| {
            format!(
                "only an admin may change service {}, because in its current spec {why}",
                spec.name
            )
        })?;
    }
    Ok(())
}

/// Checks a spec apart from its routes, and returns its stack.
fn check<'a>(
    view: &impl references::Objects,
    grant: &Grant,
    spec: &'a ServiceSpec,
) -> Verdict<&'a str> {
    let ServiceSpec {
        name,
        labels,
        task,
        endpoint,
        depends_on,
        // `settings::check` lists every field.
        ..
    } = spec;
    let stack = own_stack(grant, labels)?;
    names::labels(stack, labels)?;
    settings::check(spec)?;
    template(stack, name, task)?;
    references::check(view, grant, stack, task)?;
    if let Some(EndpointSpec { ports, mode: _ }) = endpoint {
        // The check of an automatic port goes through the whole range, so each number is checked once.
        let mut seen = BTreeSet::new();
        let mut distinct = ports.iter().filter(|one| seen.insert(one.published));
        distinct.try_for_each(|one| port(grant, one))?;
    }
    for name in depends_on.iter().map(|on| &on.service) {
        let is_own = match view.service_spec(name) {
            Some(other) => grant.owns(&other.labels),
            None => {
                grant.stacks.iter().any(|own| names::is_under(own, name))
                    || name
                        .match_indices('_')
                        .any(|(at, _)| grant.has_stack(&name[..at]))
            }
        };
        only_if(
            is_own,
            format_args!("a dependency on {name}, outside of your stacks,"),
        )?;
    }
    Ok(stack)
}

/// Checks the parts of a task template that do not depend on other objects.
pub(crate) fn template(stack: &str, service: &str, task: &TaskSpec) -> Verdict {
    let TaskSpec {
        container,
        log_driver,
        runtime,
        // `references` checks these.
        networks: _,
        // `settle` writes these.
        volumes_of: _,
        image_pin: _,
        resources,
        restart: _,
        placement: _,
        force_update: _,
    } = task;
    only_if(
        matches!(runtime.as_str(), "" | "container"),
        format_args!("the runtime {runtime}"),
    )?;
    // A device's hooks run as the host's root on the files of the deployer's image.
    for reserved in resources.iter().flat_map(|it| &it.generic) {
        only_if(
            !reserved.is_device(),
            format_args!("a CDI device of the kind {}", reserved.kind),
        )?;
    }
    log_driver.iter().try_for_each(container::log_driver)?;
    container::check(stack, service, container)
}

fn port(grant: &Grant, port: &Port) -> Verdict {
    let Port {
        published,
        name: _,
        protocol: _,
        target: _,
        mode: _,
        address: _,
    } = port;
    let (mut possible, what) = match *published {
        0 => (FREE_PORTS, "an automatically chosen port".to_owned()),
        port => (port..=port, format!("port {port}")),
    };
    let is_granted = possible.all(|port| grant.ports.iter().any(|range| range.contains(&port)));
    require(is_granted, || {
        let ranges = grant
            .ports
            .iter()
            .map(|it| format!("{}-{}", it.start(), it.end()));
        let ranges = ranges.reduce(|all, next| format!("{all}, {next}"));
        format!(
            "publishing {what} (--publish, ports) is not allowed: choose one of your ports ({}), or ask an admin for more",
            ranges.as_deref().unwrap_or("none")
        )
    })
}

/// Whether the images of two templates come from one registry.
pub(crate) fn same_registry(a: &TaskSpec, b: &TaskSpec) -> bool {
    split_domain(&a.container.image).0 == split_domain(&b.container.image).0
}

/// The service's credentials for a task's image. An older spec may name another registry, which must not get the newest.
pub fn registry_auth(service: &Service, task: &TaskSpec) -> Option<model::service::RegistryAuth> {
    let mut specs = service.specs_in_use();
    let spec = specs.find(|spec| same_registry(&spec.task, task))?;
    spec.registry_auth.clone()
}

/// The spec after a requested rollback to a revision. The current credentials stay only if the registry does.
pub fn back_to(current: &ServiceSpec, revision: &ServiceSpec) -> ServiceSpec {
    let mut spec = current.back_to(revision).with_upstreams_of(revision);
    if !same_registry(&current.task, &revision.task) {
        spec.registry_auth.clone_from(&revision.registry_auth);
    }
    spec
}

/// Keeps stored credentials, which may be an admin's, from being sent to a registry of the deployer's choice.
fn credentials(old: &Service, spec: &ServiceSpec) -> Verdict {
    let stored = [&old.spec].into_iter().chain(&old.previous_spec);
    let mut stored = stored
        .filter(|it| spec.registry_auth.is_some() && it.registry_auth == spec.registry_auth)
        .peekable();
    let is_new = stored.peek().is_none();
    require(
        is_new || stored.any(|it| same_registry(&it.task, &spec.task)),
        || {
            "the service's stored credentials are for another registry: update it with --with-registry-auth".into()
        },
    )
}

/// Whether one of the deployer's services has had this pin. Another would bring any image of a manager to its tasks.
/// Only a build's manager knows which stack it was for, so that manager checks the other pins of a deployer who builds.
fn takes_own_pin(view: &Store, grant: &Grant, task: &TaskSpec) -> Verdict<bool> {
    let mut verdict = Ok(grant.builds);
    for service in view.services().filter(|it| grant.owns(&it.spec.labels)) {
        for spec in service
            .specs_with_history()
            .filter(|it| it.task.image_pin == task.image_pin)
        {
            if grant.owns(&spec.labels) && existing(view, grant, service).is_ok() {
                return Ok(true);
            }
            verdict = Err(format!(
                "this image of service {} belongs to an admin: ask one to deploy it",
                spec.name
            ));
        }
    }
    verdict
}

/// Checks the names that a spec starts to use, and marks its template so that nodes check the volumes. An unchanged
/// template keeps its mark, so that scaling an admin's service does not replace its tasks. The mark also confines
/// the labels of volumes to the stack, so setting one of those counts as a change.
fn settle(
    view: &Store,
    grant: &Grant,
    stack: &str,
    old: Option<&ServiceSpec>,
    spec: &mut Arc<ServiceSpec>,
) -> Verdict {
    let sets_labels = old.is_some_and(|old| backups::has_new_labels(old, spec));
    let labels_of = match sets_labels {
        true => Some(stack.to_owned()),
        false => old.and_then(|old| old.labels_of.clone()),
    };
    Arc::make_mut(spec).labels_of = labels_of;
    let old = old.map(|old| &*old.task);
    let mut task = TaskSpec::clone(&spec.task);
    let known = BTreeSet::from_iter(old.into_iter().flat_map(volumes::named));
    let is_new = |source: &&str| !known.contains(source);
    for source in volumes::named(&task).filter(is_new) {
        volumes::new(view, grant, stack, &spec.name, source)?;
    }
    // The request may be decided again later, when the name could refer to another network.
    for network in &mut task.networks {
        if model::task::predefined_network(&network.target).is_none()
            && let Ok(found) = view.find_network(&network.target)
        {
            network.target = found.id.to_string();
        }
    }
    if task.image_pin.is_some()
        && old.is_none_or(|old| old.image_pin != task.image_pin)
        && !takes_own_pin(view, grant, &task)?
    {
        task.image_pin = None;
    }
    task.volumes_of = old.and_then(|old| old.volumes_of.clone());
    if old != Some(&task) || sets_labels {
        let has_volumes = volumes::named(&task).next().is_some();
        task.volumes_of = has_volumes.then(|| stack.to_owned());
    }
    Arc::make_mut(spec).task = Arc::new(task);
    Ok(())
}
