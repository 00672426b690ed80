//! The steps of a plan, with every variable put in. What `Serialize` writes of them is what their keys are made of.

use serde::Serialize;

use crate::{Chmod, ImageRef, Lines, Platform};

/// A tree of files that a step reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Input {
    /// Nothing.
    #[default]
    Scratch,
    /// The result of an earlier step, by its index in the plan. Images are steps too.
    Step(usize),
    /// The build's context.
    Context,
    /// A context of files, by its key in [`crate::Options::contexts`].
    Named(String),
}

/// One vertex of the graph. Each but an image makes exactly one layer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// For the progress: `[build 2/4] RUN make`.
    pub name: String,
    /// Where it stands.
    pub lines: Lines,
    /// What it changes: [`Input::Step`] or [`Input::Scratch`].
    pub parent: Input,
    /// Whether it is done even if the cache has it.
    pub no_cache: bool,
    /// What it does.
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
    /// More of the environment, which is in no key: the proxy variables.
    #[serde(skip)]
    pub proxy_env: Vec<String>,
    /// Absolute.
    pub workdir: String,
    /// As USER has it; empty is root.
    pub user: String,
    /// In the order written.
    pub mounts: Vec<Mount>,
    /// Its own, or else the build's.
    pub network: Network,
    /// `--security=insecure`; whether that is allowed is for the builder to say.
    pub insecure: bool,
    /// Of its stage.
    pub platform: Platform,
    /// If one was asked for.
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
    /// Loopback alone.
    None,
    /// The host's; whether that is allowed is for the builder to say.
    Host,
}

/// Something that a RUN sees and that is not in its layer. All paths are absolute and clean.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the fields are the options of --mount")]
pub enum Mount {
    /// Files; what is written to them is dropped.
    Bind {
        target: String,
        #[serde(skip)]
        from: Input,
        source: String,
        read_only: bool,
    },
    /// A directory that is kept between builds. A new one begins as `source` of `from`, which mostly is [`Input::Scratch`].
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
    /// Memory, of `size` bytes.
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

/// Owner and mode of what is mounted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Access {
    /// The owner.
    pub uid: u32,
    /// The group.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
}

/// What happens when two steps want one cache mount.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub enum Sharing {
    /// Both use it.
    #[default]
    Shared,
    /// The second gets another.
    Private,
    /// The second waits.
    Locked,
}

/// COPY or ADD.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CopyFiles {
    /// Where each [`Source::Path`] is; [`Input::Scratch`] if there is none.
    #[serde(skip)]
    pub from: Input,
    /// In order; never empty.
    pub sources: Vec<Source>,
    /// Absolute and clean, but with a `/` at the end if it was written as a directory.
    pub dest: String,
    /// `user[:group]`, names or numbers.
    pub chown: Option<String>,
    /// `--chmod`.
    pub chmod: Option<Chmod>,
    /// The layer is made as if on nothing, and then put on the parent. Never with names in `chown`.
    pub link: bool,
    /// `--parents`.
    pub parents: bool,
    /// `--exclude`, sound for [`crate::Patterns::new`].
    pub exclude: Vec<String>,
    /// Whether it was written as ADD, for messages.
    #[serde(skip)]
    pub add: bool,
}

/// What is copied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum Source {
    /// Absolute and clean from the root of `from`, perhaps with wildcards. With `--parents` it may have one `/./`.
    Path { path: String, unpack: bool },
    /// A heredoc: a file of mode 0644.
    Text { name: String, text: String },
    /// A download; `checksum` is like `sha256:…`.
    Url {
        url: String,
        checksum: Option<String>,
        unpack: bool,
    },
    /// A repository, as written with `#ref:dir`; `checksum` is the commit or its beginning.
    Git {
        url: String,
        checksum: Option<String>,
        keep_git_dir: bool,
    },
}

/// A directory with its parents, of mode 0755, where they are missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mkdir {
    /// Absolute and clean.
    pub path: String,
    /// The owner of what is made, as USER has it; empty is root.
    pub user: String,
}
