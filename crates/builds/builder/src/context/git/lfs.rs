//! Git LFS content is not fetched: a checkout has small pointer files instead.

use std::io::{self, Read};

use crate::files::tree::Index;

/// The prefix of a pointer file.
const BEGINNING: &[u8] = b"version https://git-lfs.";
/// The specification requires a pointer file to be smaller than this many bytes.
const MAX_POINTER: u64 = 1024;

/// Returns a warning if any of these files are pointers. Blocks.
pub(super) fn warning(files: &Index) -> io::Result<Option<String>> {
    let (mut pointers, sizes) = (Vec::new(), BEGINNING.len() as u64..MAX_POINTER);
    for node in files.nodes() {
        if node.is_file() && sizes.contains(&node.entry.size) {
            let mut beginning = [0; BEGINNING.len()];
            node.open()?.read_exact(&mut beginning)?;
            pointers.extend((beginning == BEGINNING).then_some(node));
        }
    }
    Ok(pointers.split_first().map(|(first, others)| {
        let more = match others.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        format!(
            "Git LFS is not fetched, so the build gets pointers instead of the content of {:?}{more}: \
             build from a clone after `git lfs pull`",
            first.entry.display_name()
        )
    }))
}
