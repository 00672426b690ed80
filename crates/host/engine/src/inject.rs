//! Secrets and configs, which are not part of a container's record. They stay in memory, are passed to the supervisor
//! when the container starts, and are then dropped.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

/// Files and variables whose content is never persisted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Injected {
    /// Files.
    pub files: Vec<InjectedFile>,
    /// Files and directories that the container's user owns.
    pub trees: Vec<sandbox::spec::InjectedTree>,
    /// The directories that are created for that user.
    pub user_directories: Vec<PathBuf>,
    /// Variables.
    pub env: Vec<InjectedVariable>,
    /// What becomes of the empty files in volumes on which files and trees are mounted.
    pub mount_points: MountPoints,
}

/// How a start treats the mount points in a container's volumes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MountPoints {
    /// They stay for ever, as in Docker.
    #[default]
    Ignored,
    /// They are marked, and removed when they are no longer used. A file of the volume that a tree hides is reported.
    Marked,
}

impl Injected {
    /// Whether there is nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A file on the container's own in-memory file system.
#[derive(Clone, PartialEq, Eq)]
pub struct InjectedFile {
    /// Absolute path inside.
    pub target: PathBuf,
    /// Owner.
    pub uid: u32,
    /// Group.
    pub gid: u32,
    /// Permission bits.
    pub mode: u32,
    /// Content.
    pub data: Arc<[u8]>,
}

impl fmt::Debug for InjectedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (target, length) = (self.target.display(), self.data.len());
        write!(f, "InjectedFile({target}, {length} bytes)")
    }
}

/// A variable of the container's environment.
#[derive(Clone, PartialEq, Eq)]
pub struct InjectedVariable {
    /// Its name.
    pub name: String,
    /// Its value.
    pub value: String,
}

impl fmt::Debug for InjectedVariable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InjectedVariable({})", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_the_content() {
        let injected = Injected {
            files: vec![InjectedFile {
                target: "/run/secrets/a".into(),
                uid: 0,
                gid: 0,
                mode: 0o400,
                data: Arc::from(*b"hunter2"),
            }],
            env: vec![InjectedVariable {
                name: "PASSWORD".into(),
                value: "hunter2".into(),
            }],
            ..Injected::default()
        };
        let printed = format!("{injected:?}");
        assert!(!printed.contains("hunter2"), "{printed}");
        assert!(printed.contains("/run/secrets/a"), "{printed}");
    }
}
