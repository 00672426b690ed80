//! Facts that the leader encodes and compresses once, for all agents.

use crate::pb::dispatcher as pb;
use model::network::Facts;
use prost::Message as _;
use prost::bytes::Bytes;
use std::io::{self, Read as _};

/// The bytes of chunks in one message. Each session's buffers stay as large as its largest message.
const PART_BYTES: usize = 16 << 10;
/// The most bytes that are applied at once, compressed or not: as many as the replicated state may have.
pub const MAX_BYTES: usize = 512 << 20;
/// Random IDs are most of what remains, so higher levels gain little.
const LEVEL: i32 = 1;

/// Encodes one batch.
pub fn encode(facts: &Facts) -> Vec<u8> {
    zstd::bulk::compress(&super::write_more(facts), LEVEL).expect("it allocates enough room")
}

/// Decodes joined batches.
///
/// # Errors
/// When they are damaged or too large, or have a value that this version does not understand.
pub fn decode(chunks: &[u8]) -> io::Result<Vec<Facts>> {
    let (mut plain, mut all) = (Vec::new(), Vec::new());
    if !chunks.is_empty() {
        zstd::Decoder::with_buffer(chunks)?
            .take(MAX_BYTES as u64)
            .read_to_end(&mut plain)?;
    }
    if plain.len() == MAX_BYTES {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut rest = &plain[..];
    while !rest.is_empty() {
        let facts = pb::Facts::decode_length_delimited(&mut rest)?;
        all.push(facts.try_into().map_err(io::Error::other)?);
    }
    Ok(all)
}

/// Splits a message into small ones, without copying its chunks.
pub fn split(whole: pb::FactBatches) -> Vec<pb::FactBatches> {
    let (mut parts, mut chunks, mut room) = (Vec::new(), Vec::<Bytes>::new(), PART_BYTES);
    for mut chunk in whole.chunks {
        while chunk.len() > room {
            chunks.push(chunk.split_to(room));
            parts.push(pb::FactBatches {
                chunks: std::mem::take(&mut chunks),
                end: None,
            });
            room = PART_BYTES;
        }
        room -= chunk.len();
        chunks.push(chunk);
    }
    parts.push(pb::FactBatches {
        chunks,
        end: whole.end,
    });
    parts
}
