//! The supervisor process: one per host, single-threaded, parent of all containers.
//!
//! ```text
//! startup    startup   new session and name, sealed executable, lock, orphans, socket
//! loop       server    epoll (poller): clients (connection) and their requests
//! containers lifecycle starting, reaping; freezing; turns: limits concurrent starts
//!            timed_freeze  freezing with a deadline, for snapshots
//!            fencing   freezing when the lease of a volume expires
//!            launch    validation, cgroup, pipes, clone; the child sets itself up (crate::container)
//!            container in-memory state: the validated spec, the setup report
//! execs      exec      processes in running containers; sessions: those that outlive a daemon
//! I/O        streams   one process's streams, log and clients; attaching: the streams of all processes
//!            gating    keeps the output and the exits of a gate's members until their writes are confirmed
//! stopping   absence   stops containers after a long daemon absence or at host shutdown
//!            idle      exits when the supervisor is no longer needed
//! ```
//!
//! It sleeps in epoll without a timeout, with three exceptions: every few milliseconds while a cgroup cannot be removed
//! yet, at a deadline in `absence`, `gating`, `timed_freeze` or `turns`, and once a second while it has neither a container nor a
//! daemon. Everything that may block for long runs in the child.

mod absence;
mod attaching;
mod connection;
mod container;
mod exec;
mod fencing;
mod freezing;
mod gating;
mod idle;
mod keeping;
mod launch;
mod lifecycle;
mod poller;
mod server;
mod sessions;
mod startup;
mod streams;
mod timed_freeze;
mod turns;

use std::ffi::OsString;

/// The exit status when another supervisor is already running (`EX_TEMPFAIL` of sysexits.h).
pub(crate) const EXIT_RUNNING: i32 = 75;

/// Runs the supervisor and never returns. `args` are those after the subcommand: `[--idle-seconds N] --exec-root DIR`.
/// Call it first in `main`: the process must have one thread and nothing to close.
///
/// With no containers and no daemon, it exits after `--idle-seconds` (2 minutes by default), or immediately if its
/// socket was removed or replaced.
///
/// It prints `ready` to standard output once it is listening, or one line with the startup error.
pub fn supervisor_main(args: impl IntoIterator<Item = OsString>) -> ! {
    let error = match startup::start(args) {
        Ok(server) => server.run(),
        Err(error) => error,
    };
    println!("{error}");
    std::process::exit(match error {
        startup::StartupError::Running(_) => EXIT_RUNNING,
        _ => 1,
    })
}
