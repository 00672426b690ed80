//! The `compose` and `stack` commands, which run a Compose file on one host or deploy it to a swarm. The `compose` crate
//! reads the file and plans the changes; this crate applies them through the daemon's API.
#![forbid(unsafe_code)]

pub mod compose;
mod project;
pub mod stack;
