//! Reads and sets everything about a file except its content.
//!
//! Files are `O_PATH` descriptors, so that no device or FIFO is ever opened. System calls that reject such descriptors get the
//! descriptor's path in `/proc`, which leads to the file itself even if that is a symlink.

use super::stack::reopen;
use crate::KEPT_ATTRIBUTES;
use rustix::fs::{
    AtFlags, CWD, FileType, Gid, IFlags, Mode, OFlags, Timespec, Timestamps, Uid, XattrFlags,
};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

/// The kernel's limit in bytes for the names of a file's extended attributes, and for each value.
const ATTRIBUTE_SIZE: usize = 64 << 10;

/// The name of an attribute that stands for Btrfs's flag `chattr +C`, which databases need.
const NOCOW: &[u8] = b"trusted.starling.nocow";

/// Extended attributes by name.
pub(super) type Attributes = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Metadata {
    /// The permissions and the file's type.
    pub(super) mode: u32,
    pub(super) owner: (u32, u32),
    /// The size of a regular file, and 0 for any other type.
    pub(super) size: u64,
    pub(super) device: u64,
    /// This time and the next are in seconds and nanoseconds.
    pub(super) modified: (i64, i64),
    pub(super) accessed: (i64, i64),
    /// The target of a symlink.
    pub(super) link: Vec<u8>,
    pub(super) attributes: Attributes,
}

/// Whether an extended attribute is copied. Others, such as SELinux labels, belong to the host. The form in which XFS lists
/// ACLs under `trusted.` is left out too.
fn is_kept(name: &[u8]) -> bool {
    let is_trusted = name.starts_with(b"trusted.") && !name.starts_with(b"trusted.SGI_ACL_");
    is_trusted || KEPT_ATTRIBUTES.iter().any(|it| name.starts_with(it))
}

fn attributes(path: &Path) -> io::Result<Attributes> {
    let mut attributes = Attributes::new();
    if let Ok(0) | Err(Errno::NOTSUP) = rustix::fs::listxattr_query(path) {
        return Ok(attributes);
    }
    let (mut names, mut value) = (vec![0_u8; ATTRIBUTE_SIZE], vec![0_u8; ATTRIBUTE_SIZE]);
    let length = rustix::fs::listxattr(path, &mut names)?;
    let names = names[..length].split(|byte| *byte == 0);
    for name in names.filter(|name| is_kept(name)) {
        let length = match rustix::fs::getxattr(path, name, &mut value) {
            Err(Errno::NODATA) => continue,
            length => length?,
        };
        attributes.insert(name.to_vec(), value[..length].to_vec());
    }
    Ok(attributes)
}

/// The flags of a file that may be on Btrfs, with a descriptor for changing them.
fn flags(file: &File, stat: &std::fs::Metadata) -> io::Result<Option<(File, IFlags)>> {
    // Only an anonymous device can be Btrfs. This test saves three system calls for each file on the usual file systems.
    if rustix::fs::major(stat.dev()) != 0 || !(stat.is_file() || stat.is_dir()) {
        return Ok(None);
    }
    let file = reopen(file, OFlags::RDONLY)?;
    Ok(rustix::fs::ioctl_getflags(&file).ok().map(|it| (file, it)))
}

/// Sets or clears `chattr +C` where that is possible: on Btrfs, for a directory or an empty file.
pub(crate) fn set_nocow(file: &File, is_set: bool) -> io::Result<()> {
    if let Some((file, flags)) = flags(file, &file.metadata()?)?
        && flags.contains(IFlags::NOCOW) != is_set
    {
        match rustix::fs::ioctl_setflags(file, flags ^ IFlags::NOCOW) {
            Ok(()) | Err(Errno::NOTSUP | Errno::NOTTY | Errno::INVAL) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    Ok(())
}

impl Metadata {
    /// The metadata that `stat` alone gives, which is complete for a regular file without extended attributes.
    pub(super) fn plain(stat: &std::fs::Metadata) -> Metadata {
        Metadata {
            mode: stat.mode(),
            owner: (stat.uid(), stat.gid()),
            size: if stat.is_file() { stat.len() } else { 0 },
            device: stat.rdev(),
            modified: (stat.mtime(), stat.mtime_nsec()),
            accessed: (stat.atime(), stat.atime_nsec()),
            link: Vec::new(),
            attributes: Attributes::new(),
        }
    }

    pub(super) fn of(file: &File, stat: &std::fs::Metadata) -> io::Result<Metadata> {
        let mut metadata = Metadata::plain(stat);
        metadata.attributes = attributes(&rooted::proc_path(file, b""))?;
        if flags(file, stat)?.is_some_and(|(_, flags)| flags.contains(IFlags::NOCOW)) {
            metadata.attributes.insert(NOCOW.into(), Vec::new());
        }
        if stat.is_symlink() {
            metadata.link = rustix::fs::readlinkat(file, "", Vec::new())?.into_bytes();
            // The access time is not copied, because reading a symlink changes it.
            metadata.accessed = metadata.modified;
        }
        Ok(metadata)
    }

    pub(super) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }

    pub(super) fn is_nocow(&self) -> bool {
        self.attributes.contains_key(NOCOW)
    }

    fn without_nocow(mut self) -> Metadata {
        self.attributes.remove(NOCOW);
        self
    }

    /// Gives `file` this metadata. With `verifies`, fails unless the file system has kept all of it but [`NOCOW`].
    pub(super) fn apply(&self, file: &File, verifies: bool) -> io::Result<()> {
        let found = Metadata::of(file, &file.metadata()?)?;
        if found == *self {
            return Ok(());
        } else if found.is_nocow() != self.is_nocow() {
            set_nocow(file, self.is_nocow())?;
        }
        let wanted = self.clone().without_nocow();
        wanted.replace(&found.without_nocow(), file, verifies)
    }

    fn replace(&self, found: &Metadata, file: &File, verifies: bool) -> io::Result<()> {
        if found == self {
            return Ok(());
        }
        let (uid, gid) = self.owner;
        if found.kind() != self.kind()
            || uid.max(gid) == u32::MAX
            || !self.attributes.keys().all(|name| is_kept(name))
        {
            return Err(super::frame::invalid());
        }
        // The owner comes first, because changing it clears set-id bits and capabilities.
        let (uid, gid) = (Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)));
        rustix::fs::chownat(file, "", uid, gid, AtFlags::EMPTY_PATH)?;
        let path = rooted::proc_path(file, b"");
        for name in found.attributes.keys() {
            match rustix::fs::removexattr(&path, &name[..]) {
                Err(Errno::NODATA) => {}
                removed => removed?,
            }
        }
        for (name, value) in &self.attributes {
            let set = rustix::fs::setxattr(&path, &name[..], value, XattrFlags::empty());
            set.map_err(|errno| {
                let text = format!("cannot set the attribute {}: {errno}", name.escape_ascii());
                io::Error::new(errno.kind(), text)
            })?;
        }
        if self.kind() != FileType::Symlink {
            rustix::fs::chmod(&path, Mode::from_raw_mode(self.mode))?;
        }
        let time = |(tv_sec, tv_nsec)| Timespec { tv_sec, tv_nsec };
        let times = Timestamps {
            last_access: time(self.accessed),
            last_modification: time(self.modified),
        };
        rustix::fs::utimensat(CWD, &path, &times, AtFlags::empty())?;
        if verifies && Metadata::of(file, &file.metadata()?)?.without_nocow() != *self {
            let text = "the file system did not keep its owner, mode, times or attributes";
            return Err(io::Error::other(text));
        }
        Ok(())
    }
}
