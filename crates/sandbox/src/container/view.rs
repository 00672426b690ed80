//! A container's files as it sees them, for the daemon: a descriptor of its root.
//!
//! A thread enters or makes the mount namespace, opens the root, and ends. Nothing is mounted on the host, so nothing is
//! left when the daemon dies; and whoever works on the files has the host's `/proc`, not one that the container chose.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{FileType, Mode, OFlags};
use rustix::io::Errno;

use super::error::SetupError;
use super::root::{self, Root};
use super::{mounts, user};
use crate::spec::{ContainerSpec, Mount, Propagation};
use crate::sys::check;

/// Whom the kernel shows for an owner that a user namespace does not have.
const NOBODY: u32 = 65534;

/// A container's root with what is mounted on it. It stays whole when the container ends.
#[derive(Debug)]
pub struct View {
    root: OwnedFd,
    /// The kernel takes the mounts apart when their namespace goes.
    _namespace: Option<File>,
    owners: Owners,
}

/// How the owners that a [`View`] shows differ from those that the container sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Owners {
    /// The container's root and its group.
    first: (u32, u32),
}

impl Owners {
    /// User and group for the container.
    pub fn inside(self, uid: u32, gid: u32) -> (u32, u32) {
        let shifted = |id: u32, first| id.checked_sub(first).unwrap_or(NOBODY);
        (shifted(uid, self.first.0), shifted(gid, self.first.1))
    }

    /// User and group in the view; none where the numbers are too high.
    pub fn outside(self, uid: u64, gid: u64) -> Option<(u32, u32)> {
        let shifted = |id: u64, first| {
            let id = u32::try_from(id).ok()?.checked_add(first)?;
            (id != u32::MAX).then_some(id)
        };
        shifted(uid, self.first.0).zip(shifted(gid, self.first.1))
    }
}

impl View {
    /// Of the container `id` whose first process is `pid`; `bare` leaves out all that is mounted on its root. None when
    /// that process has ended.
    ///
    /// # Errors
    /// When its namespace cannot be entered.
    pub fn enter(id: &str, pid: i32, bare: bool) -> io::Result<Option<View>> {
        let (namespace, owners) = match of_process(id, pid) {
            Err(error) if is_gone(&error) => return Ok(None),
            found => found?,
        };
        let root = apart(|| {
            // SAFETY: takes no pointers; only this thread changes.
            check(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWNS) })?;
            let root = own_root()?;
            Ok(match bare {
                true => root::clone_mount(root.as_fd(), false)?,
                false => root,
            })
        })?;
        Ok(Some(View {
            root,
            _namespace: Some(namespace),
            owners,
        }))
    }

    /// Of a container that does not run: its root with its binds, or `bare`.
    ///
    /// # Errors
    /// As its start would fail: a layer or the source of a bind is missing.
    pub fn mount(mut spec: ContainerSpec, bare: bool) -> io::Result<View> {
        spec.mounts
            .retain(|mount| !matches!(mount, Mount::Tmpfs { .. }));
        for mount in &mut spec.mounts {
            if let Mount::Bind { propagation, .. } = mount {
                *propagation = Propagation::Rprivate;
            }
        }
        apart(|| {
            // SAFETY: takes no pointers; only this thread changes.
            check(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
            let namespace = File::open("/proc/thread-self/ns/mnt")?;
            build(&spec, bare).map_err(|error| io::Error::other(error.message))?;
            Ok(View {
                root: own_root()?,
                _namespace: Some(namespace),
                owners: Owners::default(),
            })
        })
    }

    /// Of the detached mount that `mount` makes. On a kernel where that needs a place for a moment, nobody else sees it there.
    ///
    /// # Errors
    /// Those of `mount`.
    pub fn of(mount: impl FnOnce() -> io::Result<OwnedFd> + Send) -> io::Result<View> {
        Ok(View {
            root: unseen(mount)?,
            _namespace: None,
            owners: Owners::default(),
        })
    }

    /// The container's `/`.
    pub fn root(&self) -> &OwnedFd {
        &self.root
    }

    /// What owners of files mean.
    pub fn owners(&self) -> Owners {
        self.owners
    }

    /// Runs `work` on a thread whose new files are those of the container's root: a mount with mapped owners takes none
    /// from the host's.
    ///
    /// # Errors
    /// When there can be no such thread.
    pub fn as_root<T: Send>(&self, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        apart(|| {
            if self.owners != Owners::default() {
                let kept = rustix::thread::capabilities(None)?;
                // SAFETY: they take no pointers, do not fail for root, and change only this thread.
                unsafe {
                    libc::setfsgid(self.owners.first.1);
                    libc::setfsuid(self.owners.first.0);
                }
                rustix::thread::set_capabilities(None, kept)?;
            }
            Ok(work())
        })
    }

    /// The numbers of `user` or `user:group`, by the container's own files.
    ///
    /// # Errors
    /// In words, when there is no such user.
    pub fn user(&self, name: &str) -> Result<(u32, u32), String> {
        let read = |path| {
            let text = self.read(path);
            text.map_err(|error| format!("cannot read the container's {path}: {error}"))
        };
        let user = user::lookup(name, &read("/etc/passwd")?, &read("/etc/group")?)?;
        Ok((user.uid, user.gid))
    }

    fn read(&self, path: &str) -> io::Result<String> {
        let file = match rooted::open(&self.root, path, OFlags::PATH, rooted::Links::InRoot) {
            Err(Errno::NOENT) => return Ok(String::new()),
            file => file?,
        };
        // Before it is opened: no control group keeps the daemon from a device.
        if !FileType::from_raw_mode(root::stat(file.as_fd())?.st_mode).is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        user::read(&rooted::proc_path(&file, b"").to_string_lossy())
    }
}

/// A detached overlay of `lower`, topmost first, whose writes need not outlive a loss of power.
///
/// # Errors
/// When a directory is missing, or its file system takes no overlay.
pub fn volatile_overlay(lower: &[PathBuf], upper: &Path, work: &Path) -> io::Result<OwnedFd> {
    unseen(|| {
        root::overlay(lower, upper, work, true).map_err(|error| io::Error::other(error.message))
    })
}

fn unseen(mount: impl FnOnce() -> io::Result<OwnedFd> + Send) -> io::Result<OwnedFd> {
    if crate::takes_single_layers() {
        return mount();
    }
    apart(|| {
        // SAFETY: takes no pointers; only this thread changes.
        check(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
        root::separate_from_host().map_err(|error| io::Error::other(error.message))?;
        mount()
    })
}

fn build(spec: &ContainerSpec, bare: bool) -> Result<(), SetupError> {
    root::separate_from_host()?;
    let prepared = match bare {
        true => Vec::new(),
        false => mounts::prepare(spec)?,
    };
    let root = Root::mount(&spec.rootfs, spec.volatile)?;
    for mount in prepared {
        mount.attach(&root)?;
    }
    // Files are copied there before the first start.
    if !spec.cwd.is_empty() {
        // Where it cannot be made, the start says so.
        let _ = root.target(spec.cwd.as_ref(), root::Kind::Directory);
    }
    if spec.readonly_root {
        root.make_readonly()?;
    }
    root.enter()
}

/// All is read through one directory of `/proc`, which stays with its process when the number goes to another.
fn of_process(id: &str, pid: i32) -> io::Result<(File, Owners)> {
    let process = File::open(format!("/proc/{pid}"))?;
    let open = |name: &str| File::open(rooted::proc_path(&process, name.as_bytes()));
    let read = |name| {
        let mut bytes = Vec::new();
        open(name)?.read_to_end(&mut bytes)?;
        io::Result::Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    if !read("cgroup")?.contains(id) {
        return Err(Errno::SRCH.into());
    }
    let first = |name| {
        let map = read(name)?;
        let is_ours = map == std::fs::read_to_string(format!("/proc/self/{name}"))?;
        let first = map.split_whitespace().nth(1).filter(|_| !is_ours);
        io::Result::Ok(first.and_then(|id| id.parse().ok()).unwrap_or(0))
    };
    let first = (first("uid_map")?, first("gid_map")?);
    Ok((open("ns/mnt")?, Owners { first }))
}

/// Which of them it is depends on the file of `/proc`, and on how far the process has come with its end.
fn is_gone(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOENT | Errno::SRCH | Errno::INVAL)
    )
}

fn own_root() -> rustix::io::Result<OwnedFd> {
    rustix::fs::open("/", rooted::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
}

/// Runs `work` on a thread with a root and a umask of its own, which ends with it.
fn apart<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            // SAFETY: takes no pointers; only this thread changes.
            check(unsafe { libc::unshare(libc::CLONE_FS) })?;
            rustix::process::umask(Mode::from_raw_mode(0o022));
            work()
        })?;
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
