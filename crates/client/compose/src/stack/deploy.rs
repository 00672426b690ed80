//! How many tasks run, where and when: `deploy` and the equivalent older keys.

use api_types::service::{self as api, EndpointSpec, ServiceMode, ServiceSpec};
use api_types::starling::{Change, ServiceDependency};
use api_types::swarm::Platform;
use api_types::task::{self, TaskSpec};

use super::{PLATFORM, full_name, given, labelled, or};
use crate::model::*;
use crate::{Error, Remarks};

/// The period of `cpu_quota` in microseconds, unless `cpu_period` is given. It is the kernel's default.
const CPU_PERIOD: i64 = 100_000;

/// A spec without name, container, networks and ports.
pub(super) fn convert(
    project: &Project,
    service: &Service,
    is_awaited: bool,
    remarks: &mut Remarks,
) -> Result<ServiceSpec, Error> {
    let Deploy {
        mode,
        replicas,
        mut labels,
        update_config,
        rollback_config,
        resources,
        restart_policy,
        placement,
        endpoint_mode,
    } = service.deploy.clone();
    let schedule = super::schedule::read(service, remarks)?;
    if is_awaited {
        let why = "another service waits for this one to complete, but a deploy does not run it";
        remarks.refuse(SCHEDULE, &schedule, why)?;
    }
    let (is_global, is_job) = (
        mode.starts_with("global"),
        is_awaited || schedule.is_some() || mode.ends_with("-job"),
    );
    if is_global {
        remarks.refuse(
            "deploy.replicas",
            &replicas.or(service.scale),
            "a global service has one task on each node",
        )?;
    }
    if is_job {
        let why = "a job is run again, not updated";
        remarks.ignore("deploy.update_config", &update_config, why);
        remarks.ignore("deploy.rollback_config", &rollback_config, why);
    }
    let (mut mode, count) = (ServiceMode::default(), service.replicas());
    match (is_global, is_job) {
        (true, true) => mode.global_job = Some(api::GlobalJob {}),
        (true, false) => mode.global = Some(api::GlobalService {}),
        (false, true) => {
            mode.replicated_job = Some(api::ReplicatedJob {
                max_concurrent: Some(count),
                total_completions: Some(count),
            })
        }
        (false, false) => {
            mode.replicated = Some(api::ReplicatedService {
                replicas: Some(count),
            })
        }
    }
    labels.extend(given(service.platform.clone()).map(|it| (PLATFORM.to_owned(), it)));
    // As in Compose, a service whose completion others wait for is tried only once.
    let restart = service.restart.or(is_awaited.then_some(Restart::No));
    Ok(ServiceSpec {
        labels: labelled(project, labels),
        mode,
        update_config: update_config.filter(|_| !is_job).map(update),
        rollback_config: rollback_config.filter(|_| !is_job).map(update),
        endpoint_spec: Some(EndpointSpec {
            mode: endpoint_mode,
            ports: Vec::new(),
        }),
        task_template: TaskSpec {
            resources: Some(requirements(resources, service, remarks)?),
            restart_policy: restart_policy.or(restart.map(policy_of)).map(policy),
            placement: Some(task_placement(placement, &service.platform)),
            ..TaskSpec::default()
        },
        ..ServiceSpec::default()
    })
}

fn update(config: UpdateConfig) -> api::UpdateConfig {
    let UpdateConfig {
        parallelism,
        delay,
        failure_action,
        monitor,
        max_failure_ratio,
        order,
        // `canary` reads them.
        extensions: _,
    } = config;
    api::UpdateConfig {
        parallelism: parallelism.unwrap_or(1),
        delay,
        failure_action: or(&failure_action, "pause"),
        monitor,
        max_failure_ratio: max_failure_ratio as f32,
        order,
    }
}

/// The number of canaries, from `update_config`. It is omitted unless it is used.
pub(super) fn canary(
    deploy: &Deploy,
    spec: &ServiceSpec,
    remarks: &mut Remarks,
) -> Result<Change<u64>, Error> {
    let value = |config: &Option<UpdateConfig>| config.as_ref()?.extensions.get(CANARY).cloned();
    remarks.ignore(
        "deploy.rollback_config.x-canary",
        &value(&deploy.rollback_config),
        "a rollback has no canaries",
    );
    // A job's `update_config` is ignored as a whole.
    let Some(value) = value(&deploy.update_config).filter(|_| spec.update_config.is_some()) else {
        return Ok(Change::Keep);
    };
    let count = value.as_u64().or_else(|| value.as_str()?.parse().ok());
    let count = count.ok_or_else(|| {
        let why = format!("write a number of tasks, such as 1, not {value}");
        remarks.error("deploy.update_config.x-canary", why)
    })?;
    Ok(Change::shown(given(count)))
}

fn policy_of(restart: Restart) -> RestartPolicy {
    let (condition, max_attempts) = match restart {
        Restart::No => ("none", None),
        Restart::Always | Restart::UnlessStopped => ("any", None),
        Restart::OnFailure(times) => ("on-failure", Some(times)),
    };
    RestartPolicy {
        condition: condition.to_owned(),
        max_attempts,
        ..RestartPolicy::default()
    }
}

fn policy(policy: RestartPolicy) -> task::RestartPolicy {
    let RestartPolicy {
        condition,
        delay,
        max_attempts,
        window,
    } = policy;
    task::RestartPolicy {
        condition: match condition.as_str() {
            "none" | "no" => "none",
            "on-failure" => "on-failure",
            _ => "any",
        }
        .to_owned(),
        delay,
        max_attempts,
        window,
    }
}

fn requirements(
    resources: Resources,
    old: &Service,
    remarks: &mut Remarks,
) -> Result<task::ResourceRequirements, Error> {
    let Resources {
        limits: Limits { cpus, memory, pids },
        reservations,
    } = resources;
    let cpus = given(cpus.max(old.cpus));
    let quota = old.cpu_quota.max(0).saturating_mul(1_000_000_000)
        / given(old.cpu_period).unwrap_or(CPU_PERIOD);
    remarks.ignore("cpu_quota", &cpus.and(given(quota)), "cpus is the limit");
    remarks.ignore(
        "cpu_period",
        &(quota == 0 && old.cpu_period != 0),
        "it has no effect without cpu_quota",
    );
    // No limit is -1 in a file, and 0 in a spec.
    let limits = task::Limit {
        nano_cpus: cpus.unwrap_or(quota),
        memory_bytes: memory.max(old.mem_limit).max(0),
        pids: pids.max(old.pids_limit).max(0),
    };
    let Reservations {
        cpus,
        memory,
        devices: _,
        generic_resources,
    } = reservations;
    let devices = crate::devices::of_stack(old, remarks)?;
    let generic = |GenericResource {
                       discrete_resource_spec: DiscreteResource { kind, value },
                   }| task::GenericResource {
        named: None,
        discrete: Some(task::DiscreteGenericResource { kind, value }),
    };
    let reservations = task::Resources {
        nano_cpus: cpus,
        memory_bytes: memory.max(old.mem_reservation),
        generic_resources: generic_resources
            .into_iter()
            .map(generic)
            .chain(devices)
            .collect(),
    };
    Ok(task::ResourceRequirements {
        limits: given(limits),
        reservations: given(reservations),
        ..Default::default()
    })
}

fn task_placement(placement: Placement, platform: &str) -> task::Placement {
    let Placement {
        constraints,
        preferences,
        max_replicas_per_node,
    } = placement;
    let spread = |Preference { spread }| task::PlacementPreference {
        spread: Some(task::SpreadOver {
            spread_descriptor: spread,
        }),
    };
    let (os, architecture) = match platform.split('/').collect::<Vec<_>>()[..] {
        [os, architecture, ..] => (os, architecture),
        ["" | "linux" | "windows"] => (platform, ""),
        _ => ("linux", platform),
    };
    task::Placement {
        constraints,
        preferences: preferences.into_iter().map(spread).collect(),
        max_replicas: max_replicas_per_node,
        platforms: Vec::from_iter(given(Platform {
            os: os.to_owned(),
            architecture: architecture.to_owned(),
        })),
    }
}

pub(super) fn dependencies(
    project: &Project,
    service: &Service,
    remarks: &mut Remarks,
) -> Vec<ServiceDependency> {
    let enabled = service
        .depends_on
        .iter()
        .filter(|it| project.services.contains_key(it.0));
    let one = |(
        name,
        &Dependency {
            condition,
            restart,
            required,
        },
    ): (&String, _)| {
        let is_implied = service
            .links
            .iter()
            .any(|it| it.split(':').next() == Some(name));
        remarks.ignore(
            &format!("depends_on.{name}.restart"),
            &(restart && !is_implied),
            "a service is restarted only when it changes",
        );
        remarks.ignore(
            &format!("depends_on.{name}.required"),
            &!required,
            "a deployed dependency is always waited for",
        );
        let condition = match condition {
            Condition::Started => "started",
            Condition::Healthy => "healthy",
            Condition::Completed => "completed",
        };
        ServiceDependency {
            service: full_name(project, name),
            condition: condition.to_owned(),
        }
    };
    enabled.map(one).collect()
}
