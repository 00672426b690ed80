//! Users of a container that are other users of the host: Docker's `userns-remap`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The host's ids that a container's ids from 0 on stand for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    /// Who the container's root is on the host.
    pub uid: u32,
    /// The same of its group.
    pub gid: u32,
    /// How many ids of each kind there are.
    pub count: u32,
}

/// How a container's users are mapped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remap {
    /// Its ids on the host.
    pub ids: IdRange,
    /// Sources of the bind mounts whose files have the container's own ids on disk, as those of its root have. Nobody but
    /// root may reach them: the container can make files of the host's root there.
    pub own_sources: Vec<PathBuf>,
}
