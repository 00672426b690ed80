//! What is mounted in a container.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// A mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountConfig {
    /// Absolute path inside.
    pub target: PathBuf,
    /// Read-only inside.
    pub read_only: bool,
    /// What is mounted.
    pub kind: MountKind,
    /// How it was asked for.
    #[serde(default)]
    pub origin: MountOrigin,
}

/// How a mount was asked for: clients expect to find it there again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountOrigin {
    /// Option by option: `--mount`.
    #[default]
    Long,
    /// By this text: all of `-v source:target:options`, or the options of `--tmpfs`.
    Short(String),
    /// By its target alone: `-v target`, or the image's `VOLUME`.
    Declared,
    /// It is another container's: `--volumes-from`.
    Inherited,
}

/// Kinds of mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountKind {
    /// A path of the host.
    Bind {
        /// Absolute path on the host.
        source: PathBuf,
        /// `rprivate` when empty.
        propagation: String,
        /// Mounts below the source come along.
        recursive: bool,
        /// Make the source directory when it is missing.
        create_source: bool,
        /// What read-only means for the mounts below the source.
        #[serde(default)]
        recursion: ReadOnlyRecursion,
    },
    /// A volume of this host.
    Volume(VolumeMount),
    /// The files of an image.
    Image(ImageMount),
    /// A file system in memory.
    Tmpfs {
        /// Limit in bytes.
        size: Option<u64>,
        /// Mode of its root.
        mode: Option<u32>,
        /// Further mount options, such as `exec` or `uid=7`.
        #[serde(default)]
        options: Vec<String>,
    },
}

impl MountKind {
    /// The word for it in Docker's API.
    pub fn name(&self) -> &'static str {
        match self {
            MountKind::Bind { .. } => "bind",
            MountKind::Volume(_) => "volume",
            MountKind::Image(_) => "image",
            MountKind::Tmpfs { .. } => "tmpfs",
        }
    }
}

/// What read-only means for the mounts below the source of a bind mount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadOnlyRecursion {
    /// They are read-only, too, where the kernel can do it.
    #[default]
    IfPossible,
    /// They stay as they are.
    Off,
    /// They are read-only, or the container does not start.
    Force,
}

/// A volume in a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeMount {
    /// Its name; empty asks for a new one that is removed with the container.
    pub name: String,
    /// It is removed with the container.
    pub anonymous: bool,
    /// Do not fill it, when it is empty, with what the image has there.
    pub no_copy: bool,
    /// Its labels, when it has to be made.
    pub labels: BTreeMap<String, String>,
    /// Its driver, when it has to be made: `local` when empty.
    pub driver: String,
    /// Its driver's options, when it has to be made.
    pub options: BTreeMap<String, String>,
    /// Mount only this directory or file of it.
    pub subpath: String,
}

/// An image in a container, beside the one that is its root.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageMount {
    /// As it was asked for.
    pub reference: String,
    /// Mount only this directory or file of it.
    pub subpath: String,
    /// Its id; found out when the container is made.
    pub id: String,
    /// What its layers are held by; likewise.
    pub layers: Option<images::Digest>,
}
