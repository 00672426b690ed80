//! What a file has besides its bytes.

use super::Handle;
use crate::wire::{self, Change, Hash};
use rustix::fs::{self, FileType, SeekFrom, Stat};
use rustix::io::{Errno, Result};
use serde_bytes::Bytes;

/// The unit of `st_blocks`, in bytes.
const SECTOR: u64 = 512;

pub(crate) struct Metadata {
    pub(crate) stat: Stat,
    /// The extended attributes, sorted.
    attributes: Vec<(Vec<u8>, Vec<u8>)>,
    target: Vec<u8>,
}

impl Metadata {
    pub(crate) fn of(handle: &Handle) -> Result<Metadata> {
        let mut attributes = Vec::new();
        for name in handle.attribute_names()? {
            let value = handle.attribute(&name)?;
            attributes.push((name, value));
        }
        attributes.sort_unstable();
        let target = handle.kind.is_symlink().then(|| handle.target());
        Ok(Metadata {
            stat: fs::fstat(&handle.file)?,
            attributes,
            target: target.transpose()?.unwrap_or_default(),
        })
    }

    fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.stat.st_mode)
    }

    /// The changes that give this metadata to another file. The owner comes first, because changing it removes the setuid bit
    /// and the capabilities.
    pub(crate) fn changes(&self) -> Vec<Change<'_>> {
        let stat = &self.stat;
        let mut changes = vec![Change::Owner(Some(stat.st_uid), Some(stat.st_gid))];
        for (name, value) in &self.attributes {
            let (name, value) = (Bytes::new(name), Some(Bytes::new(value)));
            changes.push(Change::Attribute { name, value });
        }
        if !self.kind().is_symlink() {
            changes.push(Change::Mode(stat.st_mode));
        }
        changes.push(Change::times_of(stat));
        changes
    }

    /// A hash of the metadata that must be equal on the primary and on a standby, which excludes the times.
    pub(crate) fn digest(&self) -> Hash {
        let stat = &self.stat;
        let size = self.kind().is_file().then_some(stat.st_size);
        let access = (stat.st_mode, stat.st_uid, stat.st_gid);
        let all = (access, size, stat.st_rdev, &self.attributes, &self.target);
        wire::hash(&wire::frame(&all))
    }
}

impl Change<'_> {
    pub(crate) fn times_of(stat: &Stat) -> Self {
        Change::Times {
            accessed: Some((stat.st_atime, stat.st_atime_nsec as u32)),
            modified: Some((stat.st_mtime, stat.st_mtime_nsec as u32)),
        }
    }
}

impl Handle {
    pub(crate) fn size(&self) -> Result<u64> {
        Ok(fs::fstat(&self.file)?.st_size.cast_unsigned())
    }

    /// The file's size without its holes.
    pub(crate) fn occupied(&self) -> Result<u64> {
        let stat = fs::fstat(&self.file)?;
        Ok((stat.st_blocks as u64 * SECTOR).min(stat.st_size.cast_unsigned()))
    }

    /// The start and the end of the first data between two offsets. Both are `end` if there is none.
    pub(crate) fn next_data(&self, from: u64, end: u64) -> Result<(u64, u64)> {
        let seek = |to| match fs::seek(&self.file, to) {
            Err(Errno::NXIO) => Ok(end),
            found => found.map(|at| at.min(end)),
        };
        let start = seek(SeekFrom::Data(from))?;
        Ok((start, seek(SeekFrom::Hole(start))?))
    }
}
