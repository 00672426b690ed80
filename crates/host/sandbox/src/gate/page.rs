//! The layout of the shared memory, and its mapping.

use std::fs::File;
use std::io;
use std::ops::Deref;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap, munmap};
use rustix::thread::futex;

/// The most volumes behind one gate. Each ticket and each early answer looks at all that are in use.
pub const MAX_VOLUMES: usize = 64;
/// The most members of one gate: more containers than a stack runs on one host.
pub const MAX_MEMBERS: usize = 1024;

/// A counter for whose change the threads of any process can wait.
#[repr(C)]
pub struct Signal {
    count: AtomicU32,
    /// Whether a thread may be waiting. It saves the system call otherwise.
    is_awaited: AtomicU32,
}

impl Signal {
    /// Read it before looking at the state that a notification is about.
    pub fn count(&self) -> u32 {
        self.count.load(SeqCst)
    }

    /// Wakes all that wait.
    pub fn notify(&self) {
        self.count.fetch_add(1, SeqCst);
        if self.is_awaited.swap(0, SeqCst) != 0 {
            // It fails only for an invalid address.
            let _ = futex::wake(&self.count, futex::Flags::empty(), i32::MAX as u32);
        }
    }

    /// Blocks while the count is `seen`, for at most `limit`. It may return earlier.
    pub fn wait(&self, seen: u32, limit: Duration) {
        self.is_awaited.store(1, SeqCst);
        let limit = futex::Timespec::try_from(limit).ok();
        // Each error means that the caller should look again.
        let _ = futex::wait(&self.count, futex::Flags::empty(), seen, limit.as_ref());
    }
}

#[repr(C)]
pub(super) struct Slot {
    pub(super) key: AtomicU64,
    pub(super) mark: AtomicU64,
    pub(super) answered: AtomicU64,
    pub(super) confirmed: AtomicU64,
    pub(super) is_ready: AtomicU64,
}

#[repr(C)]
pub(super) struct Member {
    pub(super) namespace: AtomicU64,
    pub(super) is_lifted: AtomicU64,
}

/// It consists of atomic integers, so all bytes are valid, and zeros are the initial state.
#[repr(C)]
pub(super) struct Page {
    pub(super) is_allowed: AtomicU32,
    pub(super) has_ended: AtomicU32,
    pub(super) volumes_used: AtomicU32,
    pub(super) members_used: AtomicU32,
    pub(super) confirmations: Signal,
    pub(super) urges: Signal,
    pub(super) demands: Signal,
    /// In microseconds.
    pub(super) waited: AtomicU64,
    pub(super) early_answers: AtomicU64,
    pub(super) volumes: [Slot; MAX_VOLUMES],
    pub(super) members: [Member; MAX_MEMBERS],
}

const SIZE: usize = size_of::<Page>();

pub(super) struct Mapping {
    page: NonNull<Page>,
    pub(super) inode: u64,
}

// SAFETY: the mapping belongs to no thread, and is accessed only through atomic integers.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    pub(super) fn create(path: &Path) -> io::Result<Mapping> {
        if !disk::exists(path)? {
            // The zeros are written, because a full file system would end a process that touches a hole.
            let file = disk::replace(path, disk::PRIVATE).durability(disk::Durability::Process);
            file.write(vec![0; SIZE])?;
        }
        Mapping::open(path)
    }

    pub(super) fn open(path: &Path) -> io::Result<Mapping> {
        let file = File::options().read(true).write(true).open(path)?;
        let metadata = file.metadata()?;
        if metadata.len() < SIZE as u64 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses an unused address, and the file has the whole length.
        let address = unsafe {
            mmap(
                std::ptr::null_mut(),
                SIZE,
                access,
                MapFlags::SHARED,
                &file,
                0,
            )
        };
        let mapping = Mapping {
            page: NonNull::new(address?.cast()).ok_or(io::ErrorKind::AddrNotAvailable)?,
            inode: metadata.ino(),
        };
        // A container's init is a copy of the supervisor, and must not be able to change any stack's marks.
        // SAFETY: the range is mapped, and no copy of this process uses it.
        unsafe { madvise(mapping.page.as_ptr().cast(), SIZE, Advice::LinuxDontFork) }?;
        Ok(mapping)
    }
}

impl Deref for Mapping {
    type Target = Page;

    fn deref(&self) -> &Page {
        // SAFETY: it is aligned to a page and mapped until the drop. Nothing shortens the file.
        unsafe { self.page.as_ref() }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: this is the range that was mapped, and no reference into it outlives `self`.
        let _ = unsafe { munmap(self.page.as_ptr().cast(), SIZE) };
    }
}
