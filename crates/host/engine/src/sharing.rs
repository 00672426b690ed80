//! Namespaces and mounts that a container shares with other containers.

use crate::config::{ContainerConfig, IpcMode, MountKind, MountOrigin, NamespaceMode};
use crate::engine::Engine;
use crate::error::{CreateError, StartError};
use crate::record::{ContainerRecord, EXIT_NOT_STARTED, Phase};
use sandbox::spec::{Namespace, Namespaces};
use std::sync::Arc;

impl Engine {
    /// Resolves the containers that a new one refers to. References are stored as IDs, since names may change.
    pub(crate) fn resolve_shared(&self, config: &mut ContainerConfig) -> Result<(), CreateError> {
        if let NamespaceMode::Container(name) = &mut config.pid {
            let other = self.named_by("--pid", name)?;
            name.clone_from(&other.id);
        }
        if let IpcMode::Container(name) = &mut config.ipc {
            let other = self.named_by("--ipc", name)?;
            if matches!(other.config.ipc, IpcMode::Private | IpcMode::None) {
                return Err(CreateError::Invalid(format!(
                    "container {name} has a non-shareable IPC namespace: create it with --ipc shareable"
                )));
            }
            name.clone_from(&other.id);
        }
        self.resolve_hostname(config)?;
        for text in config.volumes_from.clone() {
            self.inherit_mounts(&text, config)?;
        }
        Ok(())
    }

    /// The mounts that a container with this configuration would get. A `--volumes-from` that is invalid adds none.
    pub fn mounts_with_inherited(&self, config: &ContainerConfig) -> Vec<crate::MountConfig> {
        let mut completed = config.clone();
        for text in &config.volumes_from {
            drop(self.inherit_mounts(text, &mut completed));
        }
        completed.mounts
    }

    /// Reports a missing container as an invalid request, because clients would take "not found" for a missing image.
    fn named_by(&self, option: &str, reference: &str) -> Result<Arc<ContainerRecord>, CreateError> {
        let found = self.0.find(reference).map(|other| other.record());
        found.map_err(|error| CreateError::Invalid(format!("invalid {option}: {error}")))
    }

    fn resolve_hostname(&self, config: &mut ContainerConfig) -> Result<(), CreateError> {
        let hostname = match &mut config.uts {
            NamespaceMode::Private => return Ok(()),
            NamespaceMode::Host => crate::host::hostname(),
            NamespaceMode::Container(name) => {
                let other = self.named_by("--uts", name)?;
                name.clone_from(&other.id);
                other.process.hostname.clone()
            }
        };
        if !["", &hostname].contains(&config.hostname.as_str()) || !config.domain_name.is_empty() {
            return Err(CreateError::Invalid(
                "conflicting options: hostname and the UTS mode".into(),
            ));
        }
        config.hostname = hostname;
        Ok(())
    }

    /// Applies `--volumes-from`. Inherited mounts yield to mounts with an explicit source, and replace others.
    fn inherit_mounts(&self, text: &str, config: &mut ContainerConfig) -> Result<(), CreateError> {
        let (name, mode) = text.split_once(':').unwrap_or((text, "rw"));
        if !mode
            .split(',')
            .all(|word| ["ro", "rw", "z", "Z"].contains(&word))
        {
            return Err(CreateError::Invalid(format!("invalid mode: {mode}")));
        }
        for mut mount in self.named_by("--volumes-from", name)?.config.mounts.clone() {
            match &mut mount.kind {
                MountKind::Tmpfs { .. } => continue,
                MountKind::Volume(volume) => (volume.anonymous, volume.no_copy) = (false, true),
                MountKind::Bind { .. } | MountKind::Image(_) => {}
            }
            mount.read_only |= mode.contains("ro");
            mount.origin = MountOrigin::Inherited;
            match config
                .mounts
                .iter_mut()
                .find(|own| own.target == mount.target)
            {
                Some(own) if matches!(own.origin, MountOrigin::Long | MountOrigin::Short(_)) => {}
                Some(own) => *own = mount,
                None => config.mounts.push(mount),
            }
        }
        Ok(())
    }

    /// Fills in the init PIDs of the containers whose namespaces are to be joined.
    pub(crate) fn locate_shared(&self, namespaces: &mut Namespaces) -> Result<(), StartError> {
        for (kind, namespace) in [
            ("PID", &mut namespaces.pid),
            ("IPC", &mut namespaces.ipc),
            ("UTS", &mut namespaces.uts),
        ] {
            let Namespace::Of { id, pid } = namespace else {
                continue;
            };
            let other = self.0.get(id).map(|other| other.view().state);
            let other = other
                .filter(|state| state.phase == Phase::Running)
                .ok_or_else(|| StartError::Failed {
                    message: format!(
                        "failed to join {kind} namespace: container {id} is not running"
                    ),
                    exit_code: EXIT_NOT_STARTED,
                })?;
            *pid = other.pid;
        }
        match &namespaces.pid {
            Namespace::Of { pid, .. } => self.refuse_tracers(*pid),
            _ => Ok(()),
        }
    }

    /// A container's setup runs with host privileges in the PID namespace that it joins, so a container that may trace
    /// processes there could gain them. Privileged containers and those in the host's PID namespace have them anyway.
    fn refuse_tracers(&self, first: i32) -> Result<(), StartError> {
        let namespace = |pid: i32| std::fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        let traces = |name: &String| {
            ["ALL", "SYS_PTRACE"].contains(&name.to_uppercase().trim_start_matches("CAP_"))
        };
        let tracer = self.list().into_iter().find(|other| {
            let config = &other.record.config;
            other.state.phase == Phase::Running
                && config.cap_add.iter().any(traces)
                && !config.privileged
                && !matches!(config.pid, NamespaceMode::Host)
                && namespace(other.state.pid) == namespace(first)
        });
        tracer.map_or(Ok(()), |tracer| {
            Err(StartError::Failed {
                message: format!(
                    "failed to join PID namespace: container {} has SYS_PTRACE there, and could take over the start: start that container last, or use exec",
                    tracer.record.config.name
                ),
                exit_code: EXIT_NOT_STARTED,
            })
        })
    }
}

/// Converts the namespace modes to the sandbox's type. Call [`Engine::locate_shared`] before a start.
pub(crate) fn namespaces(config: &ContainerConfig) -> Namespaces {
    let of = |id: &str| Namespace::Of {
        id: id.into(),
        pid: 0,
    };
    let namespace = |mode: &NamespaceMode| match mode {
        NamespaceMode::Private => Namespace::Own,
        NamespaceMode::Host => Namespace::Host,
        NamespaceMode::Container(id) => of(id),
    };
    Namespaces {
        pid: namespace(&config.pid),
        uts: namespace(&config.uts),
        ipc: match &config.ipc {
            IpcMode::Private | IpcMode::Shareable | IpcMode::None => Namespace::Own,
            IpcMode::Host => Namespace::Host,
            IpcMode::Container(id) => of(id),
        },
        host_cgroup: config.host_cgroupns,
    }
}
