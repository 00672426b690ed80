//! Images on one host and in Debian's `docker-registry` beside it, by Docker's command line and ours.
//! Needs root, docker-registry, busybox and Docker's command line.

#[path = "engine_images/commands.rs"]
mod commands;
#[path = "engine_images/faults.rs"]
mod faults;
#[path = "engine_images/settings.rs"]
mod settings;
#[path = "engine_images/support.rs"]
mod support;
