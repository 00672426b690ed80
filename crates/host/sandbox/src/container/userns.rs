//! User namespaces, for containers whose root user is not the host's.
//!
//! The container is set up with the host's privileges and enters the user namespace just before exec. Its other
//! namespaces therefore belong to the host, and its capabilities apply only to its own files and processes.
//!
//! Layers, volumes and the engine's files use idmapped mounts. On disk they have the IDs that the container sees, so
//! changing the setting requires no copying or chown.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::process::{DumpableBehavior, Pid, WaitOptions};

use super::error::{Context, SetupError};
use super::root::{attach, clone_mount};
use super::user::User;
use super::{ContainerPlan, Host};
use crate::remap::{IdRange, Remap};
use crate::spec::{ContainerSpec, Rootfs};
use crate::sys::{self, Cloned, MountAttributes, check};

/// Capabilities that apply only to namespaces that the host still owns.
const INEFFECTIVE: [&str; 3] = ["NET_ADMIN", "NET_RAW", "SYS_ADMIN"];
/// From prctl(2): changing the filesystem UID does not change the capabilities.
const SECBIT_NO_SETUID_FIXUP: libc::c_ulong = 1 << 2;

/// The supervisor's user namespaces. All containers with the same ID range use one, so they can share other namespaces.
#[derive(Default)]
pub(crate) struct Namespaces(RefCell<Vec<(IdRange, File, PathBuf)>>);

impl Namespaces {
    /// Creates the container's user namespace if it needs one that does not exist yet. Called by the supervisor.
    pub(crate) fn provide(&self, spec: &ContainerSpec) -> Result<(), String> {
        let ids = spec.remap.as_ref().map(|remap| remap.ids);
        let Some(ids) = ids.filter(|ids| self.path(*ids).is_none()) else {
            return Ok(());
        };
        let file = make(ids).map_err(|error| {
            format!(
                "cannot create a user namespace for userns-remap (is the sysctl user.max_user_namespaces 0?): {error}"
            )
        })?;
        // Children close all inherited descriptors, so they open it by path.
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        self.0.borrow_mut().push((ids, file, path.into()));
        Ok(())
    }

    fn path(&self, ids: IdRange) -> Option<PathBuf> {
        let all = self.0.borrow();
        let found = all.iter().find(|(range, ..)| *range == ids);
        found.map(|(.., path)| path.clone())
    }
}

/// Creates a namespace with a temporary process. The open file keeps the namespace alive.
fn make(ids: IdRange) -> io::Result<File> {
    let (wait, done) = rustix::pipe::pipe()?;
    // SAFETY: the supervisor has one thread.
    let Cloned::Parent(pid) = unsafe { sys::clone3(libc::CLONE_NEWUSER as u64, None) }? else {
        drop(done);
        let _ = rustix::io::read(&wait, &mut [0]);
        // SAFETY: exits without running the supervisor's destructors in this copy of it.
        unsafe { libc::_exit(0) }
    };
    let map = |file, first| {
        std::fs::write(
            format!("/proc/{pid}/{file}"),
            format!("0 {first} {}", ids.count),
        )
    };
    let made = map("uid_map", ids.uid)
        .and_then(|()| map("gid_map", ids.gid))
        .and_then(|()| File::open(format!("/proc/{pid}/ns/user")));
    drop(done);
    rustix::process::waitpid(Pid::from_raw(pid), WaitOptions::empty())?;
    made
}

/// Rejects options that are incompatible with a user namespace.
pub(super) fn validate(spec: &ContainerSpec) -> Result<(), String> {
    if spec.remap.is_none() {
        return Ok(());
    }
    if spec.privileged {
        return Err("privileged mode is incompatible with user namespaces.  You must run the container in the host namespace \
                    when running privileged mode: add --userns host"
            .into());
    }
    let mut added = spec.cap_add.iter().map(|name| name.to_uppercase());
    match added.find(|name| INEFFECTIVE.contains(&name.trim_start_matches("CAP_"))) {
        Some(name) => Err(format!(
            "the capability {name} has no effect under userns-remap: add --userns host, or remove the capability"
        )),
        None => Ok(()),
    }
}

/// A container's user mapping, for a process that is entering it. Without a remap, all methods leave IDs unchanged.
pub(super) struct Users<'a>(Option<(&'a Remap, File)>);

impl<'a> Users<'a> {
    /// Must be called while this process can still see the host's `/proc`.
    pub(super) fn of(host: &Host, plan: &'a ContainerPlan) -> Result<Users<'a>, SetupError> {
        let Some(remap) = &plan.spec.remap else {
            return Ok(Users(None));
        };
        let path = host.users.path(remap.ids).unwrap_or_default();
        let file = File::open(path).context(|| "cannot open the user namespace")?;
        Ok(Users(Some((remap, file))))
    }

    /// Maps a container UID to a host UID. An ID outside the range maps to `nobody`.
    pub(super) fn uid(&self, inside: u32) -> u32 {
        self.outside(inside, |ids| ids.uid)
    }

    /// Maps a container GID to a host GID.
    pub(super) fn gid(&self, inside: u32) -> u32 {
        self.outside(inside, |ids| ids.gid)
    }

    fn outside(&self, inside: u32, first: fn(IdRange) -> u32) -> u32 {
        const NOBODY: u32 = 65534;
        match &self.0 {
            None => inside,
            Some((remap, _)) if inside < remap.ids.count => first(remap.ids) + inside,
            Some(_) => NOBODY,
        }
    }

    /// Whether this bind source has the container's IDs on disk.
    pub(super) fn owns(&self, source: &Path) -> bool {
        let mut own = self.0.iter().flat_map(|(remap, _)| &remap.own_sources);
        own.any(|own| own == source)
    }

    /// Idmaps a detached mount, so that the container sees the IDs that are on disk.
    pub(super) fn map(&self, mount: BorrowedFd<'_>) -> Result<(), SetupError> {
        let Some((_, namespace)) = &self.0 else {
            return Ok(());
        };
        let change = MountAttributes {
            users: Some(namespace.as_raw_fd()),
            ..MountAttributes::default()
        };
        sys::mount_setattr(mount, change).context(|| {
            "userns-remap needs idmapped mounts: keep the data root on ext4, XFS or Btrfs, or use --userns host"
        })
    }

    /// Covers the layers with idmapped mounts of themselves, in this process's private mount namespace.
    pub(super) fn map_layers(&self, rootfs: &Rootfs) -> Result<(), SetupError> {
        if self.0.is_none() {
            return Ok(());
        }
        let Rootfs::Overlay { lower, upper, .. } = rootfs;
        // The writable layer and the work directory beside it have to be on one mount.
        for path in lower.iter().map(PathBuf::as_path).chain(upper.parent()) {
            let failed = || format!("cannot map the owners of {}", path.display());
            let mount_point = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
            let mount_point = mount_point.context(failed)?;
            let mount = clone_mount(mount_point.as_fd(), false).context(failed)?;
            self.map(mount.as_fd())?;
            attach(mount.as_fd(), mount_point.as_fd()).context(failed)?;
        }
        Ok(())
    }

    /// Adds the likely cause to an error from mounting the root.
    pub(super) fn explain(&self, mut error: SetupError) -> SetupError {
        if self.0.is_some() {
            error.message += " (userns-remap needs Linux 5.19 or later)";
        }
        error
    }

    /// Makes the container's root user the owner of the files that this process creates. Keeps its capabilities.
    pub(super) fn create_as_root(&self) -> Result<(), SetupError> {
        let Some((remap, _)) = &self.0 else {
            return Ok(());
        };
        // SAFETY: prctl with this option takes no pointers. Entering the namespace clears the bit.
        check(unsafe { libc::prctl(libc::PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP, 0, 0, 0) })
            .context(|| "cannot keep the capabilities")?;
        // SAFETY: they take no pointers, and do not fail for root.
        unsafe {
            libc::setfsgid(remap.ids.gid);
            libc::setfsuid(remap.ids.uid);
        }
        Ok(())
    }

    /// Enters the namespace, with all capabilities there and none on the host. The process has yet to become `user`.
    pub(super) fn enter(self, user: &User) -> Result<(), SetupError> {
        let Some((remap, namespace)) = self.0 else {
            return Ok(());
        };
        let count = remap.ids.count;
        let mut ids = user.groups.iter().chain([&user.uid, &user.gid]);
        if let Some(id) = ids.find(|id| **id >= count) {
            return Err(SetupError::new(format!(
                "userns-remap has {count} IDs, so {id} is out of range: choose a lower one, or widen the ranges in /etc/subuid and /etc/subgid"
            )));
        }
        // Until it switches to `user`, this process is the host's root, so no process in the namespace may trace it.
        rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)
            .context(|| "cannot make the process non-dumpable")?;
        // SAFETY: takes no pointers.
        check(unsafe { libc::setns(namespace.as_raw_fd(), libc::CLONE_NEWUSER) })
            .context(|| "cannot enter the user namespace")?;
        Ok(())
    }
}
