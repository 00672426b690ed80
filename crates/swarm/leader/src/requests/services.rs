//! Services: create, update, roll back, remove (`swarmkit/manager/controlapi/service.go`).

use super::{
    Planned, Rejected, RequestContext, in_sequence, invalid, networks, not_found, precondition,
    routes,
};
use model::control::{ControlError, Written};
use model::service::{RevisionCause, UpdateState};
use model::stack::host_name;
use model::{
    Change, ContainerSpec, Refusal, SecretOrConfigId, SecretOrConfigKind, Service, ServiceId,
    ServiceSpec, UpdateStatus, validate,
};
use notation::mounts::HOST_NAME_LABEL;
use scheduler::{SyncVolumes, asks_for_sync, is_sync};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use store::Store;

/// The maximum bytes of one task's secrets and configs, which its node keeps in memory.
const MAX_INJECTED_BYTES: usize = 64 << 20;

/// Labels a service that loses its only replica with that one's [host name](host_name), which would go with its tasks.
pub(super) fn with_host_name(
    view: &Store,
    service: &Service,
    mut spec: Arc<ServiceSpec>,
) -> Arc<ServiceSpec> {
    let needs_it = spec.replicas() == 0
        && model::stack::is_protected(&spec.labels)
        && host_name::labelled(&spec.labels).is_none()
        && host_name::can_be_kept(&service.spec);
    let tasks = view.tasks_of_service(&service.id).filter(|_| needs_it);
    let named = tasks.filter_map(|task| {
        let node = task.node.as_ref().and_then(|id| view.node(id));
        Some((
            task.meta.created_at,
            host_name::of_task(task, node.map(|it| &**it))?,
        ))
    });
    if let Some((_, name)) = named.max() {
        (Arc::make_mut(&mut spec).labels).insert(HOST_NAME_LABEL.into(), name);
    }
    spec
}

pub(super) fn create(context: &mut RequestContext<'_>, spec: Arc<ServiceSpec>) -> Planned {
    validate::service(&spec)?;
    validate::backup_labels(&spec, &[])?;
    is_within_limits(context, &spec, &[])?;
    has_room_for_sync(context.view, None, &spec)?;
    schedule_is_valid(&spec)?;
    let spec = routes::resolve(context, None, spec);
    create_resolved(context, spec)
}

/// Creates a service from a valid spec whose routes have the IDs of their secrets.
pub(super) fn create_resolved(context: &mut RequestContext<'_>, spec: Arc<ServiceSpec>) -> Planned {
    secrets_and_configs_exist(context.view, &spec.task.container)?;
    if context.view.service_by_name(&spec.name).is_some() {
        let taken = Refusal::NameTaken {
            kind: "service",
            name: spec.name.clone(),
        };
        return Err(Rejected(ControlError::AlreadyExists(taken.to_string())));
    }
    ensure_no_cycle(context.view, &spec)?;
    routes::check(context, None, &spec)?;
    let (mut changes, spec) = networks::connect(context, None, spec)?;
    let id = ServiceId::generate(context.ids);
    changes.push(Change::CreateService {
        id: id.clone(),
        spec,
    });
    Ok((changes, Written::Service(id)))
}

pub(super) fn update(
    context: &mut RequestContext<'_>,
    id: ServiceId,
    version: u64,
    spec: Arc<ServiceSpec>,
) -> Planned {
    let Some(service) = context.view.service(&id) else {
        return not_found("service", id.as_str());
    };
    validate::service(&spec)?;
    validate::backup_labels(&spec, &[&service.spec])?;
    is_within_limits(context, &spec, &service.last_specs())?;
    has_room_for_sync(context.view, Some(service), &spec)?;
    schedule_is_valid(&spec)?;
    in_sequence(service.meta.version, version)?;
    super::stacks::ensure_stays_stopped(context.view, &spec)?;
    let unimplemented = |text: &str| Err(Rejected(ControlError::Unimplemented(text.into())));
    if service.spec.name != spec.name {
        return unimplemented("renaming services is not supported");
    }
    if !service.spec.mode.is_same_kind(&spec.mode) {
        return unimplemented("service mode change is not allowed");
    }
    secrets_and_configs_exist(context.view, &spec.task.container)?;
    ensure_no_cycle(context.view, &spec)?;
    let spec = routes::resolve(
        context,
        Some(service),
        with_host_name(context.view, service, spec),
    );
    routes::check(context, Some(service), &spec)?;
    let (mut changes, spec) = networks::connect(context, Some(&id), spec)?;
    changes.push(Change::UpdateService {
        id,
        if_version: version,
        spec,
        cause: RevisionCause::Update,
        status: None,
    });
    Ok((changes, Written::Done))
}

pub(super) fn rollback(
    context: &mut RequestContext<'_>,
    id: ServiceId,
    version: u64,
    to: Option<u64>,
) -> Planned {
    let Some(service) = context.view.service(&id) else {
        return not_found("service", id.as_str());
    };
    in_sequence(service.meta.version, version)?;
    let (spec, cause, message) = match to {
        None => {
            let Some(previous) = service.rollback_spec() else {
                return precondition(format!("service {id} does not have a previous spec"));
            };
            let message = "manually requested rollback".to_owned();
            (previous, RevisionCause::Rollback(0), message)
        }
        Some(number) => {
            let spec = revision(service, number)?;
            // The revision's template is joined with the current replicas and labels, so the totals are new.
            let own = service.history.iter().filter(|it| it.number == number);
            let mut stored = service.last_specs();
            for it in own {
                stored.push(&it.spec);
            }
            is_within_limits(context, &spec, &stored)?;
            let message = format!("manually requested rollback to revision {number}");
            (spec, RevisionCause::Rollback(number), message)
        }
    };
    go_back(context, service, spec, cause, message)
}

pub(super) fn rollback_code(
    context: &mut RequestContext<'_>,
    id: ServiceId,
    version: u64,
    to: Option<u64>,
) -> Planned {
    let Some(service) = context.view.service(&id) else {
        return not_found("service", id.as_str());
    };
    in_sequence(service.meta.version, version)?;
    let spec = access::code_of(context.grant, service, to);
    let Some(spec) = spec.filter(|it| it.task != service.spec.task) else {
        let name = &service.spec.name;
        return precondition(format!(
            "service {name} has no other code there: choose a revision from 'starling service history {name}' with --to"
        ));
    };
    is_within_limits(context, &spec, &service.last_specs())?;
    let cause = RevisionCause::Rollback(to.unwrap_or(0));
    let message = "manually requested rollback of the code".into();
    go_back(context, service, Arc::new(spec), cause, message)
}

/// Gives a service a spec that it had before.
pub(super) fn go_back(
    context: &mut RequestContext<'_>,
    service: &Service,
    mut spec: Arc<ServiceSpec>,
    cause: RevisionCause,
    message: String,
) -> Planned {
    super::volume_backups::restart_for_sync(&service.spec, &mut spec);
    let (id, version) = (service.id.clone(), service.meta.version);
    validate::not_held_back(&spec, Some(&service.spec))?;
    super::stacks::ensure_stays_stopped(context.view, &spec)?;
    if !spec.routes.is_empty() && spec.task.uses_host_network() {
        return precondition(
            "the spec to roll back to uses the host's network, which routers cannot reach: remove the service's routes first",
        );
    }
    secrets_and_configs_exist(context.view, &spec.task.container)?;
    ensure_no_cycle(context.view, &spec)?;
    routes::check(context, Some(service), &spec)?;
    let (mut changes, spec) = networks::connect(context, Some(&id), spec)?;
    let status = UpdateStatus {
        state: UpdateState::RollbackStarted,
        started_at: None,
        completed_at: None,
        message,
        reason: None,
        total_slots: 0,
        failures: 0,
        replaced_at: None,
        progressed_at: None,
    };
    changes.push(Change::UpdateService {
        id,
        if_version: version,
        spec,
        cause,
        status: Some(status),
    });
    Ok((changes, Written::Done))
}

/// Refuses to make more existing volumes synchronous than their node may have. The scheduler checks new volumes.
fn has_room_for_sync(
    view: &Store,
    old: Option<&Service>,
    spec: &ServiceSpec,
) -> Result<(), Rejected> {
    let is_unchanged = |old: &Service| {
        asks_for_sync(&old.spec)
            && old.spec.task.container.mounts == spec.task.container.mounts
            && old.spec.concurrent_tasks() >= spec.concurrent_tasks()
    };
    let is_disposable =
        model::stack::of(&spec.labels).is_some_and(|it| view.is_disposable_stack(it));
    if !asks_for_sync(spec) || is_disposable || old.is_some_and(is_unchanged) {
        return Ok(());
    }
    let id = old.map_or_else(|| "new".into(), |it| it.id.clone());
    let slots = 1..=spec.concurrent_tasks().clamp(1, store::MAX_EMPTY_SLOTS);
    let volumes = slots.flat_map(|slot| spec.volumes_of_slot(&id, slot));
    // A removed service that comes back is not new, and a refusal would keep it down.
    let returns = |claim: &model::Claim| {
        old.is_none() && claim.standbys.is_some() && claim.service == spec.name
    };
    let mut added = BTreeMap::<_, BTreeSet<_>>::new();
    for claim in volumes
        .filter_map(|it| view.claim(&it.name))
        .filter(|it| !is_sync(view, it) && !returns(it))
    {
        added.entry(&claim.node).or_default().insert(&claim.volume);
    }
    let counts = SyncVolumes::of(view);
    let mut lacks = added
        .iter()
        .filter_map(|(id, it)| counts.lack(view.node(id)?, it.len()));
    lacks.next().map_or(Ok(()), precondition)
}

/// The spec that results from rolling back to a revision.
fn revision(service: &Service, number: u64) -> Result<Arc<ServiceSpec>, Rejected> {
    let name = &service.spec.name;
    let numbers = || {
        let numbers = service.history.iter().map(|r| r.number.to_string());
        numbers.collect::<Vec<_>>().join(", ")
    };
    let Some(revision) = service.history.iter().find(|r| r.number == number) else {
        return invalid(format!(
            "service {name} has no revision {number}: it keeps {}",
            numbers()
        ));
    };
    if service.history.last().is_some_and(|r| r.number == number) {
        return precondition(format!(
            "service {name} is at revision {number} already: it keeps {}",
            numbers()
        ));
    }
    Ok(Arc::new(access::back_to(&service.spec, &revision.spec)))
}

pub(super) fn promote(context: &RequestContext<'_>, id: ServiceId, version: u64) -> Planned {
    let Some(service) = context.view.service(&id) else {
        return not_found("service", id.as_str());
    };
    in_sequence(service.meta.version, version)?;
    ensure_not_frozen(context.view, &id)?;
    if let Some(why) = service.why_not_promotable() {
        return precondition(why);
    }
    let promote = Change::PromoteService {
        id,
        if_version: version,
    };
    Ok((vec![promote], Written::Done))
}

pub(super) fn remove(context: &RequestContext<'_>, id: ServiceId) -> Planned {
    let Some(service) = context.view.service(&id) else {
        return not_found("service", id.as_str());
    };
    // Its one-off tasks would keep its networks and secrets in use.
    let jobs = super::one_off::jobs_of(context.view, &service.spec.name);
    let ids = std::iter::once(id).chain(jobs.map(|it| it.id.clone()));
    Ok((
        ids.map(|id| Change::RemoveService { id }).collect(),
        Written::Done,
    ))
}

/// Refuses a request that does not end a freeze, and would therefore have no effect.
pub(super) fn ensure_not_frozen(view: &Store, id: &ServiceId) -> Result<(), Rejected> {
    match view.service(id).filter(|_| view.is_frozen(id)) {
        Some(service) => precondition(format!(
            "service {} is frozen since the restore: deploy or update it first",
            service.spec.name
        )),
        None => Ok(()),
    }
}

/// Checks the totals of a spec. Those of the `stored` specs stay allowed.
fn is_within_limits(
    context: &RequestContext<'_>,
    spec: &ServiceSpec,
    stored: &[&ServiceSpec],
) -> Result<(), Rejected> {
    validate::size(spec, stored)?;
    super::totals::check(context, spec, stored)?;
    let view = context.view;
    let has = injected_bytes(view, spec);
    if has > MAX_INJECTED_BYTES && stored.iter().all(|it| has > injected_bytes(view, it)) {
        return invalid(format!(
            "the secrets and configs of each task would have {has} bytes, and the limit is {MAX_INJECTED_BYTES}: put large files into the image or a volume"
        ));
    }
    Ok(())
}

/// Each reference counts, because a node makes a copy for each.
fn injected_bytes(view: &Store, spec: &ServiceSpec) -> usize {
    let container = &spec.task.container;
    let ids = container.secrets.iter().map(|it| &it.id);
    let ids = ids.chain(container.configs.iter().map(|it| &it.id));
    let ids = ids.chain(container.secret_env.iter().map(|it| &it.id));
    let known = ids.filter_map(|id| view.secret_or_config(id));
    known.map(|it| it.spec.data.0.len()).sum()
}

fn schedule_is_valid(spec: &ServiceSpec) -> Result<(), Rejected> {
    match spec.schedule.as_ref().map(orchestrator::Calendar::of) {
        Some(Err(validate::Invalid(text, field))) => {
            let code = model::reason::Code::InvalidArgument;
            Err(Rejected(ControlError::InvalidValue { code, field, text }))
        }
        _ => Ok(()),
    }
}

fn ensure_no_cycle(view: &Store, spec: &ServiceSpec) -> Result<(), Rejected> {
    match orchestrator::circular(view, spec) {
        Some(on) => invalid(format!(
            "service {} would wait for itself through {}: remove one of the dependencies",
            spec.name, on.service
        )),
        None => Ok(()),
    }
}

/// Checks that each referenced secret and config exists with the given ID and name.
fn secrets_and_configs_exist(view: &Store, container: &ContainerSpec) -> Result<(), Rejected> {
    let files = container.secrets.iter().map(|r| (&r.id, &r.name));
    let variables = container.secret_env.iter().map(|r| (&r.id, &r.name));
    missing(view, SecretOrConfigKind::Secret, files.chain(variables))?;
    let configs = container.configs.iter().map(|r| (&r.id, &r.name));
    missing(view, SecretOrConfigKind::Config, configs)
}

fn missing<'a>(
    view: &Store,
    kind: SecretOrConfigKind,
    references: impl Iterator<Item = (&'a SecretOrConfigId, &'a String)>,
) -> Result<(), Rejected> {
    let is_there = |id: &SecretOrConfigId, name: &String| {
        let secret_or_config = view.secret_or_config(id).filter(|p| p.kind == kind);
        secret_or_config.is_some_and(|p| p.spec.name == *name)
    };
    let mut missing: Vec<&str> = references
        .filter(|(id, name)| !is_there(id, name))
        .map(|(_, name)| name.as_str())
        .collect();
    missing.dedup();
    let kind = kind.name();
    match missing.as_slice() {
        [] => Ok(()),
        [name] => invalid(format!("{kind} not found: {name}")),
        names => invalid(format!("{kind}s not found: {}", names.join(", "))),
    }
}
