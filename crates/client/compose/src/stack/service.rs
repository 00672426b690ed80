//! Converts each key of a service.

use api_types::container::Ulimit;
use api_types::service::ServiceSpec;
use api_types::starling::{self, Change, StarlingServiceSpec};
use api_types::task::{ContainerSpec, DnsConfig};

use super::{
    IMAGE, container, deploy, full_name, given, labelled, mounts, networks, secrets_and_configs,
};
use crate::model::HOST_WAIT;
use crate::{Device, Error, Files, Logging, Project, Remarks, Service, Warning};

/// Parses `5m` or `forever` into the API's `Starling.HostWait`.
///
/// # Errors
/// Fails if the text is neither a duration nor `forever`.
pub fn host_wait(text: &str) -> Result<i64, String> {
    match text {
        "forever" => Ok(starling::WAIT_FOREVER),
        _ => notation::units::parse_positive_duration(text)
            .map_err(|why| format!("{why}: write a duration such as 5m, or forever")),
    }
}

/// What the services of a project say about each other.
pub(super) struct Relations<'a> {
    implied: Vec<super::names::Implied<'a>>,
    awaited: std::collections::BTreeSet<&'a str>,
}

impl Relations<'_> {
    pub(super) fn of(project: &Project) -> Relations<'_> {
        Relations {
            implied: super::names::all_implied(project).collect(),
            awaited: project.awaited().collect(),
        }
    }
}

pub(super) fn convert(
    project: &Project,
    relations: &Relations<'_>,
    name: &str,
    files: &dyn Files,
    warnings: &mut Vec<Warning>,
) -> Result<ServiceSpec, Error> {
    let service = project.service(name)?;
    let implied = super::names::implied((project, &relations.implied), name, service, warnings);
    let remarks = &mut Remarks::new(format!("services.{name}"), warnings);
    #[rustfmt::skip]
    let Service {
        cap_add, cap_drop, command, configs, devices, dns, dns_opt, dns_search, entrypoint, environment, extra_hosts,
        group_add, healthcheck, hostname, init, isolation, labels, logging, oom_score_adj, ports, privileged, read_only,
        secrets, security_opt, stdin_open, stop_grace_period, stop_signal, sysctls, tty, ulimits, user, working_dir,
        extensions,
        // Ignored or refused.
        annotations, attach, blkio_config, build, cgroup, cgroup_parent, cpu_count, cpu_percent,
        cpu_rt_period, cpu_rt_runtime, cpu_shares, cpuset, credential_spec, develop, device_cgroup_rules, domainname,
        external_links, ipc, mac_address, mem_swappiness, memswap_limit, models, oom_kill_disable, pid, post_start,
        pre_stop, provider, pull_policy, pull_refresh_after, runtime, storage_opt, use_api_socket, userns_mode,
        uts, volumes_from,
        // In `deploy`.
        cpu_period: _, cpu_quota: _, cpus: _, depends_on: _, deploy: _, mem_limit: _, mem_reservation: _, pids_limit: _,
        gpus: _, platform: _, restart: _, scale: _,
        // In `mounts`, `networks` and `names`.
        shm_size: _, tmpfs: _, volumes: _, container_name: _, links: _, network_mode: _, networks: _,
        // Handled by the project.
        image: _, pre_start: _, profiles: _,
        // All ports are open within a network.
        expose: _,
    } = service.clone();

    macro_rules! ignore {
        ($why:literal: $($key:ident)*) => { $(remarks.ignore(stringify!($key), &$key, $why);)* };
    }
    macro_rules! refuse {
        ($why:literal: $($key:ident)*) => { $(remarks.refuse(stringify!($key), &$key, $why)?;)* };
    }
    refuse!("tasks may run on different nodes: mount a named volume in both services": volumes_from);
    refuse!("a stack does not support it": models provider use_api_socket);
    ignore!("the services of a swarm have no such setting":
        annotations blkio_config cgroup cgroup_parent cpu_rt_period cpu_rt_runtime cpu_shares cpuset device_cgroup_rules
        domainname ipc mac_address oom_kill_disable pid runtime storage_opt userns_mode uts);
    ignore!("set it with service update --memory-swap or --memory-swappiness": mem_swappiness memswap_limit);
    ignore!("it is for Windows": cpu_count cpu_percent credential_spec);
    ignore!("it applies only to `compose`": attach develop);
    ignore!("tasks have no hooks: put the command into the entrypoint": post_start pre_stop);
    ignore!("nodes pull what --resolve-image has found": pull_policy pull_refresh_after);
    ignore!("join an external network instead": external_links);
    let image = project.image_of(name);
    if build.is_some() {
        remarks.warn(
            "build",
            "not built without `stack deploy --build`: the old code stays, unless the image has changed in another way",
        );
    }
    let devices = devices
        .into_iter()
        .filter(|it| !crate::devices::is_by_name(it));

    let (command, args) = container::process(entrypoint, command, remarks);
    let (capability_add, capability_drop) = container::capabilities(&cap_add, &cap_drop);
    let mut env = crate::containers::variables(&environment);
    env.sort();
    let mut spec = deploy::convert(project, service, relations.awaited.contains(name), remarks)?;
    spec.name = full_name(project, name);
    spec.labels.insert(IMAGE.to_owned(), image.clone());
    crate::routes::rename_secrets(&mut spec.labels, |name| {
        Some(secrets_and_configs::of_route(project, name).to_owned())
    });
    spec.endpoint_spec.get_or_insert_default().ports = networks::ports(ports, remarks)?;
    let task = &mut spec.task_template;
    task.networks = networks::attachments(project, name, service, &implied, remarks);
    task.log_driver = logging.map(
        |Logging {
             driver: name,
             options,
         }| api_types::Driver { name, options },
    );
    task.container_spec = Some(ContainerSpec {
        image,
        labels: labelled(project, labels),
        command,
        args,
        hostname,
        env,
        dir: working_dir,
        user,
        groups: group_add,
        privileges: Some(container::privileges(
            project,
            &security_opt,
            files,
            remarks,
        )?),
        init,
        stop_signal,
        tty,
        open_stdin: stdin_open,
        read_only,
        mounts: mounts::convert(project, service, remarks)?,
        stop_grace_period,
        healthcheck: healthcheck.map(container::healthcheck),
        hosts: extra_hosts
            .iter()
            .map(|it| format!("{} {}", it.address, it.host))
            .collect(),
        dns_config: given(DnsConfig {
            nameservers: dns,
            search: dns_search,
            options: dns_opt,
        }),
        secrets: secrets
            .iter()
            .map(|it| secrets_and_configs::secret(project, it))
            .collect(),
        configs: configs
            .iter()
            .map(|it| secrets_and_configs::config(project, it))
            .collect(),
        isolation,
        sysctls,
        capability_add,
        capability_drop,
        ulimits: ulimits
            .into_iter()
            .map(|(name, crate::Ulimit { soft, hard })| Ulimit { name, soft, hard })
            .collect(),
        oom_score_adj,
    });
    let device = |Device {
                      source,
                      target,
                      permissions,
                  }| starling::Device {
        host_path: source,
        container_path: target,
        permissions,
    };
    let wait = extensions.get(HOST_WAIT).map(|value| {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        host_wait(&text).map_err(|why| Error::new(format!("services.{name}.{HOST_WAIT}: {why}")))
    });
    spec.starling = Some(StarlingServiceSpec {
        devices: change(devices.map(device).collect()),
        privileged: change(privileged),
        host_wait: wait.transpose()?.map_or(Change::Keep, change),
        update_canary: deploy::canary(&service.deploy, &spec, remarks)?,
        depends_on: change(deploy::dependencies(project, service, remarks)),
        schedule: Change::shown(super::schedule::read(service, remarks)?),
        stopped: Change::Clear,
        ..StarlingServiceSpec::default()
    });
    Ok(spec)
}

/// Clears a value that the file no longer sets.
fn change<T: Default + PartialEq>(value: T) -> Change<T> {
    given(value).map_or(Change::Clear, Change::Set)
}
