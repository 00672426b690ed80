//! Runs the router as a process that outlives the daemon: [`main`] is that process, and [`Routers`] is the daemon's end.
//!
//! # Invariants
//!
//! The daemon opens the ports and keeps them open, so that no connection is refused while a router is replaced. A
//! router has given up its privileges before it accepts a connection, and the rules that confine it exist as long as
//! any router runs. Keys reach it only through its control socket, and are never in a file, an argument or a log.
//!
//! A router gets every change, or it is killed. A slow update may take longer than the usual limit, as long as it advances
//! and the router keeps serving. A router without a daemon exits after the absence limit, because from then on other tasks
//! may get the addresses of the tasks that it knows.

#![forbid(unsafe_code)]

mod access_log;
mod child;
mod daemon;
mod frame;
mod listeners;
mod protocol;

pub use access_log::last_lines;
pub use child::main;
pub use daemon::{CHECK, Health, Routers, Source};
pub use router::{answers, reach};

/// The routers' own log, beside their control sockets.
const LOG_NAME: &str = "router.log";
/// The empty directory beside the control sockets that becomes a router's root.
const EMPTY_NAME: &str = "empty";
/// The most unusable items that are reported. Each is a line of `info`.
const MAX_UNUSABLE: usize = 20;
/// The most routes whose counters are reported. Each has 20 series of metrics.
const MAX_COUNTED_ROUTES: usize = 5000;
