//! The PID, IPC and UTS namespaces, which can be the container's own, the host's, or another container's.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::fs::{CWD, Mode, OFlags};
use rustix::mount::OpenTreeFlags;

use super::error::{Context, SetupError};
use crate::spec::{ContainerSpec, Namespace};
use crate::sys::{self, Cloned, check};

/// The kernel's limit of a host name and of a domain name, in bytes.
const MAX_NAME: usize = 64;

/// Validates the spec's namespace settings.
pub(super) fn validate(spec: &ContainerSpec) -> Result<(), String> {
    for name in [&spec.hostname, &spec.domain_name] {
        if name.len() > MAX_NAME || name.contains(char::is_control) {
            return Err(format!(
                "invalid hostname or domain name {name:?}: it may have at most {MAX_NAME} bytes and no control characters"
            ));
        }
    }
    if spec.remap.is_some() && spec.namespaces.pid == Namespace::Host {
        return Err("cannot share the host PID namespace when user namespaces are enabled: add --userns host".into());
    }
    Ok(())
}

/// Clones the container's first process into its new namespaces. The cgroup namespace is created later, after the
/// process has entered its cgroups, and so is the network namespace.
///
/// # Safety
/// The requirements of [`sys::clone3`] apply.
pub(crate) unsafe fn clone(
    spec: &ContainerSpec,
    cgroup: Option<BorrowedFd<'_>>,
) -> io::Result<Cloned> {
    let asked = &spec.namespaces;
    let kinds = [
        (asked.pid == Namespace::Own, libc::CLONE_NEWPID),
        (asked.ipc == Namespace::Own, libc::CLONE_NEWIPC),
        (asked.uts == Namespace::Own, libc::CLONE_NEWUTS),
    ];
    let own = kinds.iter().filter(|(own, _)| *own);
    let flags = own.fold(libc::CLONE_NEWNS, |flags, (_, flag)| flags | flag);
    // Only new processes can enter a PID namespace, so briefly make it the namespace for this process's children.
    let mut home = None;
    if let Namespace::Of { id, pid } = &asked.pid {
        home = Some(File::open("/proc/self/ns/pid")?);
        enter(open(id, *pid, "pid")?, libc::CLONE_NEWPID)?;
    }
    // SAFETY: guaranteed by the caller.
    let cloned = unsafe { sys::clone3(flags as u64, cgroup) };
    if let Some(home) = home
        && !matches!(cloned, Ok(Cloned::Child))
        && let Err(error) = enter(home, libc::CLONE_NEWPID)
    {
        // Continuing would put all later containers into that namespace.
        eprintln!("cannot return to the host's PID namespace: {error}");
        std::process::abort();
    }
    cloned
}

/// Joins other containers' namespaces and sets the hostname. Runs in the container's first process.
pub(super) fn settle(spec: &ContainerSpec) -> Result<(), SetupError> {
    for (name, namespace, kind) in [
        ("IPC", &spec.namespaces.ipc, libc::CLONE_NEWIPC),
        ("UTS", &spec.namespaces.uts, libc::CLONE_NEWUTS),
    ] {
        if let Namespace::Of { id, pid } = namespace {
            let entered = open(id, *pid, &name.to_lowercase()).and_then(|file| enter(file, kind));
            entered.context(|| format!("cannot join the {name} namespace of container {id}"))?;
        }
    }
    if spec.namespaces.uts != Namespace::Own {
        return Ok(());
    }
    let (host, domain) = (&spec.hostname, &spec.domain_name);
    // SAFETY: the pointer is valid for the given length.
    check(unsafe { libc::sethostname(host.as_ptr().cast(), host.len()) })
        .context(|| format!("cannot set the hostname \"{host}\""))?;
    if !domain.is_empty() {
        // SAFETY: as above.
        check(unsafe { libc::setdomainname(domain.as_ptr().cast(), domain.len()) })
            .context(|| format!("cannot set the domain name \"{domain}\""))?;
    }
    Ok(())
}

/// A detached copy of the `/dev/shm` that belongs to the host's or another container's IPC namespace.
pub(super) fn shared_memory(spec: &ContainerSpec) -> io::Result<Option<OwnedFd>> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let copy = |flags| rustix::mount::open_tree(CWD, "/dev/shm", flags);
    match &spec.namespaces.ipc {
        Namespace::Own => Ok(None),
        Namespace::Host => Ok(Some(copy(flags)?)),
        Namespace::Of { id, pid } => {
            // The kernel copies only mounts of the caller's namespace.
            let home = File::open("/proc/self/ns/mnt")?;
            enter(open(id, *pid, "mnt")?, libc::CLONE_NEWNS)?;
            let mount = copy(flags | OpenTreeFlags::AT_SYMLINK_NOFOLLOW);
            enter(home, libc::CLONE_NEWNS)?;
            Ok(Some(mount?))
        }
    }
}

/// Opens a namespace of another container. Its first process may have exited and the PID been reused, so this opens the
/// `/proc` directory first and then checks which container it belongs to.
fn open(id: &str, pid: i32, kind: &str) -> io::Result<OwnedFd> {
    let process = File::open(format!("/proc/{pid}"))?;
    let open = |name: &str| rustix::fs::openat(&process, name, OFlags::CLOEXEC, Mode::empty());
    if !io::read_to_string(File::from(open("cgroup")?))?.contains(id) {
        return Err(io::Error::other("it is no longer running"));
    }
    Ok(open(&format!("ns/{kind}"))?)
}

pub(super) fn enter(namespace: impl AsFd, kind: libc::c_int) -> io::Result<()> {
    // SAFETY: takes no pointers.
    check(unsafe { libc::setns(namespace.as_fd().as_raw_fd(), kind) }).map(drop)
}
