//! The hosts' cgroups, in the hierarchies that the machine has: version 1, version 2, or both.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use test_support::DEADLINE;

use super::wait::eventually;

/// Controllers that containers are limited by; version 2 hands them down level by level.
const CONTROLLERS: [&str; 5] = ["cpu", "cpuset", "io", "memory", "pids"];

/// Where hierarchies are mounted (`/proc/mounts`, see cgroups(7)).
fn hierarchies() -> Result<Vec<PathBuf>> {
    let mounts = fs::read_to_string("/proc/mounts").context("cannot read /proc/mounts")?;
    Ok(mounts
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|fields| fields.len() > 3 && matches!(fields[2], "cgroup" | "cgroup2"))
        .map(|fields| PathBuf::from(fields[1]))
        .collect())
}

/// Creates the cgroup `path` (such as `/cluster/host/sys`) in each hierarchy, ready to accept processes.
pub(super) fn create(path: &str) -> Result<()> {
    for root in hierarchies()? {
        let mut group = root.clone();
        for name in path.split('/').filter(|name| !name.is_empty()) {
            hand_down_controllers(&group);
            let child = group.join(name);
            match fs::create_dir(&child) {
                Ok(()) => copy_cpuset(&group, &child)?,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => {
                    return Err(error).with_context(|| format!("cannot make {}", child.display()));
                }
            }
            group = child;
        }
    }
    Ok(())
}

/// Version 2 only. Enables controllers one at a time, so that an unavailable one does not fail the others.
fn hand_down_controllers(group: &Path) {
    let control = group.join("cgroup.subtree_control");
    if control.exists() {
        for controller in CONTROLLERS {
            // Refused for a controller that is not available here; the daemon then says which limits it cannot set.
            let _ = fs::write(&control, format!("+{controller}"));
        }
    }
}

/// Version 1 only: a new cpuset group is empty and takes no process until it has processors and memory nodes.
fn copy_cpuset(parent: &Path, child: &Path) -> Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        let (from, to) = (parent.join(file), child.join(file));
        if from.exists() && !child.join("cgroup.subtree_control").exists() {
            let value = fs::read(&from)?;
            fs::write(&to, value).with_context(|| format!("cannot fill {}", to.display()))?;
        }
    }
    Ok(())
}

/// Limits the memory of the group `path`, and keeps it from swapping.
pub(super) fn limit_memory(path: &str, bytes: u64) -> Result<()> {
    let settings = [
        ("memory.limit_in_bytes", bytes),
        ("memory.swappiness", 0),
        ("memory.max", bytes),
        ("memory.swap.max", 0),
    ];
    for root in hierarchies()? {
        for (name, value) in settings {
            let file = root.join(path.trim_start_matches('/')).join(name);
            if file.exists() {
                fs::write(&file, value.to_string())
                    .with_context(|| format!("cannot write {}", file.display()))?;
            }
        }
    }
    Ok(())
}

/// Moves the calling process into the group `path` of each hierarchy.
pub(super) fn join(path: &str) -> Result<()> {
    for root in hierarchies()? {
        let file = root.join(path.trim_start_matches('/')).join("cgroup.procs");
        fs::write(&file, "0").with_context(|| format!("cannot move into {}", file.display()))?;
    }
    Ok(())
}

/// Removes the cgroup `path` and its descendants from each hierarchy. A missing cgroup is not an error.
pub(super) fn remove(path: &str) -> Result<()> {
    for root in hierarchies()? {
        let group = root.join(path.trim_start_matches('/'));
        eventually(&format!("{} is removed", group.display()), DEADLINE, || {
            remove_tree(&group)
        })?;
    }
    Ok(())
}

fn remove_tree(group: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(group) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        }
    }
    match fs::remove_dir(group) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
