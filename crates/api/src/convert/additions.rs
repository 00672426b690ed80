//! Starling's extensions to services: the `Starling` object in specs and responses, and revisions.

use super::plan::differences;
use super::service_out::service_spec;
use super::{duration, invalid, nanos, schedule, settings, timestamp};
use crate::ApiError;
use api_types::starling as json;
use api_types::starling::Change;
use model::SecretOrConfigId;
use model::container::{Device, MONITOR_SOCKET_LABEL};
use model::dependency::{Condition, Dependency};
use model::reason::Field;
use model::secret_or_config::SecretEnv;
use model::service::{Revision, RevisionCause, STOP_DELAY_LABEL, Service, ServiceSpec};
use std::sync::Arc;
use std::time::Duration;

/// Applies `sent` to `spec`. Omitted values come from the `current` spec, which is absent for a new service. A service
/// that gets replicas again is no longer stopped, even if the client does not know that it was. Returns warnings.
pub(crate) fn settle(
    spec: &mut ServiceSpec,
    sent: Option<json::StarlingServiceSpec>,
    current: Option<&ServiceSpec>,
) -> Result<Vec<String>, ApiError> {
    let sent = sent.unwrap_or_default();
    let warnings = super::own_labels::check_service(spec, current)?;
    let none = ServiceSpec::default();
    let current = current.unwrap_or(&none);
    let container = &current.task.container;

    settings::settle(spec, &sent, current)?;
    let names_stopped = sent.stopped != Change::Keep;
    spec.stopped = pick(sent.stopped, &current.stopped, |s| Ok(Some(s.replicas)))?;
    if !names_stopped && spec.replicas() > 0 {
        spec.stopped = None;
    }
    spec.schedule = pick(sent.schedule, &current.schedule, |sent| {
        schedule::read(sent, current.schedule.as_ref()).map(Some)
    })?;
    spec.depends_on = pick(sent.depends_on, &current.depends_on, |all| {
        all.into_iter().map(dependency).collect()
    })?;
    spec.stop_delay = stop_delay(spec)?;
    spec.routes = super::routing::of_labels(spec)?;

    let drain = |nanos: i64| duration(nanos, "Starling.DrainPeriod").map(Some);
    let drain_period = pick(sent.drain_period, &container.drain_period, drain)?;
    let devices = pick(sent.devices, &container.devices, |devices| {
        Ok(devices.into_iter().map(device).collect())
    })?;
    let privileged = pick(sent.privileged, &container.privileged, Ok)?;
    let secret_env = pick(sent.secret_env, &container.secret_env, |variables| {
        Ok(variables.into_iter().map(variable).collect())
    })?;
    let container = &mut Arc::make_mut(&mut spec.task).container;
    container.drain_period = drain_period;
    container.devices = devices;
    container.privileged = privileged;
    container.monitor_socket = container.labels.get(MONITOR_SOCKET_LABEL).cloned();
    container.secret_env = secret_env;
    Ok(warnings)
}

/// Reads the stop delay from the service's labels.
fn stop_delay(spec: &ServiceSpec) -> Result<Option<Duration>, ApiError> {
    let Some(text) = spec.labels.get(STOP_DELAY_LABEL) else {
        return Ok(None);
    };
    let nanos = notation::units::parse_positive_duration(text)
        .map_err(|why| invalid(format!("label {STOP_DELAY_LABEL}: {why}")))?;
    Ok((nanos > 0).then(|| Duration::from_nanos(nanos.unsigned_abs())))
}

/// The value after the change.
pub(super) fn pick<S, T: Clone + Default>(
    change: Change<S>,
    current: &T,
    read: impl FnOnce(S) -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    match change {
        Change::Keep => Ok(current.clone()),
        Change::Clear => Ok(T::default()),
        Change::Set(value) => read(value),
    }
}

fn dependency(asked: json::ServiceDependency) -> Result<Dependency, ApiError> {
    let mut conditions = Condition::ALL.into_iter();
    let Some(condition) = conditions.find(|known| known.name() == asked.condition) else {
        return Err(invalid(format!(
            "Starling.DependsOn: the condition must be started, healthy or completed, not {:?}",
            asked.condition
        ))
        .about(Field::DependsOn));
    };
    let service = asked.service;
    Ok(Dependency { service, condition })
}

fn device(asked: json::Device) -> Device {
    Device {
        host_path: asked.host_path,
        container_path: asked.container_path,
        permissions: asked.permissions,
    }
}

fn variable(asked: json::SecretEnv) -> SecretEnv {
    SecretEnv {
        id: SecretOrConfigId::from(asked.secret_id),
        name: asked.secret_name,
        variable: asked.variable,
    }
}

/// The extensions of a spec, or `None` if it has none, so that a plain Docker spec is echoed as it was sent.
pub(super) fn of_spec(spec: &ServiceSpec) -> Option<json::StarlingServiceSpec> {
    let container = &spec.task.container;
    let devices = container.devices.iter().map(|d| json::Device {
        host_path: d.host_path.clone(),
        container_path: d.container_path.clone(),
        permissions: d.permissions.clone(),
    });
    let variables = container.secret_env.iter().map(|v| json::SecretEnv {
        secret_id: v.id.to_string(),
        secret_name: v.name.clone(),
        variable: v.variable.clone(),
    });
    let dependencies = spec.depends_on.iter().map(|on| json::ServiceDependency {
        service: on.service.clone(),
        condition: on.condition.name().into(),
    });
    let stopped = spec.stopped.map(|replicas| json::Stopped { replicas });
    let additions = json::StarlingServiceSpec {
        drain_period: Change::shown(container.drain_period.map(nanos)),
        stopped: Change::shown(stopped),
        schedule: Change::shown(spec.schedule.as_ref().map(schedule::write)),
        devices: shown_if(!container.devices.is_empty(), devices.collect()),
        privileged: shown_if(container.privileged, true),
        secret_env: shown_if(!container.secret_env.is_empty(), variables.collect()),
        depends_on: shown_if(!spec.depends_on.is_empty(), dependencies.collect()),
        ..settings::of_spec(spec)
    };
    (additions != json::StarlingServiceSpec::default()).then_some(additions)
}

fn shown_if<T>(is_set: bool, value: T) -> Change<T> {
    Change::shown(is_set.then_some(value))
}

/// The extensions of a service in a response.
pub(super) fn of_service(service: &Service) -> Option<json::StarlingService> {
    let current = service.history.last()?;
    let summary = |revision: &Revision| json::RevisionSummary {
        number: revision.number,
        created_at: timestamp(revision.created_at),
        cause: cause(revision.cause),
        image: revision.spec.task.container.image.clone(),
    };
    Some(json::StarlingService {
        revision: current.number,
        revisions: service.history.iter().map(summary).collect(),
        schedule: schedule::status(service),
        rollback_to: rollback_to(service).unwrap_or(0),
        canary: service.canary_state().map_or("", |it| it.name()).into(),
        image_id: service.spec.task.pinned_id().unwrap_or_default().into(),
        frozen: None,
        awaits_restore: false,
        held_back: service.held_back().map(|why| json::HeldBack {
            what: why.what.into(),
            count: why.count,
            limit: why.limit,
        }),
    })
}

/// The revision that a rollback without a number targets. As in Docker, the target is the spec before the last change,
/// which may belong to the current revision.
fn rollback_to(service: &Service) -> Option<u64> {
    let previous = service.previous_spec.as_ref()?;
    let back = usize::from(service.spec.begins_revision(previous));
    let mut older = service.history.iter().rev().skip(back);
    // Skip revisions in between that only waited for their dependencies.
    let revision = older.find(|revision| !previous.begins_revision(&revision.spec));
    revision.map(|revision| revision.number)
}

/// The changes that a rollback without a number makes.
fn rollback_diff(service: &Service) -> Vec<json::Difference> {
    let printed = |spec: &ServiceSpec| service_spec(spec, false);
    let previous = service.rollback_spec();
    previous.as_ref().map_or_else(Vec::new, |previous| {
        // The pin comes first, because clients show only the first few changes.
        let mut diff = Vec::from_iter(crate::pins::difference(Some(&*service.spec), previous));
        diff.extend(differences(
            Some(&printed(&service.spec)),
            &printed(previous),
        ));
        diff
    })
}

/// A warning that a rollback without a number stays at the current revision, which the user may not expect.
pub(crate) fn rollback_warning(service: &Service) -> Option<String> {
    let current = service.history.last()?;
    if rollback_to(service) != Some(current.number) {
        return None;
    }
    let name = &service.spec.name;
    let diff = rollback_diff(service);
    let fields: Vec<&str> = diff.iter().map(|d| d.path.as_str()).collect();
    let changed = match fields.as_slice() {
        [] => "nothing".into(),
        fields => fields.join(", "),
    };
    let image = &current.spec.task.container.image;
    let older = service.history.iter().rev().nth(1).map(|older| {
        let number = older.number;
        format!(
            "; 'starling service rollback --to {number} {name}' returns to the previous revision"
        )
    });
    Some(format!(
        "a rollback undoes only the last change, which changed {changed}: service {name} stays at revision {} (image {image}){}",
        current.number,
        older.unwrap_or_default()
    ))
}

/// All revisions with their specs, oldest first.
pub(crate) fn history(service: &Service) -> Vec<json::Revision> {
    let target = rollback_to(service);
    let revision = |revision: &Revision| json::Revision {
        number: revision.number,
        created_at: timestamp(revision.created_at),
        cause: cause(revision.cause),
        spec: service_spec(&revision.spec, false),
        image_id: revision.spec.task.pinned_id().unwrap_or_default().into(),
        user: revision.user.clone(),
        rollback: (target == Some(revision.number)).then(|| json::Rollback {
            diff: rollback_diff(service),
        }),
    };
    service.history.iter().map(revision).collect()
}

fn cause(cause: RevisionCause) -> String {
    match cause {
        RevisionCause::Create => "create".into(),
        RevisionCause::Update => "update".into(),
        RevisionCause::Rollback(0) => "rollback".into(),
        RevisionCause::Rollback(number) => format!("rollback to {number}"),
        RevisionCause::FailedUpdate => "failed update".into(),
    }
}

/// Converts a node's drain configuration from JSON.
pub(super) fn drain(
    sent: Option<json::StarlingNodeSpec>,
    current: Option<model::node::DrainConfig>,
) -> Result<Option<model::node::DrainConfig>, ApiError> {
    let change = sent.map_or(Change::Keep, |s| s.drain);
    pick(change, &current, |asked| {
        let order = super::service_in::order(&asked.order).map_err(|()| {
            invalid(format!(
                "Starling.Drain.Order: '{}' is unknown, use stop-first or start-first",
                asked.order
            ))
        })?;
        Ok(Some(model::node::DrainConfig {
            parallelism: asked.parallelism,
            order,
        }))
    })
}

/// Converts a node's drain configuration to JSON.
pub(super) fn of_node(drain: Option<model::node::DrainConfig>) -> Option<json::StarlingNodeSpec> {
    let drain = drain?;
    Some(json::StarlingNodeSpec {
        drain: Change::Set(json::Drain {
            parallelism: drain.parallelism,
            order: super::service_out::order(drain.order).into(),
        }),
    })
}
