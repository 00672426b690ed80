//! Detects a stream's compression from its first bytes, and decompresses it.

use std::io::{self, BufRead, BufReader, Read};

use bzip2::bufread::BzDecoder;
use flate2::bufread::GzDecoder;
use lzma_rust2::XzReader;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};
use tarball::skip_zeros;

/// The number of bytes inspected: enough to recognize a tar.
pub(crate) const HEAD: usize = 262;
/// The position of a tar's magic number.
const USTAR: std::ops::Range<usize> = 257..262;
/// The read buffer size for compressed data, in bytes.
const BUFFER: usize = 64 * 1024;
/// The memory limit for xz in KiB: `xz -9` needs 65 MiB, and an untrusted archive could demand 4 GiB.
const MAX_XZ_KIB: u32 = 128 << 10;

/// A format that is not a plain or compressed tar. The message names the format and gives advice.
pub(crate) struct Unsupported(pub(crate) &'static str);

/// The magic numbers of formats that are mistaken for a tar.
const OTHERS: [(&[u8], &str); 8] = [
    (
        b"\x04\x22\x4d\x18",
        "lz4 compression is not supported: compress with gzip, bzip2, xz or zstd, or not at all",
    ),
    (b"PK\x03\x04", ZIP),
    (b"PK\x05\x06", ZIP),
    (b"070701", CPIO),
    (b"070702", CPIO),
    (b"070707", CPIO),
    (b"\xc7\x71", CPIO),
    (
        b"7z\xbc\xaf\x27\x1c",
        "it is a 7z archive, not a tar: unpack it and create a tar of its files",
    ),
];
const ZIP: &str = "it is a zip archive, not a tar: unpack it and create a tar of its files";
const CPIO: &str = "it is a cpio archive, not a tar: unpack it and create a tar of its files";

/// Whether a stream that starts with these [`HEAD`] bytes is a tar, which [`decompress`] leaves as it is.
pub(crate) fn is_tar(head: &[u8]) -> bool {
    head.get(USTAR) == Some(b"ustar")
}

/// Returns a reader for the decompressed content of `reader`, which need not be compressed.
pub(crate) fn decompress<R: Read>(reader: R) -> io::Result<Result<Decompressed<R>, Unsupported>> {
    let mut reader = Pushback::new(reader);
    let head = reader.peek(HEAD)?;
    // The name of a tar's first file could look like any of the magic numbers below.
    if is_tar(head) {
        return Ok(Ok(Decompressed::Plain(reader)));
    }
    if let Some((_, what)) = OTHERS.iter().find(|(first, _)| head.starts_with(first)) {
        return Ok(Err(Unsupported(what)));
    }
    // Some archives start with a skippable zstd frame, which has one of 16 magic numbers.
    let is_skippable =
        |m: &[u8]| m.len() >= 4 && m[0] & 0xf0 == 0x50 && m[1..4] == [0x2a, 0x4d, 0x18];
    let is = |first: &[u8]| head.starts_with(first);
    let (gzip, bzip2, xz) = (is(b"\x1f\x8b"), is(b"BZh"), is(b"\xfd7zXZ\0"));
    let zstd = is(b"\x28\xb5\x2f\xfd") || is_skippable(head);
    if !(gzip || bzip2 || xz || zstd) {
        return Ok(Ok(Decompressed::Plain(reader)));
    }
    let reader = BufReader::with_capacity(BUFFER, reader);
    Ok(Ok(if gzip {
        Decompressed::Gzip(Box::new(Parts::new(
            reader,
            GzDecoder::new,
            GzDecoder::get_mut,
            GzDecoder::into_inner,
        )))
    } else if bzip2 {
        Decompressed::Bzip2(Box::new(Parts::new(
            reader,
            BzDecoder::new,
            BzDecoder::get_mut,
            BzDecoder::into_inner,
        )))
    } else if xz {
        Decompressed::Xz(Box::new(XzReader::new_mem_limit(reader, true, MAX_XZ_KIB)))
    } else {
        Decompressed::Zstd(Box::new(Zstd::new(reader)))
    }))
}

type Source<R> = BufReader<Pushback<R>>;

/// The content of a stream.
pub(crate) enum Decompressed<R: Read> {
    Plain(Pushback<R>),
    Gzip(Box<Parts<GzDecoder<Source<R>>, Source<R>>>),
    Bzip2(Box<Parts<BzDecoder<Source<R>>, Source<R>>>),
    Xz(Box<XzReader<BufReader<Pushback<R>>>>),
    Zstd(Box<Zstd<Pushback<R>>>),
}

impl<R: Read> Decompressed<R> {
    pub(crate) fn is_plain(&self) -> bool {
        matches!(self, Self::Plain(_))
    }
}

impl<R: Read> Read for Decompressed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(reader) => reader.read(buffer),
            Self::Gzip(reader) => reader.read(buffer),
            Self::Bzip2(reader) => reader.read(buffer),
            Self::Xz(reader) => reader
                .read(buffer)
                .map_err(|error| io::Error::new(error.kind(), format!("xz: {error}"))),
            Self::Zstd(reader) => reader.read(buffer),
        }
    }
}

/// Reads consecutive gzip or bzip2 streams. The libraries' own readers for that fail at padding.
pub(crate) struct Parts<D, S> {
    decoder: Option<D>,
    open: fn(S) -> D,
    source: fn(&mut D) -> &mut S,
    close: fn(D) -> S,
}

impl<D, S> Parts<D, S> {
    fn new(first: S, open: fn(S) -> D, source: fn(&mut D) -> &mut S, close: fn(D) -> S) -> Self {
        let decoder = Some(open(first));
        Self {
            decoder,
            open,
            source,
            close,
        }
    }
}

impl<D: Read, S: BufRead> Read for Parts<D, S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let count = decoder.read(buffer)?;
            if count > 0 || buffer.is_empty() || !skip_zeros((self.source)(decoder))? {
                return Ok(count);
            }
            self.decoder = self.decoder.take().map(self.close).map(self.open);
        }
        Ok(0)
    }
}

/// A reader whose first bytes have been peeked.
pub(crate) struct Pushback<R> {
    head: Vec<u8>,
    at: usize,
    inner: R,
}

impl<R: Read> Pushback<R> {
    fn new(inner: R) -> Self {
        Self {
            head: Vec::new(),
            at: 0,
            inner,
        }
    }

    /// Returns the first `count` bytes, or fewer if the stream is shorter.
    fn peek(&mut self, count: usize) -> io::Result<&[u8]> {
        let missing = count.saturating_sub(self.head.len()) as u64;
        (&mut self.inner)
            .take(missing)
            .read_to_end(&mut self.head)?;
        Ok(&self.head)
    }
}

impl<R: Read> Read for Pushback<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.at < self.head.len() {
            let count = (&self.head[self.at..]).read(buffer)?;
            self.at += count;
            return Ok(count);
        }
        self.inner.read(buffer)
    }
}

/// Reads consecutive zstd frames. The decoder handles only one.
pub(crate) struct Zstd<R> {
    source: BufReader<R>,
    decoder: FrameDecoder,
    inside: bool,
}

impl<R: Read> Zstd<R> {
    fn new(source: BufReader<R>) -> Self {
        Self {
            source,
            decoder: FrameDecoder::new(),
            inside: false,
        }
    }

    /// Advances to the next frame with content. Returns false at the end of the stream.
    fn next_frame(&mut self) -> io::Result<bool> {
        while skip_zeros(&mut self.source)? {
            match self.decoder.reset(&mut self.source) {
                Ok(()) => {
                    self.inside = true;
                    return Ok(true);
                }
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let length = u64::from(length);
                    if io::copy(&mut (&mut self.source).take(length), &mut io::sink())? < length {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
                Err(error) => return Err(invalid(error)),
            }
        }
        Ok(false)
    }

    /// Reads from the current frame. Returns 0 at its end.
    fn read_frame(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
            self.decoder
                .decode_blocks(&mut self.source, BlockDecodingStrategy::UptoBlocks(1))
                .map_err(invalid)?;
        }
        let count = self.decoder.read(buffer)?;
        if count == 0 {
            self.inside = false;
            let promised = self.decoder.get_checksum_from_data();
            if promised.is_some() && promised != self.decoder.get_calculated_checksum() {
                return Err(invalid("a frame has a wrong checksum"));
            }
        }
        Ok(count)
    }
}

impl<R: Read> Read for Zstd<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        while self.inside || self.next_frame()? {
            let count = self.read_frame(buffer)?;
            if count > 0 {
                return Ok(count);
            }
        }
        Ok(0)
    }
}

fn invalid(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("zstd: {error}"))
}
