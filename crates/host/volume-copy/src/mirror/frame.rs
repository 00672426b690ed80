//! What the sender writes. A frame is a tag and its fields; numbers have eight bytes, and bytes follow their length.

use super::metadata::{Attributes, Metadata};
use super::{BLOCK, Hash};
use std::io::{self, Read, Write};

/// The kernel's limits in bytes for a name and for the target of a symlink.
const MAX_NAME: u64 = 255;
const MAX_LINK: u64 = 4096;
/// The most bytes of a volume's description, or of a file's extended attributes. It bounds the receiver's memory.
const MAX_FIELD: u64 = 4 << 20;
/// The most bytes of an error message.
const MAX_TEXT: u64 = 16 << 10;

/// A message of a pass or a round.
#[derive(Debug)]
pub enum Frame {
    /// Describes the volumes of a round.
    Header(Vec<u8>),
    /// A directory, whose entries follow. A pass begins with the root, which has no name.
    Enter {
        /// Its name.
        name: Vec<u8>,
        /// Its metadata.
        metadata: Metadata,
    },
    /// The end of a directory.
    Leave,
    /// Anything but a directory. A regular file continues with `Block`, `Hole` and finally `End`.
    File {
        /// Its name.
        name: Vec<u8>,
        /// Identifies the file from one pass to the next, so that the receiver finds the copy that it already has.
        key: Hash,
        /// Whether the key stands for an inode, which may get other names. Otherwise it stands for the path.
        is_inode: bool,
        /// Its metadata.
        metadata: Metadata,
    },
    /// Another name of a file of this pass.
    Link {
        /// The new name.
        name: Vec<u8>,
        /// The key of the file.
        key: Hash,
    },
    /// A new or changed block.
    Block {
        /// Its position in the file, in blocks.
        number: u64,
        /// Whether it contains a hole.
        is_sparse: bool,
        /// Its content.
        data: Vec<u8>,
    },
    /// A block that has become a hole, or lies beyond the end.
    Hole(u64),
    /// The end of a file, with the digest of its content. In a live round, it has the digest of a chunk that has changed since
    /// the listing.
    End(Hash),
    /// The sender is reading blocks that have not changed.
    Working,
    /// The sender gives up.
    Failed(String),
    /// The bytes that a moving volume occupies. This frame precedes the first live round, whose listing takes long.
    Estimate(u64),
    /// A directory that stays as it is.
    Skip(Vec<u8>),
}

/// The error for a stream that breaks its format.
pub fn invalid() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the source host sent invalid data",
    )
}

pub(crate) fn put(out: &mut impl Write, numbers: &[u64], fields: &[&[u8]]) -> io::Result<()> {
    for number in numbers {
        out.write_all(&number.to_be_bytes())?;
    }
    for field in fields {
        out.write_all(&(field.len() as u64).to_be_bytes())?;
        out.write_all(field)?;
    }
    Ok(())
}

pub(super) fn put_metadata(out: &mut impl Write, metadata: &Metadata) -> io::Result<()> {
    let ids = [metadata.mode, metadata.owner.0, metadata.owner.1].map(u64::from);
    put(out, &ids, &[])?;
    let times = [
        metadata.modified.0,
        metadata.modified.1,
        metadata.accessed.0,
        metadata.accessed.1,
    ];
    put(out, &times.map(i64::cast_unsigned), &[])?;
    let count = metadata.attributes.len() as u64;
    put(
        out,
        &[metadata.size, metadata.device, count],
        &[&metadata.link],
    )?;
    let mut attributes = metadata.attributes.iter();
    attributes.try_for_each(|(name, value)| put(out, &[], &[name, value]))
}

/// Reads the numbers and byte strings of a stream.
pub struct Fields<'a, R>(pub &'a mut R);

impl<R: Read> Fields<'_, R> {
    /// Reads a big-endian number.
    pub fn number(&mut self) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.0.read_exact(&mut bytes)?;
        Ok(u64::from_be_bytes(bytes))
    }

    fn id(&mut self) -> io::Result<u32> {
        self.number()?.try_into().map_err(|_| invalid())
    }

    fn time(&mut self) -> io::Result<(i64, i64)> {
        Ok((self.number()?.cast_signed(), self.number()?.cast_signed()))
    }

    pub(crate) fn bytes(&mut self, limit: u64) -> io::Result<Vec<u8>> {
        let length = self.number()?;
        if length > limit {
            return Err(invalid());
        }
        let mut bytes = vec![0; length as usize];
        self.0.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn hash(&mut self) -> io::Result<Hash> {
        self.bytes(MAX_NAME)?.try_into().map_err(|_| invalid())
    }

    /// Reads a single component of a path. An empty name is allowed here, because the kernel rejects it where it is used.
    fn name(&mut self) -> io::Result<Vec<u8>> {
        let name = self.bytes(MAX_NAME)?;
        if name == b"." || name == b".." || name.contains(&b'/') {
            return Err(invalid());
        }
        Ok(name)
    }

    fn metadata(&mut self) -> io::Result<Metadata> {
        let (mode, owner) = (self.id()?, (self.id()?, self.id()?));
        let (modified, accessed) = (self.time()?, self.time()?);
        let (size, device, count) = (self.number()?, self.number()?, self.number()?);
        let link = self.bytes(MAX_LINK)?;
        let (mut attributes, mut room) = (Attributes::new(), MAX_FIELD);
        for _ in 0..count {
            room = room.checked_sub(MAX_NAME).ok_or_else(invalid)?;
            let (name, value) = (self.bytes(MAX_NAME)?, self.bytes(room)?);
            room -= value.len() as u64;
            attributes.insert(name, value);
        }
        Ok(Metadata {
            mode,
            owner,
            size,
            device,
            modified,
            accessed,
            link,
            attributes,
        })
    }
}

impl Frame {
    /// Writes this frame, without flushing.
    pub fn write(&self, out: &mut impl Write) -> io::Result<()> {
        match self {
            Frame::Header(header) => put(out, &[1], &[header]),
            Frame::Enter { name, metadata } => {
                put(out, &[2], &[name])?;
                put_metadata(out, metadata)
            }
            Frame::Leave => put(out, &[3], &[]),
            Frame::File {
                name,
                key,
                is_inode,
                metadata,
            } => {
                put(out, &[4, u64::from(*is_inode)], &[name, key])?;
                put_metadata(out, metadata)
            }
            Frame::Link { name, key } => put(out, &[5], &[name, key]),
            Frame::Block {
                number,
                is_sparse,
                data,
            } => put(out, &[6, *number, u64::from(*is_sparse)], &[data]),
            Frame::Hole(number) => put(out, &[7, *number], &[]),
            Frame::End(digest) => put(out, &[8], &[digest]),
            Frame::Working => put(out, &[9], &[]),
            Frame::Failed(text) => put(out, &[10], &[text.as_bytes()]),
            Frame::Estimate(bytes) => put(out, &[11, *bytes], &[]),
            Frame::Skip(name) => put(out, &[12], &[name]),
        }
    }

    /// Reads a frame. [`Frame::Failed`] is returned as an error.
    pub fn read(input: &mut impl Read) -> io::Result<Frame> {
        let mut fields = Fields(input);
        Ok(match fields.number()? {
            1 => Frame::Header(fields.bytes(MAX_FIELD)?),
            2 => Frame::Enter {
                name: fields.name()?,
                metadata: fields.metadata()?,
            },
            3 => Frame::Leave,
            4 => Frame::File {
                is_inode: fields.number()? != 0,
                name: fields.name()?,
                key: fields.hash()?,
                metadata: fields.metadata()?,
            },
            5 => Frame::Link {
                name: fields.name()?,
                key: fields.hash()?,
            },
            6 => Frame::Block {
                number: fields.number()?,
                is_sparse: fields.number()? != 0,
                data: fields.bytes(BLOCK)?,
            },
            7 => Frame::Hole(fields.number()?),
            8 => Frame::End(fields.hash()?),
            9 => Frame::Working,
            10 => {
                let text = fields.bytes(MAX_TEXT)?;
                let text = String::from_utf8_lossy(&text).replace(char::is_control, " ");
                let text = format!("the source host cannot send the volume: {text}");
                return Err(io::Error::other(text));
            }
            11 => Frame::Estimate(fields.number()?),
            12 => Frame::Skip(fields.name()?),
            _ => return Err(invalid()),
        })
    }
}
