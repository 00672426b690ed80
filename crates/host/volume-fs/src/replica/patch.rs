//! Replaces the old tree by the new one. Once the journal is durable, the replacement can be repeated after a crash. It is
//! completed before each use of the copy.

use super::room::punch;
use super::{CopyPaths, DAMAGED, Step, remove};
use crate::ranges::Ranges;
use crate::tree::{Handle, Metadata, Tree};
use crate::wire::{self, CHUNK, Change, Hash, ROOT};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;
use std::path::Path;
use std::{fs, io};

pub(super) const NEXT: &str = "tree";
pub(super) const PATCHES: &str = "patches";
const JOURNAL: &str = "journal";
/// A journal of a later format begins with this text and its number. Format 1 is a list of [`Patch`] without a head, and
/// cannot begin like this: its first range would end before it starts.
const LATER_FORMAT: &[u8] = b"starling-journal ";

/// The pending update of an old file that the new tree reuses. The `kept` ranges stay, and everything else is copied from the
/// new file. Both files have a link in [`PATCHES`].
///
/// The journal has these fields by position, so any change of them needs a [later format](LATER_FORMAT).
#[derive(Serialize, Deserialize)]
pub(super) struct Patch {
    pub(super) inode: u64,
    pub(super) kept: Ranges,
}

impl Patch {
    pub(super) fn old_name(&self) -> String {
        format!("{}.old", self.inode)
    }

    pub(super) fn new_name(&self) -> String {
        format!("{}.new", self.inode)
    }

    fn apply(&self, directory: &Handle, step: Step<'_>) -> io::Result<()> {
        let new = directory.below(self.new_name().as_bytes())?;
        let mut tree = Tree::new(directory.below(self.old_name().as_bytes())?)?;
        let (old, size) = (tree.open(ROOT)?, new.size()?);
        let mut apply = |change: Change<'_>| {
            step()?;
            io::Result::Ok(tree.apply(ROOT, change)?)
        };
        apply(Change::Resize(size))?;
        let mut offset = 0;
        for (end, next) in self.kept.iter().chain([(size, size)]) {
            while offset < end {
                let (start, stop) = new.next_data(offset, end)?;
                punch(&old, offset, start)?;
                copy(&new, start, stop, &mut apply)?;
                offset = stop;
            }
            offset = next;
        }
        for name in old.attribute_names()? {
            let (name, value) = (Bytes::new(&name), None);
            apply(Change::Attribute { name, value })?;
        }
        let metadata = Metadata::of(&new)?;
        metadata.changes().into_iter().try_for_each(apply)
    }
}

/// Calls `apply` with the writes that copy the bytes from `start` to `end` of a file.
pub(super) fn copy(
    from: &Handle,
    start: u64,
    end: u64,
    apply: &mut dyn FnMut(Change<'_>) -> io::Result<()>,
) -> io::Result<()> {
    for offset in (start..end).step_by(CHUNK as usize) {
        let data = from.read(offset, CHUNK.min(end - offset) as usize)?;
        let data = Bytes::new(&data);
        apply(Change::Write { offset, data })?;
    }
    Ok(())
}

pub(super) fn write_checked(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let mut bytes = postcard::to_io(value, Vec::new()).map_err(io::Error::other)?;
    bytes.extend(wire::hash(&bytes));
    disk::replace(path, disk::PRIVATE).write(bytes)
}

/// Reads what [`write_checked`] wrote, or `None` if the file is missing. A damaged file gives an error of the kind
/// `InvalidData`, and one of a later format `Unsupported`.
pub(super) fn read_checked<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let mut bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    if bytes.starts_with(LATER_FORMAT) {
        let text = format!(
            "a later version of starling wrote {}, and nothing was changed: start that version again",
            path.display()
        );
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }
    let sum = bytes.split_off(bytes.len().saturating_sub(size_of::<Hash>()));
    let value = (sum == wire::hash(&bytes)).then(|| postcard::from_bytes(&bytes).ok());
    value.flatten().map(Some).ok_or_else(|| {
        let text = format!(
            "{} is damaged: delete the directory of this standby copy, and it is made again",
            path.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, text)
    })
}

impl CopyPaths {
    /// Commits the new tree by writing the journal. The tree must be synced already.
    pub(super) fn commit(&self, patches: &[Patch]) -> io::Result<()> {
        write_checked(&self.scratch.join(JOURNAL), &patches)
    }

    /// If a new tree is committed, applies its patches and puts it in place of the old one.
    pub(super) fn finish(&self, step: Step<'_>) -> io::Result<()> {
        let (journal, next) = (self.scratch.join(JOURNAL), self.scratch.join(NEXT));
        let Some(patches) = read_checked::<Vec<Patch>>(&journal)? else {
            return Ok(());
        };
        // The journal may not be durable yet, if the process that wrote it failed just after renaming it.
        disk::sync_parent(&journal)?;
        if next.try_exists()? {
            // The old tree is moved away first, so that nobody mistakes half-patched files for a complete copy.
            if self.content.try_exists()? {
                fs::rename(&self.content, self.scratch.join("old"))?;
            }
            disk::sync_parent(&self.content)?;
            let directory = Handle::of_directory(&self.scratch.join(PATCHES))?;
            for patch in &patches {
                patch.apply(&directory, step)?;
            }
            if !patches.is_empty() {
                rustix::fs::syncfs(&directory.file)?;
            }
            fs::rename(next, &self.content)?;
        }
        disk::sync_parent(&self.content)?;
        remove(&self.content.with_file_name(DAMAGED))?;
        disk::sync_parent(&self.content)?;
        fs::remove_file(&journal)?;
        disk::sync_parent(&journal)
    }

    /// Leaves only the last complete tree.
    pub(super) fn clear(&self) -> io::Result<()> {
        self.finish(&mut || Ok(()))?;
        remove(&self.scratch)
    }
}
