//! Which settings change while the daemon runs.

use super::Config;

/// The result of comparing a reloaded configuration with the current one.
#[derive(Debug, PartialEq)]
pub(crate) struct Reloaded {
    /// The configuration to use from now on.
    pub(crate) config: Config,
    /// The changed settings that take effect immediately, by their names in the file.
    pub(crate) changed: Vec<&'static str>,
    /// Settings that changed in the file and need a restart.
    pub(crate) later: Vec<&'static str>,
}

/// Adopts the settings from `next` that can change without a restart.
pub(crate) fn reload(now: &Config, next: Config) -> Reloaded {
    let (mut changed, mut later) = (Vec::new(), Vec::new());
    let mut look = |name, same: bool, live: bool| {
        if !same {
            let list = if live { &mut changed } else { &mut later };
            list.push(name);
        }
    };
    let (old, new) = (&now.defaults, &next.defaults);
    for (name, same) in [
        ("labels", now.labels == next.labels),
        ("reboot-command", now.reboot_command == next.reboot_command),
        ("log-level", now.log_level == next.log_level),
        ("log-format", now.json_log == next.json_log),
        (
            "swarm-default-advertise-addr",
            now.advertise_addr == next.advertise_addr,
        ),
        ("log-driver", old.log.driver == new.log.driver),
        ("log-opts", old.log.options == new.log.options),
        ("default-ulimits", old.ulimits == new.ulimits),
        ("default-stop-timeout", old.stop_timeout == new.stop_timeout),
        (
            "no-new-privileges",
            old.no_new_privileges == new.no_new_privileges,
        ),
        ("init", old.init == new.init),
        (
            "registry-mirrors",
            now.registry_mirrors == next.registry_mirrors,
        ),
        (
            "unused-images-limit",
            now.unused_images_limit == next.unused_images_limit,
        ),
        ("dns", old.dns == new.dns),
        (
            "insecure-registries",
            now.insecure_registries == next.insecure_registries,
        ),
    ] {
        look(name, same, true);
    }
    for (name, same) in [
        ("data-root", now.data_root == next.data_root),
        ("exec-root", now.exec_root == next.exec_root),
        ("userns-remap", old.remap == new.remap),
        ("cdi-spec-dirs", old.cdi.spec_dirs == new.cdi.spec_dirs),
        ("pidfile", now.pidfile == next.pidfile),
        (
            "hosts",
            (&now.sockets, now.systemd_sockets) == (&next.sockets, next.systemd_sockets),
        ),
        ("hosts on TCP, or their TLS", now.tcp == next.tcp),
        (
            "the default bridge and address pools",
            now.networks == next.networks,
        ),
        (
            "kept-logs-limit or kept-logs-age",
            now.kept_logs == next.kept_logs,
        ),
        ("builder", now.build_cache == next.build_cache),
        ("metrics-addr", now.metrics_addr == next.metrics_addr),
        (
            "unlock-key-file or unlock-key-command",
            now.unlock_key == next.unlock_key,
        ),
        ("peer-addr", now.peer_addr == next.peer_addr),
        ("group", now.group == next.group),
        ("absence-limit", now.absence_limit == next.absence_limit),
        // A host that returns to the earlier version loses the setting first, which must not end the hold.
        ("hold-version", now.release == next.release),
        ("cgroup-parent", now.cgroup_parent == next.cgroup_parent),
        (
            "node-generic-resources",
            now.generic_resources == next.generic_resources,
        ),
        (
            "allow-privileged-services",
            now.allow_privileged_services == next.allow_privileged_services,
        ),
    ] {
        look(name, same, false);
    }
    let config = Config {
        data_root: now.data_root.clone(),
        exec_root: now.exec_root.clone(),
        pidfile: now.pidfile.clone(),
        sockets: now.sockets.clone(),
        systemd_sockets: now.systemd_sockets,
        tcp: now.tcp.clone(),
        networks: now.networks.clone(),
        build_cache: now.build_cache,
        kept_logs: now.kept_logs,
        metrics_addr: now.metrics_addr.clone(),
        peer_addr: now.peer_addr,
        unlock_key: now.unlock_key.clone(),
        group: now.group.clone(),
        absence_limit: now.absence_limit,
        release: now.release,
        cgroup_parent: now.cgroup_parent.clone(),
        generic_resources: now.generic_resources.clone(),
        allow_privileged_services: now.allow_privileged_services,
        defaults: engine::ContainerDefaults {
            remap: old.remap,
            cdi: old.cdi.clone(),
            ..next.defaults
        },
        ..next
    };
    Reloaded {
        config,
        changed,
        later,
    }
}
