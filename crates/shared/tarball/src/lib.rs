//! A streaming tar reader: ustar, PAX and GNU, with long names, binary PAX values and all sparse formats.
//!
//! We need our own reader because extended attributes are arbitrary bytes: `security.capability` often contains a
//! newline, and the `tar` crate splits PAX records at newlines. (That crate still writes our archives.)
#![forbid(unsafe_code)]

mod header;
mod pax;
mod sparse;
#[cfg(test)]
mod tests;
pub mod write;

use std::io::{self, BufRead, Read};

pub use header::EntryKind;
use header::Header;
pub use pax::Records;

/// The tar block size in bytes.
pub const BLOCK: usize = 512;
/// The largest long name or PAX header, in bytes (as Go's archive/tar): names are short, attributes are at most 64 KiB
/// each.
const MAX_EXTENSION: u64 = 1 << 20;

/// One member of a tar. Its data is read from the [`TarReader`].
#[derive(Debug, Clone)]
pub struct Entry {
    /// The name as stored in the tar.
    pub name: Vec<u8>,
    /// The entry's type.
    pub kind: EntryKind,
    /// Target of a symbolic or hard link.
    pub link: Vec<u8>,
    /// Permission bits with setuid, setgid and sticky.
    pub mode: u32,
    /// Its owner.
    pub uid: u64,
    /// Its group.
    pub gid: u64,
    /// Seconds and nanoseconds since 1970 UTC.
    pub mtime: (i64, u32),
    /// The unpacked size of the file in bytes.
    pub size: u64,
    /// Major and minor number of a device.
    pub device: (u32, u32),
    /// Extended attributes: names and values.
    pub xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    /// The access ACL and the default ACL as text, which is how bsdtar and `tar --acls` store them.
    pub acls: [Option<Vec<u8>>; 2],
    /// Where the data goes in a sparse file: offsets and lengths. None for a file without holes.
    pub sparse: Option<Vec<Chunk>>,
}

/// A run of data in a sparse file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Chunk {
    /// The offset in the file.
    pub offset: u64,
    /// The length in bytes.
    pub length: u64,
}

impl Entry {
    /// The name for messages.
    pub fn display_name(&self) -> String {
        String::from_utf8_lossy(&self.name).into_owned()
    }
}

/// Reads the members of a tar in sequence. As a [`Read`], it returns the data of the current member.
pub struct TarReader<R> {
    inner: R,
    /// The unread data bytes of the current member.
    remaining: u64,
    /// The padding bytes in its last block.
    padding: u64,
    globals: Records,
    /// Whether the empty blocks that end an archive were read.
    has_ended: bool,
    has_members: bool,
    lacks_padding: bool,
}

/// The extended headers that precede a member.
#[derive(Default)]
struct Extensions {
    records: Records,
    long_name: Option<Vec<u8>>,
    long_link: Option<Vec<u8>>,
    any: bool,
}

impl<R: Read> TarReader<R> {
    /// Reads a tar that is not compressed.
    pub fn new(inner: R) -> Self {
        Self {
            inner,
            remaining: 0,
            padding: 0,
            globals: Records::default(),
            has_ended: false,
            has_members: false,
            lacks_padding: false,
        }
    }

    /// Returns the underlying reader, with any data after the members.
    pub fn into_inner(self) -> R {
        self.inner
    }

    /// Checks, after the last member, that the archive was not cut between two members. Reads the rest of the stream,
    /// where a compression has its checksum.
    ///
    /// # Errors
    /// Fails if the archive has no end marker or no member, or the rest of the stream is damaged or not padding.
    pub fn finish(self) -> io::Result<()> {
        if !self.has_ended {
            return Err(corrupt(
                "it is empty or truncated: its end marker is missing",
            ));
        }
        // A disk image begins with zeros too, and a `tar` that found none of its files writes nothing else.
        if !self.has_members {
            return Err(corrupt("it has no members: check the command that made it"));
        }
        let mut rest = io::BufReader::new(self.inner);
        match skip_zeros(&mut rest)? {
            true => Err(corrupt(
                "there is data after its end marker: it is damaged, or several archives in one",
            )),
            false => Ok(()),
        }
    }

    /// Like [`Self::finish`], for an archive that may be empty or lack its end marker.
    ///
    /// # Errors
    /// Fails if the stream ends within a block, or cannot be read.
    pub fn drain(mut self) -> io::Result<()> {
        if self.lacks_padding {
            return Err(cut_short());
        }
        io::copy(&mut self.inner, &mut io::sink()).map(drop)
    }

    /// Returns the next member, or `None` at the end. Unread data of the previous member is skipped.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        let mut extensions = Extensions {
            records: self.globals.clone(),
            ..Extensions::default()
        };
        loop {
            self.skip_data()?;
            let Some(header) = self.read_header()? else {
                return if extensions.any {
                    Err(corrupt("it ends after the header of a member"))
                } else {
                    Ok(None)
                };
            };
            match header.type_flag() {
                b'x' => {
                    let records = Records::parse(&self.read_extension(&header)?)?;
                    extensions.records.extend(records);
                    extensions.any = true;
                }
                b'g' => {
                    let records = Records::parse(&self.read_extension(&header)?)?;
                    self.globals.extend(records.clone());
                    extensions.records.extend(records);
                }
                b'L' => {
                    extensions.long_name = Some(until_nul(self.read_extension(&header)?));
                    extensions.any = true;
                }
                b'K' => {
                    extensions.long_link = Some(until_nul(self.read_extension(&header)?));
                    extensions.any = true;
                }
                // A volume label is not a member.
                b'V' => self.begin_data(header.size()?)?,
                _ => return self.entry(&header, extensions).map(Some),
            }
        }
    }

    fn entry(&mut self, header: &Header, extensions: Extensions) -> io::Result<Entry> {
        let Extensions {
            records,
            long_name,
            long_link,
            ..
        } = extensions;
        let name = match (records.get(b"path"), long_name) {
            (Some(name), _) => name.to_vec(),
            (None, Some(name)) => name,
            (None, None) => header.name()?,
        };
        let kind = header.kind(&name)?;
        let link = long_link.unwrap_or_else(|| header.link());
        // Links, directories and devices have no data, whatever their size says (as in Go and GNU tar).
        let stored = match kind {
            EntryKind::File => records.number("size")?.map_or_else(|| header.size(), Ok)?,
            _ => 0,
        };
        let mut entry = Entry {
            name,
            kind,
            link: records.get(b"linkpath").map_or(link, <[u8]>::to_vec),
            mode: header.mode()?,
            uid: records.number("uid")?.map_or_else(|| header.uid(), Ok)?,
            gid: records.number("gid")?.map_or_else(|| header.gid(), Ok)?,
            mtime: records
                .time("mtime")?
                .map_or_else(|| header.mtime().map(|seconds| (seconds, 0)), Ok)?,
            size: stored,
            device: header.device()?,
            xattrs: records.xattrs(),
            acls: [b"SCHILY.acl.access".as_slice(), b"SCHILY.acl.default"]
                .map(|key| records.get(key).map(<[u8]>::to_vec)),
            sparse: None,
        };
        self.has_members = true;
        self.begin_data(stored)?;
        sparse::apply(self, header, &records, &mut entry)?;
        Ok(entry)
    }

    /// Starts a data section of `length` bytes.
    fn begin_data(&mut self, length: u64) -> io::Result<()> {
        let block = BLOCK as u64;
        length
            .checked_add(block)
            .ok_or_else(|| corrupt("a member's size is invalid"))?;
        self.remaining = length;
        self.padding = (block - length % block) % block;
        Ok(())
    }

    /// Returns the next header, or `None` at the end of the archive.
    fn read_header(&mut self) -> io::Result<Option<Header>> {
        let mut block = [0; BLOCK];
        if !self.read_block(&mut block)? {
            return Ok(None);
        }
        if block.iter().any(|byte| *byte != 0) {
            return Header::parse(block).map(Some);
        }
        // Two empty blocks end an archive; one and then the end of the stream does, too.
        if self.read_block(&mut block)? && block.iter().any(|byte| *byte != 0) {
            return Err(corrupt("there is an empty block between two members"));
        }
        self.has_ended = true;
        Ok(None)
    }

    /// Reads a whole block. Returns false at the end of the stream.
    fn read_block(&mut self, block: &mut [u8; BLOCK]) -> io::Result<bool> {
        let mut filled = 0;
        while filled < BLOCK {
            match self.inner.read(&mut block[filled..]) {
                Ok(0) if filled == 0 => return Ok(false),
                Ok(0) => return Err(cut_short()),
                Ok(count) => filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(true)
    }

    fn read_extension(&mut self, header: &Header) -> io::Result<Vec<u8>> {
        let size = header.size()?;
        if size > MAX_EXTENSION {
            return Err(corrupt("a member's extended header is larger than 1 MiB"));
        }
        self.begin_data(size)?;
        let mut data = Vec::new();
        self.read_to_end(&mut data)?;
        Ok(data)
    }

    fn skip_data(&mut self) -> io::Result<()> {
        let amount = self.remaining + self.padding;
        let skipped = io::copy(&mut (&mut self.inner).take(amount), &mut io::sink())?;
        // Some programs (umoci) do not pad the last block of an archive. Go's reader accepts that too.
        if skipped < self.remaining {
            return Err(cut_short());
        }
        self.lacks_padding |= skipped < amount;
        (self.remaining, self.padding) = (0, 0);
        Ok(())
    }
}

impl<R: Read> Read for TarReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let limit = usize::try_from(self.remaining)
            .unwrap_or(usize::MAX)
            .min(buffer.len());
        if limit == 0 {
            return Ok(0);
        }
        let count = self.inner.read(&mut buffer[..limit])?;
        if count == 0 {
            return Err(cut_short());
        }
        self.remaining -= count as u64;
        Ok(count)
    }
}

/// Skips padding, and returns whether anything follows. bsdtar pads even compressed output if it goes to a pipe.
pub fn skip_zeros(source: &mut impl BufRead) -> io::Result<bool> {
    loop {
        let bytes = source.fill_buf()?;
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(!bytes.is_empty());
        }
        source.consume(zeros);
    }
}

fn until_nul(mut bytes: Vec<u8>) -> Vec<u8> {
    if let Some(end) = bytes.iter().position(|byte| *byte == 0) {
        bytes.truncate(end);
    }
    bytes
}

fn corrupt(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

fn cut_short() -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "it ends in the middle of a member",
    )
}
