//! Cgroups in the v1 hierarchies.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::Path;

use super::group::{create, processes};
use super::values::Limits;
use super::{CgroupError, DeviceAccess, Group, Layout, V1Controller, devices, write, write_limit};

/// The number of passes of moving processes into a cgroup. A forking process may leave a child behind in a pass.
const GATHER_PASSES: u32 = 10;
/// A cpuset cgroup's CPUs and memory nodes. A new one has none, so no process can enter it until they are set.
const CPUSET_FILES: [&str; 2] = ["cpuset.cpus", "cpuset.mems"];

/// Creates the container's cgroups, sets their limits and enters them.
pub(super) fn enter(
    layout: &Layout,
    group: &Group,
    limits: &Limits,
    devices: DeviceAccess<'_>,
) -> Result<(), CgroupError> {
    // Several controllers may share a hierarchy.
    let mut made = BTreeSet::new();
    for (controller, root) in layout.v1() {
        let path = group.path(root);
        let parent = path.parent().unwrap_or(root);
        let mut cpuset = None;
        if controller == V1Controller::Cpuset {
            // Without a cpuset cgroup for the parent, there is no restriction to inherit.
            if !limits.has_v1(controller) && (parent == root || !parent.is_dir()) {
                continue;
            }
            cpuset = Some(inherit_cpuset(root, parent)?);
        }
        if !made.contains(&path) {
            make(&path, parent)?;
        }
        for (file, value) in CPUSET_FILES.iter().zip(cpuset.iter().flatten()) {
            write(&path.join(file), value)?;
        }
        if controller == V1Controller::Devices {
            restrict_devices(&path, devices)?;
        }
        for (_, file) in limits.v1.iter().filter(|(c, _)| *c == controller) {
            write_limit(&path, file)?;
        }
        made.insert(path);
    }
    // 0 stands for the writer. Write to "tasks", not "cgroup.procs": a thread that moves only itself does not need the
    // kernel's global thread group lock, which waits for a grace period (up to 14 ms). This process has one thread.
    made.iter()
        .try_for_each(|path| write(&path.join("tasks"), "0"))
}

/// Writes the limits of a running container.
pub(super) fn change(layout: &Layout, group: &Group, limits: &Limits) -> Result<(), CgroupError> {
    for (controller, root) in layout.v1().filter(|(it, _)| limits.has_v1(*it)) {
        let path = group.path(root);
        if controller == V1Controller::Cpuset && !path.exists() {
            inherit_cpuset(root, &path)?;
            gather(layout, group, &path);
        }
        for (_, file) in limits.v1.iter().filter(|(it, _)| *it == controller) {
            write_limit(&path, file)?;
        }
    }
    Ok(())
}

/// Moves a container's processes into a newly created cgroup.
fn gather(layout: &Layout, group: &Group, path: &Path) {
    for _ in 0..GATHER_PASSES {
        let all = group
            .paths(layout)
            .into_iter()
            .flat_map(|it| processes(&it));
        let all = BTreeSet::from_iter(all);
        let outside = &all - &BTreeSet::from_iter(processes(path));
        if outside.is_empty() {
            return;
        }
        for pid in outside {
            // The process may have exited.
            let _ = write(&path.join("cgroup.procs"), pid.to_string());
        }
    }
}

/// Creates the cgroup, and its parent if this is the first container there.
fn make(path: &Path, parent: &Path) -> Result<(), CgroupError> {
    match create(path) {
        Err(CgroupError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            std::fs::create_dir_all(parent)
                .map_err(|source| CgroupError::file("create", parent, source))?;
            create(path)
        }
        other => other,
    }
}

/// Returns the values of [`CPUSET_FILES`] in `path`. A cgroup that is missing or lacks one inherits from its parent.
fn inherit_cpuset(root: &Path, path: &Path) -> Result<[String; 2], CgroupError> {
    let is_complete = |values: &[String; 2]| !values.iter().any(String::is_empty);
    let found = read_cpuset(path);
    if path == root || found.as_ref().is_ok_and(is_complete) {
        return found;
    }
    let inherited = inherit_cpuset(root, path.parent().unwrap_or(root))?;
    std::fs::create_dir_all(path).map_err(|source| CgroupError::file("create", path, source))?;
    let mut values = read_cpuset(path)?;
    for ((file, value), inherited) in CPUSET_FILES.iter().zip(&mut values).zip(inherited) {
        if value.is_empty() {
            write(&path.join(file), &inherited)?;
            *value = inherited;
        }
    }
    Ok(values)
}

fn read_cpuset(group: &Path) -> Result<[String; 2], CgroupError> {
    let [cpus, nodes] = CPUSET_FILES.map(|file| {
        let path = group.join(file);
        let text = std::fs::read_to_string(&path);
        text.map_err(|source| CgroupError::file("read", &path, source))
    });
    Ok([cpus?, nodes?].map(|text| text.trim().to_owned()))
}

/// Restricts device access. A new cgroup starts with its parent's rules.
fn restrict_devices(path: &Path, access: DeviceAccess<'_>) -> Result<(), CgroupError> {
    let more = match access {
        DeviceAccess::Default => &[],
        DeviceAccess::More(more) => more,
        DeviceAccess::All => return Ok(()),
    };
    write(&path.join("devices.deny"), "a")?;
    let path = path.join("devices.allow");
    let error = |source| CgroupError::file("write", &path, source);
    let mut file = OpenOptions::new().write(true).open(&path).map_err(error)?;
    for rule in devices::ALLOWED {
        match file.write_all(rule.to_string().as_bytes()) {
            // The parent denies this device, and that restriction must stay.
            Err(source) if source.kind() == io::ErrorKind::PermissionDenied => {}
            other => other.map_err(error)?,
        }
    }
    for rule in more {
        let rule = rule.to_string();
        match file.write_all(rule.as_bytes()) {
            Err(source) if source.kind() == io::ErrorKind::PermissionDenied => {
                return Err(CgroupError::DeviceNotOurs { rule });
            }
            other => other.map_err(error)?,
        }
    }
    Ok(())
}
