//! Errors, one enum per operation. Each message describes the problem; [`ErrorKind`] determines the HTTP status.
//!
//! They can be cloned, because several callers may wait for one pull.

use std::io;
use std::path::Path;
use std::sync::Arc;

use thiserror::Error;

use crate::digest::Digest;
use crate::reference::ReferenceError;

/// The category of a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The object does not exist (404).
    NotFound,
    /// The request or its content is invalid (400).
    InvalidArgument,
    /// The operation is not possible in the current state (409).
    Conflict,
    /// The registry requires different credentials (401).
    Unauthorized,
    /// The credentials do not permit the operation (403).
    Forbidden,
    /// The registry is unreachable or sent an invalid response (500 in Docker; a later retry may help).
    Unavailable,
    /// An operation on this host failed (500).
    Internal,
}

/// The content store or the table could not be read or written.
#[derive(Debug, Clone, Error)]
#[error("cannot {doing}: {source}{}", advice(.source))]
pub struct StoreError {
    doing: String,
    #[source]
    source: Arc<io::Error>,
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            "; make room, for example with 'starling system prune'"
        }
        _ => "",
    }
}

impl StoreError {
    pub(crate) fn new(doing: impl Into<String>, source: io::Error) -> Self {
        Self {
            doing: doing.into(),
            source: Arc::new(source),
        }
    }

    /// For `map_err`: names the failed action and its path.
    pub(crate) fn at(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let doing = format!("{doing} {}", path.display());
        move |source| Self::new(doing, source)
    }
}

/// [`crate::Images::open`] failed.
#[derive(Debug, Clone, Error)]
pub enum OpenError {
    /// The store's directory cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store was written by a newer version of the daemon.
    #[error(
        "{} has format {version}, which was written by a newer version: start that version again; nothing was changed",
        path.display()
    )]
    Newer {
        /// The file.
        path: std::path::PathBuf,
        /// The version of its format.
        version: u32,
    },
    /// The registry settings are invalid.
    #[error(transparent)]
    Registries(#[from] registry::SettingsError),
}

/// No image was found by a name or an ID.
#[derive(Debug, Clone, Error)]
pub enum LookupError {
    /// Docker's message. The name includes its default tag.
    #[error("No such image: {0}")]
    NotFound(String),
    /// Several IDs have this prefix.
    #[error("image ID {prefix} is ambiguous ({count} matches found): use a longer prefix")]
    Ambiguous {
        /// The given prefix.
        prefix: String,
        /// The number of matching images.
        count: usize,
    },
    /// The name is invalid.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
}

impl LookupError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound(_) => ErrorKind::NotFound,
            Self::Ambiguous { .. } | Self::Reference(_) => ErrorKind::InvalidArgument,
        }
    }
}

/// What is wrong with the tar of a layer or a root file system.
#[derive(Debug, Clone, Error)]
pub enum LayerError {
    /// The tar is truncated or damaged.
    #[error("the tar is damaged or cut short: {0}")]
    Corrupt(String),
    /// An entry would be written outside of the root file system.
    #[error("refused: entry {entry:?} tries to leave the root file system: {why}")]
    Escapes {
        /// The entry's name.
        entry: String,
        /// How it escapes.
        why: String,
    },
    /// An entry cannot be created as described.
    #[error("entry {entry:?}: {why}")]
    Entry {
        /// The entry's name.
        entry: String,
        /// What is wrong.
        why: String,
    },
    /// The data is not a tar, or its compression is not supported. The message names the format and gives advice.
    #[error("{0}")]
    Compression(&'static str),
    /// The content does not match its digest.
    #[error("the content has the digest {got}, but {want} was expected")]
    Digest {
        /// The expected digest.
        want: Digest,
        /// The actual digest.
        got: Digest,
    },
    /// The layer could not be written on this host.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl LayerError {
    pub(crate) fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(_) => ErrorKind::Internal,
            _ => ErrorKind::InvalidArgument,
        }
    }
}

/// What is wrong with the configuration or a manifest of an image.
#[derive(Debug, Clone, Error)]
pub enum FormatError {
    /// The document is not the expected JSON.
    #[error("{what} cannot be read: {why}")]
    Json {
        /// The document's name.
        what: String,
        /// The parser's message.
        why: String,
    },
    /// Configuration and manifest do not agree.
    #[error("the manifest has {manifest} layers, but the configuration has {config}")]
    LayerCount {
        /// Layers in the manifest.
        manifest: usize,
        /// Diff IDs in the configuration.
        config: usize,
    },
    /// More layers than can be mounted.
    #[error("max depth exceeded: the image has {0} layers, at most {max} can be mounted", max = crate::layers::MAX_LAYERS)]
    TooManyLayers(usize),
    /// An image for another operating system.
    #[error("image operating system {0:?} cannot be used on this platform")]
    Os(String),
}

impl FormatError {
    /// The error for a digest algorithm that the store does not support.
    pub(crate) fn digest(what: String, digest: &Digest) -> Self {
        Self::Json {
            what,
            why: format!("digest {digest} is not supported: only sha256 is"),
        }
    }
}

/// [`crate::Images::load`] failed; nothing was changed.
#[derive(Debug, Clone, Error)]
pub enum LoadError {
    /// The stream ended early, is not a tar, or could not be received.
    #[error("cannot read the image archive: {0}")]
    Corrupt(String),
    /// The tar is not an image archive.
    #[error(
        "the archive has neither manifest.json nor index.json, so it is not an image archive \
         (the tar of a root file system is read by `image import`)"
    )]
    NotAnImage,
    /// The archive has no image for the requested platform.
    #[error("the archive has no image for the platform {0}")]
    Platform(String),
    /// The archive is not in a format that `docker save` writes.
    #[error("cannot read the image archive: {0}")]
    OtherFormat(&'static str),
    /// The archive names a file that it does not contain.
    #[error("the image archive names {0:?} but does not contain it")]
    Missing(String),
    /// The archive has more or larger files than allowed.
    #[error("the image archive has {0}")]
    TooLarge(String),
    /// A name in the archive is not a valid reference.
    #[error("the image archive has the name {name:?}: {source}")]
    Name {
        /// The name.
        name: String,
        /// What is wrong with it.
        source: ReferenceError,
    },
    /// A configuration or a manifest is invalid.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A layer is invalid.
    #[error("layer {layer}: {source}")]
    Layer {
        /// Its path in the archive.
        layer: String,
        /// What is wrong with it.
        source: LayerError,
    },
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl LoadError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(_) => ErrorKind::Internal,
            Self::Layer { source, .. } => source.kind(),
            _ => ErrorKind::InvalidArgument,
        }
    }
}

/// [`crate::Images::import`] or [`crate::Images::commit`] failed; nothing was changed.
#[derive(Debug, Clone, Error)]
pub enum ImportError {
    /// The stream could not be received.
    #[error("cannot read the tar: {0}")]
    Corrupt(String),
    /// The URL is invalid, or its server does not return the tar.
    #[error(transparent)]
    Download(#[from] registry::RegistryError),
    /// The parent image no longer exists.
    #[error(transparent)]
    Parent(#[from] LookupError),
    /// The image could not be used on this host.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The tar is invalid.
    #[error(transparent)]
    Layer(#[from] LayerError),
    /// The image name is invalid.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The name has a digest, but the digest is a result of the import.
    #[error("cannot import digest reference")]
    DigestReference,
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl ImportError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(_) => ErrorKind::Internal,
            Self::Layer(source) => source.kind(),
            Self::Download(registry::RegistryError::Unreachable { .. }) => ErrorKind::Unavailable,
            Self::Download(registry::RegistryError::Status { status, .. }) => match status {
                400 => ErrorKind::InvalidArgument,
                401 => ErrorKind::Unauthorized,
                403 => ErrorKind::Forbidden,
                404 => ErrorKind::NotFound,
                _ => ErrorKind::Unavailable,
            },
            Self::Parent(source) => source.kind(),
            _ => ErrorKind::InvalidArgument,
        }
    }
}

/// [`crate::Images::save`] failed before its first byte; later failures are errors of the stream.
#[derive(Debug, Clone, Error)]
pub enum SaveError {
    /// A name matches no image.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// No image was named.
    #[error("no image was named: give at least one name or ID")]
    NoNames,
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl SaveError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Lookup(source) => source.kind(),
            Self::NoNames => ErrorKind::InvalidArgument,
            Self::Store(_) => ErrorKind::Internal,
        }
    }
}

/// [`crate::Images::tag`] failed.
#[derive(Debug, Clone, Error)]
pub enum TagError {
    /// The source matches no image.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// The target is not a valid name.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// `sha256:abc` would read like an ID.
    #[error("refusing to create an ambiguous tag using digest algorithm as name")]
    Ambiguous,
    /// A digest cannot be given as a name.
    #[error("refusing to create a tag with a digest reference")]
    DigestReference,
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl TagError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Lookup(source) => source.kind(),
            Self::Reference(_) | Self::Ambiguous | Self::DigestReference => {
                ErrorKind::InvalidArgument
            }
            Self::Store(_) => ErrorKind::Internal,
        }
    }
}

/// [`crate::Images::remove`] failed.
#[derive(Debug, Clone, Error)]
pub enum RemoveError {
    /// The name matches no image.
    #[error(transparent)]
    Lookup(#[from] LookupError),
    /// The image is in use. The whole message is Docker's (`conflict: unable to …`).
    #[error("conflict: unable to {0}")]
    Conflict(String),
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl RemoveError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Lookup(source) => source.kind(),
            Self::Conflict(_) => ErrorKind::Conflict,
            Self::Store(_) => ErrorKind::Internal,
        }
    }
}

/// [`crate::Images::pull`] or [`crate::Images::distribution`] failed; nothing was changed.
#[derive(Debug, Clone, Error)]
pub enum PullError {
    /// The name is invalid.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// The registry does not have the image, or hides it from these credentials.
    #[error("{0}")]
    NotFound(String),
    /// The registry requires different credentials.
    #[error("{0}")]
    Unauthorized(String),
    /// The repository does not exist, or these credentials cannot access it. The registry does not report which.
    #[error("{0}")]
    Denied(String),
    /// The registry is unreachable, or its response is unusable.
    #[error("{0}")]
    Registry(String),
    /// The platform is not written as `os/arch[/variant]`.
    #[error("{0:?} is not a platform: use os/architecture[/variant], such as linux/amd64")]
    BadPlatform(String),
    /// There is no image for the platform.
    #[error("{0}")]
    Platform(String),
    /// The received content does not match its digest.
    #[error("{what} verification failed for digest {digest}")]
    Verification {
        /// `manifest`, `image config` or `filesystem layer`.
        what: &'static str,
        /// The requested digest.
        digest: String,
    },
    /// A configuration or a manifest is invalid.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A layer is invalid.
    #[error("failed to register layer {layer}: {source}")]
    Layer {
        /// The digest of its blob.
        layer: Digest,
        /// What is wrong with it.
        source: LayerError,
    },
    /// The pull was aborted because the daemon is stopping, or it failed unexpectedly.
    #[error("the pull was interrupted: {0}")]
    Interrupted(String),
    /// An operation on this host failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl PullError {
    /// For the HTTP status.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Reference(_) | Self::BadPlatform(_) => ErrorKind::InvalidArgument,
            Self::NotFound(_) | Self::Platform(_) => ErrorKind::NotFound,
            Self::Unauthorized(_) => ErrorKind::Unauthorized,
            Self::Denied(_) => ErrorKind::Forbidden,
            Self::Registry(_)
            | Self::Verification { .. }
            | Self::Format(_)
            | Self::Interrupted(_) => ErrorKind::Unavailable,
            Self::Layer { .. } | Self::Store(_) => ErrorKind::Internal,
        }
    }
}
