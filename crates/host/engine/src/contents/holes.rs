//! Sparse files in a tar, in GNU's PAX format 1.0: a map of the runs of data, followed by those runs.

use super::pack::Record;
use super::walk::Node;
use images::tarball::Chunk;
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use std::fs::File;
use std::io;

/// The most runs in a map, which `images::tarball` still reads. Later holes are stored as zeros.
const MAX_RUNS: usize = 1 << 19;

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

/// The PAX records that name the format, and the file's real name and size.
pub(super) fn records(name: &[u8], size: u64) -> [Record; 4] {
    [
        ("major", b"1".to_vec()),
        ("minor", b"0".to_vec()),
        ("name", name.to_vec()),
        ("realsize", size.to_string().into_bytes()),
    ]
    .map(|(key, value)| (format!("GNU.sparse.{key}").into_bytes(), value))
}

/// The map. It ends with an empty run, from which GNU tar takes the length of a final hole.
pub(super) fn map(runs: &[Chunk], size: u64) -> Vec<u8> {
    let line = |run: &Chunk| format!("{}\n{}\n", run.offset, run.length);
    let lines: String = runs.iter().map(line).collect();
    format!("{}\n{lines}{size}\n0\n", runs.len() + 1).into_bytes()
}
