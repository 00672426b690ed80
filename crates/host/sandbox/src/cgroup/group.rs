//! Reads, kills and removes one container's cgroup in all hierarchies.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use super::{CgroupError, Layout, V1Controller};

/// The number of attempts, and the pause between them, to remove a leftover cgroup after its processes were killed.
/// They exit within milliseconds.
const LEFT_OVER_TRIES: u32 = 100;
const LEFT_OVER_PAUSE: Duration = Duration::from_millis(5);
/// The number of kill passes in a hierarchy without `cgroup.kill`, where a forking process may escape a pass.
const KILL_PASSES: u32 = 10;

/// A container's cgroup: `<cgroup_parent>/<id>`, with a leading slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    name: String,
}

impl Group {
    /// Fails with a message for the user if the parent is not a plain path.
    pub(crate) fn new(parent: &str, id: &str) -> Result<Group, String> {
        let plain = Path::new(parent)
            .components()
            .all(|part| matches!(part, Component::RootDir | Component::Normal(_)));
        if !plain {
            return Err(format!(
                "the cgroup parent \"{parent}\" is not an absolute path"
            ));
        }
        let parent = parent.trim_matches('/');
        let slash = if parent.is_empty() { "" } else { "/" };
        Ok(Group {
            name: format!("{slash}{parent}/{id}"),
        })
    }

    /// The inverse of [`Group::name`].
    pub(crate) fn from_name(name: &str) -> Group {
        Group {
            name: name.to_owned(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn path(&self, root: &Path) -> PathBuf {
        root.join(self.name.trim_start_matches('/'))
    }

    pub(crate) fn v2_path(&self, layout: &Layout) -> Option<PathBuf> {
        layout.v2_root().map(|root| self.path(root))
    }

    /// The v2 cgroup, at or below this one, that contains the process `pid`. An init that enables controllers for child
    /// cgroups (systemd, Docker in Docker) moves into one of them, and the parent then accepts no processes.
    pub(crate) fn v2_path_of(&self, layout: &Layout, pid: i32) -> io::Result<Option<PathBuf>> {
        let Some(own) = self.v2_path(layout) else {
            return Ok(None);
        };
        let groups = std::fs::read(format!("/proc/{pid}/cgroup"))?;
        let mut lines = groups.split(|byte| *byte == b'\n');
        let group = lines.find_map(|line| line.strip_prefix(b"0::"));
        let group = Path::new(OsStr::from_bytes(group.unwrap_or_default()));
        let name = Path::new(self.name.trim_start_matches('/'));
        let top = group.ancestors().filter(|it| it.ends_with(name)).last();
        let below = top.and_then(|top| group.strip_prefix(top).ok());
        Ok(Some(own.join(below.unwrap_or(Path::new("")))))
    }

    /// The cgroup's directory in each hierarchy that is used.
    pub(super) fn paths(&self, layout: &Layout) -> BTreeSet<PathBuf> {
        let roots = layout.v1().map(|(_, root)| root).chain(layout.v2_root());
        roots.map(|root| self.path(root)).collect()
    }

    /// Whether the OOM killer has killed a process in the cgroup.
    pub(crate) fn oom_killed(&self, layout: &Layout) -> bool {
        let file = match layout.v1_root(V1Controller::Memory) {
            Some(root) => Some(self.path(root).join("memory.oom_control")),
            None => self.v2_path(layout).map(|path| path.join("memory.events")),
        };
        file.and_then(|file| std::fs::read_to_string(file).ok())
            .is_some_and(|text| count(&text, "oom_kill") > 0)
    }

    /// Sends SIGKILL to every process in the cgroup. Without a v2 hierarchy, it iterates over the process lists; any
    /// process that escapes is killed when the container's init exits.
    pub(crate) fn kill(&self, layout: &Layout) -> Result<(), CgroupError> {
        if let Some(path) = self.v2_path(layout) {
            let file = path.join("cgroup.kill");
            match super::write(&file, "1") {
                Ok(()) => return Ok(()),
                Err(CgroupError::File { source, .. })
                    if source.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        for path in self.paths(layout) {
            for _ in 0..KILL_PASSES {
                let pids = processes_below(&path);
                if pids.is_empty() {
                    break;
                }
                for pid in pids {
                    // SAFETY: kill takes no pointers. The pid was just read from the cgroup.
                    unsafe { libc::kill(pid, libc::SIGKILL) };
                }
            }
        }
        // A process frozen by v1 dies only after it is thawed. A removed cgroup needs no thaw.
        let _ = self.thaw(layout);
        Ok(())
    }

    /// Whether the cgroup contains a live process.
    pub(crate) fn populated(&self, layout: &Layout) -> bool {
        if let Some(path) = self.v2_path(layout)
            && let Ok(events) = std::fs::read_to_string(path.join("cgroup.events"))
        {
            return count(&events, "populated") > 0;
        }
        self.paths(layout)
            .iter()
            .any(|path| !processes(path).is_empty())
    }

    /// Removes the cgroup from all hierarchies in which it exists. Fails while it contains a process.
    pub(crate) fn remove(&self, layout: &Layout) -> Result<(), CgroupError> {
        for path in self.paths(layout) {
            remove_tree(&path).map_err(|source| CgroupError::file("remove", &path, source))?;
        }
        Ok(())
    }
}

/// Creates an empty cgroup. A leftover from an earlier container is emptied and removed first, because its counters
/// would describe that container.
pub(super) fn create(path: &Path) -> Result<(), CgroupError> {
    let error = |source| CgroupError::file("create", path, source);
    match std::fs::create_dir(path) {
        Err(source) if source.kind() == io::ErrorKind::AlreadyExists => {
            for pid in processes(path) {
                // SAFETY: kill takes no pointers. The pid was just read from the leftover cgroup.
                unsafe { libc::kill(pid, libc::SIGKILL) };
            }
            remove_left_over(path)
                .and_then(|()| std::fs::create_dir(path))
                .map_err(error)
        }
        other => other.map_err(error),
    }
}

fn remove_left_over(path: &Path) -> io::Result<()> {
    for _ in 1..LEFT_OVER_TRIES {
        if remove_tree(path).is_ok() {
            return Ok(());
        }
        std::thread::sleep(LEFT_OVER_PAUSE);
    }
    remove_tree(path)
}

/// Removes a cgroup, after any child cgroups that the container created.
fn remove_tree(path: &Path) -> io::Result<()> {
    match std::fs::remove_dir(path) {
        Ok(()) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(_) => {}
    }
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        }
    }
    std::fs::remove_dir(path)
}

/// Includes the cgroups that the container created, whose processes a thaw would also resume.
fn processes_below(path: &Path) -> Vec<i32> {
    let (mut pids, mut groups) = (Vec::new(), vec![path.to_owned()]);
    while let Some(group) = groups.pop() {
        pids.extend(processes(&group));
        let entries = std::fs::read_dir(group).into_iter().flatten().flatten();
        let children = entries.filter(|it| it.file_type().is_ok_and(|it| it.is_dir()));
        groups.extend(children.map(|it| it.path()));
    }
    pids
}

pub(super) fn processes(path: &Path) -> Vec<i32> {
    let text = std::fs::read_to_string(path.join("cgroup.procs")).unwrap_or_default();
    // 0 stands for a process outside our PID namespace, and kill(0) would kill this process.
    let pids = text.lines().filter_map(|line| line.parse().ok());
    pids.filter(|pid| *pid > 0).collect()
}

/// The value for a name in a file of `name number` lines, or 0 if it is absent.
pub(super) fn count(text: &str, name: &str) -> u64 {
    text.lines()
        .filter_map(|line| line.split_once(' '))
        .find_map(|(key, value)| (key == name).then(|| value.trim().parse().ok())?)
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_below_the_parent() {
        let name = |parent| Group::new(parent, "abc").map(|g| g.name().to_owned());
        assert_eq!(name("/docker"), Ok("/docker/abc".into()));
        assert_eq!(name("lab/w1/"), Ok("/lab/w1/abc".into()));
        assert_eq!(name("/"), Ok("/abc".into()));
        assert_eq!(name(""), Ok("/abc".into()));
        assert!(name("/a/../b").is_err());
        assert!(name("./a").is_err());
    }

    #[test]
    fn counters_are_read_by_their_whole_name() {
        let v1 = "oom_kill_disable 0\nunder_oom 1\noom_kill 3\n";
        assert_eq!(count(v1, "oom_kill"), 3);
        assert_eq!(count("low 0\noom 5\noom_kill 0\n", "oom_kill"), 0);
        assert_eq!(count("", "oom_kill"), 0);
    }
}
