//! What to build, as `build` and Compose say it.

use std::collections::BTreeMap;
use std::path::PathBuf;

/// One build. Texts are written as the values of the flags of `build` are; paths count from the working directory.
#[derive(Clone, Default)]
pub struct Options {
    /// Stands before its steps where several builds share the display.
    pub name: String,
    /// A directory, a tar file, a URL, a git repository, or `-`.
    pub context: String,
    /// Where the instructions are.
    pub dockerfile: Dockerfile,
    /// Names of the image.
    pub tags: Vec<String>,
    /// Values for ARG.
    pub args: BTreeMap<String, String>,
    /// Labels of the image.
    pub labels: BTreeMap<String, String>,
    /// More contexts by name: a directory, a URL, `docker-image://NAME`, or `service:NAME` for the image of the build
    /// that is called so, which then comes first.
    pub contexts: BTreeMap<String, String>,
    /// The stage, if not the last.
    pub target: Option<String>,
    /// `linux/amd64`.
    pub platforms: Vec<String>,
    /// Every step is done anew.
    pub no_cache: bool,
    /// Stages that are done anew.
    pub no_cache_filter: Vec<String>,
    /// Registries are asked for base images that are here.
    pub pull: bool,
    /// The image goes to its registries, too.
    pub push: bool,
    /// The image is kept, whatever else the outputs say.
    pub load: bool,
    /// By their ids.
    pub secrets: BTreeMap<String, Secret>,
    /// `default`, or `ID=PATH[,PATH]`.
    pub ssh: Vec<String>,
    /// The network of RUN.
    pub network: Option<String>,
    /// `HOST=ADDRESS` or `HOST:ADDRESS`.
    pub extra_hosts: Vec<String>,
    /// In bytes.
    pub shm_size: Option<i64>,
    /// `NAME=SOFT[:HARD]`.
    pub ulimits: Vec<String>,
    /// `network.host`, `security.insecure`.
    pub allow: Vec<String>,
    /// An image, or `type=...`.
    pub cache_from: Vec<String>,
    /// An image, or `type=...`.
    pub cache_to: Vec<String>,
    /// `type=...`; without any the result is an image.
    pub outputs: Vec<String>,
    /// The Dockerfile is only checked.
    pub check: bool,
    /// A step that fails is left as a container.
    pub keep_failed: bool,
    /// Limits of RUN, as the daemon calls them: `memory`, `cpushares`.
    pub limits: BTreeMap<&'static str, String>,
}

/// Where the instructions are.
#[derive(Clone, Default)]
pub enum Dockerfile {
    /// `Dockerfile` in the context.
    #[default]
    Default,
    /// A file here, or `-`; for a context that is no directory, a path in that.
    Path(PathBuf),
    /// The text itself.
    Inline(String),
}

/// Where a secret's value is.
#[derive(Clone)]
pub enum Secret {
    /// In a file.
    File(PathBuf),
    /// Here.
    Value(Vec<u8>),
}

/// How builds are shown, on the error output.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Progress {
    /// tty on a terminal, plain elsewhere
    #[default]
    Auto,
    /// Lines that change in place
    Tty,
    /// Line by line, with all output
    Plain,
    /// Only errors
    #[value(alias = "none")]
    Quiet,
    /// One JSON object a line
    Rawjson,
}

/// What a build has made.
#[derive(Debug, Clone, Default)]
pub struct Built {
    /// The image's id; empty when the result is no image.
    pub id: String,
    /// All that the daemon says of it.
    pub metadata: BTreeMap<String, String>,
}
