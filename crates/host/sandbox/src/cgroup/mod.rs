//! Cgroups v1 and v2. Each container has a cgroup with the same name in every hierarchy that is used. Limits and
//! device rules use v1 if its controllers are mounted, and v2 otherwise. If a v2 hierarchy is mounted, even one
//! without controllers beside v1, the container also gets a cgroup there for `cgroup.kill`.

pub(crate) mod devices;
mod freezer;
mod group;
mod layout;
pub mod meter;
mod oom;
mod slice;
pub(crate) mod support;
pub mod totals;
mod v1;
mod v2;
mod values;

pub(crate) use devices::{DeviceAccess, Rule as DeviceRule};
pub(crate) use group::Group;
pub(crate) use layout::{Layout, V1Controller};
pub use oom::OomWatch;
pub use slice::slice_path;
pub use v2::leave_root_cgroup;
pub(crate) use v2::prepare;
pub use values::cpu_bandwidth;

use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::spec::Resources;

/// Why a container's cgroup cannot be set up.
#[derive(Debug, Error)]
pub(crate) enum CgroupError {
    #[error("cannot {action} {}: {source}", path.display())]
    File {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    #[error(
        "a limit on {what} was requested, but this host has no cgroup controller \"{controller}\""
    )]
    NoController {
        what: &'static str,
        controller: &'static str,
    },
    #[error(
        "no cgroup hierarchy can restrict devices: mount cgroup2 or the v1 controller \"devices\""
    )]
    NoDevices,
    #[error("this host's kernel has no {0}: remove that limit")]
    NoControl(&'static str),
    #[error(
        "no cgroup hierarchy can pause processes: mount cgroup2 or the v1 controller \"freezer\""
    )]
    NoFreezer,
    #[error("cannot load the BPF program that restricts devices: {0}")]
    DeviceProgram(#[source] std::io::Error),
    #[error(
        "the device \"{rule}\" cannot be allowed: the cgroup of this host's daemon does not allow it"
    )]
    DeviceNotOurs { rule: String },
}

impl CgroupError {
    fn file(action: &'static str, path: &Path, source: std::io::Error) -> Self {
        CgroupError::File {
            action,
            path: path.to_owned(),
            source,
        }
    }
}

/// Writes one value to a control file.
fn write(path: &Path, value: impl AsRef<[u8]>) -> Result<(), CgroupError> {
    std::fs::OpenOptions::new()
        .write(true)
        .open(path)
        .and_then(|mut file| std::io::Write::write_all(&mut file, value.as_ref()))
        .map_err(|source| CgroupError::file("write", path, source))
}

fn write_limit(group: &Path, file: &values::ControlFile) -> Result<(), CgroupError> {
    let path = group.join(file.name);
    match write(&path, &file.value) {
        Err(_) if group.exists() && !path.exists() => match file.optional {
            true => Ok(()),
            false => Err(CgroupError::NoControl(file.name)),
        },
        written => written,
    }
}

/// Creates the v1 cgroups, sets all limits and enters the cgroups. Called by the container's first process.
/// The supervisor has already created the v2 cgroup and cloned the process into it. It has also restricted that cgroup
/// to the default devices, unless v1 does so or other devices were requested.
pub(crate) fn enter(
    layout: &Layout,
    group: &Group,
    resources: &Resources,
    devices: DeviceAccess<'_>,
) -> Result<(), CgroupError> {
    let limits = values::limits(layout, resources)?;
    v1::enter(layout, group, &limits, devices)?;
    if let Some(path) = group.v2_path(layout) {
        v2::limit(layout, group, &limits)?;
        if let DeviceAccess::More(more) = devices
            && layout.v1_root(V1Controller::Devices).is_none()
        {
            let directory = std::fs::File::open(&path);
            let directory = directory.map_err(|e| CgroupError::file("open", &path, e))?;
            devices::restrict(&directory.into(), more).map_err(CgroupError::DeviceProgram)?;
        }
    }
    Ok(())
}

/// Enters a running container's v1 cgroups. Called by an exec process, which was cloned into the v2 cgroup.
pub(crate) fn join(layout: &Layout, group: &Group) -> Result<(), CgroupError> {
    for (_, root) in layout.v1() {
        let path = group.path(root).join("tasks");
        match write(&path, "0") {
            // The container has no cgroup of its own in this hierarchy.
            Err(CgroupError::File { source, .. })
                if source.kind() == std::io::ErrorKind::NotFound => {}
            other => other?,
        }
    }
    Ok(())
}

/// Changes the limits of the running container `id` below this cgroup parent.
///
/// # Errors
/// Returns a message for the user. Some limits may already have been changed.
pub fn change_limits(parent: &str, id: &str, resources: &Resources) -> Result<(), String> {
    let layout = Layout::detect().map_err(|error| format!("cannot find the cgroups: {error}"))?;
    let group = Group::new(parent, id)?;
    let change = || {
        let limits = values::changes(&layout, resources)?;
        v1::change(&layout, &group, &limits)?;
        v2::limit(&layout, &group, &limits)
    };
    change().map_err(|error| error.to_string())
}
