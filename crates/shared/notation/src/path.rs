//! Paths as strings, with `/` as the separator.

/// Returns the shortest equivalent path, like Go's `path.Clean`: `.` for an empty path, and no `..` above the root.
pub fn clean(path: &str) -> String {
    let absolute = path.starts_with('/');
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." if absolute || parts.last().is_some_and(|last| *last != "..") => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    match parts.join("/") {
        joined if absolute => format!("/{joined}"),
        joined if joined.is_empty() => ".".into(),
        joined => joined,
    }
}

/// Resolves `path` against `directory`. The result is absolute and clean.
pub fn absolute(directory: &str, path: &str) -> String {
    let directory = if path.starts_with('/') { "" } else { directory };
    clean(&format!("/{directory}/{path}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_relative_path_keeps_leading_parents() {
        assert_eq!(clean(""), ".");
        assert_eq!(clean("a/../../../b//./c/"), "../../b/c");
        assert_eq!(clean("/../a/.."), "/");
        assert_eq!(absolute("/a/b", "../c"), "/a/c");
        assert_eq!(absolute("/a/b", "/../c"), "/c");
    }
}
