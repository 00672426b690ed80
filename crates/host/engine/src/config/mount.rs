//! Mount configuration of a container.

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
    /// How the mount was specified.
    #[serde(default)]
    pub origin: MountOrigin,
}

/// How a mount was specified. Clients expect it to be reported in the same form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountOrigin {
    /// The long syntax: `--mount`.
    #[default]
    Long,
    /// The short syntax, with all of `-v source:target:options` or the options of `--tmpfs`.
    Short(String),
    /// By its target alone: `-v target`, or the image's `VOLUME`.
    Declared,
    /// Inherited from another container: `--volumes-from`.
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
        /// Include the mounts below the source.
        recursive: bool,
        /// Create the source directory if it is missing.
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
    /// The mount type's name in Docker's API.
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
    /// They are read-only too, if the kernel supports it.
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
    /// The volume's name. Empty requests an anonymous volume.
    pub name: String,
    /// It is removed with the container.
    pub anonymous: bool,
    /// Do not populate an empty volume with the image's files at the target.
    pub no_copy: bool,
    /// Use the volume's server, because it is to get synchronous standbys.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub served: bool,
    /// Fail without that server, because no commit may be on one disk alone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_server: bool,
    /// Use the volume's server, because backups are to read only what was written.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tracked: bool,
    /// The labels to use if the volume is created.
    pub labels: BTreeMap<String, String>,
    /// The driver to use if the volume is created; `local` when empty.
    pub driver: String,
    /// The driver options to use if the volume is created.
    pub options: BTreeMap<String, String>,
    /// Mount only this directory or file of it.
    pub subpath: String,
}

/// An image mounted in a container, in addition to its root image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageMount {
    /// The image reference as requested.
    pub reference: String,
    /// Mount only this directory or file of it.
    pub subpath: String,
    /// The image's ID, resolved when the container is created.
    pub id: String,
    /// The digest by which its layers are held, also resolved at creation.
    pub layers: Option<images::Digest>,
}
