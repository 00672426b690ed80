//! `HostConfig`, except for limits, security, mounts and networks.

use super::{invalid, mounts, or_null, refuse_unbuilt, resources, security, signed, unsigned};
use crate::ApiError;
use api_types::container::{self as json, HostConfig};
use engine::{
    ContainerConfig, ContainerDefaults, DnsConfig, IpcMode, LogConfig, NamespaceMode,
    RestartPolicy, SHM_SIZE, UlimitConfig,
};
use notation::address::extra_host;
use std::net::IpAddr;

/// The only runtime.
const RUNTIME: &str = "starling";

pub(super) fn read(
    asked: &HostConfig,
    defaults: &ContainerDefaults,
    config: &mut ContainerConfig,
) -> Result<(), ApiError> {
    check(asked)?;
    read_namespaces(asked, config)?;
    config.restart = restart_policy(&asked.restart_policy)?;
    config.auto_remove = asked.auto_remove;
    if config.auto_remove && config.restart != RestartPolicy::No {
        return invalid("can't create 'AutoRemove' container with restart policy");
    }
    config.log = LogConfig {
        driver: asked.log_config.kind.clone(),
        options: asked.log_config.config.clone(),
        ..defaults.log.clone()
    };
    if let Some(what) = model::validate::unbuilt_log(&config.log.asked()) {
        return Err(ApiError::not_built(&format!("the log driver {what}")));
    }
    let [rows, columns] = asked
        .console_size
        .map(|n| u16::try_from(n).unwrap_or(u16::MAX));
    config.console_size = Some((rows, columns)).filter(|size| *size != (0, 0));
    config.dns = dns(asked)?;
    let hosts = asked.extra_hosts.iter().flatten();
    config.extra_hosts = hosts
        .map(|host| hosts_line(host))
        .collect::<Result<_, _>>()?;
    let ulimits = asked.ulimits.iter().flatten().map(|limit| UlimitConfig {
        name: limit.name.clone(),
        soft: limit.soft,
        hard: limit.hard,
    });
    config.ulimits = ulimits.collect();
    config.oom_score_adj = match asked.oom_score_adj {
        0 => None,
        score @ -1000..=1000 => i32::try_from(score).ok(),
        score => {
            return invalid(format!(
                "Invalid value {score}, range for oom score adj is [-1000, 1000]"
            ));
        }
    };
    config.shm_size =
        Some(unsigned("ShmSize", asked.shm_size)?).filter(|size| ![0, SHM_SIZE].contains(size));
    config.init = asked.init.unwrap_or(defaults.init);
    config.volumes_from = asked.volumes_from.clone().unwrap_or_default();
    config.sysctls.clone_from(&asked.sysctls);
    config.cgroup_parent.clone_from(&asked.cgroup_parent);
    config.annotations.clone_from(&asked.annotations);
    config.id_file.clone_from(&asked.container_id_file);
    Ok(())
}

fn check(asked: &HostConfig) -> Result<(), ApiError> {
    // Docker's containers, and files written for them, use `runc` to mean the default runtime.
    if !["", RUNTIME, "runc", super::device_requests::NVIDIA_RUNTIME]
        .contains(&asked.runtime.as_str())
    {
        return invalid(format!(
            "unknown or invalid runtime name: {}",
            asked.runtime
        ));
    }
    if !["", "default"].contains(&asked.isolation.to_ascii_lowercase().as_str()) {
        return invalid(format!(
            "invalid isolation ({}): only \"default\" is supported on Linux",
            asked.isolation
        ));
    }
    refuse_unbuilt(&[(!asked.storage_opt.is_empty(), "--storage-opt")])
}

pub(crate) fn restart_policy(asked: &json::RestartPolicy) -> Result<RestartPolicy, ApiError> {
    let refused = |why: &str| invalid(format!("invalid restart policy: {why}"));
    match (
        asked.name.as_str(),
        u64::try_from(asked.maximum_retry_count),
    ) {
        ("", _) | ("no", Ok(0)) => Ok(RestartPolicy::No),
        ("always", Ok(0)) => Ok(RestartPolicy::Always),
        ("unless-stopped", Ok(0)) => Ok(RestartPolicy::UnlessStopped),
        ("on-failure", Ok(max)) => Ok(RestartPolicy::OnFailure { max }),
        ("on-failure", Err(_)) => refused("maximum retry count cannot be negative"),
        ("no" | "always" | "unless-stopped", _) => {
            refused("maximum retry count can only be used with 'on-failure'")
        }
        (other, _) => refused(&format!(
            "unknown policy '{other}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'"
        )),
    }
}

fn read_namespaces(asked: &HostConfig, config: &mut ContainerConfig) -> Result<(), ApiError> {
    config.pid = namespace("PID", &asked.pid_mode)?;
    config.uts = namespace("UTS", &asked.uts_mode)?;
    config.ipc = match asked.ipc_mode.as_str() {
        "shareable" => IpcMode::Shareable,
        "none" => IpcMode::None,
        other => match namespace("IPC", other)? {
            NamespaceMode::Private => IpcMode::Private,
            NamespaceMode::Host => IpcMode::Host,
            NamespaceMode::Container(name) => IpcMode::Container(name),
        },
    };
    config.host_cgroupns = match asked.cgroupns_mode.as_str() {
        "" | "private" => false,
        "host" => true,
        other => return invalid(format!("invalid cgroup namespace mode: {other}")),
    };
    config.host_userns = match asked.userns_mode.as_str() {
        "" | "private" => false,
        "host" => true,
        other => return invalid(format!("invalid USER mode: {other}")),
    };
    Ok(())
}

fn namespace(kind: &str, mode: &str) -> Result<NamespaceMode, ApiError> {
    match (mode, mode.strip_prefix("container:")) {
        ("" | "private", _) => Ok(NamespaceMode::Private),
        ("host", _) => Ok(NamespaceMode::Host),
        (_, Some(name)) if !name.is_empty() => Ok(NamespaceMode::Container(name.into())),
        _ => invalid(format!("invalid {kind} mode: {mode}")),
    }
}

fn dns(asked: &HostConfig) -> Result<DnsConfig, ApiError> {
    let dns = DnsConfig {
        nameservers: asked.dns.clone().unwrap_or_default(),
        search: asked.dns_search.clone().unwrap_or_default(),
        options: asked.dns_options.clone().unwrap_or_default(),
    };
    if let Some(bad) = dns
        .nameservers
        .iter()
        .find(|it| it.parse::<IpAddr>().is_err())
    {
        return invalid(format!("invalid DNS server {bad:?}: give its IP address"));
    }
    match dns
        .search
        .iter()
        .chain(&dns.options)
        .find(|it| it.contains(char::is_control))
    {
        Some(bad) => invalid(format!("invalid DNS search domain or option {bad:?}")),
        None => Ok(dns),
    }
}

/// Converts `name:address` into a line of `/etc/hosts`.
fn hosts_line(host: &str) -> Result<String, ApiError> {
    let (names, address) = extra_host(host).map_err(ApiError::bad_request)?;
    Ok(format!("{address} {names}"))
}

pub(super) fn show(config: &ContainerConfig) -> HostConfig {
    let (rows, columns) = config.console_size.unwrap_or_default();
    let hosts = config
        .extra_hosts
        .iter()
        .filter_map(|line| line.split_once(char::is_whitespace));
    let ulimits = config.ulimits.iter().map(|limit| json::Ulimit {
        name: limit.name.clone(),
        hard: limit.hard,
        soft: limit.soft,
    });
    let mut shown = HostConfig {
        container_id_file: config.id_file.clone(),
        log_config: show_log(&config.log),
        restart_policy: show_restart(config.restart),
        auto_remove: config.auto_remove,
        volumes_from: or_null(config.volumes_from.clone()),
        console_size: [rows.into(), columns.into()],
        annotations: config.annotations.clone(),
        dns: or_null(config.dns.nameservers.clone()),
        dns_search: or_null(config.dns.search.clone()),
        dns_options: or_null(config.dns.options.clone()),
        extra_hosts: or_null(hosts.map(|(address, names)| format!("{}:{address}", names.trim()))),
        oom_score_adj: config.oom_score_adj.unwrap_or(0).into(),
        shm_size: signed(config.shm_size.unwrap_or(SHM_SIZE)),
        sysctls: config.sysctls.clone(),
        runtime: RUNTIME.into(),
        cgroup_parent: config.cgroup_parent.clone(),
        ulimits: or_null(ulimits),
        init: config.init.then_some(true),
        ..HostConfig::default()
    };
    show_namespaces(config, &mut shown);
    security::show(config, &mut shown);
    resources::show(&config.resources, &mut shown);
    mounts::show(&config.mounts, &mut shown);
    shown
}

fn show_namespaces(config: &ContainerConfig, shown: &mut HostConfig) {
    let mode = |mode: &NamespaceMode| match mode {
        NamespaceMode::Private => String::new(),
        NamespaceMode::Host => "host".into(),
        NamespaceMode::Container(id) => format!("container:{id}"),
    };
    shown.pid_mode = mode(&config.pid);
    shown.uts_mode = mode(&config.uts);
    shown.ipc_mode = match &config.ipc {
        IpcMode::Private => "private".into(),
        IpcMode::Shareable => "shareable".into(),
        IpcMode::None => "none".into(),
        IpcMode::Host => "host".into(),
        IpcMode::Container(id) => format!("container:{id}"),
    };
    shown.cgroupns_mode = if config.host_cgroupns {
        "host"
    } else {
        "private"
    }
    .into();
    shown.userns_mode = if config.host_userns { "host" } else { "" }.into();
}

fn show_restart(policy: RestartPolicy) -> json::RestartPolicy {
    let (name, max) = match policy {
        RestartPolicy::No => ("no", 0),
        RestartPolicy::Always => ("always", 0),
        RestartPolicy::UnlessStopped => ("unless-stopped", 0),
        RestartPolicy::OnFailure { max } => ("on-failure", max),
    };
    json::RestartPolicy {
        name: name.into(),
        maximum_retry_count: signed(max),
    }
}

/// Omits the default rotation, which neither the client nor the daemon's settings have asked for.
fn show_log(log: &LogConfig) -> json::LogConfig {
    json::LogConfig {
        kind: log.name().into(),
        config: log.options.clone(),
    }
}
