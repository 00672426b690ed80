//! Backups of a swarm: the file format, its encryption, directories and S3 buckets.
//!
//! A backup file is an [archive](Archive) encrypted with age. The state inside is opaque to this crate.
//!
//! Backups of volumes use the same destinations. Their keys are derived here, and the crate `repository` writes them.
//! After `backup set`, the archives lie beside them, and are encrypted under the same passphrase ([`state_key`]).
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]
#![expect(deprecated, reason = "X25519 is what age-keygen makes by default")]

mod archive;
mod destination;
mod encryption;
mod newest;
mod opening;
mod passphrase;
mod repository_key;
mod retention;
mod s3;
mod state;

pub use archive::{Archive, ArchiveError, Header, MAX_BYTES};
pub use destination::{DestinationClient, DestinationError, FileList};
pub use encryption::{Key, KeyError, Lock, needs_passphrase, recipients_in};
pub use newest::{BackupFile, Chosen, choose};
pub use opening::{check_shared, has_salt, open_destination, repositories};
pub use passphrase::{NewPassphrase, has_former_salt};
pub use repository_key::{RepositoryKey, file_digest, file_id, repository_access};
pub use retention::file_name;
pub use s3::S3Settings;
pub use state::{STATE_ENDING, STATE_FOLDER, is_state, open_state, state_key};
