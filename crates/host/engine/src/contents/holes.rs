//! Finds the holes of a sparse file.

use super::walk::Node;
use images::tarball::Chunk;
use images::tarball::write::MAX_RUNS;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io;

/// The runs of data of a file, or `None` if it has no hole. The file's position is at its start afterwards.
pub(super) fn runs(file: &File, node: &Node) -> io::Result<Option<Vec<Chunk>>> {
    let (size, mut runs, mut end) = (node.size(), Vec::new(), 0);
    while end < size {
        let offset = match seek(file, SeekFrom::Data(end)) {
            Err(Errno::NXIO) => break,
            offset => offset?,
        };
        end = match seek(file, SeekFrom::Hole(offset)) {
            // The file is shrinking.
            Err(Errno::NXIO) => size,
            Ok(_) if runs.len() == MAX_RUNS => size,
            hole => hole?.min(size),
        };
        if let Some(length @ 1..) = end.checked_sub(offset) {
            runs.push(Chunk { offset, length });
        }
    }
    seek(file, SeekFrom::Start(0))?;
    let stored: u64 = runs.iter().map(|run| run.length).sum();
    Ok((stored < size).then_some(runs))
}
