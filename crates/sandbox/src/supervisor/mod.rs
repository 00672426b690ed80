//! The supervisor process: one per host, single-threaded, parent of all containers.
//!
//! ```text
//! start-up   startup   own session and name, sealed executable, lock, orphans, socket
//! loop       server    epoll (poller): clients (connection) and their requests
//! containers lifecycle starting, reaping; freezing; turns: how many start at once
//!            launch    checks, cgroup, pipes, clone; the child does its own set-up (crate::container)
//!            container one in memory: its plan, the report of its set-up
//! programs   exec      that join a container; sessions: those that outlive a daemon
//! bytes      streams   of one process, with its log and its clients; attaching: all of them
//! end        absence   what it stops by itself: without a daemon for too long, or when the host shuts down
//!            idle      when nobody needs it any more
//! ```
//!
//! It sleeps in epoll without a timer; only while the kernel still holds a cgroup that must go does
//! it look again after some milliseconds, when a time in `absence` or `turns` is up, and once a second while it has neither a
//! container nor a daemon. Everything that may block for long is the child's business.

mod absence;
mod attaching;
mod connection;
mod container;
mod exec;
mod freezing;
mod idle;
mod keeping;
mod launch;
mod lifecycle;
mod poller;
mod server;
mod sessions;
mod startup;
mod streams;
mod turns;

use std::ffi::OsString;

/// Exit status when another supervisor runs already (`EX_TEMPFAIL` of sysexits.h).
pub(crate) const EXIT_RUNNING: i32 = 75;

/// Runs the supervisor; `args` are those after the subcommand: `[--idle-seconds N] --exec-root DIR`. Call it first thing in
/// `main`: the process must have one thread and nothing to close. Never returns.
///
/// Without a container and without a daemon it ends after `--idle-seconds` (2 minutes unless given), and at once when
/// its socket was removed or replaced.
///
/// It prints `ready` on standard output when it listens, or one line that says why it cannot.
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
