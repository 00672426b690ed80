//! Backups of a swarm: the file format, its encryption, directories and S3 buckets.
//!
//! A backup file is an [archive](Archive) encrypted with age. The state inside is opaque to this crate.
#![forbid(unsafe_code)]
#![expect(deprecated, reason = "X25519 is what age-keygen makes by default")]

mod archive;
mod destination;
mod encryption;
mod retention;
mod s3;

pub use archive::{Archive, ArchiveError, Header, MAX_BYTES};
pub use destination::{Destination, DestinationError};
pub use encryption::{Key, KeyError, Lock, needs_passphrase, recipients_in};
pub use retention::file_name;
pub use s3::S3Settings;
