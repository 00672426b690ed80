//! Finds the option through which a container's output could bypass a gate.

use crate::config::{
    ContainerConfig, IpcMode, MountKind, NamespaceMode, NetworkMode, SeccompConfig,
};
use notation::exits::Exit;
use std::path::Path;

/// This blocks.
pub(super) fn is_regular_file(path: &Path) -> bool {
    matches!(disk::is_file(path), Ok(true))
}

/// It names each field, so that a new one does not compile until it is classified.
pub(super) fn open_exit(config: &ContainerConfig, is_file: fn(&Path) -> bool) -> Option<Exit> {
    let ContainerConfig {
        network,
        pid,
        ipc,
        uts,
        mounts,
        cap_add,
        devices,
        device_requests,
        device_rules,
        nvidia_runtime,
        privileged,
        seccomp,
        // These change nothing outside the container, or only through its packets, its streams or `mounts`.
        name: _,
        managed: _,
        image: _,
        entrypoint: _,
        command: _,
        env: _,
        working_dir: _,
        user: _,
        hostname: _,
        labels: _,
        stop_signal: _,
        stop_timeout: _,
        drain_period: _,
        networking: _,
        data_root_binds: _,
        bound_volumes: _,
        read_only: _,
        no_new_privileges: _,
        cap_drop: _,
        sysctls: _,
        ulimits: _,
        oom_score_adj: _,
        resources: _,
        extra_hosts: _,
        dns: _,
        log: _,
        groups: _,
        init: _,
        tty: _,
        open_stdin: _,
        healthcheck: _,
        apparmor: _,
        selinux: _,
        restart: _,
        auto_remove: _,
        stdin_once: _,
        attach_stdin: _,
        attach_stdout: _,
        attach_stderr: _,
        console_size: _,
        domain_name: _,
        shell: _,
        host_userns: _,
        host_cgroupns: _,
        cgroup_parent: _,
        shm_size: _,
        masked_paths: _,
        readonly_paths: _,
        volumes_from: _,
        security_options: _,
        verbatim: _,
        annotations: _,
        id_file: _,
        injects: _,
        gate: _,
    } = config;
    let namespaces = [
        ("network", matches!(network, NetworkMode::Joined { .. })),
        ("PID", *pid == NamespaceMode::Private),
        (
            "IPC",
            matches!(ipc, IpcMode::Private | IpcMode::Shareable | IpcMode::None),
        ),
        ("UTS", *uts == NamespaceMode::Private),
    ];
    let bind = mounts.iter().find_map(|mount| match &mount.kind {
        MountKind::Bind { source, .. } => {
            let is_read_file = mount.read_only && is_file(source);
            (!is_read_file).then(|| Exit::Bind(source.display().to_string()))
        }
        // A volume is judged by its server.
        MountKind::Volume(_) | MountKind::Image(_) | MountKind::Tmpfs { .. } => None,
    });
    let has_device =
        *nvidia_runtime || devices.len() + device_requests.len() + device_rules.len() > 0;
    let shared = namespaces.into_iter().find(|it| !it.1);
    (shared.map(|it| Exit::Namespace(it.0)))
        .or(bind)
        .or(has_device.then_some(Exit::Device))
        .or(privileged.then_some(Exit::Privileges))
        .or((*seccomp != SeccompConfig::Default).then_some(Exit::Seccomp))
        .or_else(|| Exit::of_capabilities(cap_add))
}

/// The references to the containers whose namespaces it joins.
pub(super) fn joined(config: &ContainerConfig) -> Vec<&String> {
    let mut ids = Vec::new();
    if let NetworkMode::Container(id) = &config.network {
        ids.push(id);
    }
    if let IpcMode::Container(id) = &config.ipc {
        ids.push(id);
    }
    for mode in [&config.pid, &config.uts] {
        if let NamespaceMode::Container(id) = mode {
            ids.push(id);
        }
    }
    ids
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MountConfig;

    #[test]
    fn only_a_read_only_regular_file_may_be_bound() {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::write(path("file"), "").unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(path("socket")).unwrap();
        let is_open = |name: &str, read_only| {
            let kind = MountKind::Bind {
                source: path(name),
                propagation: String::new(),
                recursive: true,
                create_source: false,
                recursion: Default::default(),
            };
            let config = ContainerConfig {
                network: NetworkMode::Joined {
                    namespace: path("namespace"),
                    networks: Vec::new(),
                },
                mounts: vec![MountConfig {
                    target: "/a".into(),
                    read_only,
                    kind,
                    origin: Default::default(),
                }],
                ..ContainerConfig::default()
            };
            open_exit(&config, is_regular_file).is_some()
        };
        assert!(!is_open("file", true) && is_open("file", false));
        assert!(["", "socket", "missing"].iter().all(|it| is_open(it, true)));
    }
}
