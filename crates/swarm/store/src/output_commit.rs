//! Which stacks are *closed*, so that a gate can wait for their standbys in place of their writers.
//!
//! This only avoids gates that would be useless or slow. Safety does not depend on it, because each host checks its containers.

use crate::Store;
use model::container::{ContainerSpec, Mount, MountKind, SeccompOption};
use model::{Feature, Service, Task, stack};
use notation::exits::Exit;
use notation::mounts::HOST_LABEL;

/// The most services of a closed stack. Each assignment of a task looks at all.
const MAX_SERVICES: usize = 64;
/// The paths that are files on any host.
const HOST_FILES: [&str; 2] = ["/etc/localtime", "/etc/timezone"];

impl Store {
    /// Whether a task is to run behind its stack's gate. A job without volumes may run on any host.
    pub fn is_gated(&self, task: &Task) -> bool {
        let is_job = || {
            self.service(&task.service)
                .is_none_or(|it| it.spec.mode.is_job())
        };
        stack::of(&task.service_labels).is_some_and(|it| self.open_exit(it).is_none())
            && (!is_job() || !self.local_volumes(task).is_empty())
    }

    /// Why a stack is not closed.
    pub fn open_exit(&self, stack: &str) -> Option<String> {
        if !self.has(Feature::OutputCommit) {
            return Some("not all nodes have been upgraded, or some are held at 0.7.0".into());
        }
        let mut has_sync = false;
        let mut services = Vec::from_iter(self.services_in(stack).take(MAX_SERVICES + 1));
        if services.len() > MAX_SERVICES {
            return Some(format!("the stack has more than {MAX_SERVICES} services"));
        }
        // A dry run has other IDs, and must give the same reason.
        services.sort_by_key(|it| &it.spec.name);
        for service in services {
            let policy = service
                .spec
                .labels
                .volumes()
                .standbys
                .as_ref()
                .ok()
                .and_then(Option::as_ref);
            has_sync |= policy.is_some();
            let why = match policy {
                Some(it) if it.needs_standby => Some("has alone=wait".into()),
                Some(it) if !it.each_write => Some("has standbys without sync=write".into()),
                _ => self.exit_of(service),
            };
            if let Some(why) = why {
                return Some(format!("service {} {why}", service.spec.name));
            }
        }
        (!has_sync).then(|| "the stack has no standbys".into())
    }

    /// It names each field, so that a new one does not compile until it is classified.
    fn exit_of(&self, service: &Service) -> Option<String> {
        let spec = &service.spec;
        let ContainerSpec {
            mounts,
            devices,
            privileged,
            monitor_socket,
            cap_add,
            privileges,
            // These change nothing outside the container, or only through its packets and streams.
            image: _,
            labels: _,
            command: _,
            args: _,
            hostname: _,
            env: _,
            dir: _,
            user: _,
            groups: _,
            stop_signal: _,
            stop_grace_period: _,
            drain_period: _,
            read_only: _,
            init: _,
            tty: _,
            open_stdin: _,
            healthcheck: _,
            secrets: _,
            configs: _,
            secret_env: _,
            hosts: _,
            dns: _,
            isolation: _,
            sysctls: _,
            cap_drop: _,
            ulimits: _,
            oom_score_adj: _,
        } = &spec.task.container;
        let own = self.volumes_of_slot(&service.id, 1);
        let is_claimed = |mount: &Mount| own.iter().any(|it| it.name == mount.source);
        if spec.mode.is_job() && own.is_empty() {
            return None;
        }
        let is_tied = spec.labels.contains_key(HOST_LABEL)
            && !spec.mode.is_global()
            && mounts.iter().any(is_claimed);
        if stack::sharing_host(spec).is_none() && !is_tied && !spec.mode.is_job() {
            return Some("does not share one host with the stack".into());
        }
        let mount = mounts.iter().find_map(|mount| match mount.kind {
            MountKind::Bind(_) if mount.read_only && HOST_FILES.contains(&&*mount.source) => None,
            MountKind::Bind(_) => Some(Exit::Bind(mount.source.clone())),
            MountKind::Volume(_) => {
                (!is_claimed(mount)).then(|| Exit::Volume(mount.source.clone()))
            }
            MountKind::Tmpfs(_) => None,
        });
        let seccomp = privileges.as_ref().and_then(|it| it.seccomp.as_ref());
        let exit = (spec
            .task
            .uses_host_network()
            .then_some(Exit::Namespace("network")))
        .or(mount)
        .or(monitor_socket
            .as_ref()
            .map(|_| Exit::Bind("the monitor socket".into())))
        .or((!devices.is_empty()).then_some(Exit::Device))
        .or(privileged.then_some(Exit::Privileges))
        .or(seccomp
            .filter(|it| **it != SeccompOption::Default)
            .and(Some(Exit::Seccomp)))
        .or_else(|| Exit::of_capabilities(cap_add));
        exit.map(|it| format!("has {it}"))
    }
}
