//! The names of the volumes that replace a project's directories and anonymous volumes.
//!
//! `migrate` fills volumes with these names, and a later deploy mounts them, so they are a stored format.

/// The longest part of a name that a path gives, in bytes. With the stack's name and the suffix of a retired copy, it must
/// fit a file name.
const MAX_PATH_BYTES: usize = 96;

/// The volume of a directory of data. `path` is relative to the project's directory: `data/db`, `../shared`, or `.`.
/// It may also begin with `~`, or be an absolute path of the hosts.
pub fn directory_volume(stack: &str, path: &str) -> String {
    directory_prefix(stack) + &encoded(path)
}

pub(super) fn directory_prefix(stack: &str) -> String {
    format!("{stack}_dir.")
}

/// The volume that replaces the anonymous one at the absolute path `target`. `service` is the key in the file.
pub fn anonymous_volume(stack: &str, service: &str, target: &str) -> String {
    let target = crate::paths::join("/", target);
    format!("{stack}_{service}.at.{}", encoded(&target[1..]))
}

/// The service for whose path `target` [`anonymous_volume`] gives this name.
pub(super) fn anonymous_owner<'a>(volume: &'a str, target: &str) -> Option<&'a str> {
    volume.strip_suffix(&format!(".at.{}", encoded(target.strip_prefix('/')?)))
}

/// The inverse of [`anonymous_volume`], for the paths that a name has in full.
pub(super) fn anonymous_target(stack: &str, service: &str, volume: &str) -> Option<String> {
    let path = volume.strip_prefix(&format!("{stack}_{service}.at."))?;
    let is_whole = !path.contains("..") && !path.contains(".retired-");
    is_whole.then(|| format!("/{}", path.replace('.', "/")))
}

/// The secret with the files of a path. It is short enough for the numbers of its versions.
pub(super) fn files_secret(stack: &str, path: &str) -> String {
    const ROOM: usize = crate::stack::secrets_and_configs::STEM_BYTES - "_files--12345678".len();
    let name = path.rsplit('/').next().unwrap_or_default();
    let name = name
        .chars()
        .filter(|it| it.is_ascii_alphanumeric() || "-_.".contains(*it));
    let name = String::from_iter(name.take(ROOM.saturating_sub(stack.len())));
    format!("{stack}_files-{name}-{:08x}", hash(path))
}

/// FNV-1a, because its result never changes.
pub(super) fn hash(path: &str) -> u64 {
    let hash = (path.bytes()).fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    });
    (hash >> 32) ^ (hash & 0xffff_ffff)
}

/// A relative path as part of a name. Different paths give different results.
pub(super) fn encoded(path: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_/".contains(it);
    if path.len() <= MAX_PATH_BYTES && path.chars().all(is_plain) {
        return path.replace('/', ".");
    }
    let readable = path.chars().filter(|it| is_plain(*it));
    let readable = String::from_iter(readable.take(MAX_PATH_BYTES));
    let readable = readable.trim_matches('/').replace('/', ".");
    // No plain path gives two dots in a row.
    format!("{readable}..{:08x}", hash(path))
}
