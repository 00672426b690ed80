//! Converts an assigned task to a container configuration.

use crate::template::expand;
use crate::{
    NODE_ID_LABEL, SERVICE_ID_LABEL, SERVICE_NAME_LABEL, TASK_ID_LABEL, TASK_LABEL, TASK_NAME_LABEL,
};
use engine::CreateError;
use engine::{
    ContainerConfig, ContainerDefaults, DeviceConfig, DnsConfig, HealthConfig, JoinedNetwork,
    NetworkMode, ResourceConfig, SeccompConfig, UlimitConfig,
};
use model::assignment::AssignedTask;
use model::container::{
    AppArmorMode, ContainerSpec, Device, Healthcheck, SeccompOption, SelinuxContext, Ulimit,
};
use model::task::{GenericResource, GenericValue, Limits, Platform, Swap};
use model::{Labels, NetworkId, NodeId};
use notation::template::Budget;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The node that a task runs on, for labels, templates and its policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeContext {
    /// The node's ID.
    pub id: NodeId,
    /// The node's hostname.
    pub hostname: String,
    /// The node's architecture and operating system.
    pub platform: Platform,
    /// Whether services may request devices and privileged mode on this node.
    pub allows_privileged: bool,
    /// The monitor socket on the host.
    pub monitor_socket: PathBuf,
    /// The directory in which the tasks' network namespaces are mounted, named by task ID.
    pub namespaces: PathBuf,
    /// Network names by ID.
    pub networks: BTreeMap<NetworkId, String>,
    /// The ingress network, if the task is attached to it.
    pub ingress: Option<NetworkId>,
}

/// Docker's name for a task's container. The slot of a global service's task is its node ID.
pub(crate) fn task_name(task: &AssignedTask, node: &NodeContext) -> String {
    format!("{}.{}.{}", task.service_name, slot(task, node), task.id)
}

pub(crate) fn slot(task: &AssignedTask, node: &NodeContext) -> String {
    match task.slot {
        0 => node.id.to_string(),
        slot => slot.to_string(),
    }
}

fn invalid<T>(text: impl Into<String>) -> Result<T, CreateError> {
    Err(CreateError::Invalid(text.into()))
}

/// Builds the configuration of a task's container, with Docker's name and labels.
///
/// # Errors
/// Fails if the task spec is invalid, or requests something that is unsupported or not allowed on this node.
pub fn container_config(
    task: &AssignedTask,
    node: &NodeContext,
    defaults: &ContainerDefaults,
) -> Result<ContainerConfig, CreateError> {
    let spec = &task.spec.container;
    check(spec, node)?;
    let context = crate::template::context(task, node);
    // Managers expand the hostname and the sources too, with the same budgets.
    let (hostname, sources) = (Budget::for_names(), Budget::for_names());
    let fields = Budget::for_fields();
    let within =
        |text: &str, budget: &Budget| expand(text, &context, budget).map_err(CreateError::Invalid);
    let text = |text: &str| within(text, &fields);
    let texts = |list: &[String]| list.iter().map(|item| text(item)).collect::<Result<_, _>>();
    let mut env: Vec<String> = texts(&spec.env)?;
    let (device_requests, others) = crate::devices::split(&task.generic, &defaults.cdi);
    env.extend(resource_variables(&others));
    let network = if task.spec.uses_host_network() {
        NetworkMode::Host
    } else {
        let networks = task.attachments.iter().map(|attachment| {
            let id = &attachment.network;
            let addresses = attachment.addresses.iter();
            JoinedNetwork {
                id: id.to_string(),
                name: node
                    .networks
                    .get(id)
                    .cloned()
                    .unwrap_or_else(|| id.to_string()),
                addresses: addresses.map(|a| (a.addr(), a.prefix_len())).collect(),
                ingress: node.ingress.as_ref() == Some(id),
            }
        });
        NetworkMode::Joined {
            namespace: node.namespaces.join(task.id.as_str()),
            networks: networks.collect(),
        }
    };
    let privileges = spec.privileges.clone().unwrap_or_default();
    let mut config = ContainerConfig {
        name: task_name(task, node),
        image: spec.image.clone(),
        entrypoint: spec.command.clone(),
        command: spec.args.clone(),
        env,
        working_dir: spec.dir.clone(),
        user: spec.user.clone(),
        hostname: within(&spec.hostname, &hostname)?,
        labels: labels(task, node),
        stop_signal: spec.stop_signal.clone(),
        stop_timeout: spec.stop_grace_period,
        drain_period: spec.drain_period,
        network,
        managed: true,
        mounts: crate::mounts::mounts(&spec.mounts, |source| within(source, &sources), text)?,
        read_only: spec.read_only,
        no_new_privileges: privileges.no_new_privileges,
        cap_add: spec.cap_add.clone(),
        cap_drop: spec.cap_drop.clone(),
        sysctls: spec.sysctls.clone(),
        ulimits: spec.ulimits.iter().map(ulimit).collect(),
        oom_score_adj: oom_score_adj(spec.oom_score_adj)?
            .or_else(|| crate::oom::default_score(task)),
        resources: resources(task.spec.limits(), task.spec.swap()),
        extra_hosts: spec.hosts.clone(),
        dns: dns(spec),
        log: match (task.spec.log_driver.as_ref()).or(task.default_log_driver.as_deref()) {
            // The driver's server is the original's.
            Some(_) if task.is_closed => defaults.log.clone(),
            Some(driver) => defaults
                .log
                .with(driver.clone())
                .map_err(CreateError::Invalid)?,
            None => defaults.log.clone(),
        },
        groups: spec.groups.clone(),
        init: spec.init.unwrap_or(defaults.init),
        // `inspect` shows what the service asked for, and not the daemon's default.
        verbatim: BTreeMap::from([("Init".to_owned(), spec.init.into())]),
        tty: spec.tty,
        open_stdin: spec.open_stdin,
        // See `ContainerConfig::is_for_one_client`.
        stdin_once: task.spec.one_off_of().is_some(),
        healthcheck: spec.healthcheck.as_ref().map(healthcheck),
        devices: spec.devices.iter().map(device).collect(),
        device_requests,
        privileged: spec.privileged,
        seccomp: seccomp(privileges.seccomp.as_ref())?,
        apparmor: match privileges.apparmor {
            Some(AppArmorMode::Disabled) => Some("unconfined".into()),
            Some(AppArmorMode::Default) | None => None,
        },
        selinux: privileges.selinux.as_ref().and_then(selinux),
        ..ContainerConfig::default()
    };
    defaults.fill(&mut config);
    let labels = model::VolumeLabels::of(&task.service_labels);
    let sync = labels.standbys.ok().flatten().filter(|it| it.is_sync);
    if (sync.is_some() || labels.tracks_writes) && task.stamp.is_empty() {
        for mount in &mut config.mounts {
            if let engine::MountKind::Volume(volume) = &mut mount.kind {
                let is_claimed = task.claims.iter().any(|it| it.volume == volume.name);
                let is_possible = is_claimed && defaults.remap.is_none();
                volume.served = is_possible && sync.is_some();
                volume.tracked = is_possible && labels.tracks_writes;
                let needs_standby = sync.is_some_and(|it| it.needs_standby);
                volume.needs_server = is_claimed && needs_standby && !mount.read_only;
            }
        }
    }
    if let Some(target) = &spec.monitor_socket {
        let socket = crate::mounts::socket(&node.monitor_socket, target);
        config.mounts.push(socket);
    }
    Ok(config)
}

/// Rejects options that are unsupported or not allowed on this node.
fn check(spec: &ContainerSpec, node: &NodeContext) -> Result<(), CreateError> {
    let asks = match (spec.privileged, spec.devices.is_empty()) {
        (true, _) => Some("privileges"),
        (false, false) => Some("devices of the host"),
        (false, true) => None,
    };
    if let Some(what) = asks.filter(|_| !node.allows_privileged) {
        return invalid(format!(
            "this node does not allow services to ask for {what}: start its daemon with \
             --allow-privileged-services (or \"allow-privileged-services\": true in its configuration file)"
        ));
    }
    let isolation = spec.isolation.to_ascii_lowercase();
    if !matches!(isolation.as_str(), "" | "default") {
        return invalid(format!(
            "invalid isolation ({}): only \"default\" is supported on Linux",
            spec.isolation
        ));
    }
    Ok(())
}

/// Docker's variables for generic resources: `DOCKER_RESOURCE_GPU=a,b`, or a number.
fn resource_variables(resources: &[GenericResource]) -> Vec<String> {
    let mut kinds: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for resource in resources {
        let value = match &resource.value {
            GenericValue::Discrete(number) => number.to_string(),
            GenericValue::Named(name) => name.clone(),
        };
        kinds.entry(&resource.kind).or_default().push(value);
    }
    let variable = |(kind, values): (&str, Vec<String>)| {
        format!(
            "DOCKER_RESOURCE_{}={}",
            kind.to_uppercase(),
            values.join(",")
        )
    };
    kinds.into_iter().map(variable).collect()
}

fn healthcheck(check: &Healthcheck) -> HealthConfig {
    HealthConfig {
        test: check.test.clone(),
        interval: check.interval,
        timeout: check.timeout,
        start_period: check.start_period,
        start_interval: check.start_interval,
        retries: check.retries,
    }
}

/// Uses Docker's defaults if the container path or the permissions are empty.
fn device(device: &Device) -> DeviceConfig {
    let or = |text: &str, default: &str| if text.is_empty() { default } else { text }.to_owned();
    DeviceConfig {
        host: device.host_path.clone().into(),
        container: or(&device.container_path, &device.host_path).into(),
        permissions: or(&device.permissions, "rwm"),
    }
}

fn seccomp(option: Option<&SeccompOption>) -> Result<SeccompConfig, CreateError> {
    Ok(match option {
        None | Some(SeccompOption::Default) => SeccompConfig::Default,
        Some(SeccompOption::Unconfined) => SeccompConfig::Unconfined,
        Some(SeccompOption::Custom(profile)) => {
            SeccompConfig::Custom(sandbox::profile_text(profile).map_err(CreateError::Invalid)?)
        }
    })
}

/// Empty parts get the defaults of the standard container policy.
fn selinux(context: &SelinuxContext) -> Option<String> {
    let parts = [
        (&context.user, "system_u"),
        (&context.role, "system_r"),
        (&context.kind, "container_t"),
        (&context.level, "s0"),
    ];
    if context.disable || parts.iter().all(|(part, _)| part.is_empty()) {
        return None;
    }
    let parts = parts.map(|(part, default)| match part.as_str() {
        "" => default.to_owned(),
        part => part.to_owned(),
    });
    Some(parts.join(":"))
}

/// System labels override user labels.
fn labels(task: &AssignedTask, node: &NodeContext) -> Labels {
    let mut labels = task.spec.container.labels.clone();
    let system = [
        (TASK_LABEL, String::new()),
        (TASK_ID_LABEL, task.id.to_string()),
        (TASK_NAME_LABEL, task_name(task, node)),
        (NODE_ID_LABEL, node.id.to_string()),
        (SERVICE_ID_LABEL, task.service.to_string()),
        (SERVICE_NAME_LABEL, task.service_name.to_string()),
    ];
    labels.extend(system.map(|(name, value)| (name.to_owned(), value)));
    labels
}

fn ulimit(ulimit: &Ulimit) -> UlimitConfig {
    UlimitConfig {
        name: ulimit.name.clone(),
        soft: ulimit.soft,
        hard: ulimit.hard,
    }
}

/// 0 means unset, because Docker's CLI omits it.
fn oom_score_adj(score: i64) -> Result<Option<i32>, CreateError> {
    match i32::try_from(score) {
        Ok(0) => Ok(None),
        Ok(score) if (-1000..=1000).contains(&score) => Ok(Some(score)),
        _ => Err(CreateError::Invalid(format!(
            "Invalid value {score}, range for oom score adj is [-1000, 1000]"
        ))),
    }
}

fn resources(limits: Limits, swap: Swap) -> ResourceConfig {
    let positive = |limit: i64| u64::try_from(limit).unwrap_or(0);
    let mut config = ResourceConfig {
        nano_cpus: positive(limits.nano_cpus),
        memory_bytes: positive(limits.memory_bytes),
        pids: positive(limits.pids),
        ..ResourceConfig::default()
    };
    // A container's limit is that of memory and swap together.
    config.tuning.memory_swap = match swap.bytes {
        None => 0,
        Some(..0) => -1,
        Some(bytes) => limits.memory_bytes.saturating_add(bytes),
    };
    config.tuning.swappiness = swap.swappiness.and_then(|it| u64::try_from(it).ok());
    config
}

fn dns(spec: &ContainerSpec) -> DnsConfig {
    let own = spec.dns.clone().unwrap_or_default();
    DnsConfig {
        nameservers: own.nameservers,
        search: own.search,
        options: own.options,
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use model::container::Privileges;
    use model::task::{NetworkAttachment, ResourceRequirements};
    use model::{DesiredState, TaskSpec};
    use std::sync::Arc;
    use std::time::Duration;

    #[test]
    fn swap_is_added_to_the_memory_limit() {
        let limits = Limits {
            memory_bytes: 100,
            ..Limits::default()
        };
        for (asked, applied) in [
            ((None, None), (0, None)),
            ((Some(0), Some(0)), (100, Some(0))),
            ((Some(20), Some(60)), (120, Some(60))),
            ((Some(-1), Some(-1)), (-1, None)),
        ] {
            let (bytes, swappiness) = asked;
            let tuning = resources(limits, Swap { bytes, swappiness }).tuning;
            assert_eq!((tuning.memory_swap, tuning.swappiness), applied);
        }
    }

    pub(crate) fn node() -> NodeContext {
        NodeContext {
            id: "node1".into(),
            hostname: "box".into(),
            platform: Platform {
                architecture: "x86_64".into(),
                os: "linux".into(),
            },
            allows_privileged: false,
            monitor_socket: "/run/monitor.sock".into(),
            namespaces: "/run/namespaces".into(),
            networks: BTreeMap::new(),
            ingress: None,
        }
    }

    pub(crate) fn task(change: impl FnOnce(&mut TaskSpec)) -> AssignedTask {
        let mut spec = TaskSpec::default();
        change(&mut spec);
        AssignedTask {
            id: "task1".into(),
            service: "service1".into(),
            service_name: "web".into(),
            service_labels: Arc::new([("tier".to_owned(), "front".to_owned())].into()),
            slot: 3,
            spec: Arc::new(spec),
            desired: DesiredState::Running,
            generic: vec![],
            registry_auth: None,
            attachments: vec![],
            ports: vec![],
            claims: Vec::new(),
            default_log_driver: None,
            stamp: String::new(),
            initializes: false,
            is_closed: false,
            is_gated: false,
            awaited: Default::default(),
        }
    }

    fn converted(task: &AssignedTask, node: &NodeContext) -> Result<ContainerConfig, CreateError> {
        container_config(task, node, &ContainerDefaults::default())
    }

    fn refused(change: impl FnOnce(&mut TaskSpec)) -> String {
        converted(&task(change), &node()).unwrap_err().to_string()
    }

    #[test]
    fn a_task_becomes_a_container_with_dockers_name_and_labels() {
        let task = task(|spec| {
            let container = &mut spec.container;
            container.image = "busybox:1".into();
            container.command = vec!["top".into()];
            container.args = vec!["-b".into()];
            container.env = vec!["SLOT={{.Task.Slot}}".into()];
            container.hostname = "{{.Service.Name}}-{{.Task.Slot}}".into();
            container.labels.insert("mine".into(), "1".into());
            container
                .labels
                .insert(TASK_ID_LABEL.into(), "a lie".into());
            container.stop_grace_period = Some(Duration::from_secs(3));
            spec.resources = Some(ResourceRequirements {
                limits: Some(Limits {
                    nano_cpus: 500_000_000,
                    memory_bytes: 64 << 20,
                    pids: 0,
                }),
                ..ResourceRequirements::default()
            });
            spec.networks = vec![NetworkAttachment {
                target: "host".into(),
                ..Default::default()
            }];
        });
        let config = converted(&task, &node()).unwrap();
        assert_eq!(config.name, "web.3.task1");
        assert_eq!(config.entrypoint, ["top"]);
        assert_eq!(config.command, ["-b"]);
        assert_eq!(config.env, ["SLOT=3"]);
        assert_eq!(config.hostname, "web-3");
        assert_eq!(config.network, NetworkMode::Host);
        assert_eq!(config.stop_timeout, Some(Duration::from_secs(3)));
        assert_eq!(config.resources.nano_cpus, 500_000_000);
        let labels: Vec<(&str, &str)> = config
            .labels
            .iter()
            .map(|(k, v)| (k.as_str(), v.as_str()))
            .collect();
        assert_eq!(
            labels,
            [
                (NODE_ID_LABEL, "node1"),
                (SERVICE_ID_LABEL, "service1"),
                (SERVICE_NAME_LABEL, "web"),
                (TASK_LABEL, ""),
                (TASK_ID_LABEL, "task1"),
                (TASK_NAME_LABEL, "web.3.task1"),
                ("mine", "1"),
            ]
        );
    }

    #[test]
    fn the_kernel_kills_jobs_first_and_tasks_with_data_last() {
        let score = |task: &AssignedTask| converted(task, &node()).unwrap().oom_score_adj;
        let mut job = task(|_| {});
        job.desired = model::DesiredState::Complete;
        let with_data = task(|spec| {
            spec.container.mounts.push(model::container::Mount {
                kind: model::container::MountKind::Volume(None),
                source: "data".into(),
                target: "/data".into(),
                read_only: false,
                consistency: String::new(),
            });
        });
        assert!(score(&job) >= score(&task(|_| {})).max(Some(900)));
        assert!(score(&task(|_| {})) >= Some(500));
        assert_eq!(score(&with_data), None);
        assert_eq!(
            score(&task(|spec| spec.container.oom_score_adj = 7)),
            Some(7)
        );
    }

    #[test]
    fn generic_resources_are_variables() {
        let mut task = task(|spec| spec.container.env = vec!["A=1".into()]);
        let resource = |kind: &str, value| GenericResource {
            kind: kind.into(),
            value,
        };
        task.generic = vec![
            resource("gpu", GenericValue::Named("a".into())),
            resource("gpu", GenericValue::Named("b".into())),
            resource("fpga", GenericValue::Discrete(3)),
        ];
        let env = converted(&task, &node()).unwrap().env;
        let expected = ["A=1", "DOCKER_RESOURCE_FPGA=3", "DOCKER_RESOURCE_GPU=a,b"];
        assert_eq!(env, expected);
    }

    #[test]
    fn security_options_are_converted() {
        let task = task(|spec| {
            spec.container.privileges = Some(Privileges {
                no_new_privileges: true,
                selinux: Some(SelinuxContext {
                    kind: "my_t".into(),
                    ..SelinuxContext::default()
                }),
                seccomp: Some(SeccompOption::Custom(b"{}".to_vec())),
                apparmor: Some(AppArmorMode::Disabled),
            });
        });
        let config = converted(&task, &node()).unwrap();
        assert!(config.no_new_privileges);
        assert_eq!(config.selinux.as_deref(), Some("system_u:system_r:my_t:s0"));
        assert_eq!(config.seccomp, SeccompConfig::Custom("{}".into()));
        assert_eq!(config.apparmor.as_deref(), Some("unconfined"));
        let disabled = SelinuxContext {
            disable: true,
            ..SelinuxContext::default()
        };
        assert_eq!(selinux(&disabled), None);
    }

    #[test]
    fn privileges_are_for_nodes_that_allow_them() {
        let device = || Device {
            host_path: "/dev/fuse".into(),
            container_path: String::new(),
            permissions: String::new(),
        };
        let text = refused(|spec| spec.container.privileged = true);
        assert!(text.contains("--allow-privileged-services"), "{text}");
        let text = refused(|spec| spec.container.devices = vec![device()]);
        assert!(text.contains("devices of the host"), "{text}");
        let allowed = NodeContext {
            allows_privileged: true,
            ..node()
        };
        let task = task(|spec| {
            spec.container.privileged = true;
            spec.container.devices = vec![device()];
        });
        let config = converted(&task, &allowed).unwrap();
        assert!(config.privileged);
        let device = &config.devices[0];
        assert_eq!(device.container, device.host);
        assert_eq!(device.permissions, "rwm");
    }

    #[test]
    fn invalid_specs_are_rejected() {
        let isolation = refused(|spec| spec.container.isolation = "hyperv".into());
        assert!(isolation.contains("hyperv"), "{isolation}");
        let score = refused(|spec| spec.container.oom_score_adj = 2000);
        assert!(score.contains("[-1000, 1000]"), "{score}");
        let template = refused(|spec| spec.container.env = vec!["A={{.Nope}}".into()]);
        assert!(template.contains("invalid template"), "{template}");
    }

    #[test]
    fn unset_options_use_the_host_defaults() {
        let limit = |name: &str, soft| UlimitConfig {
            name: name.into(),
            soft,
            hard: 9,
        };
        let log = engine::LogConfig {
            max_size: 1000,
            max_files: 1,
            ..Default::default()
        };
        let defaults = ContainerDefaults {
            remap: None,
            cdi: Default::default(),
            log: log.clone(),
            ulimits: vec![limit("nofile", 1), limit("nproc", 2)],
            no_new_privileges: true,
            init: true,
            stop_timeout: Some(Duration::from_secs(7)),
            dns: DnsConfig {
                nameservers: vec!["9.9.9.9".into()],
                search: vec!["host.example".into()],
                options: vec![],
            },
        };
        let open = container_config(&task(|_| {}), &node(), &defaults).unwrap();
        assert_eq!(open.log, log);
        assert_eq!(open.ulimits, defaults.ulimits);
        assert!(open.no_new_privileges && open.init);
        assert_eq!(open.stop_timeout, defaults.stop_timeout);
        assert_eq!(open.dns, defaults.dns);
        let says = task(|spec| {
            spec.container.init = Some(false);
            spec.container.stop_grace_period = Some(Duration::ZERO);
            spec.container.ulimits = vec![Ulimit {
                name: "nofile".into(),
                soft: 5,
                hard: 9,
            }];
            spec.container.dns = Some(model::container::DnsConfig {
                search: vec!["own.example".into()],
                ..Default::default()
            });
        });
        let says = container_config(&says, &node(), &defaults).unwrap();
        assert!(!says.init && says.verbatim["Init"] == false && open.verbatim["Init"].is_null());
        assert_eq!(says.stop_timeout, Some(Duration::ZERO));
        assert_eq!(says.ulimits, [limit("nofile", 5), limit("nproc", 2)]);
        assert_eq!(says.dns.search, ["own.example"]);
        assert_eq!(says.dns.nameservers, ["9.9.9.9"]);
    }
}
