//! Maps container users to different host users: Docker's `userns-remap`.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The range of host IDs that a container's IDs map to, starting at 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    /// The host UID of the container's root user.
    pub uid: u32,
    /// The host GID of the container's root group.
    pub gid: u32,
    /// The number of UIDs and of GIDs.
    pub count: u32,
}

/// How a container's users are mapped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remap {
    /// The container's IDs on the host.
    pub ids: IdRange,
    /// The bind sources whose files have the container's own IDs on disk, like its root filesystem. Only root may have
    /// access to them, because the container can create files there that the host's root user owns.
    pub own_sources: Vec<PathBuf>,
}
