//! Cuts a file into chunks at the same offsets as rustic_core, so that a backup shares blobs with those that rustic_core
//! has made.

use super::open::failure;
use crate::{Error, Result};
use rustic_cdc::{Polynom, Rabin64};
use rustic_core::repofile::ConfigFile;
use std::io::{self, Read};

/// The bytes that the rolling hash covers.
const WINDOW: usize = 64;
/// The bytes that are read at once, besides those of the largest chunk.
const READ_BYTES: usize = 4 << 20;
/// The bytes of the largest chunk that a repository may ask for, which is restic's.
const LARGEST_CHUNK: usize = 8 << 20;

pub(super) struct Chunker {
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

impl Chunker {
    pub(super) fn new(config: &ConfigFile) -> Result<Chunker> {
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
            buffer: Vec::new(),
            min,
            max,
            mask: (config.chunk_size() as u64).saturating_sub(1),
            shift: polynomial.degree() - 8,
            leaving: Rabin64::calculate_out_table(WINDOW, &polynomial),
            remainders: Rabin64::calculate_mod_table(&polynomial),
        })
    }

    /// Calls `emit` with each chunk of the input, and returns the input's length.
    pub(super) fn cut(
        &mut self,
        mut input: impl Read,
        mut emit: impl FnMut(&[u8]),
    ) -> io::Result<u64> {
        // An earlier input may have failed.
        self.buffer.clear();
        let mut total = 0;
        loop {
            let wanted = READ_BYTES + self.max - self.buffer.len();
            let count = (input.by_ref().take(wanted as u64)).read_to_end(&mut self.buffer)?;
            total += count as u64;
            let has_ended = count < wanted;
            let end = if has_ended {
                self.buffer.len()
            } else {
                READ_BYTES
            };
            let mut start = 0;
            while start < end {
                let rest = &self.buffer[start..self.buffer.len().min(start + self.max)];
                let length = self.first_cut(rest);
                emit(&rest[..length]);
                start += length;
            }
            self.buffer.drain(..start);
            if has_ended {
                return Ok(total);
            }
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Other lengths would make the first backup after an upgrade store every large file again.
    #[test]
    fn chunks_have_the_lengths_that_rustic_core_gave_them_whatever_is_read_at_once() {
        let mut config = ConfigFile::new(2, Default::default(), 0x003D_A335_8B4D_C173);
        (config.chunk_size, config.chunk_min_size) = (Some(128 << 10), Some(128 << 10));
        config.chunk_max_size = Some(2 << 20);
        let mut state = 1_u64;
        let noise = (0..9 << 20).map(|_| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 56) as u8
        });
        let data = Vec::from_iter(noise.chain(std::iter::repeat_n(1, 5 << 20)));
        let (mut chunker, mut lengths) = (Chunker::new(&config).unwrap(), Vec::new());
        let total = chunker.cut(&data[..], |chunk| lengths.push(chunk.len()));
        assert_eq!(total.unwrap(), data.len() as u64);
        assert_eq!(lengths[..4], [258_713, 258_672, 249_857, 248_622]);
        let mut rest = &data[..];
        for length in lengths {
            assert_eq!(length, chunker.first_cut(&rest[..rest.len().min(2 << 20)]));
            rest = &rest[length..];
        }
        assert!(rest.is_empty());
    }
}
