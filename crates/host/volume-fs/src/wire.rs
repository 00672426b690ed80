//! The stream between a server and a standby. A frame is its length and a value in postcard's encoding, which has no
//! names: variants and fields keep their order, and any other change needs a new [`VERSION`]. A variant that was added
//! is sent only to a side whose [`greeting`] says that it knows it.

use rustix::fs::FallocateFlags;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;
use std::io::{self, Read};

pub(crate) const VERSION: u32 = 1;
/// Says which of the added variants this side knows. It is appended to the first frame.
const REVISION: u8 = OUTPUT_COMMIT;
/// The revision of 0.8.0, which has added the variants for output commit.
pub(crate) const OUTPUT_COMMIT: u8 = 3;
/// The oldest revision of the other side that is supported. It dates from 0.6.0.
const OLDEST_REVISION: u8 = 2;
/// The most bytes of one write or comparison: the most that the kernel sends by default.
pub(crate) const CHUNK: u64 = 1 << 20;
/// The bytes that are compared as one.
pub(crate) const BLOCK: usize = 64 << 10;
/// The most bytes of a frame: a chunk and its description.
const MAX_FRAME: u64 = CHUNK + 4096;

/// A file's inode number on the primary.
pub(crate) type Id = u64;
/// The volume's root, as in FUSE.
pub(crate) const ROOT: Id = 1;
/// A directory beside the standby's new tree, for files whose place is not known yet.
pub(crate) const UNPLACED: Id = 0;

pub(crate) type Hash = [u8; 16];
/// Seconds since 1970, and nanoseconds.
pub(crate) type Time = (i64, u32);

/// An entry of a directory: the directory's ID, and the name.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Name<'a>(pub(crate) Id, #[serde(borrow)] pub(crate) &'a Bytes);

/// A file of any type that is to be created.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct NewFile<'a> {
    pub(crate) at: Name<'a>,
    pub(crate) mode: u32,
    pub(crate) owner: (u32, u32),
    pub(crate) device: u64,
    #[serde(borrow)]
    pub(crate) target: &'a Bytes,
}

/// A change of one file. Each is one system call.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Change<'a> {
    Create(#[serde(borrow)] NewFile<'a>),
    Link(Name<'a>),
    Remove(Name<'a>),
    /// `other` is the file that had the name `to`.
    Rename {
        from: Name<'a>,
        to: Name<'a>,
        other: Option<Id>,
        exchanges: bool,
    },
    Write {
        offset: u64,
        data: &'a Bytes,
    },
    Resize(u64),
    Allocate {
        offset: u64,
        length: u64,
        mode: u32,
    },
    Owner(Option<u32>, Option<u32>),
    Mode(u32),
    Times {
        accessed: Option<Time>,
        modified: Option<Time>,
    },
    /// An extended attribute. Without a value, it is removed.
    Attribute {
        name: &'a Bytes,
        value: Option<&'a Bytes>,
    },
}

impl Change<'_> {
    /// The bytes of the file that this change replaces. Any other bytes by which it extends the file are zeros.
    pub(crate) fn replaced(self) -> Option<std::ops::Range<u64>> {
        let (start, length) = match self {
            Change::Create(_) => (0, u64::MAX),
            Change::Write { offset, data } => (offset, data.len() as u64),
            Change::Resize(size) => (size, u64::MAX),
            Change::Allocate {
                offset,
                length,
                mode,
            } if mode & !FallocateFlags::KEEP_SIZE.bits() != 0 => (offset, length),
            _ => return None,
        };
        Some(start..start.saturating_add(length))
    }

    /// The files whose metadata this change of the file `id` may alter.
    pub(crate) fn touched(self, id: Id) -> impl Iterator<Item = Id> + Clone + use<> {
        let others = match self {
            Change::Create(new) => [Some(new.at.0), None, None],
            Change::Link(at) | Change::Remove(at) => [Some(at.0), None, None],
            Change::Rename {
                from, to, other, ..
            } => [Some(from.0), Some(to.0), other],
            _ => [None; 3],
        };
        others.into_iter().flatten().chain([id])
    }
}

/// A part of a file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Range {
    pub(crate) id: Id,
    pub(crate) offset: u64,
    pub(crate) length: u64,
}

/// What the server sends. Each record is preceded by its number. The numbers rise, but have gaps.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Record<'a> {
    /// With the number 0, a sign of life.
    Ping,
    Change(Id, #[serde(borrow)] Change<'a>),
    Sync {
        id: Id,
        only_data: bool,
    },
    SyncAll,
    /// The hashes of a range's blocks. The standby takes matching blocks from its old files, and asks for the others.
    Compare(Range, Vec<Hash>),
    /// The new tree equals the volume. The standby syncs it, and replaces its old one.
    Complete,
    /// The bytes that the volume's files occupy. This record follows the names, and precedes the content.
    Estimate(u64),
    /// A fact that the standby checks against its complete copy. It holds at this position in the stream.
    Check(Id, #[serde(borrow)] Fact<'a>),
    /// The end of a comparison, with the number of the error if the primary could not read everything.
    Compared {
        ticket: u64,
        error: Option<i32>,
    },
    /// Replaces `Compare` for a range that has not changed since the standby's previous session.
    Keep(Range),
    /// The writer of the sync with this number has got its answer. So no later record may reach the disk before that sync ends.
    SyncEnded(u64),
    /// No later record may be applied before the stream of another volume has been applied up to this number.
    After(Dependency),
    /// Answers [`Answer::Leaving`]. The server has heard that the standby has all records that were answered early.
    Drained,
}

/// A record in the stream of the volume with this [key](crate::volume_key).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    /// The volume's key.
    pub volume: u64,
    /// The record's number.
    pub number: u64,
}

/// Something that is true of a file on the primary.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Fact<'a> {
    Name(#[serde(borrow)] Name<'a>),
    /// The hash of the file's metadata, without its times.
    Metadata(Hash),
    /// The hash of the [`CHUNK`] at an offset.
    Content(u64, Hash),
    /// The file has only zeros between these offsets.
    Zeros(u64, u64),
}

/// A standby's request for the facts of all files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Comparison {
    pub(crate) ticket: u64,
    /// Whether the server reads at full speed.
    pub(crate) is_urgent: bool,
}

/// What the standby sends.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// All records up to this one are applied, and their syncs have begun.
    Applied(u64),
    /// All records up to this one are applied, and the sync with this number has ended.
    Synced(u64),
    Needs(Range),
    /// Asks for a comparison, or for none. A different comparison that is running ends.
    Wants(Option<Comparison>),
    /// The standby is about to disconnect, so writers must wait again.
    Leaving,
}

/// The standby's first frame. The server answers with the session, which is a new one if the standby must catch up.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) version: u32,
    pub(crate) session: Option<u64>,
    /// The last record that the standby has applied. All syncs before that record have ended.
    pub(crate) applied: u64,
}

pub(crate) fn hash(block: &[u8]) -> Hash {
    let hash = blake3::hash(block);
    std::array::from_fn(|at| hash.as_bytes()[at])
}

pub(crate) fn frame(value: &impl Serialize) -> Vec<u8> {
    let length = postcard::serialize_with_flavor(value, postcard::ser_flavors::Size::default());
    let length = length.expect("a frame is plain data");
    let mut frame = Vec::with_capacity(4 + length);
    frame.extend((length as u32).to_be_bytes());
    postcard::to_io(value, frame).expect("a frame is plain data")
}

/// The first frame of a side.
pub(crate) fn greeting(value: &impl Serialize) -> Vec<u8> {
    frame(&(value, REVISION))
}

/// Also returns the other side's revision. Fails with [`io::ErrorKind::Unsupported`] if that is too old. Only a server can be,
/// because it outlives upgrades.
pub(crate) fn read_greeting<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<(T, u8)> {
    let mut buffer = Vec::new();
    let frame = read_frame(from, &mut buffer)?;
    let (value, revision) = postcard::take_from_bytes(frame).map_err(invalid)?;
    let revision = revision.first().copied().unwrap_or_default();
    if revision < OLDEST_REVISION {
        return Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "the volume's server on the primary is from before 0.6.0: stop all containers of the volume at once, and start them again",
        ));
    }
    Ok((value, revision))
}

/// Whether these bytes begin with a whole frame, so that reading it cannot block.
pub(crate) fn has_frame(bytes: &[u8]) -> bool {
    (bytes.split_first_chunk())
        .is_some_and(|(length, rest)| u32::from_be_bytes(*length) as usize <= rest.len())
}

/// The value of a [`frame`].
pub(crate) fn parse<'a, T: Deserialize<'a>>(frame: &'a [u8]) -> io::Result<T> {
    postcard::from_bytes(frame.get(4..).unwrap_or_default()).map_err(invalid)
}

pub(crate) fn read<'a, T: Deserialize<'a>>(
    from: &mut impl Read,
    buffer: &'a mut Vec<u8>,
) -> io::Result<T> {
    postcard::from_bytes(read_frame(from, buffer)?).map_err(invalid)
}

fn read_frame<'a>(from: &mut impl Read, buffer: &'a mut Vec<u8>) -> io::Result<&'a [u8]> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length as u64 > MAX_FRAME {
        return Err(invalid("a frame is too long"));
    }
    buffer.resize(length.max(buffer.len()), 0);
    from.read_exact(&mut buffer[..length])?;
    Ok(&buffer[..length])
}

pub(crate) fn invalid(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("the stream of changes is invalid: {why}"),
    )
}
