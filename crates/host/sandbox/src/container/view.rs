//! Gives the daemon the container's view of its files, as a descriptor of its root.
//!
//! A thread enters or creates the mount namespace, opens the root, and exits. Nothing is mounted on the host, so
//! nothing leaks if the daemon dies. Code that uses the files sees the host's `/proc`, not one chosen by the container.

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

/// The ID that the kernel shows for an owner that is not mapped in a user namespace.
const NOBODY: u32 = 65534;

/// A container's root with its mounts. It stays intact when the container exits.
#[derive(Debug)]
pub struct View {
    root: OwnedFd,
    /// Keeps the namespace alive, because the kernel detaches the mounts when it is destroyed.
    _namespace: Option<File>,
    owners: Owners,
}

/// How the owners that a [`View`] shows differ from those that the container sees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Owners {
    /// The UID and GID of the container's root user in the view.
    first: (u32, u32),
}

impl Owners {
    /// Maps a UID and GID in the view to those in the container.
    pub fn inside(self, uid: u32, gid: u32) -> (u32, u32) {
        let shifted = |id: u32, first| id.checked_sub(first).unwrap_or(NOBODY);
        (shifted(uid, self.first.0), shifted(gid, self.first.1))
    }

    /// Maps a UID and GID in the container to those in the view. Returns `None` if they are too large.
    pub fn outside(self, uid: u64, gid: u64) -> Option<(u32, u32)> {
        let shifted = |id: u64, first| {
            let id = u32::try_from(id).ok()?.checked_add(first)?;
            (id != u32::MAX).then_some(id)
        };
        shifted(uid, self.first.0).zip(shifted(gid, self.first.1))
    }
}

impl View {
    /// Opens the view of the container `id`, whose first process is `pid`. `bare` omits the mounts on its root.
    /// Returns `None` if that process has exited.
    ///
    /// # Errors
    /// When its namespace cannot be entered.
    pub fn enter(id: &str, pid: i32, bare: bool) -> io::Result<Option<View>> {
        let (namespace, owners) = match of_process(id, pid) {
            Err(error) if is_gone(&error) => return Ok(None),
            found => found?,
        };
        let root = in_own_thread(|| {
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

    /// Mounts the view of a container that is not running: its root and, unless `bare` is set, its binds.
    ///
    /// # Errors
    /// Fails, as its start would, if a layer or a bind source is missing.
    pub fn mount(mut spec: ContainerSpec, bare: bool) -> io::Result<View> {
        spec.mounts
            .retain(|mount| !matches!(mount, Mount::Tmpfs { .. }));
        for mount in &mut spec.mounts {
            if let Mount::Bind { propagation, .. } = mount {
                *propagation = Propagation::Rprivate;
            }
        }
        in_own_thread(|| {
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

    /// Wraps the detached mount that `mount` creates. A temporary mount point that the kernel may need stays private.
    ///
    /// # Errors
    /// Returns the errors of `mount`.
    pub fn of(mount: impl FnOnce() -> io::Result<OwnedFd> + Send) -> io::Result<View> {
        Ok(View {
            root: mount_privately(mount)?,
            _namespace: None,
            owners: Owners::default(),
        })
    }

    /// The container's `/`.
    pub fn root(&self) -> &OwnedFd {
        &self.root
    }

    /// The mapping of file owners.
    pub fn owners(&self) -> Owners {
        self.owners
    }

    /// Runs `work` on a thread that creates files as the container's root user, because an idmapped mount rejects
    /// files from the host's root user.
    ///
    /// # Errors
    /// Fails if the thread cannot be set up.
    pub fn as_root<T: Send>(&self, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        in_own_thread(|| {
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

    /// Resolves `user` or `user:group` to IDs, using the container's own files.
    ///
    /// # Errors
    /// Returns a message for the user if the name is unknown.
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
        // Check the type before opening, because no cgroup restricts the daemon's access to devices.
        if !FileType::from_raw_mode(root::stat(file.as_fd())?.st_mode).is_file() {
            return Err(io::Error::other("not a regular file"));
        }
        user::read(&rooted::proc_path(&file, b"").to_string_lossy())
    }
}

/// A detached overlay of `lower`, topmost first, whose writes need not survive a power loss.
///
/// # Errors
/// Fails if a directory is missing, or its filesystem does not support overlays.
pub fn volatile_overlay(lower: &[PathBuf], upper: &Path, work: &Path) -> io::Result<OwnedFd> {
    mount_privately(|| {
        root::overlay(lower, upper, work, true).map_err(|error| io::Error::other(error.message))
    })
}

fn mount_privately(mount: impl FnOnce() -> io::Result<OwnedFd> + Send) -> io::Result<OwnedFd> {
    if crate::takes_single_layers() {
        return mount();
    }
    in_own_thread(|| {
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
    // Files may be copied into the working directory before the first start.
    if !spec.cwd.is_empty() {
        // If it cannot be created, the start reports the error.
        let _ = root.target(spec.cwd.as_ref(), root::Kind::Directory);
    }
    if spec.readonly_root {
        root.make_readonly()?;
    }
    root.enter()
}

/// Reads everything through one open `/proc` directory, which stays bound to its process even if the PID is reused.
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

/// Whether the error means that the process has exited. The code depends on the `/proc` file and the stage of the exit.
fn is_gone(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::NOENT | Errno::SRCH | Errno::INVAL)
    )
}

fn own_root() -> rustix::io::Result<OwnedFd> {
    rustix::fs::open("/", rooted::DIRECTORY | OFlags::CLOEXEC, Mode::empty())
}

/// Runs `work` on a temporary thread with its own root and umask.
fn in_own_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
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
