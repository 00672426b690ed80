//! Cgroups in the v2 hierarchy.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use super::group::{create, processes};
use super::values::Limits;
use super::{CgroupError, Group, Layout, V1Controller, devices, write, write_limit};

/// The cgroup that takes the processes of a cgroup namespace's root. Docker in Docker uses the same name.
const INIT_GROUP: &str = "init";
/// The passes of moving processes out of that root. A forking process may leave a child behind in a pass.
const MOVE_PASSES: u32 = 10;

/// In a container, moves the processes of the cgroup namespace's root into a child cgroup, because only the host's root
/// cgroup may have both processes and children with controllers. Does nothing elsewhere.
///
/// # Errors
/// Returns a message for the user. No container can start then.
pub fn leave_root_cgroup() -> Result<(), String> {
    let layout = Layout::of_host().map_err(|error| format!("cannot find the cgroups: {error}"))?;
    let wanted = Vec::from_iter(layout.v2_wanted());
    // The host's root cgroup has no type.
    let root = layout.v2_root();
    let root = root.filter(|root| !wanted.is_empty() && root.join("cgroup.type").exists());
    let Some(root) = root.filter(|root| !processes(root).is_empty()) else {
        return Ok(());
    };
    // Once a controller is enabled, no process can enter the root again.
    let done = move_processes(root).and_then(|()| enable(root, &wanted));
    done.map_err(|error| {
        format!(
            "no container can start, because the daemon cannot leave the root of its cgroup namespace ({error}): \
             run the daemon's container with --privileged"
        )
    })
}

fn move_processes(root: &Path) -> Result<(), CgroupError> {
    let child = root.join(INIT_GROUP);
    std::fs::create_dir_all(&child).map_err(|e| CgroupError::file("create", &child, e))?;
    for _ in 0..MOVE_PASSES {
        for pid in processes(root) {
            // The process may have exited.
            let _ = write(&child.join("cgroup.procs"), pid.to_string());
        }
    }
    Ok(())
}

/// Creates the container's v2 cgroup for `CLONE_INTO_CGROUP`. Returns `None` if no v2 hierarchy is mounted.
/// `device_program` restricts devices if v1 does not.
pub(crate) fn prepare(
    layout: &Layout,
    group: &Group,
    device_program: Option<&OwnedFd>,
) -> Result<Option<OwnedFd>, CgroupError> {
    let (Some(root), Some(path)) = (layout.v2_root(), group.v2_path(layout)) else {
        return match layout.v1_root(V1Controller::Devices) {
            Some(_) => Ok(None),
            None => Err(CgroupError::NoDevices),
        };
    };
    let parent = path.parent().unwrap_or(root);
    enable_controllers(&Vec::from_iter(layout.v2_wanted()), root, parent)?;
    create(&path)?;
    let directory = File::open(&path).map_err(|e| CgroupError::file("open", &path, e))?;
    let directory = OwnedFd::from(directory);
    if let Some(program) = device_program {
        devices::attach(program, &directory).map_err(CgroupError::DeviceProgram)?;
    }
    Ok(Some(directory))
}

/// Writes the limits of an existing cgroup.
pub(super) fn limit(layout: &Layout, group: &Group, limits: &Limits) -> Result<(), CgroupError> {
    let Some(root) = layout.v2_root() else {
        return Ok(());
    };
    let path = group.path(root);
    // Enabled only on demand, because this controller slows down every container start and exit.
    if limits
        .v2
        .iter()
        .any(|file| file.name.starts_with("cpuset."))
    {
        enable_controllers(&["cpuset"], root, path.parent().unwrap_or(root))?;
    }
    limits
        .v2
        .iter()
        .try_for_each(|file| write_limit(&path, file))
}

/// Creates the cgroups from the root down to `parent` and enables the controllers in each. This is cheap to repeat,
/// and must run every time because another process may remove an empty parent.
fn enable_controllers(wanted: &[&str], root: &Path, parent: &Path) -> Result<(), CgroupError> {
    let below = parent.strip_prefix(root).unwrap_or(Path::new(""));
    let mut path = root.to_owned();
    enable(&path, wanted)?;
    for part in below {
        path.push(part);
        match std::fs::create_dir(&path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(CgroupError::file("create", &path, error));
            }
            _ => enable(&path, wanted)?,
        }
    }
    Ok(())
}

/// Fails if the cgroup directly contains processes (v2's "no internal processes" rule). The fix is to run the daemon
/// in a sibling cgroup of the parent.
fn enable(path: &Path, wanted: &[&str]) -> Result<(), CgroupError> {
    if wanted.is_empty() {
        return Ok(());
    }
    let file = path.join("cgroup.subtree_control");
    let enabled =
        std::fs::read_to_string(&file).map_err(|e| CgroupError::file("read", &file, e))?;
    for controller in wanted {
        if !enabled.split_whitespace().any(|c| c == *controller) {
            write(&file, format!("+{controller}"))?;
        }
    }
    Ok(())
}
