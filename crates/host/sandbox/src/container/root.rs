//! The container's root file system: mounting it, resolving paths inside it, and making it `/`.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rooted::Links;
use rustix::fs::{AtFlags, CWD, FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, MoveMountFlags, OpenTreeFlags,
    UnmountFlags,
};

use super::error::{Context, SetupError};
use crate::kernel;
use crate::spec::Rootfs;
use crate::sys;

/// fsconfig(2) takes values up to 255 bytes.
const MAX_FSCONFIG_VALUE: usize = 255;
/// Overlay features that are disabled, as in Docker. Some kernels enable them by default. `index` ties a writable layer
/// to its original lower layers, but image layers are shared and copied. With the other two, the writable layer would
/// only refer to files that were renamed or chowned, and a commit could not use it as it is.
const TURNED_OFF: [&str; 3] = ["index", "redirect_dir", "metacopy"];
/// The maximum number of dangling symlinks to follow when creating a target. More count as a loop.
const MAX_DANGLING_LINKS: u32 = 8;

/// The file type to create for a missing mount target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Directory,
    File,
}

/// The mounted root filesystem. It is accessed only through a descriptor, never through a host path.
pub(super) struct Root {
    fd: OwnedFd,
}

impl Root {
    /// Mounts it on `merged`, in this (private) mount namespace only.
    pub(super) fn mount(rootfs: &Rootfs, volatile: bool) -> Result<Root, SetupError> {
        let Rootfs::Overlay {
            lower,
            upper,
            work,
            merged,
        } = rootfs;
        let mount = if lower.is_empty() {
            rustix::mount::open_tree(CWD, upper.as_path(), clone_flags())
                .context(|| format!("cannot use {} as root", upper.display()))?
        } else {
            overlay(lower, upper, work, volatile)?
        };
        let target = rustix::fs::open(merged.as_path(), path_flags(), Mode::empty())
            .context(|| format!("cannot open the root's mount point {}", merged.display()))?;
        attach(mount.as_fd(), target.as_fd())
            .context(|| format!("cannot mount the root on {}", merged.display()))?;
        Ok(Root { fd: mount })
    }

    pub(super) fn fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    /// Opens a path inside the root. Symlinks cannot escape it.
    pub(super) fn open(&self, path: &Path, flags: OFlags) -> rustix::io::Result<OwnedFd> {
        rooted::open(self.fd(), path, flags, Links::InRoot)
    }

    /// Opens a mount point, creating it and its parents if they are missing.
    pub(super) fn target(&self, path: &Path, kind: Kind) -> Result<OwnedFd, SetupError> {
        self.ensure(path, kind, MAX_DANGLING_LINKS)
            .context(|| format!("cannot create {} in the container", path.display()))
    }

    fn ensure(&self, path: &Path, kind: Kind, links: u32) -> rustix::io::Result<OwnedFd> {
        match self.open(path, OFlags::PATH) {
            Err(Errno::NOENT) => {}
            found => return found,
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(Errno::NOENT);
        };
        let directory = self.ensure(parent, Kind::Directory, links)?;
        match create(directory.as_fd(), name, kind) {
            // The name is a dangling symlink.
            Err(Errno::EXIST) if links > 0 => {
                if let Ok(link) = rustix::fs::readlinkat(&directory, name, Vec::new()) {
                    let link = Path::new(OsStr::from_bytes(link.as_bytes()));
                    return self.ensure(&parent.join(link), kind, links - 1);
                }
            }
            Err(Errno::EXIST) => return Err(Errno::LOOP),
            other => other?,
        }
        self.open(path, OFlags::PATH)
    }

    /// Opens a directory in the root as the mount point of a kernel filesystem. Symlinks are rejected, because they
    /// would move the mount and the masked paths below it elsewhere.
    pub(super) fn plain_directory(&self, path: &str) -> Result<OwnedFd, SetupError> {
        let relative = Path::new(path.trim_start_matches('/'));
        let fd = match rooted::open(self.fd(), relative, rooted::DIRECTORY, Links::Refused) {
            Err(Errno::NOENT) => self.target(relative, Kind::Directory)?,
            found => found.context(|| format!("{path} of the image is not a plain directory"))?,
        };
        Ok(fd)
    }

    /// Makes the root read-only, but not the mounts on it.
    pub(super) fn make_readonly(&self) -> Result<(), SetupError> {
        sys::make_read_only(self.fd()).context(|| "cannot make the root read-only")
    }

    /// Pivots into this root and detaches the host's.
    pub(super) fn enter(self) -> Result<(), SetupError> {
        let steps = || -> rustix::io::Result<()> {
            rustix::process::fchdir(&self.fd)?;
            // The old root lands on top of the new one, from where it is detached.
            rustix::process::pivot_root(".", ".")?;
            rustix::mount::unmount(".", UnmountFlags::DETACH)?;
            rustix::process::chdir("/")
        };
        steps().context(|| "cannot change to the container's root (pivot_root)")
    }
}

/// Stops mount propagation to and from the host.
pub(super) fn separate_from_host() -> Result<(), SetupError> {
    let flags =
        rustix::mount::MountPropagationFlags::PRIVATE | rustix::mount::MountPropagationFlags::REC;
    rustix::mount::mount_change("/", flags).context(|| "cannot make the mounts private")
}

fn path_flags() -> OFlags {
    OFlags::PATH | OFlags::CLOEXEC
}

fn clone_flags() -> OpenTreeFlags {
    OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC
}

fn create(directory: BorrowedFd<'_>, name: &OsStr, kind: Kind) -> rustix::io::Result<()> {
    match kind {
        Kind::Directory => rustix::fs::mkdirat(directory, name, Mode::from_raw_mode(0o755)),
        Kind::File => {
            let mode = Mode::from_raw_mode(0o644);
            rustix::fs::mknodat(directory, name, FileType::RegularFile, mode, 0)
        }
    }
}

/// Attaches a detached mount to an open target.
pub(super) fn attach(mount: BorrowedFd<'_>, target: BorrowedFd<'_>) -> rustix::io::Result<()> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    rustix::mount::move_mount(mount, "", target, "", flags)
}

/// A detached copy of the mount subtree at an open file or directory.
pub(super) fn clone_mount(at: BorrowedFd<'_>, recursive: bool) -> rustix::io::Result<OwnedFd> {
    let mut flags = clone_flags() | OpenTreeFlags::AT_EMPTY_PATH;
    if recursive {
        flags |= OpenTreeFlags::AT_RECURSIVE;
    }
    rustix::mount::open_tree(at, "", flags)
}

/// A detached mount of a new file system. An option without a value is a flag.
pub(super) fn new_mount(
    kind: &str,
    options: &[(&str, &str)],
    attributes: MountAttrFlags,
) -> rustix::io::Result<OwnedFd> {
    let context = rustix::mount::fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
    // The source is only a name for mount listings.
    rustix::mount::fsconfig_set_string(context.as_fd(), "source", kind)?;
    for (key, value) in options {
        if value.is_empty() {
            rustix::mount::fsconfig_set_flag(context.as_fd(), *key)?;
        } else {
            rustix::mount::fsconfig_set_string(context.as_fd(), *key, *value)?;
        }
    }
    rustix::mount::fsconfig_create(context.as_fd())?;
    rustix::mount::fsmount(context.as_fd(), FsMountFlags::FSMOUNT_CLOEXEC, attributes)
}

/// A path that is short enough for the kernel's interface, and the descriptor that keeps it valid.
fn short_name(path: &Path) -> io::Result<(PathBuf, Option<OwnedFd>)> {
    if path.as_os_str().len() <= MAX_FSCONFIG_VALUE {
        return Ok((path.to_owned(), None));
    }
    let fd = rustix::fs::open(path, path_flags(), Mode::empty())?;
    Ok((format!("/proc/self/fd/{}", fd.as_raw_fd()).into(), Some(fd)))
}

pub(super) fn overlay(
    lower: &[PathBuf],
    upper: &Path,
    work: &Path,
    volatile: bool,
) -> Result<OwnedFd, SetupError> {
    if volatile {
        // An earlier run's marker makes the kernel reject the mount. If the removal fails, the mount reports the error.
        let _ = rooted::remove_tree(&work.join("work/incompat"));
    }
    let detached = match kernel::takes_single_layers() {
        true => overlay_by_context(lower, upper, work, volatile),
        false => overlay_by_mount(lower, upper, work, volatile),
    };
    let mut layers = lower.iter().map(PathBuf::as_path).chain([upper, work]);
    if detached.is_err()
        && let Some(missing) = layers.find(|path| !path.is_dir())
    {
        let text = format!("the layer directory {} does not exist", missing.display());
        return Err(SetupError::new(text));
    }
    detached.context(|| {
        crate::overlay_obstacle(upper)
            .unwrap_or_else(|| format!("cannot mount the overlay of {} layers", lower.len()))
    })
}

/// The new mount API: one parameter for each layer, so there may be as many as the kernel stacks
/// (500).
fn overlay_by_context(
    lower: &[PathBuf],
    upper: &Path,
    work: &Path,
    volatile: bool,
) -> io::Result<OwnedFd> {
    let context = rustix::mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    rustix::mount::fsconfig_set_string(context.as_fd(), "source", "overlay")?;
    for feature in TURNED_OFF {
        rustix::mount::fsconfig_set_string(context.as_fd(), feature, "off")?;
    }
    if volatile {
        rustix::mount::fsconfig_set_flag(context.as_fd(), "volatile")?;
    }
    let mut kept = Vec::new();
    let layers = lower.iter().map(|path| ("lowerdir+", path.as_path()));
    for (key, path) in layers.chain([("upperdir", upper), ("workdir", work)]) {
        let (name, fd) = short_name(path)?;
        rustix::mount::fsconfig_set_string(context.as_fd(), key, name.as_path())?;
        kept.extend(fd);
    }
    rustix::mount::fsconfig_create(context.as_fd())?;
    let flags = FsMountFlags::FSMOUNT_CLOEXEC;
    Ok(rustix::mount::fsmount(
        context.as_fd(),
        flags,
        MountAttrFlags::empty(),
    )?)
}

/// mount(2): all layers must fit in one page of options, so each is named by its short descriptor path.
fn overlay_by_mount(
    lower: &[PathBuf],
    upper: &Path,
    work: &Path,
    volatile: bool,
) -> io::Result<OwnedFd> {
    let mut kept = Vec::new();
    let mut name = |path: &Path| -> io::Result<String> {
        let fd = rustix::fs::open(path, path_flags(), Mode::empty())?;
        let name = format!("/proc/self/fd/{}", fd.as_raw_fd());
        kept.push(fd);
        Ok(name)
    };
    let layers: Vec<String> = lower
        .iter()
        .map(|path| name(path))
        .collect::<io::Result<_>>()?;
    let off = TURNED_OFF.map(|feature| format!("{feature}=off")).join(",");
    let volatile = if volatile { ",volatile" } else { "" };
    let options = format!(
        "{off}{volatile},lowerdir={},upperdir={},workdir={}",
        layers.join(":"),
        name(upper)?,
        name(work)?
    );
    // Mount on the work directory, which nothing else uses, and clone a detached mount from there, like the one that
    // the new API returns.
    let options = std::ffi::CString::new(options)?;
    rustix::mount::mount(
        "overlay",
        work,
        "overlay",
        MountFlags::empty(),
        options.as_c_str(),
    )?;
    let mounted = rustix::fs::open(work, path_flags(), Mode::empty())?;
    let detached = clone_mount(mounted.as_fd(), false)?;
    drop(mounted);
    rustix::mount::unmount(work, UnmountFlags::DETACH)?;
    Ok(detached)
}

/// Type, permissions and device number of an open file.
pub(super) fn stat(fd: BorrowedFd<'_>) -> rustix::io::Result<rustix::fs::Stat> {
    rustix::fs::statat(fd, "", AtFlags::EMPTY_PATH)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `work` in a temporary mount namespace.
    fn in_own_thread(work: impl FnOnce() + Send + 'static) {
        let thread = std::thread::spawn(|| {
            // SAFETY: takes no pointers; only this thread changes.
            let done = sys::check(unsafe { libc::unshare(libc::CLONE_NEWNS) });
            done.expect("this test mounts: run it as root");
            separate_from_host().unwrap();
            work();
        });
        thread.join().unwrap();
    }

    /// The kernel supports at least one of the two APIs. mount(2) is for kernels before 6.7, and works on all.
    #[test]
    fn both_ways_to_mount_many_layers() {
        type Way = fn(&[PathBuf], &Path, &Path, bool) -> io::Result<OwnedFd>;
        let ways: [Way; 2] = [overlay_by_mount, |lower, upper, work, volatile| {
            overlay(lower, upper, work, volatile).map_err(|e| io::Error::other(e.message))
        }];
        for way in ways {
            let directory = tempfile::tempdir().unwrap();
            let root = directory.path().to_owned();
            let long = "layer".repeat(20);
            let lower: Vec<PathBuf> = (0..60).map(|i| root.join(format!("{long}{i}"))).collect();
            for (number, layer) in lower.iter().enumerate() {
                std::fs::create_dir(layer).unwrap();
                std::fs::write(layer.join(format!("file{number}")), "").unwrap();
            }
            in_own_thread(move || {
                let name = |name: &str| {
                    let path = root.join(name);
                    std::fs::create_dir(&path).unwrap();
                    path
                };
                // The temporary directory may itself be on an overlay, which cannot hold an upper directory.
                let memory = new_mount("tmpfs", &[], MountAttrFlags::empty()).unwrap();
                let mount_point =
                    rustix::fs::open(name("memory"), path_flags(), Mode::empty()).unwrap();
                attach(memory.as_fd(), mount_point.as_fd()).unwrap();
                let (upper, work) = (name("memory/upper"), name("memory/work"));
                let mount = way(&lower, &upper, &work, true).unwrap();
                for number in 0..60 {
                    let file = format!("file{number}");
                    rustix::fs::statat(&mount, &file, AtFlags::empty()).unwrap();
                }
            });
        }
    }
}
