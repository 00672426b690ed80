//! Compresses a blob while it travels. Both nodes store it unchanged, so its size and digest are checked as usual.
//!
//! Each piece is a zstd frame of its own. The receiver knows the size of its content, so the sender cannot choose how
//! much memory it takes.

use crate::channel::Connection;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt};
use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use zstd::zstd_safe::{MAGICNUMBER, find_frame_compressed_size};

/// The bytes of the blob in each frame but the last, as `proto/peers.proto` says. More would hardly compress better.
const CONTENT: u64 = 256 << 10;
/// The largest frame, in bytes. Content that does not compress grows by less than 1 KiB.
const MAX_FRAME: u32 = 260 << 10;
/// The zstd level, at which a sender is about as fast as a receiver that hashes and unpacks.
const LEVEL: i32 = 1;

/// Sends `size` bytes of a file, and adds the sizes of the frames to `sent`.
pub(crate) async fn send(
    connection: &mut Connection,
    file: File,
    size: u64,
    sent: &mut u64,
) -> io::Result<()> {
    let file = Arc::new(file);
    for length in lengths(size) {
        let mut file = Arc::clone(&file);
        let frame = isolation::plain::spawn_blocking(move || {
            let mut content = vec![0; length];
            file.read_exact(&mut content)?;
            zstd::bulk::compress(&content, LEVEL)
        });
        let frame = frame.await.map_err(io::Error::other)??;
        connection.write_sized(&frame).await?;
        *sent += frame.len() as u64;
    }
    Ok(())
}

/// Receives a blob of `size` bytes. Decompressing a frame takes less than a millisecond, so it needs no other thread.
pub(crate) fn pieces(connection: &mut Connection, size: u64) -> BoxStream<'_, io::Result<Bytes>> {
    let start = (connection, lengths(size));
    let pieces = stream::try_unfold(start, |(connection, mut lengths)| async move {
        let Some(length) = lengths.next() else {
            return Ok::<_, io::Error>(None);
        };
        let frame = connection.read_sized(MAX_FRAME).await?;
        let content = decompress(&frame, length);
        let content = content.ok_or_else(|| io::Error::other("the compressed data is invalid"))?;
        Ok(Some((content, (connection, lengths))))
    });
    pieces.boxed()
}

/// The size of each frame's content.
fn lengths(size: u64) -> impl Iterator<Item = usize> + Send {
    (0..size.div_ceil(CONTENT)).map(move |number| (size - number * CONTENT).min(CONTENT) as usize)
}

/// Returns `None` unless this is one frame with exactly `length` bytes of content.
fn decompress(frame: &[u8], length: usize) -> Option<Bytes> {
    // The library also has the less tested decoders of formats before zstd 1.0, which no other node must reach.
    let is_one_frame = frame.starts_with(&MAGICNUMBER.to_le_bytes())
        && find_frame_compressed_size(frame) == Ok(frame.len());
    if !is_one_frame {
        return None;
    }
    let mut content = vec![0; length];
    let written = zstd::bulk::decompress_to_buffer(frame, &mut content).ok()?;
    (written == length).then(|| content.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_current_frame_of_the_expected_size_is_accepted() {
        let frame = |length| zstd::bulk::compress(&vec![7; length], LEVEL).unwrap();
        assert_eq!(decompress(&frame(2), 2).unwrap(), [7, 7][..]);
        for (what, bytes) in [
            ("too short", frame(1)),
            ("too long", frame(1 << 20)),
            ("two frames", frame(1).repeat(2)),
            ("cut", frame(2)[..8].to_vec()),
            ("empty", Vec::new()),
            (
                "zstd 0.7",
                b"\x27\xb5\x2f\xfd\0\0\x40\0\x02\x07\x07\xc0\0\0".to_vec(),
            ),
        ] {
            assert_eq!(decompress(&bytes, 2), None, "{what}");
        }
    }

    #[test]
    fn frames_cover_the_blob_and_fit_their_limit() {
        let full = CONTENT as usize;
        assert_eq!(lengths(0).count(), 0);
        assert_eq!(Vec::from_iter(lengths(CONTENT)), [full]);
        assert_eq!(Vec::from_iter(lengths(CONTENT + 1)), [full, 1]);
        assert!(zstd::zstd_safe::compress_bound(full) <= MAX_FRAME as usize);
    }
}
