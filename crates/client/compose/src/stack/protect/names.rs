//! The names of the volumes and secrets that a deploy adds. Later deploys must find them, so they are a stored format.

pub use notation::stack_volumes::{anonymous_volume, directory_volume};
pub(super) use notation::stack_volumes::{encoded, hash};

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
