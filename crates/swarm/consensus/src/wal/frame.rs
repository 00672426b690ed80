//! The frame format of segments and snapshot files, which lets a reader detect incomplete writes.
//!
//! `len u32 | crc32c u32 | format version u8 | 0 u8 | 0 u16 | payload | zeros up to a multiple of 8`, little endian.
//! The checksum covers everything but itself and the padding, and starts from a seed that belongs to the file: bytes
//! copied from another file (or sent by a client) never pass for a frame of this one. What has to be secret is sealed
//! within the payload.
//!
//! The length, checksum and format version have the same offsets in every version, so that a reader can distinguish an
//! unknown frame from a torn one.

use std::ops::Range;

/// Bytes before the payload.
pub(crate) const HEADER: usize = 12;
/// Frames start at multiples of this, which bounds the search for frames after a damaged one.
pub(crate) const ALIGN: usize = 8;
const VERSION: u8 = 1;
const RESERVED: [u8; 2] = [0; 2];

/// The seed of a file's checksums.
pub(crate) fn seed(owner: u64, sequence: u64) -> u32 {
    crc32c::crc32c_append(
        crc32c::crc32c(&owner.to_le_bytes()),
        &sequence.to_le_bytes(),
    )
}

/// Bytes that a payload of `len` occupies.
pub(crate) fn size(len: usize) -> usize {
    (HEADER + len).next_multiple_of(ALIGN)
}

/// Encloses `payload`. It must be shorter than 4 GiB, which the limits on entries and batches ensure.
pub(crate) fn encode(seed: u32, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).expect("batches are bounded far below 4 GiB");
    let mut out = Vec::with_capacity(size(payload.len()));
    out.extend_from_slice(&len.to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&[VERSION, 0]);
    out.extend_from_slice(&RESERVED);
    out.extend_from_slice(payload);
    let crc = checksum(seed, &out[..4], &out[8..]);
    out[4..8].copy_from_slice(&crc.to_le_bytes());
    out.resize(size(payload.len()), 0);
    out
}

/// An intact frame.
#[derive(Debug, PartialEq, Eq)]
enum IntactFrame {
    /// A frame of this version, with the payload's range.
    Known(Range<usize>),
    /// A frame of another version, with the version number.
    Other(u8),
}

/// The payload's range in `buffer`, if an intact frame starts at `at`.
pub(crate) fn decode(seed: u32, buffer: &[u8], at: usize) -> Option<Range<usize>> {
    match whole(seed, buffer, at)? {
        IntactFrame::Known(payload) => Some(payload),
        IntactFrame::Other(_) => None,
    }
}

/// The version of the frame at `at`, if it is intact and of another version.
pub(crate) fn other_version(seed: u32, buffer: &[u8], at: usize) -> Option<u8> {
    match whole(seed, buffer, at)? {
        IntactFrame::Known(_) => None,
        IntactFrame::Other(version) => Some(version),
    }
}

fn whole(seed: u32, buffer: &[u8], at: usize) -> Option<IntactFrame> {
    let head = buffer.get(at..at + HEADER)?;
    let len = u32::from_le_bytes(head[..4].try_into().ok()?) as usize;
    let start = at + HEADER;
    if len == 0 {
        return None;
    }
    let payload = buffer.get(start..start.checked_add(len)?)?;
    let crc = u32::from_le_bytes(head[4..8].try_into().ok()?);
    if crc32c::crc32c_append(checksum(seed, &head[..4], &head[8..]), payload) != crc {
        return None;
    }
    let known = head[8] == VERSION && head[9] == 0 && head[10..12] == RESERVED;
    Some(if known {
        IntactFrame::Known(start..start + len)
    } else {
        IntactFrame::Other(head[8])
    })
}

/// The offset of an intact frame after `at`, if there is one.
///
/// Each frame is synced before the next is written, so a frame after a damaged one proves that the damaged one had
/// reached the disk: no crash explains it.
pub(crate) fn find_after(seed: u32, buffer: &[u8], at: usize) -> Option<usize> {
    let first = (at + 1).next_multiple_of(ALIGN);
    // A frame's length is never zero, so none starts in the zeros at the end.
    (first..len_without_zeros(buffer))
        .step_by(ALIGN)
        .find(|&offset| whole(seed, buffer, offset).is_some())
}

/// The length of `buffer` without the zeros at its end. Compares whole blocks, because most of a new segment is zeros.
pub(crate) fn len_without_zeros(mut buffer: &[u8]) -> usize {
    static ZEROS: [u8; 1024] = [0; 1024];
    while let Some(rest) = buffer.strip_suffix(ZEROS.as_slice()) {
        buffer = rest;
    }
    let last = buffer.iter().rposition(|byte| *byte != 0);
    last.map_or(0, |last| last + 1)
}

fn checksum(seed: u32, len: &[u8], rest: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(seed, len), rest)
}

/// A frame as a later version may write it.
#[cfg(test)]
pub(crate) fn of_version(seed: u32, payload: &[u8], version: u8) -> Vec<u8> {
    let mut frame = encode(seed, payload);
    frame[8] = version;
    let end = HEADER + payload.len();
    let crc = checksum(seed, &frame[..4], &frame[8..end]);
    frame[4..8].copy_from_slice(&crc.to_le_bytes());
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_round_trips_and_every_flipped_bit_is_detected() {
        let seed = seed(7, 3);
        let mut frame = encode(seed, b"starling");
        assert_eq!(frame.len() % ALIGN, 0);
        assert_eq!(decode(seed, &frame, 0), Some(12..20));
        assert_eq!(decode(seed + 1, &frame, 0), None);
        for bit in 0..20 * 8 {
            frame[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(seed, &frame, 0), None, "bit {bit}");
            frame[bit / 8] ^= 1 << (bit % 8);
        }
        for short in 0..20 {
            assert_eq!(decode(seed, &frame[..short], 0), None);
        }
    }

    #[test]
    fn an_intact_frame_of_another_version_differs_from_a_torn_one() {
        let seed = seed(7, 3);
        let frame = of_version(seed, b"later", 2);
        assert_eq!(decode(seed, &frame, 0), None);
        assert_eq!(other_version(seed, &frame, 0), Some(2));
        assert_eq!(other_version(seed, &frame[..16], 0), None);
        assert_eq!(other_version(seed, &encode(seed, b"ours"), 0), None);
    }

    #[test]
    fn a_frame_behind_garbage_is_found() {
        let seed = seed(1, 1);
        let mut buffer = vec![0xa5; 64];
        assert_eq!(find_after(seed, &buffer, 0), None);
        buffer.extend(encode(seed, b"x"));
        assert_eq!(find_after(seed, &buffer, 0), Some(64));
        assert_eq!(find_after(seed, &buffer, 64), None);
    }

    #[test]
    fn only_the_zeros_at_the_end_are_left_out() {
        let mut buffer = vec![0; 3000];
        assert_eq!(len_without_zeros(&buffer), 0);
        for last in [0, 951, 952, 1975, 1976, 2999] {
            buffer[last] = 1;
            assert_eq!(len_without_zeros(&buffer), last + 1);
        }
    }
}
