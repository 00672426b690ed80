//! The two levels of hashes by which a standby finds what it lacks: a file has chunks, and a chunk has pages.

use super::send::{read, seek};
use super::{Hash, fast_hash};
use rustix::fs::SeekFrom;
use std::fs::File;
use std::io;

/// The bytes that are compared and sent as one. Databases scatter writes of 4 to 16 KiB, and the hashes take 1 MB of the
/// primary's memory for each GB.
pub(crate) const PAGE: u64 = 16 << 10;
/// The number of pages in a chunk. It is 64, so that a set of pages fits in the bits of one `u64`.
pub(crate) const PAGES: usize = u64::BITS as usize;
/// The bytes of a chunk: 1 MiB.
pub(crate) const CHUNK: u64 = PAGE * PAGES as u64;
/// Stands in for the hash of a page that is a hole, or lies beyond the file's end.
pub(crate) const HOLE: Hash = [0; 16];

/// The hashes of a chunk's pages.
pub(crate) type Hashes = [Hash; PAGES];

/// Drops the holes at the end of a chunk's hashes, which make up most of a small file's chunk.
pub(crate) fn trim(hashes: &[Hash]) -> &[Hash] {
    &hashes[..hashes
        .iter()
        .rposition(|it| *it != HOLE)
        .map_or(0, |it| it + 1)]
}

/// Reverses [`trim`].
pub(crate) fn pad(trimmed: &[Hash]) -> Hashes {
    let mut hashes = [HOLE; PAGES];
    hashes[..trimmed.len()].copy_from_slice(trimmed);
    hashes
}

pub(crate) fn digest(hashes: &[Hash]) -> Hash {
    fast_hash(trim(hashes).as_flattened())
}

/// Whether a page of this length and hash reads as zeros.
pub(crate) fn is_blank(hash: &Hash, length: u64) -> bool {
    *hash == HOLE || *hash == fast_hash(&[0; PAGE as usize][..length as usize])
}

/// The offset and the length of a page in a file of `size` bytes.
pub(crate) fn locate(chunk: u64, page: usize, size: u64) -> (u64, u64) {
    let offset = chunk * CHUNK + page as u64 * PAGE;
    (offset, size.saturating_sub(offset).min(PAGE))
}

/// Reads the pages of a chunk whose bits are set in `pages`, and replaces their hashes.
pub(crate) fn rehash(
    file: &File,
    size: u64,
    chunk: u64,
    pages: u64,
    hashes: &mut Hashes,
) -> io::Result<()> {
    let mut next_data = 0;
    for page in (0..PAGES).filter(|page| pages >> page & 1 == 1) {
        let (offset, length) = locate(chunk, page, size);
        if length > 0 && next_data <= offset {
            next_data = seek(file, SeekFrom::Data(offset))?.unwrap_or(u64::MAX);
        }
        hashes[page] = match length > 0 && next_data < offset + length {
            true => fast_hash(&read(file, offset, length)?),
            false => HOLE,
        };
    }
    Ok(())
}
