//! Builds the supervisor's spec from a container's record.

use crate::config::{MountConfig, MountKind, NetworkMode, ReadOnlyRecursion, SeccompConfig};
use crate::error::CreateError;
use crate::inject::{Injected, InjectedVariable};
use crate::limits::unsigned;
use crate::paths::Paths;
use crate::record::ContainerRecord;
use sandbox::spec::{
    self, ContainerSpec, Device, InjectedFile, Mount, Network, Propagation, Rlimit, Rootfs, Seccomp,
};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Mount propagation by Docker's name.
pub(crate) fn propagation(name: &str) -> Result<Propagation, CreateError> {
    Ok(match name {
        "" | "rprivate" => Propagation::Rprivate,
        "private" => Propagation::Private,
        "rslave" => Propagation::Rslave,
        "slave" => Propagation::Slave,
        "rshared" => Propagation::Rshared,
        "shared" => Propagation::Shared,
        other => {
            let text = format!(
                "invalid mount config for type \"bind\": invalid propagation mode: {other}"
            );
            return Err(CreateError::Invalid(text));
        }
    })
}

/// Paths of volumes on the host by their targets in the container.
pub(crate) type Sources = BTreeMap<PathBuf, PathBuf>;

/// Builds the spec for the supervisor. The caller sets the cgroup parent.
pub(crate) fn build(
    record: &ContainerRecord,
    paths: &Paths,
    mut lower: Vec<PathBuf>,
    sources: &Sources,
    injected: Injected,
) -> Result<ContainerSpec, CreateError> {
    let (config, process) = (&record.config, &record.process);
    let files = paths.container(&record.id);
    let root = paths.rootfs(&record.id);
    // Without layers there is no overlay, and a build step must see only its own.
    if !lower.is_empty() && !crate::step::is_step(&record.id) {
        lower.extend(paths.mount_points());
    }
    let rootfs = Rootfs::Overlay {
        lower,
        upper: root.join("upper"),
        work: root.join("work"),
        merged: root.join("merged"),
    };
    let log = crate::logs::file(record).map_err(CreateError::Invalid)?;
    let mut spec = ContainerSpec::new(&record.id, rootfs, process.args(), "", log);
    spec.env = environment(&process.env, injected.env);
    spec.files = injected.files.into_iter().map(file).collect();
    (spec.trees, spec.user_directories) = (injected.trees, injected.user_directories);
    spec.cwd.clone_from(&process.working_dir);
    spec.user.clone_from(&process.user);
    spec.hostname.clone_from(&process.hostname);
    spec.hosts_file = Some(files.join("hosts"));
    // As in BuildKit, a step may write this file of the image.
    spec.hostname_file = (!crate::step::is_step(&record.id)).then(|| files.join("hostname"));
    spec.resolv_file = Some(files.join("resolv.conf"));
    spec.network = match &config.network {
        NetworkMode::Host => Network::Host,
        // The latter two get their namespace at start.
        NetworkMode::Loopback | NetworkMode::Connected(_) | NetworkMode::Container(_) => {
            Network::Loopback
        }
        NetworkMode::Joined { namespace, .. } => Network::Joined(namespace.clone()),
    };
    let mounts = config.mounts.iter().map(|m| mount(m, config, sources));
    spec.mounts = mounts.collect::<Result<_, _>>()?;
    spec.init = config.init;
    spec.tty = config.tty;
    (spec.terminal_size.height, spec.terminal_size.width) = config.console_size.unwrap_or_default();
    spec.open_stdin = config.open_stdin;
    apply_privileges(config, &mut spec);
    spec.sysctls = config.sysctls.clone().into_iter().collect();
    spec.rlimits = config.ulimits.iter().map(rlimit).collect();
    spec.oom_score_adj = config.oom_score_adj;
    spec.resources = config.resources.limits();
    spec.namespaces = crate::sharing::namespaces(config);
    spec.domain_name.clone_from(&config.domain_name);
    spec.shm_size = match config.ipc {
        crate::IpcMode::None => 0,
        _ => config.shm_size.unwrap_or(spec.shm_size),
    };
    Ok(spec)
}

fn apply_privileges(config: &crate::ContainerConfig, spec: &mut ContainerSpec) {
    spec.groups.clone_from(&config.groups);
    spec.devices = config.devices.iter().map(device).collect();
    spec.privileged = config.privileged;
    spec.seccomp = match &config.seccomp {
        SeccompConfig::Default => Seccomp::Default,
        SeccompConfig::Unconfined => Seccomp::Unconfined,
        SeccompConfig::Custom(profile) => Seccomp::Custom(profile.clone()),
    };
    if config.unusable_profile().is_none() {
        spec.apparmor_profile.clone_from(&config.apparmor);
    }
    spec.readonly_root = config.read_only;
    spec.no_new_privileges = config.no_new_privileges;
    spec.cap_add.clone_from(&config.cap_add);
    spec.cap_drop.clone_from(&config.cap_drop);
    spec.device_rules.clone_from(&config.device_rules);
    spec.masked_paths.clone_from(&config.masked_paths);
    spec.readonly_paths.clone_from(&config.readonly_paths);
}

fn rlimit(ulimit: &crate::config::UlimitConfig) -> Rlimit {
    Rlimit {
        name: ulimit.name.clone(),
        soft: unsigned(ulimit.soft),
        hard: unsigned(ulimit.hard),
    }
}

/// An injected variable replaces one of the same name.
fn environment(env: &[String], injected: Vec<InjectedVariable>) -> Vec<String> {
    let name = |variable: &str| variable.split('=').next().unwrap_or_default().to_owned();
    let names = BTreeSet::from_iter(injected.iter().map(|it| &it.name));
    let stays = |variable: &&String| !names.contains(&name(variable));
    let mut env: Vec<String> = env.iter().filter(stays).cloned().collect();
    env.extend(
        injected
            .into_iter()
            .map(|i| format!("{}={}", i.name, i.value)),
    );
    env
}

fn file(file: crate::inject::InjectedFile) -> InjectedFile {
    InjectedFile {
        target: file.target,
        uid: file.uid,
        gid: file.gid,
        mode: file.mode,
        data: file.data.to_vec(),
    }
}

fn device(device: &crate::config::DeviceConfig) -> Device {
    Device {
        host: device.host.clone(),
        container: device.container.clone(),
        permissions: device.permissions.clone(),
        settings: spec::NodeSettings::default(),
    }
}

fn mount(
    mount: &MountConfig,
    config: &crate::ContainerConfig,
    sources: &Sources,
) -> Result<Mount, CreateError> {
    let target = mount.target.clone();
    Ok(match &mount.kind {
        MountKind::Bind {
            source,
            propagation: mode,
            recursive,
            create_source: _,
            recursion,
        } => Mount::Bind {
            source: source.clone(),
            target,
            readonly: mount.read_only,
            readonly_recursive: match recursion {
                ReadOnlyRecursion::IfPossible => spec::ReadOnlyRecursion::IfPossible,
                ReadOnlyRecursion::Off => spec::ReadOnlyRecursion::Off,
                ReadOnlyRecursion::Force => spec::ReadOnlyRecursion::Force,
            },
            recursive: *recursive,
            propagation: match config.is_slave_by_default(mount) {
                true => Propagation::RslaveIfShared,
                false => propagation(mode)?,
            },
        },
        MountKind::Volume(crate::VolumeMount { name, .. })
        | MountKind::Image(crate::ImageMount {
            reference: name, ..
        }) => Mount::Bind {
            source: sources
                .get(&target)
                .cloned()
                .ok_or_else(|| crate::VolumeError::NotFound(name.clone()))?,
            target,
            readonly: mount.read_only,
            readonly_recursive: spec::ReadOnlyRecursion::IfPossible,
            recursive: true,
            propagation: Propagation::Rprivate,
        },
        MountKind::Tmpfs {
            size,
            mode,
            options,
        } => Mount::Tmpfs {
            target,
            size: *size,
            mode: *mode,
            options: tmpfs_options(mount.read_only, options),
        },
    })
}

/// Docker's default options for a service's tmpfs, followed by the requested ones.
fn tmpfs_options(read_only: bool, asked: &[String]) -> Vec<String> {
    let mut options = vec!["noexec".to_owned(), "nosuid".into(), "nodev".into()];
    if read_only {
        options.push("ro".into());
    }
    options.extend_from_slice(asked);
    options
}
