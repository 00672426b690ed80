//! Lexical path operations. Symlinks are never followed.

/// Resolves `path` against the absolute `directory`, removing `.` and `..`.
pub(crate) fn join(directory: &str, path: &str) -> String {
    let start = if path.starts_with('/') { "" } else { directory };
    let mut parts = Vec::new();
    for part in start.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// The directory that holds an absolute path.
pub(crate) fn parent(path: &str) -> String {
    join(path, "..")
}

/// Whether `path` names something other than a path on the client's disk.
pub(crate) fn is_address(path: &str) -> bool {
    path.contains("://")
        || ["git@", "github.com/", "service:"]
            .iter()
            .any(|start| path.starts_with(start))
}
