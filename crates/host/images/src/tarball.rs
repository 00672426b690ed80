//! Tar archives that may be compressed.

use std::io::{self, Read};

pub use ::tarball::{Chunk, Entry, EntryKind, TarReader, write};

/// Opens a tar that may be compressed.
///
/// # Errors
/// Fails if the stream cannot be read, or is another kind of archive.
pub fn open(stream: impl Read) -> io::Result<TarReader<impl Read>> {
    let plain = crate::compression::decompress(stream)?;
    plain
        .map(TarReader::new)
        .map_err(|other| io::Error::new(io::ErrorKind::InvalidData, other.0))
}
