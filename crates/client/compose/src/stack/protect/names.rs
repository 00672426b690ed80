//! The names of the volumes that replace a project's directories and anonymous volumes.
//!
//! `migrate` fills volumes with these names, and a later deploy mounts them, so they are a stored format.

/// The longest part of a name that a path gives, in bytes. With the stack's name and the suffix of a retired copy, it must
/// fit a file name.
const MAX_PATH_BYTES: usize = 96;

/// The volume of a directory of data. `path` is relative to the project's directory: `data/db`, `../shared`, or `.`.
pub fn directory_volume(stack: &str, path: &str) -> String {
    format!("{stack}_dir.{}", encoded(path))
}

/// The volume that replaces the anonymous one at the absolute path `target`. `service` is the key in the file.
pub fn anonymous_volume(stack: &str, service: &str, target: &str) -> String {
    let target = crate::paths::join("/", target);
    format!("{stack}_{service}.at.{}", encoded(&target[1..]))
}

/// A relative path as part of a name. Different paths give different results.
pub(super) fn encoded(path: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_/".contains(it);
    if path.len() <= MAX_PATH_BYTES && path.chars().all(is_plain) {
        return path.replace('/', ".");
    }
    // FNV-1a, because its result never changes. No plain path gives two dots in a row.
    let hash = (path.bytes()).fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    let readable = path.chars().filter(|it| is_plain(*it));
    let readable = String::from_iter(readable.take(MAX_PATH_BYTES));
    let readable = readable.trim_matches('/').replace('/', ".");
    format!("{readable}..{:08x}", (hash >> 32) ^ (hash & 0xffff_ffff))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_readable_and_differ_for_different_paths() {
        assert_eq!(directory_volume("shop", "data/db"), "shop_dir.data.db");
        let anonymous = anonymous_volume("shop", "db", "/var/lib/mysql/");
        assert_eq!(anonymous, "shop_db.at.var.lib.mysql");
        let paths = ["a/b", "a.b", "a b", "ab", "../a/b", ".a/b", ".", "..", "ä"];
        let names = std::collections::BTreeSet::from_iter(paths.map(encoded));
        assert_eq!(names.len(), paths.len());
    }
}
