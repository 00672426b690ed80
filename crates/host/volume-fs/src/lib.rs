//! A FUSE server over a volume's directory, and the stream of its changes to standbys.
//!
//! ```text
//! container -> FUSE -> server -> the volume's directory
//!                         `----> outbox -> socket -> (the two daemons) -> replica -> the standby's directory
//! ```
//! The server is a process of its own, which a [`Server`] starts and controls. The [`outbox`] decides when a writer gets its
//! answer. A [`Replica`] applies the stream. This crate knows nothing of nodes, TLS or Raft.
//!
//! # Invariants
//!
//! The server applies and queues a change under one lock, and the standby applies it with the same code. So the standby's
//! directory goes through the primary's states, with the same syncs, and a power cut leaves there what it could leave on the
//! primary.
//!
//! With [output commit](gated), a writer may get its answer first. The stream then tells the standby what it must not reorder.
//!
//! Neither a volume nor a stream is trusted. Each name is opened alone, without following a symlink or entering a mount.
//!
//! The kernel caches names, attributes and pages without a time limit, and keeps the locks. So nothing else may write to the
//! directory while it is served, which [`Server::cover`] enforces. Only writes through `mmap` stay in that cache, as they would in a disk's.

#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod catch_up;
pub mod changes;
mod compare;
mod control;
mod cover;
mod disk_watch;
mod end;
mod fuse;
mod gated;
mod link;
mod missed;
pub mod outbox;
mod pool;
mod process;
mod ranges;
mod replica;
mod tree;
mod unsynced;
mod volume;
mod wait_share;
mod wal_frames;
mod wire;

pub use control::{Server, Status, Waits};
pub use disk_watch::DiskWatch;
pub use end::Failure;
pub use gated::volume_key;
pub use process::{COMMAND, main, open_device};
pub use replica::{Comparisons, DAMAGED, Progress, Replica, Urgency};
