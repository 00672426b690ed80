//! Freezes a cgroup. Prefers v2 if it is mounted, since it needs no controller and frozen processes can be killed.

use std::path::{Path, PathBuf};

use super::{CgroupError, Group, Layout, V1Controller, write};

impl Group {
    /// Requests a freeze and returns whether all processes are frozen yet. Call it again until they are.
    pub(crate) fn freeze(&self, layout: &Layout) -> Result<bool, CgroupError> {
        if let Some(path) = self.v2_path(layout) {
            write(&path.join("cgroup.freeze"), "1")?;
            return has_line(&path.join("cgroup.events"), "frozen 1");
        }
        let file = self.v1_freezer(layout).ok_or(CgroupError::NoFreezer)?;
        write(&file, "FROZEN")?;
        has_line(&file, "FROZEN")
    }

    /// Resumes the cgroup's processes. Succeeds if the cgroup is not frozen.
    pub(crate) fn thaw(&self, layout: &Layout) -> Result<(), CgroupError> {
        match (self.v2_path(layout), self.v1_freezer(layout)) {
            (Some(path), _) => write(&path.join("cgroup.freeze"), "0"),
            (None, Some(file)) => write(&file, "THAWED"),
            (None, None) => Ok(()),
        }
    }

    fn v1_freezer(&self, layout: &Layout) -> Option<PathBuf> {
        let root = layout.v1_root(V1Controller::Freezer)?;
        Some(self.path(root).join("freezer.state"))
    }
}

fn has_line(file: &Path, wanted: &str) -> Result<bool, CgroupError> {
    let text = std::fs::read_to_string(file).map_err(|e| CgroupError::file("read", file, e))?;
    Ok(text.lines().any(|line| line == wanted))
}
