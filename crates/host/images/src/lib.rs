//! Images: content store, pulls, layers.
//!
//! [`Images`] is the whole API: it loads, saves, imports, commits, pulls, pushes, lists, tags and removes images, and
//! hands out the overlay lower directories of an image to the engine ([`Images::rootfs`]).
//!
//! # On disk
//! ```text
//! <dir>/blobs/sha256/<hex>          configs, manifests and layers, exactly as received; the name is the digest
//! <dir>/layers/<chain id hex>/diff  an unpacked layer, usable as an overlayfs lower directory
//! <dir>/layers/<chain id hex>/layer.json   its metadata: chain id, diff id, parent, blob, sizes
//! <dir>/layers/<chain id hex>/packed.json  digest and size that a push compressed it to; may be lost
//! <dir>/records/<image id hex>.json an image's other metadata: its names, its manifests, when it was tagged
//! <dir>/tmp/                        work in progress and drafts of a [`Chain`], emptied on open
//! ```
//! A name appears under `blobs`, `layers` and `records` by rename only, after its content is on disk, so
//! everything found there is complete. An image is acknowledged after its record is on disk; there is no other list of
//! images, so no database can lose one.
#![forbid(unsafe_code)]
#![warn(clippy::disallowed_methods)]

mod built;
mod catalog;
mod chain;
mod commit;
mod compression;
mod document;
mod error;
#[cfg(test)]
mod fuzz;
mod holds;
mod import;
mod layers;
mod load;
mod login;
mod progress;
mod pull;
mod push;
mod record;
mod remote;
mod save;
mod store;
pub mod tarball;
mod tee;
mod timestamp;
mod types;
mod unpack;

pub use built::Bundle;
pub use catalog::{Images, Pruned, Removal, Usage};
pub use chain::{Chain, ChainError, Lower};
pub use commit::Commit;
pub use error::{
    ErrorKind, FormatError, ImportError, LayerError, LoadError, LookupError, OpenError, PullError,
    RemoveError, SaveError, StoreError, TagError,
};
pub use login::LoginError;
pub use oci::{ImageConfig, StringSet};
pub use progress::{Progress, ProgressMessage};
pub use pull::peek::Peeked;
pub use pull::peer::{Incoming, LayerSize, Outgoing, ReceiveError};
pub use pull::platform::Wanted as WantedPlatform;
pub use push::{PushError, Pushed};
pub use record::{HistoryEntry, ImageId, ImageRecord};
use registry::digest;
pub use registry::reference;
pub use registry::{Auth, AuthError, Digest, DigestError, Reference, ReferenceError};
pub use registry::{Mirror, RegistryError};
pub use remote::{Access, ListEntry, RemoteManifest};
pub use save::SaveStream;
pub use types::{
    Collected, Config, ContainerUse, Distribution, LayerHold, Loaded, Platform, Pulled, Removed,
    RootfsLayers,
};
