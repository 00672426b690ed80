//! The framing of a chunked body from a task.

/// The maximum bytes of the line with a chunk's size and extensions.
const MAX_LINE_BYTES: usize = 1024;

/// The start of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChunkStart {
    /// More bytes are needed.
    Partial,
    /// The framing is broken.
    Invalid,
    /// Data follows, or the trailers if `size` is 0.
    Complete {
        /// The bytes before the data.
        skip: usize,
        /// The bytes of data.
        size: u64,
    },
}

/// Reads the line that begins a chunk. Unless it `is_first`, the line break after the last chunk's data comes before it.
pub fn start(bytes: &[u8], is_first: bool) -> ChunkStart {
    let before = if is_first { 0 } else { 2 };
    let Some((gap, rest)) = bytes.split_at_checked(before) else {
        return ChunkStart::Partial;
    };
    let Some(end) = rest.iter().take(MAX_LINE_BYTES).position(|it| *it == b'\n') else {
        return if rest.len() < MAX_LINE_BYTES {
            ChunkStart::Partial
        } else {
            ChunkStart::Invalid
        };
    };
    match size(&rest[..end]) {
        Some(size) if is_first || gap == b"\r\n" => ChunkStart::Complete {
            skip: before + end + 1,
            size,
        },
        _ => ChunkStart::Invalid,
    }
}

fn size(line: &[u8]) -> Option<u64> {
    let line = line.strip_suffix(b"\r").filter(|it| !it.contains(&b'\r'))?;
    let digits = line.split(|it| *it == b';').next()?.trim_ascii_end();
    digits.first()?;
    digits.iter().try_fold(0u64, |sum, byte| {
        let digit = char::from(*byte).to_digit(16)?;
        sum.checked_mul(16)?.checked_add(digit.into())
    })
}
