//! What a container does after its stop signal. Each function takes the PID of its first process, and may block.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::PathBuf;

use rustix::fs::{Mode, OFlags, ResolveFlags};

use crate::procfs;
use crate::sys::check;

/// The calls in which a thread waits until its writes are on the disk.
const SYNC_CALLS: [libc::c_long; 6] = [
    libc::SYS_fsync,
    libc::SYS_fdatasync,
    libc::SYS_msync,
    libc::SYS_sync_file_range,
    libc::SYS_syncfs,
    libc::SYS_sync,
];
/// The first port that Linux gives to outgoing connections by default.
const FIRST_EPHEMERAL_PORT: u16 = 32768;
/// The states in `/proc/net/tcp`.
const ESTABLISHED: &str = "01";
const LISTENING: &str = "0A";

fn is_in_call(pid: i32, calls: &[libc::c_long]) -> bool {
    procfs::threads(pid).any(|thread| {
        let text = fs::read_to_string(thread.join("syscall")).unwrap_or_default();
        let number = text.split(' ').next().and_then(|it| it.parse().ok());
        number.is_some_and(|it| calls.contains(&it))
    })
}

/// Whether the process has a handler for the signal, or takes it from its queue. An init passes it on to its children.
///
/// # Errors
/// Fails if the process has exited.
pub fn handles_signal(pid: i32, signal: i32) -> io::Result<bool> {
    let handles = |pid| procfs::has_signal(pid, &["SigCgt", "SigBlk"], signal);
    // The kernel unblocks the signals for which a thread waits.
    let waits = |pid| is_in_call(pid, &[libc::SYS_rt_sigtimedwait]);
    if !waits(pid) {
        return handles(pid);
    }
    let children = procfs::children(pid);
    let takes_it = |child: &i32| waits(*child) || handles(*child).is_ok_and(|it| it);
    Ok(children.is_empty() || children.iter().any(takes_it))
}

/// Whether the process is a server in Node.js that goes on serving after the signal. The default handler of that runtime
/// removes itself and raises the signal again, which process 1 ignores. Other programs remove theirs before they save.
///
/// # Errors
/// Fails if the process has exited.
pub fn goes_on_serving(pid: i32, signal: i32) -> io::Result<bool> {
    let program = fs::read_link(format!("/proc/{pid}/exe"))?;
    if !(program.ends_with("node") || program.ends_with("nodejs")) || handles_signal(pid, signal)? {
        return Ok(false);
    }
    let table = tcp_table(pid)?;
    Ok((sockets(&table, &own_sockets(pid)).iter()).any(|it| it.0 == LISTENING))
}

/// Whether a thread waits for the disk. One such call may take minutes, during which nothing else is written.
pub fn is_syncing(pid: i32) -> bool {
    let mut all = procfs::tree(pid).into_iter();
    all.any(|it| is_in_call(it, &SYNC_CALLS))
}

/// Notices writes through some of a container's mounts, but not those of other containers to the same files.
#[derive(Debug)]
pub struct Writes(OwnedFd);

impl Writes {
    /// Begins to watch the mounts at these paths of the container.
    ///
    /// # Errors
    /// Fails if the kernel lacks fanotify, or none of the mounts can be watched.
    pub fn watch(pid: i32, mounts: &[PathBuf]) -> io::Result<Writes> {
        // SAFETY: takes no pointers.
        let group = check(unsafe { libc::fanotify_init(libc::FAN_CLOEXEC, 0) })?;
        // SAFETY: the call has just created this descriptor, and nothing else owns it.
        let group = unsafe { OwnedFd::from_raw_fd(group as i32) };
        let root = File::open(format!("/proc/{pid}/root"))?;
        let mark = |path: &PathBuf| {
            let flags = OFlags::PATH | OFlags::CLOEXEC;
            let inside = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
            let mount = rustix::fs::openat2(&root, path, flags, Mode::empty(), inside)?;
            let path = CString::new(format!("/proc/self/fd/{}", mount.as_raw_fd()))?;
            let (add, events) = (libc::FAN_MARK_ADD | libc::FAN_MARK_MOUNT, libc::FAN_MODIFY);
            // SAFETY: the path is a C string that outlives the call.
            check(unsafe {
                libc::fanotify_mark(
                    group.as_raw_fd(),
                    add,
                    events,
                    libc::AT_FDCWD,
                    path.as_ptr(),
                )
            })
        };
        let marked = mounts.iter().map(mark).reduce(Result::or);
        marked.transpose()?;
        Ok(Writes(group))
    }

    /// Whether there has been a write since the watch began. The events stay unread, since reading opens their files.
    ///
    /// # Errors
    /// Fails if the kernel does not say.
    pub fn have_happened(&self) -> io::Result<bool> {
        Ok(rustix::io::ioctl_fionread(&self.0)? > 0)
    }
}

/// The inodes of the TCP connections that the container has accepted from other processes.
///
/// # Errors
/// Fails if the process has exited.
pub fn clients(pid: i32) -> io::Result<BTreeSet<u64>> {
    Ok(accepted(&tcp_table(pid)?, &own_sockets(pid)))
}

fn tcp_table(pid: i32) -> io::Result<String> {
    let mut table = fs::read_to_string(format!("/proc/{pid}/net/tcp"))?;
    match fs::read_to_string(format!("/proc/{pid}/net/tcp6")) {
        Ok(more) => table += &more,
        // The kernel has no IPv6.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    Ok(table)
}

/// The inodes of the container's sockets. Its network namespace may be the host's.
fn own_sockets(pid: i32) -> BTreeSet<u64> {
    let lists = procfs::tree(pid).into_iter();
    let lists = lists.filter_map(|it| fs::read_dir(format!("/proc/{it}/fd")).ok());
    let own = lists.flatten().flatten().filter_map(|entry| {
        let link = fs::read_link(entry.path()).ok()?;
        let inode = link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?;
        inode.parse().ok()
    });
    own.collect()
}

/// The state, the local and the remote port, and the inode of each of the sockets `own` in `table`.
fn sockets<'t>(table: &'t str, own: &BTreeSet<u64>) -> Vec<(&'t str, u16, u16, u64)> {
    let port = |address: &str| u16::from_str_radix(address.rsplit_once(':')?.1, 16).ok();
    Vec::from_iter(table.lines().filter_map(|line| {
        let words = Vec::from_iter(line.split_whitespace());
        let inode: u64 = words.get(9)?.parse().ok().filter(|it| own.contains(it))?;
        Some((words[3], port(words[1])?, port(words[2])?, inode))
    }))
}

/// The connections in `table` that have come to one of the sockets `own` from elsewhere.
fn accepted(table: &str, own: &BTreeSet<u64>) -> BTreeSet<u64> {
    let sockets = sockets(table, own);
    let in_state = |state| sockets.iter().filter(move |it| it.0 == state);
    let listening = BTreeSet::from_iter(in_state(LISTENING).map(|it| it.1));
    let ends = BTreeSet::from_iter(in_state(ESTABLISHED).map(|it| (it.1, it.2)));
    let is_client = |&&(_, local, remote, _): &&(&str, u16, u16, u64)| {
        // A server that stops may have closed its listener.
        (local < FIRST_EPHEMERAL_PORT || listening.contains(&local))
            && !ends.contains(&(remote, local))
    };
    BTreeSet::from_iter(in_state(ESTABLISHED).filter(is_client).map(|it| it.3))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_another_process_that_has_connected() {
        let rows = [
            (LISTENING, 40_000, 0),
            (ESTABLISHED, 40_000, 50_001),
            // Its listener is closed.
            (ESTABLISHED, 5432, 50_002),
            // To another server.
            (ESTABLISHED, 50_003, 6379),
            // Both ends of one connection.
            (ESTABLISHED, 5432, 50_004),
            (ESTABLISHED, 50_004, 5432),
            // The client has closed it.
            ("08", 5432, 50_005),
            // Of another container.
            (ESTABLISHED, 80, 50_006),
        ];
        let mut table = "  sl  local_address rem_address   st tx_queue rx_queue\n".to_owned();
        for (inode, (state, local, remote)) in rows.into_iter().enumerate() {
            table += &format!(
                " {inode}: 0100007F:{local:04X} 0100007F:{remote:04X} {state} 0:0 0:0 0 0 0 {inode} 1\n"
            );
        }
        assert_eq!(accepted(&table, &(0..7).collect()), [1, 2].into());
    }
}
