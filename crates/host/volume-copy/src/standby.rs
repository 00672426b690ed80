//! Standby copies: one complete snapshot of a group of another host's volumes, which each round replaces.
//!
//! ```text
//! <data root>/standbys/<id>/standby.json        the record; replacing it commits round <n>
//!                           listing.<n>         the names, metadata and digests of that round's trees
//!                           files/<name>        the content of a regular file
//!                           files/<name>.sums   the hashes of its pages; they count only if they match the listing
//!                           round.<n>/          new files, and changed pages at their offsets, under the same names
//!                           round.<n>/journal   what of that belongs in `files`; deleted once it is there
//!                           damaged             while it exists, the copy counts as no copy
//!                           read-back           how far the daily reading has come
//!                           trees/<volume>/     while it is reserved: the volume, made of hard links to `files`, and its seal
//! ```
//! Nothing in `files` changes before a round is verified, synced and committed. Before each use of the copy, the journal is
//! applied, which can be repeated, and a [`check`] runs. A round fetches whatever the check has found damaged. The trees are
//! made only for a takeover, so no round acts on a path that the peer chose.

pub mod check;
mod journal;
pub mod read_back;
pub mod receive;
pub mod record;
pub mod staging;
#[cfg(test)]
mod tests;
pub mod trees;
pub mod wire;

use std::io::{self, ErrorKind};
use std::path::Path;

/// Removes a file or a tree, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match rooted::remove_tree(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Removes the entries of a directory whose names are not wanted.
pub fn retain(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if !is_wanted(&entry.file_name().to_string_lossy()) {
            remove(&entry.path())?;
        }
    }
    Ok(())
}
