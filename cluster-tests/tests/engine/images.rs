//! Images on one host and in Debian's `docker-registry` beside it, by Docker's command line and ours.
//! Needs root, docker-registry, busybox and Docker's command line.

mod commands;
mod faults;
mod settings;
