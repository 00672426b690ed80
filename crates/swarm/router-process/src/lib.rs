//! Runs the router as a process that outlives the daemon.

#![forbid(unsafe_code)]
