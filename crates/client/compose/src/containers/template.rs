//! The settings that all containers of a service have in common.

use std::collections::BTreeMap;

use api_types::container::{Config, CreateRequest, HealthConfig, HostConfig, LogConfig, StrSlice};

use super::{File, NOT_BUILT, files, labels, limits, list, mounts, networks, signed};
use crate::{Error, Files, Healthcheck, Project, Remarks, Service, Variables, Warning};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A service, converted to the daemon's request format.
#[derive(Clone)]
pub struct Template {
    /// The service's name.
    pub name: String,
    /// The service.
    pub service: Service,
    /// The create request. It still names other services where the daemon expects containers.
    pub request: CreateRequest,
    /// The files that are copied into a container before it starts.
    pub files: Vec<File>,
}

/// Templates by service name.
pub type Templates = BTreeMap<String, Template>;

/// Converts all enabled services.
pub fn templates(
    project: &Project,
    disk: &dyn Files,
    warnings: &mut Vec<Warning>,
) -> Result<Templates, Error> {
    let mut all = Templates::new();
    for (name, service) in &project.services {
        let remarks = &mut Remarks::new(format!("services.{name}"), warnings);
        let mut request = plain(service, remarks)?;
        request.config.image = project.image_of(name);
        request.config.labels = labels::of_service(project, name, service);
        let host = &mut request.host_config;
        limits::apply(service, host, remarks)?;
        security(project, service, disk, host).map_err(|why| remarks.error("security_opt", why))?;
        mounts::apply(project, service, host, remarks)?;
        let files = files::apply(project, service, disk, host, remarks)?;
        networks::apply(project, service, &mut request, remarks)?;
        all.insert(
            name.clone(),
            Template {
                name: name.clone(),
                service: service.clone(),
                request,
                files,
            },
        );
    }
    Ok(all)
}

/// Formats variables as `NAME=VALUE`. A name alone unsets the image's variable.
pub fn variables(variables: &Variables) -> Vec<String> {
    let one = |(name, value): (&String, &Option<String>)| match value {
        Some(value) => format!("{name}={value}"),
        None => name.clone(),
    };
    variables.iter().map(one).collect()
}

/// Converts the keys that map directly to request fields.
fn plain(service: &Service, remarks: &mut Remarks<'_>) -> Result<CreateRequest, Error> {
    #[rustfmt::skip]
    let Service {
        annotations, cap_add, cap_drop, cgroup, cgroup_parent, command, cpu_count, cpu_percent, cpu_period, cpu_quota,
        cpu_rt_period, cpu_rt_runtime, cpu_shares, cpuset, credential_spec, device_cgroup_rules, dns, dns_opt, dns_search,
        domainname, entrypoint, environment, extra_hosts, group_add, healthcheck, hostname, init, ipc, isolation,
        logging, mem_swappiness, memswap_limit, models, oom_kill_disable, oom_score_adj, pid, privileged, provider,
        read_only, runtime, shm_size, stdin_open, stop_grace_period, stop_signal, storage_opt, sysctls, tty,
        use_api_socket, user, userns_mode, uts, working_dir,
        // In this file and in `labels`.
        image: _, labels: _, security_opt: _,
        // In `limits`.
        blkio_config: _, cpus: _, deploy: _, devices: _, mem_limit: _, mem_reservation: _, pids_limit: _, restart: _,
        gpus: _, ulimits: _,
        // In `mounts`, `files` and `networks`.
        tmpfs: _, volumes: _, configs: _, secrets: _, expose: _, mac_address: _, network_mode: _, networks: _, ports: _,
        // In `instance` and the plan.
        container_name: _, external_links: _, links: _, volumes_from: _, pre_start: _, scale: _,
        // Handled by the client.
        attach: _, build: _, depends_on: _, develop: _, platform: _, post_start: _, pre_stop: _, profiles: _,
        pull_policy: _, pull_refresh_after: _, extensions,
    } = service.clone();
    remarks.refuse("cpu_rt_period", &cpu_rt_period, NOT_BUILT)?;
    remarks.refuse("cpu_rt_runtime", &cpu_rt_runtime, NOT_BUILT)?;
    remarks.refuse("storage_opt", &storage_opt, NOT_BUILT)?;
    remarks.refuse(
        "models",
        &models,
        "there is no model runner; run one as a service",
    )?;
    remarks.refuse(
        "provider",
        &provider,
        "providers are not supported; give the service an image",
    )?;
    remarks.refuse(
        "use_api_socket",
        &use_api_socket,
        "it is not supported; mount the daemon's socket under volumes",
    )?;
    remarks.ignore(
        crate::SCHEDULE,
        &extensions.get(crate::SCHEDULE),
        "only stacks have schedules; the container starts now",
    );
    remarks.ignore(
        crate::model::HOST_WAIT,
        &extensions.get(crate::model::HOST_WAIT),
        "only the tasks of a stack move to other hosts",
    );
    let windows = "it is for Windows";
    remarks.ignore("credential_spec", &credential_spec, windows);
    remarks.ignore("cpu_count", &cpu_count, windows);
    remarks.ignore("cpu_percent", &cpu_percent, windows);

    let config = Config {
        hostname,
        domainname,
        user,
        tty,
        working_dir,
        stop_signal,
        attach_stdout: true,
        attach_stderr: true,
        open_stdin: stdin_open,
        env: list(variables(&environment)),
        cmd: command.map(StrSlice),
        // An empty list clears the image's entrypoint and keeps its command. `[""]` would clear both.
        entrypoint: entrypoint.map(StrSlice),
        healthcheck: healthcheck.map(health),
        stop_timeout: stop_grace_period
            .map(|nanos| signed(nanos.unsigned_abs().div_ceil(NANOS_PER_SECOND))),
        ..Config::default()
    };
    let logging = logging.unwrap_or_default();
    let host_config = HostConfig {
        annotations,
        cgroup_parent,
        cpu_period,
        cpu_quota,
        cpu_shares,
        init,
        isolation,
        oom_score_adj,
        privileged,
        runtime,
        shm_size,
        sysctls,
        userns_mode,
        cap_add: list(cap_add),
        cap_drop: list(cap_drop),
        cgroupns_mode: cgroup,
        cpuset_cpus: cpuset,
        device_cgroup_rules: list(device_cgroup_rules),
        dns: list(dns),
        dns_options: list(dns_opt),
        dns_search: list(dns_search),
        extra_hosts: list(
            extra_hosts
                .iter()
                .map(|it| format!("{}:{}", it.host, it.address)),
        ),
        group_add: list(group_add),
        ipc_mode: ipc,
        log_config: LogConfig {
            kind: logging.driver,
            config: logging.options,
        },
        memory_swap: memswap_limit,
        memory_swappiness: mem_swappiness,
        oom_kill_disable: oom_kill_disable.then_some(true),
        pid_mode: pid,
        readonly_rootfs: read_only,
        uts_mode: uts,
        ..HostConfig::default()
    };
    Ok(CreateRequest {
        config,
        host_config,
        ..CreateRequest::default()
    })
}

fn health(check: Healthcheck) -> HealthConfig {
    let Healthcheck {
        test,
        timeout,
        interval,
        retries,
        start_period,
        start_interval,
        disable,
    } = check;
    HealthConfig {
        test: if disable {
            vec!["NONE".to_owned()]
        } else {
            test
        },
        retries: signed(retries),
        interval,
        timeout,
        start_period,
        start_interval,
    }
}

fn security(
    project: &Project,
    service: &Service,
    disk: &dyn Files,
    host: &mut HostConfig,
) -> Result<(), String> {
    let mut options = Vec::new();
    for option in &service.security_opt {
        match option.split_once(['=', ':']) {
            Some(("systempaths", "unconfined")) => {
                host.masked_paths = Some(Vec::new());
                host.readonly_paths = Some(Vec::new());
            }
            Some(("seccomp", path)) if !matches!(path, "unconfined" | "builtin") => {
                let path = files::below(&project.directory, path);
                let text = disk
                    .text(&path)?
                    .ok_or_else(|| format!("there is no file {path}"))?;
                let profile: serde_json::Value = serde_json::from_str(&text)
                    .map_err(|why| format!("{path} is not valid JSON: {why}"))?;
                options.push(format!("seccomp={profile}"));
            }
            _ => options.push(option.clone()),
        }
    }
    host.security_opt = list(options);
    Ok(())
}
