//! Backups of a swarm: the file format, its encryption, directories and S3 buckets.
//!
//! A backup file is an [archive](Archive) encrypted with age. The state inside is opaque to this crate.
//!
//! Backups of volumes use the same destinations. Their keys are derived here, and the crate `repository` writes them.
#![forbid(unsafe_code)]
#![expect(deprecated, reason = "X25519 is what age-keygen makes by default")]

mod archive;
mod destination;
mod encryption;
mod repository_key;
mod retention;
mod s3;
mod target;

pub use archive::{Archive, ArchiveError, Header, MAX_BYTES};
pub use destination::{Destination, DestinationError, NewestBackup};
pub use encryption::{Key, KeyError, Lock, needs_passphrase, recipients_in};
pub use repository_key::{RepositoryKey, file_id, repository_access};
pub use retention::file_name;
pub use s3::S3Settings;
pub use target::{check_shared, open_target, repositories};
