//! Cuts a file into chunks at the same offsets as rustic_core, so that a backup shares blobs with those that rustic_core
//! has made.

use super::open::failure;
use crate::{Error, Result};
use rustic_cdc::{Polynom, Rabin64};
use rustic_core::repofile::ConfigFile;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The bytes that the rolling hash covers.
const WINDOW: usize = 64;
/// The bytes of the chunks that one thread gets at a time. With that much work, starting the thread costs little.
const BATCH_BYTES: usize = 4 << 20;
/// The bytes of the largest chunk that a repository may ask for, which is restic's.
const LARGEST_CHUNK: usize = 8 << 20;

pub(super) struct Chunker<'a> {
    file: &'a File,
    /// The part of the file that was not read yet.
    unread: std::ops::Range<u64>,
    /// The bytes that have been read, and belong to no chunk yet.
    buffer: Vec<u8>,
    min: usize,
    max: usize,
    mask: u64,
    shift: i32,
    /// The hash of each byte that leaves the window.
    leaving: [u64; 256],
    /// The remainder for each top byte of a hash.
    remainders: [u64; 256],
}

impl<'a> Chunker<'a> {
    pub(super) fn new(config: &ConfigFile, file: &'a File, size: u64) -> Result<Chunker<'a>> {
        let (polynomial, min, max) = (
            config.poly().map_err(failure)?,
            config.chunk_min_size(),
            config.chunk_max_size(),
        );
        if !(WINDOW..=max).contains(&min) || max > LARGEST_CHUNK {
            return Err(Error::other(
                "the repository's sizes of chunks are not supported",
            ));
        }
        Ok(Chunker {
            file,
            unread: 0..size,
            buffer: Vec::new(),
            min,
            max,
            mask: (config.chunk_size() as u64).saturating_sub(1),
            shift: polynomial.degree() - 8,
            leaving: Rabin64::calculate_out_table(WINDOW, &polynomial),
            remainders: Rabin64::calculate_mod_table(&polynomial),
        })
    }

    /// The next batch of chunks.
    pub(super) fn next(&mut self) -> io::Result<Option<Vec<Vec<u8>>>> {
        let kept = self.buffer.len();
        let more =
            (self.unread.end - self.unread.start).min((BATCH_BYTES + self.max - kept) as u64);
        self.buffer.resize(kept + more as usize, 0);
        self.file
            .read_exact_at(&mut self.buffer[kept..], self.unread.start)?;
        self.unread.start += more;
        let (mut batch, mut start) = (Vec::new(), 0);
        while start < self.buffer.len().min(BATCH_BYTES) {
            let rest = &self.buffer[start..self.buffer.len().min(start + self.max)];
            let length = self.first_cut(rest);
            batch.push(rest[..length].to_vec());
            start += length;
        }
        self.buffer.drain(..start);
        Ok(Some(batch).filter(|batch| !batch.is_empty()))
    }

    fn first_cut(&self, data: &[u8]) -> usize {
        if data.len() <= self.min {
            return data.len();
        }
        let push = |hash: u64, byte: u8| {
            (hash << 8 | u64::from(byte)) ^ self.remainders[(hash >> self.shift & 255) as usize]
        };
        // As in rustic_core, the first window begins with a zero, and leaves out the last byte before the minimum size of a
        // chunk.
        let mut first = [0; WINDOW];
        first[1..].copy_from_slice(&data[self.min - WINDOW..self.min - 1]);
        let (mut hash, mut end) = (first.into_iter().fold(0, push), self.min);
        while end < data.len() && hash & self.mask != 0 {
            let oldest = if end < self.min + WINDOW {
                first[end - self.min]
            } else {
                data[end - WINDOW]
            };
            hash = push(hash ^ self.leaving[usize::from(oldest)], data[end]);
            end += 1;
        }
        end
    }
}
