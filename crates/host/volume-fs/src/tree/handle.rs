//! An open file of any type.

use rustix::fs::{self, FileType, Mode, OFlags, RawDir, RawDirEntry, ResolveFlags, SeekFrom};
use rustix::io::{Errno, ReadWriteFlags, Result, preadv2};
use std::fs::File;
use std::io::IoSliceMut;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

/// The bytes of a directory that are read at a time: about what fits in one answer to the kernel.
const LISTING: usize = 4096;
/// The two buffer sizes for an extended attribute or a list of them: one that usually suffices, and the kernel's limit. The
/// small one is tried first, because the kernel clears as many bytes as it is offered.
const USUAL_ATTRIBUTE: usize = 256;
const MAX_ATTRIBUTE: usize = 64 << 10;

pub(crate) struct Handle {
    /// Only regular files and directories are really opened. A device or a FIFO has `O_PATH`, so it cannot be read or written.
    pub(crate) file: File,
    pub(crate) kind: FileType,
}

/// Whether an extended attribute is served. The others belong to the host, and no copy of a volume has them.
pub(crate) fn is_kept(name: &[u8]) -> bool {
    name.starts_with(b"user.")
        || name.starts_with(b"system.posix_acl_")
        || name == b"security.capability"
}

impl Handle {
    pub(crate) fn of_directory(path: &Path) -> Result<Handle> {
        Handle::of(fs::open(
            path,
            OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
            Mode::empty(),
        )?)
    }

    /// Opens a path below this directory without following any symlink. If the last component is a symlink, the link itself is
    /// opened.
    pub(crate) fn below(&self, path: &[u8]) -> Result<Handle> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS | ResolveFlags::NO_XDEV;
        Handle::of(fs::openat2(
            &self.file,
            path,
            flags,
            Mode::empty(),
            resolve,
        )?)
    }

    fn of(found: OwnedFd) -> Result<Handle> {
        let kind = FileType::from_raw_mode(fs::fstat(&found)?.st_mode);
        let open = |access| {
            fs::open(
                rooted::proc_path(&found, b""),
                access | OFlags::NOATIME | OFlags::CLOEXEC,
                Mode::empty(),
            )
        };
        let file = match kind {
            FileType::RegularFile => match open(OFlags::RDWR) {
                Err(Errno::ROFS | Errno::PERM | Errno::TXTBSY) => open(OFlags::RDONLY)?,
                opened => opened?,
            },
            FileType::Directory => open(OFlags::RDONLY)?,
            _ => found,
        };
        Ok(Handle {
            file: file.into(),
            kind,
        })
    }

    pub(super) fn is_open(&self) -> bool {
        self.kind.is_file() || self.kind.is_dir()
    }

    /// A path of exactly this file, even if that is a symlink.
    pub(super) fn path(&self) -> PathBuf {
        rooted::proc_path(&self.file, b"")
    }

    /// Reads less than `length` bytes only at the end of the file.
    pub(crate) fn read(&self, offset: u64, length: usize) -> Result<Vec<u8>> {
        let mut data = Vec::with_capacity(length);
        while data.len() < length {
            let at = offset.saturating_add(data.len() as u64);
            if rustix::io::pread(&self.file, rustix::buffer::spare_capacity(&mut data), at)? == 0 {
                break;
            }
        }
        data.truncate(length);
        Ok(data)
    }

    /// As [`Handle::read`], unless that would wait for the disk, or fail.
    pub(crate) fn read_cached(&self, offset: u64, length: usize) -> Option<Vec<u8>> {
        let (mut data, mut filled) = (vec![0; length], 0);
        while filled < length {
            let (rest, at) = (IoSliceMut::new(&mut data[filled..]), offset + filled as u64);
            match preadv2(&self.file, &mut [rest], at, ReadWriteFlags::NOWAIT).ok()? {
                0 => break,
                count => filled += count,
            }
        }
        data.truncate(filled);
        Some(data)
    }

    pub(crate) fn target(&self) -> Result<Vec<u8>> {
        Ok(fs::readlinkat(&self.file, "", Vec::new())?.into_bytes())
    }

    pub(crate) fn sync(&self, only_data: bool) -> Result<()> {
        match only_data {
            true => fs::fdatasync(&self.file),
            false => fs::fsync(&self.file),
        }
    }

    /// Calls `take` for each entry of the directory from the position `from` on, until it returns false.
    pub(crate) fn list(
        &self,
        from: u64,
        mut take: impl FnMut(&RawDirEntry<'_>) -> Result<bool>,
    ) -> Result<()> {
        // The directory is opened again, because each reader needs a position of its own.
        let flags = OFlags::DIRECTORY | OFlags::NOATIME | OFlags::CLOEXEC;
        let directory = fs::openat(&self.file, ".", flags, Mode::empty())?;
        fs::seek(&directory, SeekFrom::Start(from))?;
        let mut buffer = Vec::with_capacity(LISTING);
        let mut entries = RawDir::new(directory, buffer.spare_capacity_mut());
        while let Some(entry) = entries.next()
            && take(&entry?)?
        {}
        Ok(())
    }

    pub(crate) fn attribute(&self, name: &[u8]) -> Result<Vec<u8>> {
        match (is_kept(name), self.is_open()) {
            (false, _) => Err(Errno::NODATA),
            (true, true) => sized(|value| fs::fgetxattr(&self.file, name, value)),
            (true, false) => sized(|value| fs::getxattr(self.path(), name, value)),
        }
    }

    pub(crate) fn attribute_names(&self) -> Result<Vec<Vec<u8>>> {
        let all = match sized(|list| fs::listxattr(self.path(), list)) {
            Err(Errno::OPNOTSUPP) => Vec::new(),
            listed => listed?,
        };
        Ok(all
            .split(|byte| *byte == 0)
            .filter(|name| is_kept(name))
            .map(Vec::from)
            .collect())
    }
}

fn sized(read: impl Fn(&mut [u8]) -> Result<usize>) -> Result<Vec<u8>> {
    let within = |bytes| {
        let mut value = vec![0; bytes];
        read(&mut value).map(|length| value[..length].to_vec())
    };
    match within(USUAL_ATTRIBUTE) {
        Err(Errno::RANGE) => within(MAX_ATTRIBUTE),
        read => read,
    }
}
