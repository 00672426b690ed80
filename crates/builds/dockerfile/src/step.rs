//! The steps of a plan, with all variables expanded. Their cache keys are computed from their `Serialize` output.

use serde::Serialize;

use crate::{Chmod, ImageRef, Lines, Platform};

/// A tree of files that a step reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Input {
    /// An empty tree.
    #[default]
    Scratch,
    /// The result of an earlier step, by its index in the plan. Images are steps too.
    Step(usize),
    /// The build's context.
    Context,
    /// A context of files, by its key in [`crate::Options::contexts`].
    Named(String),
}

/// One vertex of the graph. Every step except an image creates exactly one layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The name in progress output: `[build 2/4] RUN make`.
    pub name: String,
    /// The step's location in the file.
    pub lines: Lines,
    /// The files that the step changes: [`Input::Step`] or [`Input::Scratch`].
    pub parent: Input,
    /// Whether the step runs even if it is cached.
    pub no_cache: bool,
    /// The step's operation.
    pub op: Op,
}

/// What a step does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum Op {
    /// The layers of an image.
    Image(#[serde(skip)] ImageRef),
    /// RUN.
    Run(Run),
    /// COPY and ADD.
    Copy(CopyFiles),
    /// WORKDIR.
    Mkdir(Mkdir),
}

/// A command in a container.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Run {
    /// The program and its arguments, the shell included.
    pub args: Vec<String>,
    /// `NAME=value`: ENV, the ARGs in scope, `PATH`, `SSH_AUTH_SOCK`.
    pub env: Vec<String>,
    /// The proxy variables, which are added to the environment but not to the key.
    #[serde(skip)]
    pub proxy_env: Vec<String>,
    /// The absolute working directory.
    pub workdir: String,
    /// The user as given to USER; empty means root.
    pub user: String,
    /// The mounts, in the order written.
    pub mounts: Vec<Mount>,
    /// The instruction's network, or else the build's.
    pub network: Network,
    /// `--security=insecure`. The builder decides whether this is allowed.
    pub insecure: bool,
    /// The stage's platform.
    pub platform: Platform,
    /// The hostname, if one was requested.
    pub hostname: Option<String>,
    /// The names of `--add-host`.
    pub extra_host_names: Vec<String>,
}

/// The network of a RUN.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub enum Network {
    /// The builder's choice.
    #[default]
    Default,
    /// Loopback only.
    None,
    /// The host's network. The builder decides whether this is allowed.
    Host,
}

/// A mount that a RUN sees but that is not part of its layer. All paths are absolute and clean.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the fields are the options of --mount")]
pub enum Mount {
    /// A bind mount. Writes to it are discarded.
    Bind {
        target: String,
        #[serde(skip)]
        from: Input,
        source: String,
        read_only: bool,
    },
    /// A directory that is kept between builds. It starts as a copy of `source` in `from`, usually [`Input::Scratch`].
    Cache {
        target: String,
        id: String,
        sharing: Sharing,
        #[serde(skip)]
        from: Input,
        source: String,
        read_only: bool,
        access: Access,
    },
    /// A tmpfs of `size` bytes.
    Tmpfs { target: String, size: Option<u64> },
    /// A secret as a file, as a variable, or both.
    Secret {
        id: String,
        target: Option<String>,
        env: Option<String>,
        required: bool,
        access: Access,
    },
    /// The socket of an SSH agent.
    Ssh {
        id: String,
        target: String,
        required: bool,
        access: Access,
    },
    /// A heredoc with `#!`: a read-only file of mode 0755.
    Script { target: String, text: String },
}

/// The owner and mode of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Access {
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
}

/// What happens when two steps request the same cache mount.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub enum Sharing {
    /// Both steps use it.
    #[default]
    Shared,
    /// The second step gets a separate cache.
    Private,
    /// The second step waits.
    Locked,
}

/// COPY or ADD.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CopyFiles {
    /// The tree that contains each [`Source::Path`]; [`Input::Scratch`] if there is none.
    #[serde(skip)]
    pub from: Input,
    /// The sources, in order. Never empty.
    pub sources: Vec<Source>,
    /// The destination: absolute and clean, with a trailing `/` if it was written as a directory.
    pub dest: String,
    /// `user[:group]`, names or numbers.
    pub chown: Option<String>,
    /// `--chmod`.
    pub chmod: Option<Chmod>,
    /// Whether the layer is reused on other parents with the same destination. Never set with names in `chown`.
    pub link: bool,
    /// `--parents`.
    pub parents: bool,
    /// `--exclude` patterns, valid for [`crate::Patterns::new`].
    pub exclude: Vec<String>,
    /// Whether it was written as ADD, for messages.
    #[serde(skip)]
    pub add: bool,
}

/// What is copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum Source {
    /// A clean absolute path in `from`, which may have wildcards. With `--parents` it may contain one `/./`.
    Path { path: String, unpack: bool },
    /// A heredoc: a file of mode 0644.
    Text { name: String, text: String },
    /// A download; `checksum` is like `sha256:…`.
    Url {
        url: String,
        checksum: Option<String>,
        unpack: bool,
    },
    /// A repository, as written with `#ref:dir`; `checksum` is the commit ID or a prefix of it.
    Git {
        url: String,
        checksum: Option<String>,
        keep_git_dir: bool,
    },
}

/// Creates a directory and its parents with mode 0755, where they are missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mkdir {
    /// The clean absolute path.
    pub path: String,
    /// The owner of new directories, as given to USER; empty means root.
    pub user: String,
}
