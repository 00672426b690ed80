//! The process that answers the DNS queries of tasks while no daemon runs.
//!
//! The supervisor holds the resolvers' sockets, and starts its own executable as `resolver PID EXEC_ROOT (NAME NUMBER)...`.
//! That process copies the numbered descriptors of its parent. It is killed when a daemon connects, and dies with the supervisor.

use std::ffi::OsString;
use std::io;
use std::os::fd::{OwnedFd, RawFd};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use rustix::process::{
    Pid, PidfdFlags, PidfdGetfdFlags, Signal, getppid, pidfd_getfd, pidfd_open, pidfd_send_signal,
    set_parent_process_death_signal,
};

/// The subcommand.
pub const COMMAND: &str = "resolver";
/// How the names of the held sockets begin that it gets.
pub(crate) const SOCKETS: &str = "resolver ";

/// A started resolver. Dropping it kills the process, which the supervisor then reaps like any orphan.
pub(crate) struct Process(OwnedFd);

impl Process {
    pub(crate) fn start(exec_root: &Path, sockets: &[(&str, RawFd)]) -> io::Result<Process> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("starling").arg(COMMAND);
        command.arg(std::process::id().to_string()).arg(exec_root);
        for (name, number) in sockets {
            command.arg(name).arg(number.to_string());
        }
        let mut child = command.stdin(Stdio::null()).spawn()?;
        // Nothing is reaped before this returns, so the pid is still the child's.
        let process = pidfd_open(Pid::from_child(&child), PidfdFlags::empty());
        // Nothing could end it later, and it would give outdated answers beside the next daemon.
        Ok(Process(process.inspect_err(|_| drop(child.kill()))?))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = pidfd_send_signal(&self.0, Signal::KILL);
    }
}

/// In the started process: returns the exec root and the sockets by name. `args` are those after the subcommand.
///
/// # Errors
/// If the parent is not a supervisor that has passed these arguments.
pub fn take_over(args: &[OsString]) -> io::Result<(PathBuf, Vec<(String, OwnedFd)>)> {
    let misused = || io::Error::other("only the supervisor runs this command");
    set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_name(c"starling-resolv")?;
    let [pid, exec_root, pairs @ ..] = args else {
        return Err(misused());
    };
    // The supervisor may have ended before the signal was set.
    let parent = getppid().filter(|it| *pid == *it.as_raw_nonzero().to_string());
    let supervisor = pidfd_open(parent.ok_or_else(misused)?, PidfdFlags::empty())?;
    let copy = |pair: &[OsString]| {
        let text = |at: usize| pair.get(at)?.to_str();
        let parsed = text(0).zip(text(1).and_then(|it| it.parse().ok()));
        let (name, number) = parsed.ok_or_else(misused)?;
        let socket = pidfd_getfd(&supervisor, number, PidfdGetfdFlags::empty())?;
        Ok((name.to_owned(), socket))
    };
    let sockets = pairs.chunks(2).map(copy).collect::<io::Result<_>>()?;
    Ok((exec_root.into(), sockets))
}
