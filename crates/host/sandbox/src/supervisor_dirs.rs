//! The supervisors' directories. The first supervisor uses the exec root itself. Those started while it still has
//! containers use `supervisors/N`. Each directory has its own lock, socket and records.

use std::io;
use std::path::{Path, PathBuf};

use crate::record;

const OTHERS: &str = "supervisors";
/// A file with this name in the exec root signals a host shutdown, for init systems that cannot be queried.
pub const SHUTDOWN_MARK: &str = "host-shuts-down";

/// The exec root and the other existing supervisor directories, in numerical order.
pub(crate) fn taken(exec_root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut numbers = match std::fs::read_dir(exec_root.join(OTHERS)) {
        Ok(entries) => entries
            .map(|entry| {
                Ok(entry?
                    .file_name()
                    .to_str()
                    .and_then(|name| name.parse().ok()))
            })
            .filter_map(io::Result::transpose)
            .collect::<io::Result<Vec<u32>>>()?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(error),
    };
    numbers.sort_unstable();
    let others = numbers
        .into_iter()
        .map(|number| numbered(exec_root, number));
    Ok([exec_root.to_owned()].into_iter().chain(others).collect())
}

/// The first unused directory.
pub(crate) fn next(exec_root: &Path) -> PathBuf {
    let mut numbers = 1..;
    let free = numbers.find(|number| !numbered(exec_root, *number).exists());
    numbered(exec_root, free.unwrap_or_default())
}

/// Whether a supervisor has left records of running or exited containers in the directory.
pub(crate) fn has_records(dir: &Path) -> bool {
    let entries = std::fs::read_dir(dir.join(record::DIRECTORY));
    entries.is_ok_and(|mut entries| entries.next().is_some())
}

/// The exec root of a supervisor's directory.
pub(crate) fn exec_root(dir: &Path) -> &Path {
    let others = dir.parent().filter(|others| others.ends_with(OTHERS));
    others.and_then(Path::parent).unwrap_or(dir)
}

/// Whether this directory's exec root contains the shutdown marker.
pub(crate) fn host_shuts_down(dir: &Path) -> bool {
    exec_root(dir).join(SHUTDOWN_MARK).exists()
}

fn numbered(exec_root: &Path, number: u32) -> PathBuf {
    exec_root.join(OTHERS).join(number.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_numbered() {
        let exec_root = tempfile::tempdir().unwrap();
        let root = exec_root.path();
        assert_eq!(taken(root).unwrap(), [root]);
        for number in [1, 2, 10] {
            let new = next(root);
            assert_eq!(
                new,
                root.join("supervisors").join(number.min(3).to_string())
            );
            std::fs::create_dir_all(numbered(root, number)).unwrap();
        }
        std::fs::create_dir_all(root.join("supervisors/lost+found")).unwrap();
        let others = [1, 2, 10].map(|number| numbered(root, number));
        assert_eq!(taken(root).unwrap()[1..], others);
        assert!(!has_records(root));
        std::fs::create_dir_all(root.join("containers")).unwrap();
        std::fs::write(root.join("containers/a.json"), "").unwrap();
        assert!(has_records(root));
        let all = [root.to_owned(), numbered(root, 2)];
        assert!(!all.iter().any(|dir| host_shuts_down(dir)));
        std::fs::write(root.join(SHUTDOWN_MARK), "").unwrap();
        assert!(all.iter().all(|dir| host_shuts_down(dir)));
    }
}
