//! Image registries: references, credentials, and an HTTP client (the OCI distribution specification and Docker's
//! token authentication).
//!
//! [`Registries`] holds the operator's settings and connects to a registry. A [`Repository`] downloads manifests,
//! blobs and tags, and a [`Destination`] uploads them.
//! This crate retries transient failures for all callers: see [`Wait`]. It verifies the digests of documents; the
//! code that stores other content verifies that.
#![forbid(unsafe_code)]

mod authorization;
mod blob;
mod certificates;
mod challenge;
mod credentials;
pub mod digest;
mod download;
mod error;
mod insecure;
mod login;
mod manifests;
mod mirror;
mod push;
pub mod reference;
mod registries;
mod repository;
mod retry;
mod search;
mod upload;

pub use credentials::{Auth, AuthError};
pub use digest::{Digest, DigestError};
pub use download::Download;
pub use error::{Missing, RegistryError, SettingsError};
pub use login::LoggedIn;
pub use mirror::Mirror;
pub use push::Destination;
pub use reference::{Reference, ReferenceError};
pub use registries::{Registries, Settings};
pub use repository::{Document, Repository};
pub use retry::{ATTEMPTS, LONGEST_WAIT, OnWait, Wait};
pub use search::Found;
pub use upload::{OnSent, Upload};
