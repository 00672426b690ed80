//! Build options, as set by `build` and Compose.

use buildkit::transfer::Selection;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// One build. Strings use the syntax of the `build` flags, and paths are relative to the working directory.
#[derive(Clone, Default, PartialEq)]
pub struct Options {
    /// The prefix of this build's steps when several builds share the display.
    pub name: String,
    /// A directory, a tar file, a URL, a git repository, or `-`.
    pub context: String,
    /// The source of the Dockerfile.
    pub dockerfile: Dockerfile,
    /// Names of the image.
    pub tags: Vec<String>,
    /// Values for ARG.
    pub args: BTreeMap<String, String>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// Additional contexts by name: a directory, a URL, `docker-image://NAME`, or `service:NAME` for the image of the
    /// build with that name, which then runs first.
    pub contexts: BTreeMap<String, String>,
    /// The target stage. The default is the last one.
    pub target: Option<String>,
    /// The target platforms, such as `linux/amd64`.
    pub platforms: Vec<String>,
    /// Whether to build without the cache.
    pub no_cache: bool,
    /// The stages to build without the cache.
    pub no_cache_filter: Vec<String>,
    /// Whether to query registries for base images that already exist locally.
    pub pull: bool,
    /// Whether to also push the image.
    pub push: bool,
    /// Whether to store the image locally regardless of the outputs.
    pub load: bool,
    /// The secrets by ID.
    pub secrets: BTreeMap<String, Secret>,
    /// SSH agents or keys: `default` or `ID=PATH[,PATH]`.
    pub ssh: Vec<String>,
    /// The network for RUN instructions.
    pub network: Option<String>,
    /// Entries for `/etc/hosts`: `HOST=ADDRESS` or `HOST:ADDRESS`.
    pub extra_hosts: Vec<String>,
    /// The size of `/dev/shm` in bytes.
    pub shm_size: Option<i64>,
    /// Ulimits as `NAME=SOFT[:HARD]`.
    pub ulimits: Vec<String>,
    /// The allowed entitlements: `network.host`, `security.insecure`.
    pub allow: Vec<String>,
    /// Cache sources: an image or `type=...`.
    pub cache_from: Vec<String>,
    /// Cache destinations: an image or `type=...`.
    pub cache_to: Vec<String>,
    /// Outputs as `type=...`. Without any, the result is an image.
    pub outputs: Vec<String>,
    /// Whether to only check the Dockerfile.
    pub check: bool,
    /// Whether to keep the container of a failed step.
    pub keep_failed: bool,
    /// The stack whose deploy this build is part of.
    pub stack: Option<String>,
    /// The real paths of files and directories that are left out of the contexts.
    pub withheld: BTreeSet<PathBuf>,
    /// Resource limits for RUN, under the daemon's names: `memory`, `cpushares`.
    pub limits: BTreeMap<&'static str, String>,
}

/// The source of the Dockerfile.
#[derive(Clone, Default, PartialEq)]
pub enum Dockerfile {
    /// `Dockerfile` in the context.
    #[default]
    Default,
    /// A local file or `-`. If the context is not a directory, a path inside the context.
    Path(PathBuf),
    /// The Dockerfile's content.
    Inline(String),
}

/// The source of a secret's value.
#[derive(Clone, PartialEq)]
pub enum Secret {
    /// A file that contains the value.
    File(PathBuf),
    /// The value itself.
    Value(Vec<u8>),
}

/// How build progress is shown on stderr.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Progress {
    /// tty on a terminal, otherwise plain
    #[default]
    Auto,
    /// Lines that are redrawn in place
    Tty,
    /// Line by line, with all output
    Plain,
    /// Only errors
    #[value(alias = "none")]
    Quiet,
    /// One JSON object per line
    Rawjson,
    /// On a terminal, lines that are erased after a success
    #[value(skip)]
    Brief,
}

/// The result of a build.
#[derive(Debug, Clone, Default)]
pub struct Built {
    /// The image ID, or empty if the result is not an image.
    pub id: String,
    /// The metadata that the daemon returned.
    pub metadata: BTreeMap<String, String>,
    pub(super) asked: Vec<(PathBuf, Selection)>,
}
