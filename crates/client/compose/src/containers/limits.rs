//! Limits, devices and restart policies, combined from `deploy` and the older keys.

use api_types::container::{self as api, DeviceMapping, HostConfig, ThrottleDevice};
use api_types::standby::STANDBY_LABEL;
use api_types::volume_backup::is_backup_label;

use super::{ONLY_STACKS, given, list, signed};
use crate::{
    Blkio, Deploy, DeviceRate, Error, Remarks, Reservations, Restart, RestartPolicy, Service,
    UpdateConfig,
};

pub(super) fn apply(
    service: &Service,
    host: &mut HostConfig,
    remarks: &mut Remarks<'_>,
) -> Result<(), Error> {
    let Deploy {
        mode,
        replicas: _,
        labels,
        update_config,
        rollback_config,
        resources,
        restart_policy,
        placement,
        endpoint_mode,
    } = &service.deploy;
    let why = match crate::routes::of(labels).next() {
        Some(_) => "routes need a stack: run `stack deploy` in a swarm, or publish a port",
        None if labels
            .keys()
            .any(|key| is_backup_label(key) && key != STANDBY_LABEL) =>
        {
            "no backups are made: without a stack, their labels belong in `labels`, outside of `deploy`"
        }
        None if labels.contains_key(STANDBY_LABEL) => {
            "no standby copies are made: they need `stack deploy` in a swarm"
        }
        None => ONLY_STACKS,
    };
    remarks.ignore("deploy.labels", labels, why);
    remarks.ignore("deploy.rollback_config", rollback_config, ONLY_STACKS);
    remarks.ignore("deploy.placement", placement, ONLY_STACKS);
    remarks.ignore(
        "deploy.endpoint_mode",
        &(endpoint_mode == "vip"),
        ONLY_STACKS,
    );
    if let Some(update) = update_config {
        check_update(update, remarks);
    }

    let Reservations {
        cpus,
        memory,
        devices: _,
        generic_resources,
    } = &resources.reservations;
    remarks.ignore("deploy.resources.reservations.cpus", cpus, ONLY_STACKS);
    remarks.ignore(
        "deploy.resources.reservations.generic_resources",
        generic_resources,
        ONLY_STACKS,
    );
    host.memory_reservation = given(*memory).unwrap_or(service.mem_reservation);
    host.memory = given(resources.limits.memory).unwrap_or(service.mem_limit);
    host.nano_cpus = given(resources.limits.cpus).unwrap_or(service.cpus);
    host.pids_limit = given(resources.limits.pids).or(given(service.pids_limit));
    let ulimits = service.ulimits.iter();
    host.ulimits = list(ulimits.map(|(name, it)| api::Ulimit {
        name: name.clone(),
        hard: it.hard,
        soft: it.soft,
    }));

    let restart = restart_policy
        .as_ref()
        .map(|policy| restart(policy, mode.ends_with("-job"), remarks));
    let (name, times) = match restart.or(service.restart) {
        None | Some(Restart::No) => ("no", 0),
        Some(Restart::Always) => ("always", 0),
        Some(Restart::UnlessStopped) => ("unless-stopped", 0),
        Some(Restart::OnFailure(times)) => ("on-failure", times),
    };
    host.restart_policy = api::RestartPolicy {
        name: name.to_owned(),
        maximum_retry_count: signed(times),
    };

    let requests = crate::devices::requests(service, remarks)?;
    host.device_requests = list(requests.into_iter().map(|(_, request)| request));
    let paths = service
        .devices
        .iter()
        .filter(|it| !crate::devices::is_by_name(it));
    host.devices = list(paths.cloned().map(|it| DeviceMapping {
        path_on_host: it.source,
        path_in_container: it.target,
        cgroup_permissions: it.permissions,
    }));
    disks(
        service.blkio_config.clone().unwrap_or_default(),
        host,
        remarks,
    );
    Ok(())
}

fn check_update(update: &UpdateConfig, remarks: &mut Remarks<'_>) {
    let UpdateConfig {
        parallelism: _,
        delay: _,
        failure_action,
        monitor,
        max_failure_ratio,
        order,
        extensions,
    } = update;
    let has_canary = extensions.contains_key(crate::model::CANARY);
    remarks.ignore("deploy.update_config.x-canary", &has_canary, ONLY_STACKS);
    let first_failure = "on one host an update ends at its first failure";
    remarks.ignore(
        "deploy.update_config.max_failure_ratio",
        max_failure_ratio,
        first_failure,
    );
    remarks.ignore(
        "deploy.update_config.failure_action",
        &(failure_action == "continue"),
        first_failure,
    );
    if order != "start-first" {
        let why = "on one host it needs order: start-first";
        remarks.ignore(
            "deploy.update_config.failure_action",
            &(failure_action == "rollback"),
            why,
        );
        remarks.ignore("deploy.update_config.monitor", monitor, why);
    }
}

fn restart(policy: &RestartPolicy, is_job: bool, remarks: &mut Remarks<'_>) -> Restart {
    let RestartPolicy {
        condition,
        delay,
        max_attempts,
        window,
    } = policy;
    remarks.ignore("deploy.restart_policy.delay", delay, ONLY_STACKS);
    remarks.ignore("deploy.restart_policy.window", window, ONLY_STACKS);
    if matches!(condition.as_str(), "none" | "no") {
        return Restart::No;
    }
    if condition == "on-failure" || is_job {
        return Restart::OnFailure(max_attempts.unwrap_or(0));
    }
    remarks.ignore(
        "deploy.restart_policy.max_attempts",
        max_attempts,
        "on one host it needs condition: on-failure",
    );
    match condition.as_str() {
        "unless-stopped" => Restart::UnlessStopped,
        _ => Restart::Always,
    }
}

fn disks(limits: Blkio, host: &mut HostConfig, remarks: &mut Remarks<'_>) {
    let Blkio {
        weight,
        weight_device,
        device_read_bps,
        device_read_iops,
        device_write_bps,
        device_write_iops,
    } = limits;
    let rates = |rates: Vec<DeviceRate>| {
        list(rates.into_iter().map(|it| ThrottleDevice {
            path: it.path,
            rate: it.rate.unsigned_abs(),
        }))
    };
    host.blkio_weight = weight;
    host.blkio_device_read_bps = rates(device_read_bps);
    host.blkio_device_read_iops = rates(device_read_iops);
    host.blkio_device_write_bps = rates(device_write_bps);
    host.blkio_device_write_iops = rates(device_write_iops);
    let why = "use weight, or a limit on the device";
    remarks.ignore("blkio_config.weight_device", &weight_device, why);
}
