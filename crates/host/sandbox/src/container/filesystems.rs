//! The kernel filesystems that every container gets, and their masked and read-only paths, with Docker's defaults.

use std::cell::OnceCell;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, MoveMountFlags, OpenTreeFlags};

use super::ContainerPlan;
use super::error::{Context, SetupError};
use super::root::{Root, attach, clone_mount, new_mount, stat};
use super::userns::Users;
use crate::cgroup::Layout;
use crate::spec::ContainerSpec;
use crate::sys::{self, MountAttributes};

/// Size of `/dev` itself, which holds only nodes.
const DEV_SIZE: &str = "65536k";
/// The group `tty` of every distribution, as Docker assumes.
const TTY_GROUP: u32 = 5;

const NOSUID: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOSUID;
const NODEV: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NODEV;
const NOEXEC: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_NOEXEC;
const RDONLY: MountAttrFlags = MountAttrFlags::MOUNT_ATTR_RDONLY;

/// Device nodes with their numbers.
const NODES: [(&str, u32, u32); 6] = [
    ("null", 1, 3),
    ("zero", 1, 5),
    ("full", 1, 7),
    ("random", 1, 8),
    ("urandom", 1, 9),
    ("tty", 5, 0),
];

const LINKS: [(&str, &str); 6] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
    ("core", "/proc/kcore"),
];

/// Paths that expose information about, or access to, the whole host.
pub const MASKED_PATHS: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// Paths that a container may read, but whose modification would affect the whole host.
pub const READONLY_PATHS: [&str; 5] = [
    "/proc/bus",
    "/proc/fs",
    "/proc/irq",
    "/proc/sys",
    "/proc/sysrq-trigger",
];

/// The mounts from [`mount_all`] that later steps need.
pub(super) struct Mounted {
    /// Root of the container's own `/proc`.
    pub(super) proc: OwnedFd,
    /// Root of the container's own `/dev`.
    pub(super) dev: OwnedFd,
    /// The container's `/dev/null`, which is mounted over masked files.
    null: OwnedFd,
    /// An empty filesystem that masks directories. It is created on first use.
    empty: OnceCell<OwnedFd>,
}

/// Mounts `/proc`, `/dev` and its contents, `/sys` and the cgroups.
pub(super) fn mount_all(
    root: &Root,
    plan: &ContainerPlan,
    layout: &Layout,
    users: &Users<'_>,
    shared_memory: Option<OwnedFd>,
) -> Result<Mounted, SetupError> {
    let spec = &plan.spec;
    let kernel_own = match spec.privileged {
        true => NOSUID | NODEV | NOEXEC,
        false => NOSUID | NODEV | NOEXEC | RDONLY,
    };
    let proc = mount(root, "/proc", "proc", &[], NOSUID | NODEV | NOEXEC)?;
    let dev = mount(
        root,
        "/dev",
        "tmpfs",
        &[("mode", "755"), ("size", DEV_SIZE)],
        NOSUID | MountAttrFlags::MOUNT_ATTR_STRICTATIME,
    )?;
    let null = fill_dev(&dev).context(|| "cannot create the devices in /dev")?;
    let tty_group = users.gid(TTY_GROUP).to_string();
    let pts = [
        ("newinstance", ""),
        ("ptmxmode", "0666"),
        ("mode", "0620"),
        ("gid", tty_group.as_str()),
    ];
    mount(root, "/dev/pts", "devpts", &pts, NOSUID | NOEXEC)?;
    let size = spec.shm_size.to_string();
    let shm = [("mode", "1777"), ("size", size.as_str())];
    if let Some(shared) = shared_memory {
        let target = root.plain_directory("/dev/shm")?;
        attach(shared.as_fd(), target.as_fd()).context(|| "cannot mount the shared /dev/shm")?;
    } else if spec.shm_size > 0 {
        mount(root, "/dev/shm", "tmpfs", &shm, NOSUID | NODEV | NOEXEC)?;
    }
    mount(root, "/dev/mqueue", "mqueue", &[], NOSUID | NODEV | NOEXEC)?;
    mount(root, "/sys", "sysfs", &[], kernel_own)?;
    mount_cgroups(root, plan, layout, kernel_own)?;
    Ok(Mounted {
        proc,
        dev,
        null,
        empty: OnceCell::new(),
    })
}

fn mount(
    root: &Root,
    path: &str,
    kind: &str,
    options: &[(&str, &str)],
    attributes: MountAttrFlags,
) -> Result<OwnedFd, SetupError> {
    let target = root.plain_directory(path)?;
    let steps = || -> rustix::io::Result<OwnedFd> {
        let mount = new_mount(kind, options, attributes)?;
        attach(mount.as_fd(), target.as_fd())?;
        Ok(mount)
    };
    steps().context(|| format!("cannot mount {kind} on {path} in the container"))
}

/// Populates `/dev` and returns its `null` node.
fn fill_dev(dev: &OwnedFd) -> rustix::io::Result<OwnedFd> {
    for (name, major, minor) in NODES {
        let device = rustix::fs::makedev(major, minor);
        let mode = Mode::from_raw_mode(0o666);
        rustix::fs::mknodat(dev, name, FileType::CharacterDevice, mode, device)?;
    }
    for (name, to) in LINKS {
        rustix::fs::symlinkat(to, dev, name)?;
    }
    for name in ["pts", "shm", "mqueue"] {
        rustix::fs::mkdirat(dev, name, Mode::from_raw_mode(0o755))?;
    }
    rustix::fs::openat(dev, "null", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())
}

/// Mounts the cgroup hierarchies. The cgroup namespace makes the container's own cgroup their root.
fn mount_cgroups(
    root: &Root,
    plan: &ContainerPlan,
    layout: &Layout,
    attributes: MountAttrFlags,
) -> Result<(), SetupError> {
    let mut names = Vec::new();
    for (controller, hierarchy) in layout.v1() {
        let name = hierarchy.file_name().and_then(|name| name.to_str());
        names.push((
            controller.name(),
            name.unwrap_or(controller.name()),
            hierarchy,
        ));
    }
    if names.is_empty() {
        let of_host = layout
            .v2_root()
            .filter(|_| plan.spec.namespaces.host_cgroup);
        let Some(hierarchy) = of_host else {
            return mount(root, "/sys/fs/cgroup", "cgroup2", &[], attributes).map(drop);
        };
        // A new mount in the host's cgroup namespace would reset the options of the host's, such as `nsdelegate`.
        let target = root.plain_directory("/sys/fs/cgroup")?;
        let mounted = bind(hierarchy, attributes)
            .and_then(|mount| Ok(attach(mount.as_fd(), target.as_fd())?));
        return mounted.context(|| "cannot mount cgroup2 on /sys/fs/cgroup in the container");
    }
    let options = [("mode", "755")];
    let top = mount(
        root,
        "/sys/fs/cgroup",
        "tmpfs",
        &options,
        NOSUID | NODEV | NOEXEC,
    )?;
    for (controller, name, hierarchy) in &names {
        match rustix::fs::mkdirat(&top, *name, Mode::from_raw_mode(0o755)) {
            // Two controllers in one hierarchy, which is mounted already.
            Err(Errno::EXIST) => {}
            other => {
                other.context(|| format!("cannot create /sys/fs/cgroup/{name}"))?;
                let own = plan.group.path(hierarchy);
                let own = (!plan.spec.namespaces.host_cgroup).then_some(own.as_path());
                // Mounting a hierarchy requires all its controllers, which form its name (`cpu,cpuacct`).
                let controllers = if name.contains(',') { name } else { controller };
                let steps = || -> std::io::Result<()> {
                    let mount = v1_mount(own, controllers, attributes)?;
                    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
                    Ok(rustix::mount::move_mount(&mount, "", &top, *name, flags)?)
                };
                steps().context(|| {
                    format!("cannot mount cgroup on /sys/fs/cgroup/{name} in the container")
                })?;
            }
        }
        if name != controller {
            rustix::fs::symlinkat(*name, &top, *controller)
                .context(|| format!("cannot create /sys/fs/cgroup/{controller}"))?;
        }
    }
    // A runtime or an init in the container adds hierarchies of its own.
    if plan.spec.privileged {
        return Ok(());
    }
    let change = MountAttributes {
        readonly: true,
        ..MountAttributes::default()
    };
    sys::mount_setattr(top.as_fd(), change).context(|| "cannot make /sys/fs/cgroup read-only")
}

/// A detached mount of a v1 hierarchy. If the root of the cgroup namespace is the container's `own` cgroup, a bind shows
/// the same as a new mount, for which the kernel takes its global cgroup lock and visits every v2 cgroup of the host.
fn v1_mount(
    own: Option<&Path>,
    controllers: &str,
    attributes: MountAttrFlags,
) -> std::io::Result<OwnedFd> {
    match own.map(|own| bind(own, attributes)) {
        Some(Err(error)) if error.kind() == std::io::ErrorKind::NotFound => {}
        Some(bound) => return bound,
        None => {}
    }
    let options: Vec<(&str, &str)> = controllers.split(',').map(|c| (c, "")).collect();
    Ok(new_mount("cgroup", &options, attributes)?)
}

/// A detached bind mount of a directory of the host.
fn bind(source: &Path, attributes: MountAttrFlags) -> std::io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let mount = rustix::mount::open_tree(CWD, source, flags)?;
    let change = MountAttributes {
        flags: attributes.bits().into(),
        ..MountAttributes::default()
    };
    sys::mount_setattr(mount.as_fd(), change).map(|()| mount)
}

/// Masks parts of `/proc` and `/sys` or makes them read-only. Paths that this kernel lacks are skipped.
pub(super) fn protect(
    root: &Root,
    spec: &ContainerSpec,
    mounted: &Mounted,
) -> Result<(), SetupError> {
    for path in paths(spec.readonly_paths.as_deref(), &READONLY_PATHS) {
        make_readonly(root, path).context(|| format!("cannot make {path} read-only"))?;
    }
    for path in paths(spec.masked_paths.as_deref(), &MASKED_PATHS) {
        mask(root, path, mounted).context(|| format!("cannot mask {path}"))?;
    }
    if spec.masked_paths.is_some() {
        return Ok(());
    }
    for cpu in 0.. {
        // The per-CPU throttling counters leak the activity of other containers.
        let directory = format!("/sys/devices/system/cpu/cpu{cpu}");
        if root.open(Path::new(&directory), OFlags::PATH).is_err() {
            break;
        }
        let path = format!("{directory}/thermal_throttle");
        mask(root, &path, mounted).context(|| format!("cannot mask {path}"))?;
    }
    Ok(())
}

fn paths<'a>(own: Option<&'a [String]>, usual: &[&'a str]) -> Vec<&'a str> {
    own.map_or_else(
        || usual.to_vec(),
        |own| own.iter().map(String::as_str).collect(),
    )
}

fn make_readonly(root: &Root, path: &str) -> std::io::Result<()> {
    let target = match root.open(Path::new(path), OFlags::PATH) {
        Err(Errno::NOENT) => return Ok(()),
        found => found?,
    };
    let mount = clone_mount(target.as_fd(), true)?;
    let change = MountAttributes {
        readonly: true,
        recursive: true,
        ..MountAttributes::default()
    };
    sys::mount_setattr(mount.as_fd(), change)?;
    Ok(attach(mount.as_fd(), target.as_fd())?)
}

fn mask(root: &Root, path: &str, mounted: &Mounted) -> rustix::io::Result<()> {
    let target = match root.open(Path::new(path), OFlags::PATH) {
        Err(Errno::NOENT | Errno::NOTDIR) => return Ok(()),
        found => found?,
    };
    let kind = FileType::from_raw_mode(stat(target.as_fd())?.st_mode);
    if kind != FileType::Directory {
        let null = clone_mount(mounted.null.as_fd(), false)?;
        return attach(null.as_fd(), target.as_fd());
    }
    if let Some(empty) = mounted.empty.get() {
        let again = clone_mount(empty.as_fd(), false)?;
        return attach(again.as_fd(), target.as_fd());
    }
    let attributes = NOSUID | NODEV | NOEXEC | RDONLY;
    let empty = new_mount("tmpfs", &[("nr_inodes", "1")], attributes)?;
    attach(empty.as_fd(), target.as_fd())?;
    // Cannot fail: nothing else sets the cell.
    let _ = mounted.empty.set(empty);
    Ok(())
}
