//! A process that the supervisor starts from its own executable, as `COMMAND PID ...`, and that dies with it.

use std::ffi::{CStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use rustix::process::{
    Pid, PidfdFlags, Signal, getppid, pidfd_open, pidfd_send_signal,
    set_parent_process_death_signal,
};

/// Dropping it kills the process, which the supervisor then reaps like any orphan.
pub(crate) struct Helper {
    process: OwnedFd,
    pub(crate) pid: i32,
}

pub(crate) fn command(subcommand: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("starling").arg(subcommand);
    command.arg(std::process::id().to_string());
    command
}

impl Helper {
    pub(crate) fn start(mut command: Command) -> io::Result<Helper> {
        let mut child = command.spawn()?;
        // Nothing is reaped before this returns, so the pid is still the child's.
        let pid = Pid::from_child(&child);
        // Without the descriptor, nothing could end it later.
        let process = pidfd_open(pid, PidfdFlags::empty()).inspect_err(|_| drop(child.kill()))?;
        let pid = pid.as_raw_nonzero().get();
        Ok(Helper { process, pid })
    }
}

impl Drop for Helper {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = pidfd_send_signal(&self.process, Signal::KILL);
    }
}

/// The error for arguments that no supervisor has passed.
pub fn misused() -> io::Error {
    io::Error::other("only the supervisor runs this command")
}

/// In the started process: takes this name, and returns the supervisor and the further arguments.
///
/// # Errors
/// If the parent is not a supervisor that has passed these arguments.
pub fn begin<'a>(name: &CStr, args: &'a [OsString]) -> io::Result<(Pid, &'a [OsString])> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_name(name)?;
    let (pid, rest) = args.split_first().ok_or_else(misused)?;
    // The supervisor may have ended before the signal was set.
    let parent = getppid().filter(|it| *pid == *it.as_raw_nonzero().to_string());
    Ok((parent.ok_or_else(misused)?, rest))
}
