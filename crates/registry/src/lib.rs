//! Registries of images: names, credentials, and the client of their HTTP API (the OCI distribution specification and Docker's
//! token authentication).
//!
//! [`Registries`] knows what the operator allows and reaches a registry; a [`Repository`] gives manifests, blobs and tags,
//! a [`Destination`] takes them.
//! What goes wrong for a while is tried again here, for everybody: see [`Wait`]. Bytes are checked against their digests by
//! whoever stores them, except documents, which are checked here.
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
