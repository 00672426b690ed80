//! The parameter and result types of [`crate::Images`].

use std::path::PathBuf;

use crate::ImageConfig;
use crate::digest::Digest;
use crate::holds::Hold;
use crate::record::ImageId;
use crate::reference::Reference;
pub(crate) use registry::Auth;

/// Settings of the image store.
#[derive(Debug, Clone, Default)]
pub struct Config {
    /// Registries that may be reached without verified TLS or by plain HTTP: `host` (on its standard port),
    /// `host:port` or networks (`10.0.0.0/8`).
    /// Loopback registries always may, as in Docker.
    pub insecure_registries: Vec<String>,
}

/// An image loaded by [`crate::Images::load`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loaded {
    /// The image.
    pub id: ImageId,
    /// The name it was given; none for an image without names in the archive.
    pub name: Option<Reference>,
}

impl Loaded {
    /// Docker's line for it, without a newline: `Loaded image: busybox:1` or `Loaded image ID: sha256:…`.
    pub fn message(&self) -> String {
        match &self.name {
            Some(name) => format!("Loaded image: {}", name.familiar()),
            None => format!("Loaded image ID: {}", self.id),
        }
    }
}

/// The result of [`crate::Images::pull`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pulled {
    /// The image.
    pub id: ImageId,
    /// The digest of the manifest (of the manifest list, if the reference names one).
    pub digest: Digest,
    /// Whether the reference previously pointed to a different image or to none.
    pub newer: bool,
}

/// What a registry has under a name: `GET /distribution/{name}/json`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distribution {
    /// The media type of the manifest or the manifest list.
    pub media_type: String,
    /// Its digest.
    pub digest: Digest,
    /// Its size in bytes.
    pub size: u64,
    /// The platforms that it is for.
    pub platforms: Vec<Platform>,
}

/// A platform, using Go's names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Platform {
    /// `amd64`, `arm64`, …
    pub architecture: String,
    /// `linux`.
    pub os: String,
    /// `v7`; usually empty.
    pub variant: String,
    /// The Windows version; empty for other systems.
    pub os_version: String,
}

/// A container that uses an image, for [`crate::Images::remove`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerUse {
    /// The container's full ID.
    pub id: String,
    /// Whether the container is running.
    pub running: bool,
}

/// What [`crate::Images::remove`] did, step by step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Removed {
    /// A name was removed: `busybox:1`, `busybox@sha256:…`.
    Untagged(String),
    /// An image or a layer (its chain ID) was deleted: `sha256:…`.
    Deleted(String),
}

/// The unpacked layers of an image, held against removal until this is dropped.
#[derive(Debug)]
pub struct LayerHold {
    /// The chain ID of the top layer. [`crate::Images::hold_layers`] uses it to hold the layers again after a restart.
    pub chain_id: Option<Digest>,
    /// Overlay lower directories, topmost first.
    pub lower: Vec<PathBuf>,
    /// Releases the layers on drop.
    pub(crate) _hold: Hold,
}

/// What the engine needs to create a container's root file system.
#[derive(Debug)]
pub struct RootfsLayers {
    /// The image.
    pub id: ImageId,
    /// Overlay lower directories, topmost first; complete and on disk.
    pub lower: Vec<PathBuf>,
    /// How containers of the image run.
    pub config: ImageConfig,
    /// Holds the layers until dropped.
    pub hold: LayerHold,
}

/// What [`crate::Images::gc`] freed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Collected {
    /// Layers removed.
    pub layers: usize,
    /// Blobs removed.
    pub blobs: usize,
    /// The approximate number of bytes freed.
    pub bytes: u64,
}
