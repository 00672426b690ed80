//! What a client asks of a build.

use std::collections::BTreeMap;

use crate::Solved;

/// One build: everything but where its result goes.
#[derive(Clone, Default)]
pub struct Request {
    /// Where the files come from.
    pub context: ContextSource,
    /// The Dockerfile's path; empty for `Dockerfile` or `dockerfile`.
    pub filename: String,
    /// The client's directory that has the Dockerfile; none when it is in the context.
    pub dockerfile_directory: Option<String>,
    /// `--build-context`: what stands for an image or a stage of this name.
    pub contexts: BTreeMap<String, NamedContext>,
    /// The stage to build; none for the last.
    pub target: Option<String>,
    /// As typed; none for this host's. More than one are refused.
    pub platforms: Vec<String>,
    /// `--build-arg`.
    pub args: BTreeMap<String, String>,
    /// `--label`.
    pub labels: BTreeMap<String, String>,
    /// Which steps are done although the cache has them.
    pub no_cache: NoCache,
    /// Whether registries are asked for images that are here.
    pub pull: bool,
    /// `--cache-from`.
    pub cache_from: Vec<CacheSource>,
    /// How commands run.
    pub run: RunOptions,
    /// One stage after the other, for a client that shows a single stream of text.
    pub sequential: bool,
}

/// Where the files of a context are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ContextSource {
    /// There are none.
    #[default]
    Empty,
    /// The directory that the session has under this name.
    Directory(String),
    /// What [`crate::Session::upload`] gives for this name: a tar, compressed or not, or a Dockerfile alone.
    Upload(String),
    /// The address of a git repository, a tar or a Dockerfile.
    Remote(String),
}

/// What a name of `--build-context` stands for.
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
    /// For all stages.
    All,
    /// For the stages with these names.
    Stages(Vec<String>),
}

/// Settings of the containers of `RUN`.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// `--network` as typed: empty, `default`, `none`, `host`, a network's name or `container:NAME`.
    pub network: String,
    /// Names with their addresses, or with `host-gateway`.
    pub extra_hosts: Vec<(String, String)>,
    /// Empty for the usual one.
    pub hostname: String,
    /// Bytes of `/dev/shm`.
    pub shm_size: Option<u64>,
    /// `--ulimit`.
    pub ulimits: Vec<engine::UlimitConfig>,
    /// Empty for the daemon's.
    pub cgroup_parent: String,
    /// Memory and CPUs.
    pub resources: engine::ResourceConfig,
    /// `--allow network.host`: `RUN --network=host` may be used.
    pub allow_host_network: bool,
    /// `--allow security.insecure`: `RUN --security=insecure` may be used.
    pub allow_insecure: bool,
    /// A step that fails stays, as a container.
    pub keep_failed: bool,
}

/// One `--cache-from`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CacheSource {
    /// An image with an inline cache, here or in a registry, or what [`CachePlace::Registry`] wrote.
    Image(String),
    /// What [`CachePlace::File`] wrote, by its name for [`crate::Session::upload`].
    Upload(String),
}

/// Where the result of a build goes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Export {
    /// An output's place in this list is its number for the session.
    pub outputs: Vec<Output>,
    /// `--cache-to`.
    pub caches: Vec<CacheTarget>,
}

/// One `--output`. Names are as typed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// An image of this host.
    Image {
        /// What it is called.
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
        /// What it is called in there.
        names: Vec<String>,
    },
    /// Nowhere.
    CacheOnly,
}

/// One `--cache-to`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CacheTarget {
    /// Where it goes.
    pub place: CachePlace,
    /// `mode=max`: the steps of all stages, not only those whose layers the result has.
    pub all_stages: bool,
}

/// Where a cache is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CachePlace {
    /// Into the image's configuration.
    Inline,
    /// Into a registry, under this reference.
    Registry(String),
    /// Into the file that [`crate::Session::write_file`] opens for this number.
    File(usize),
}

/// What an export made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// The image's ID, if an output was an image or an archive.
    pub image: Option<images::ImageId>,
    /// Its names.
    pub names: Vec<images::Reference>,
    /// Those of them that it got on this host.
    pub tagged: Vec<images::Reference>,
    /// Those that were pushed, each with the digest of its manifest.
    pub pushed: Vec<(images::Reference, images::Digest)>,
}
