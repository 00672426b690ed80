//! The tasks of a closed clone. They have the original's secrets, so they must reach nothing outside their swarm.

use crate::container::MountKind;
use crate::volume::storage::{Declared, Storage};
use crate::{ContainerSpec, Labels, TaskSpec};
use std::path::Path;

/// The directories in which a host's servers have their sockets. A read-only mount does not close a socket.
const SOCKET_DIRECTORIES: [&str; 2] = ["/run", "/var/run"];

impl ContainerSpec {
    /// Whether it has the rights to leave its namespaces.
    pub fn has_host_privileges(&self) -> bool {
        let is_powerful = |it: &String| {
            ["SYS_ADMIN", "SYS_MODULE", "ALL"].contains(&it.trim_start_matches("CAP_"))
        };
        self.privileged || !self.devices.is_empty() || self.cap_add.iter().any(is_powerful)
    }
}

fn may_have_socket(source: &str) -> bool {
    let source = notation::path::clean(source);
    let overlaps =
        |it: &&str| Path::new(&source).starts_with(it) || Path::new(it).starts_with(&source);
    source.ends_with(".sock")
        || source.ends_with(".socket")
        || SOCKET_DIRECTORIES.iter().any(overlaps)
}

/// How a task of a service with these labels would act outside although its networks are closed, if it would.
pub fn way_out(spec: &TaskSpec, labels: &Labels) -> Option<String> {
    if spec.uses_host_network() {
        return Some("it uses the host's network".into());
    }
    if spec.container.has_host_privileges() {
        return Some("its privileges reach its host".into());
    }
    let declared = Declared::of(labels);
    spec.container.mounts.iter().find_map(|mount| {
        let target = &mount.target;
        let is_shared = declared.storage(mount, false) == Storage::Shared
            || mount.volume().is_some_and(|it| it.has_network_type());
        if is_shared && !mount.read_only {
            return Some(format!("it writes to shared files at {target}"));
        }
        (matches!(mount.kind, MountKind::Bind(_)) && may_have_socket(&mount.source))
            .then(|| format!("it can reach its host's sockets at {target}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::Mount;
    use crate::volume::storage::SHARED_MOUNTS_LABEL;
    use crate::volume::storage::tests::with_options;

    #[test]
    fn sockets_shared_files_and_privileges_lead_out() {
        let leads_out = |mount: Mount, labels: &Labels| {
            let mut spec = TaskSpec::default();
            spec.container.mounts = vec![mount];
            way_out(&spec, labels).is_some()
        };
        let (nfs, none) = (with_options("nfs", "addr=nas", ":/files"), Labels::new());
        let bind = |source: &str| Mount {
            kind: MountKind::Bind(None),
            source: source.into(),
            ..nfs.clone()
        };
        for source in ["/", "/var", "/run/postgresql", "/srv/../run", "/a/b.sock"] {
            assert!(leads_out(bind(source), &none), "{source}");
        }
        for source in ["/etc/localtime", "/srv/files", "/var/lib/app", "/runs"] {
            assert!(!leads_out(bind(source), &none), "{source}");
        }
        let shared = [(SHARED_MOUNTS_LABEL.into(), "/t".into())].into();
        assert!(leads_out(bind("/srv/files"), &shared) && leads_out(nfs.clone(), &none));
        let read_only = true;
        assert!(!leads_out(Mount { read_only, ..nfs }, &none));
        let mut spec = TaskSpec::default();
        assert_eq!(way_out(&spec, &none), None);
        spec.container.cap_add = vec!["CAP_SYS_ADMIN".into()];
        assert!(way_out(&spec, &none).is_some());
    }
}
