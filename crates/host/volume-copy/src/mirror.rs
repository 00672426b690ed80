//! Copies a changing directory tree into a snapshot, in passes over one stream.
//!
//! Each pass lists the whole tree in the order of its names, but carries only the blocks that changed since the previous pass.
//! Both sides remember a hash of each block: the sender of what it read, the receiver of what it read back after writing. They
//! compare these hashes for each file, so a pass needs no round trip. The hashes take about 150 bytes of memory for each file,
//! and 0.4 MB for each GB.
//!
//! Neither the tree nor the stream is trusted. Both sides open one name at a time, without following symlinks or
//! entering mounts, and then act on the descriptor.
//!
//! A pass, like the index of a [`LiveTree`], skips a file only if its change time is reliable. That takes two things. The
//! file's pages were written back at least 2 s after that time, so that a later write through a mapping sets a new time. And
//! the file was read after the writes [`in_flight`] had ended. Every other file is hashed again, unless the volume's server
//! knows its [`writes`]. If another program has changed a file of the copy, the pass fails, or clones that file again.

pub(crate) mod chunk;
mod clone;
pub mod cold;
mod contained;
mod directories;
mod extents;
mod frame;
mod in_flight;
mod index;
pub mod listing;
mod live;
mod metadata;
mod partial;
mod receive;
pub mod seal;
mod send;
mod stack;
#[cfg(test)]
pub(crate) mod tests;
mod writes;

pub use clone::{Cloner, can_clone};
pub use contained::is_contained;
pub(crate) use frame::put;
pub use frame::{Fields, Frame, invalid};
pub use index::{Basis, Index, Written};
pub use live::LiveTree;
pub(crate) use metadata::set_nocow;
pub use partial::Partial;
pub use receive::Receiver;
pub use send::{Sender, fingerprint, fingerprint_and_last_change, measure, settle};
pub(crate) use send::{changed, read};
pub use stack::identity;
pub use writes::Writes;

use ring::digest::{Context, SHA256};
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

/// The bytes that are compared and sent as one. Smaller blocks need more memory, larger ones a longer last pass.
const BLOCK: u64 = 64 << 10;
/// How many of these blocks make up one block of [`volume_fs::changes`].
const PARTS: u64 = volume_fs::changes::BLOCK / BLOCK;
/// The most passes before the last one. A volume that changes faster than it is copied never converges.
const MAX_PASSES: usize = 5;
/// After a pass that has copied fewer bytes than this, another pass would not noticeably shorten the last one.
const FEW_BYTES: u64 = 4 << 20;
/// Copying a file takes as long as copying this many bytes more.
const BYTES_PER_FILE: u64 = 64 << 10;
/// If reading a move's copy back from the disk takes longer than this, further passes fetch what was written meanwhile. That
/// keeps the last pass short.
pub const SHORT_READING: Duration = Duration::from_secs(1);
/// The bytes that are buffered on each side of a stream, so that small files share a system call.
pub const BUFFER: usize = 64 << 10;
/// The name of the directory beside a copy that [`Receiver::new`] gets as `inodes`.
pub const INODES: &str = "inodes";

/// The first half of a SHA-256 or a BLAKE3.
pub type Hash = [u8; 16];
/// Counts a step of work, and fails if the work must end.
pub type Step<'a> = &'a dyn Fn() -> io::Result<()>;
/// The blocks of a file that are not holes, in order.
type Blocks = Box<[Hashed]>;

/// A block or a chunk of a file, with the hash of its content.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Hashed {
    pub(crate) number: u64,
    pub(crate) hash: Hash,
}

/// The state of a volume's transfer that other threads see.
#[derive(Debug, Default)]
pub struct Transfer {
    /// The bytes of content that were received.
    pub bytes: AtomicU64,
    /// The source's estimate of the volume's size in bytes.
    pub total: AtomicU64,
    /// A count of steps, which grows while either side works, even if no file has changed.
    pub steps: AtomicU64,
    /// Once this is set, the copy is not sealed.
    pub is_canceled: AtomicBool,
}

/// Repeats `pass`, which returns the bytes that it has copied, for as long as each pass copies clearly less than the one
/// before.
pub fn converge(mut pass: impl FnMut() -> io::Result<u64>) -> io::Result<()> {
    let mut previous = u64::MAX;
    for _ in 0..MAX_PASSES {
        let bytes = pass()?;
        if bytes < FEW_BYTES || bytes > previous / 4 * 3 {
            break;
        }
        previous = bytes;
    }
    Ok(())
}

/// Rewords an error of the receiving host for the user, and keeps its kind.
pub fn explain(error: io::Error) -> io::Error {
    let text = match error.kind() {
        // This error already says how much space is needed and how much is free.
        ErrorKind::StorageFull if error.get_ref().is_some_and(|it| it.is::<LackOfRoom>()) => {
            return error;
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            "the new host's disk is full: free some space there, or choose another node"
        }
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
            "the connection to the source host was lost"
        }
        _ => return error,
    };
    io::Error::new(error.kind(), text)
}

#[derive(Debug, thiserror::Error)]
#[error("the new host's disk is full: the volume needs {needed} MB, and {free} MB are free")]
struct LackOfRoom {
    needed: u64,
    free: u64,
}

/// Refuses a move whose bytes do not fit on the receiver.
pub(crate) fn check_fits(needed: u64, free: u64) -> io::Result<()> {
    if needed <= free {
        return Ok(());
    }
    let (needed, free) = (needed.div_ceil(1_000_000), free / 1_000_000);
    Err(io::Error::new(
        ErrorKind::StorageFull,
        LackOfRoom { needed, free },
    ))
}

fn shorten(context: Context) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(&context.finish().as_ref()[..size_of::<Hash>()]);
    hash
}

/// SHA-256 of the concatenated parts.
pub fn hash(parts: &[&[u8]]) -> Hash {
    let mut context = Context::new(&SHA256);
    parts.iter().for_each(|part| context.update(part));
    shorten(context)
}

/// BLAKE3, which takes a fraction of SHA-256's time, above all on processors without instructions for that.
pub(crate) fn fast_hash(data: &[u8]) -> Hash {
    let mut hash = Hash::default();
    hash.copy_from_slice(&blake3::hash(data).as_bytes()[..size_of::<Hash>()]);
    hash
}

/// The hash of a file's content.
pub(crate) fn digest(blocks: &[Hashed]) -> Hash {
    let mut context = Context::new(&SHA256);
    for Hashed { number, hash } in blocks {
        context.update(&number.to_be_bytes());
        context.update(hash);
    }
    shorten(context)
}
