//! The process that answers the DNS queries of tasks while no daemon runs.
//!
//! The supervisor holds the resolvers' sockets, and starts its own executable as `resolver PID EXEC_ROOT (NAME NUMBER)...`.
//! That process copies the numbered descriptors of its parent. It is killed when a daemon connects, and dies with the supervisor.

use std::ffi::OsString;
use std::io;
use std::os::fd::{OwnedFd, RawFd};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use crate::helper::{self, Helper, misused};

/// The subcommand.
pub const COMMAND: &str = "resolver";
/// How the names of the held sockets begin that it gets.
pub(crate) const SOCKETS: &str = "resolver ";

pub(crate) fn start(exec_root: &Path, sockets: &[(&str, RawFd)]) -> io::Result<Helper> {
    let mut command = helper::command(COMMAND);
    command.arg(exec_root).stdin(Stdio::null());
    for (name, number) in sockets {
        command.arg(name).arg(number.to_string());
    }
    Helper::start(command)
}

/// In the started process: returns the exec root and the sockets by name. `args` are those after the subcommand.
///
/// # Errors
/// If the parent is not a supervisor that has passed these arguments.
pub fn take_over(args: &[OsString]) -> io::Result<(PathBuf, Vec<(String, OwnedFd)>)> {
    let (parent, args) = helper::begin(c"starling-resolv", args)?;
    let [exec_root, pairs @ ..] = args else {
        return Err(misused());
    };
    let supervisor = pidfd_open(parent, PidfdFlags::empty())?;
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
