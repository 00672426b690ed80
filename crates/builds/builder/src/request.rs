//! A client's build request.

use std::collections::BTreeMap;

use crate::Solved;

/// The options of one build, except for its outputs.
#[derive(Clone, Default)]
pub struct Request {
    /// Where the files come from.
    pub context: ContextSource,
    /// The Dockerfile's path; empty for `Dockerfile` or `dockerfile`.
    pub filename: String,
    /// The client's directory that contains the Dockerfile; `None` if the Dockerfile is in the context.
    pub dockerfile_directory: Option<String>,
    /// `--build-context`: replacements for images or stages, by name.
    pub contexts: BTreeMap<String, NamedContext>,
    /// The stage to build; `None` for the last.
    pub target: Option<String>,
    /// The platforms as typed; empty for the host's platform. More than one is rejected.
    pub platforms: Vec<String>,
    /// `--build-arg`.
    pub args: BTreeMap<String, String>,
    /// `--label`.
    pub labels: BTreeMap<String, String>,
    /// Which steps run even if they are cached.
    pub no_cache: NoCache,
    /// Whether to query registries for images that exist locally.
    pub pull: bool,
    /// `--cache-from`.
    pub cache_from: Vec<CacheSource>,
    /// How commands run.
    pub run: RunOptions,
    /// Whether to build one stage at a time, for a client that shows a single stream of text.
    pub sequential: bool,
    /// If a deployer builds, the stack to which the build is confined.
    pub deployer_stack: Option<String>,
}

/// Where the files of a context are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ContextSource {
    /// The context has no files.
    #[default]
    Empty,
    /// The session's directory with this name.
    Directory(String),
    /// The stream that [`crate::Session::upload`] returns for this name: a tar, compressed or not, or a bare
    /// Dockerfile.
    Upload(String),
    /// The URL of a git repository, a tar or a Dockerfile.
    Remote(String),
}

/// The value of a `--build-context` name.
#[derive(Clone)]
pub enum NamedContext {
    /// Files.
    Files(ContextSource),
    /// An image, by its reference.
    Image(String),
    /// The result of another build.
    Solved(Solved),
}

/// `--no-cache` and `--no-cache-filter`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NoCache {
    /// The cache is used.
    #[default]
    None,
    /// The cache is disabled for all stages.
    All,
    /// The cache is disabled for the stages with these names.
    Stages(Vec<String>),
}

/// Settings for `RUN` containers.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// `--network` as typed: empty, `default`, `none`, `host`, a network's name or `container:NAME`.
    pub network: String,
    /// Host names, each with an address or `host-gateway`.
    pub extra_hosts: Vec<(String, String)>,
    /// The hostname; empty for the default.
    pub hostname: String,
    /// The size of `/dev/shm` in bytes.
    pub shm_size: Option<u64>,
    /// `--ulimit`.
    pub ulimits: Vec<engine::UlimitConfig>,
    /// The parent cgroup; empty for the daemon's default.
    pub cgroup_parent: String,
    /// Memory and CPUs.
    pub resources: engine::ResourceConfig,
    /// How much the kernel prefers to kill a step when the host lacks memory.
    pub oom_score_adj: Option<i32>,
    /// `--allow network.host`: `RUN --network=host` may be used.
    pub allow_host_network: bool,
    /// `--allow security.insecure`: `RUN --security=insecure` may be used.
    pub allow_insecure: bool,
    /// Whether a failed step is kept as a container.
    pub keep_failed: bool,
}

/// One `--cache-from`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CacheSource {
    /// A local or remote image with an inline cache, or a cache written by [`CacheDestination::Registry`].
    Image(String),
    /// A cache written by [`CacheDestination::File`], identified by its name for [`crate::Session::upload`].
    Upload(String),
    /// A cache that cannot be read, with the reason. The build warns and goes on without it.
    Skipped(String),
}

/// Where the result of a build goes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Export {
    /// The outputs. The session identifies an output by its index in this list.
    pub outputs: Vec<Output>,
    /// `--cache-to`.
    pub caches: Vec<CacheTarget>,
    /// The stack whose deploy this build is part of. Its tags belong to that stack.
    pub stack: Option<String>,
    /// What the client asked for and does not get, for a warning.
    pub ignored: std::collections::BTreeSet<String>,
}

/// One `--output`. Names are as typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A local image.
    Image {
        /// The image's names.
        names: Vec<String>,
        /// Whether each name is pushed, too.
        push: bool,
    },
    /// The files, into a directory of the client.
    Local,
    /// The files, as a tar.
    Tar,
    /// The image, as a tar that is both an OCI layout and what `docker load` reads.
    Archive {
        /// The image's names in the archive.
        names: Vec<String>,
    },
    /// No output.
    CacheOnly,
}

/// One `--cache-to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheTarget {
    /// Where the cache is written.
    pub destination: CacheDestination,
    /// `mode=max`: export the steps of all stages, not only those whose layers are in the result.
    pub all_stages: bool,
    /// `ignore-error=true`: a failure to write the cache is only a warning.
    pub ignores_error: bool,
}

/// Where a cache is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CacheDestination {
    /// Into the image's configuration.
    Inline,
    /// Into a registry, under this reference.
    Registry(String),
    /// Into the file that [`crate::Session::write_file`] opens for this number.
    File(usize),
    /// Nowhere, for this reason. The build warns.
    Skipped(String),
}

/// The result of an export.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// The image's ID, if an output was an image or an archive.
    pub image: Option<images::ImageId>,
    /// Its names.
    pub names: Vec<images::Reference>,
    /// The names that were tagged on this host.
    pub tagged: Vec<images::Reference>,
    /// The names that were pushed, each with the digest of its manifest.
    pub pushed: Vec<(images::Reference, images::Digest)>,
}
