//! System calls that neither std nor rustix has.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

/// Converts a result of -1 to the OS error.
pub(crate) fn check(result: impl Into<i64>) -> io::Result<i64> {
    let result = result.into();
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(result)
}

/// libc's constant of this name has too few bits.
const CLONE_INTO_CGROUP: u64 = 1 << 33;

/// Which side of a clone we are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cloned {
    Child,
    /// The child's pid.
    Parent(i32),
}

/// Forks with new namespaces, into `cgroup` if given.
///
/// # Safety
/// The process must have one thread. The child has a copy of the memory, in which locks held by another thread would
/// stay locked.
pub(crate) unsafe fn clone3(flags: u64, cgroup: Option<BorrowedFd<'_>>) -> io::Result<Cloned> {
    // SAFETY: all fields are integers, for which zeroes are valid.
    let mut args: libc::clone_args = unsafe { std::mem::zeroed() };
    args.flags = flags;
    args.exit_signal = libc::SIGCHLD as u64;
    if let Some(cgroup) = cgroup {
        args.flags |= CLONE_INTO_CGROUP;
        args.cgroup = cgroup.as_raw_fd() as u64;
    }
    // SAFETY: `args` is valid; without CLONE_VM the child gets its own copy of memory and stack, as after
    // fork, and the caller has one thread only.
    let pid = check(unsafe {
        libc::syscall(
            libc::SYS_clone3,
            &raw const args,
            size_of::<libc::clone_args>(),
        )
    })?;
    Ok(match pid {
        0 => Cloned::Child,
        pid => Cloned::Parent(pid as i32),
    })
}

/// Forks a sibling: a child of this process's parent, in the PID namespace for this process's children. Uses clone(2),
/// which the containers' seccomp filters allow.
///
/// # Safety
/// The requirements of [`clone3`] apply.
pub(crate) unsafe fn clone_sibling() -> io::Result<Cloned> {
    // SAFETY: guaranteed by the caller.
    unsafe { clone(libc::CLONE_PARENT) }
}

/// Forks with clone(2).
///
/// # Safety
/// The requirements of [`clone3`] apply.
pub(crate) unsafe fn fork() -> io::Result<Cloned> {
    // SAFETY: guaranteed by the caller.
    unsafe { clone(0) }
}

/// # Safety
/// The requirements of [`clone3`] apply, and the flags must not share anything with the child.
unsafe fn clone(flags: i32) -> io::Result<Cloned> {
    let flags = flags | libc::SIGCHLD;
    // SAFETY: the unused pointers are null. Without CLONE_VM, the child gets its own copy of memory and stack, as after
    // fork, and the caller has only one thread.
    let pid = check(unsafe {
        libc::syscall(
            libc::SYS_clone,
            flags as libc::c_ulong,
            0usize,
            0usize,
            0usize,
            0usize,
        )
    })?;
    Ok(match pid {
        0 => Cloned::Child,
        pid => Cloned::Parent(pid as i32),
    })
}

/// Closes every descriptor from `first` on.
pub(crate) fn close_from(first: RawFd) -> io::Result<()> {
    // SAFETY: takes no pointers. Descriptors that Rust objects still own must not be used afterwards. Both callers
    // comply: one is a new process image, and the other keeps only the descriptors below `first`.
    check(unsafe { libc::syscall(libc::SYS_close_range, first, u32::MAX, 0) })?;
    Ok(())
}

/// Which attributes of a mount change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MountAttributes {
    pub(crate) readonly: bool,
    /// Further `MOUNT_ATTR_` flags to set.
    pub(crate) flags: u64,
    /// `MS_PRIVATE` and so on, or 0 for no change.
    pub(crate) propagation: u64,
    /// Whether to also change submounts.
    pub(crate) recursive: bool,
    /// The user namespace for an idmapped mount, whose IDs the files have on disk.
    pub(crate) users: Option<RawFd>,
}

const MOUNT_ATTR_RDONLY: u64 = 1;
const MOUNT_ATTR_IDMAP: u64 = 1 << 20;

/// `struct mount_attr` of mount_setattr(2).
#[repr(C)]
struct MountAttr {
    set: u64,
    clear: u64,
    propagation: u64,
    user_namespace: u64,
}

/// Changes the attributes of the mount whose root is `mount`.
pub(crate) fn mount_setattr(mount: BorrowedFd<'_>, change: MountAttributes) -> io::Result<()> {
    let attributes = MountAttr {
        set: if change.readonly {
            MOUNT_ATTR_RDONLY
        } else {
            0
        } | change.flags
            | change.users.map_or(0, |_| MOUNT_ATTR_IDMAP),
        clear: 0,
        propagation: change.propagation,
        user_namespace: change.users.unwrap_or(0) as u64,
    };
    let recursive = if change.recursive {
        libc::AT_RECURSIVE
    } else {
        0
    };
    // SAFETY: the empty path and `attributes` are valid for the call, the size is the struct's.
    check(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_raw_fd(),
            c"".as_ptr(),
            libc::AT_EMPTY_PATH | recursive,
            &raw const attributes,
            size_of::<MountAttr>(),
        )
    })?;
    Ok(())
}

/// Makes the mount whose root is `mount` read-only, but not the mounts on it. It need not be attached.
///
/// # Errors
/// When a file is open for writing through it.
pub fn make_read_only(mount: BorrowedFd<'_>) -> io::Result<()> {
    let change = MountAttributes {
        readonly: true,
        ..MountAttributes::default()
    };
    mount_setattr(mount, change)
}

/// Nanoseconds since 1970.
pub(crate) fn now() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

/// Converts a wait(2) status to an exit code as Docker does.
pub(crate) fn exit_code(status: i32) -> i32 {
    if libc::WIFEXITED(status) {
        libc::WEXITSTATUS(status)
    } else {
        128 + libc::WTERMSIG(status)
    }
}

/// Field 22 of `/proc/PID/stat`: when the process started, in clock ticks since boot. `None` when
/// it is gone.
pub(crate) fn start_time(pid: i32) -> Option<u64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The second field, the name in parentheses, may contain anything.
    let (_, rest) = stat.rsplit_once(") ")?;
    rest.split(' ').nth(19)?.parse().ok()
}

#[cfg(test)]
mod tests {
    #[test]
    fn start_time_is_stable_and_absent_for_no_process() {
        let own = std::process::id() as i32;
        let first = super::start_time(own);
        assert!(first.is_some_and(|t| t > 0));
        assert_eq!(first, super::start_time(own));
        assert_eq!(super::start_time(i32::MAX), None);
    }

    #[test]
    fn exit_codes_match_docker() {
        assert_eq!(super::exit_code(7 << 8), 7);
        assert_eq!(super::exit_code(libc::SIGKILL), 137);
        assert_eq!(super::exit_code(libc::SIGTERM), 143);
        assert_eq!(super::exit_code(libc::SIGSEGV | 0x80), 139);
    }
}
