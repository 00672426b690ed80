//! Copies the files of volumes: into snapshots on this host, and by rounds to other hosts.
//!
//! - [`mirror`] makes passes over a tree that is changing, and has the listings, hashes and seals of trees.
//! - [`standby`] keeps a copy of another host's volumes on disk, and has both halves of a round.
//!
//! This crate works on directories and sockets, and everything in it blocks. It knows nothing of containers: `engine` pauses a
//! volume's writers, holds the locks, and installs a copy as a volume. A synchronous copy is written by `volume-fs`.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

pub mod mirror;
pub mod standby;

/// Extended attributes that are preserved when a file is copied.
pub const KEPT_ATTRIBUTES: [&[u8]; 3] = [b"user.", b"security.capability", b"system.posix_acl_"];
