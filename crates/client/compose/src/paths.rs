//! Lexical path operations. Symlinks are never followed.

pub(crate) use notation::path::absolute as join;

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
