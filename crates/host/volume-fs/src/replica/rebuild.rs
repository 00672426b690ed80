//! The standby's side of catching up. It builds a new tree, whose files have only what differs from the old one.
//!
//! The old tree does not change before the new one is complete. Then each old file that mostly stays the same takes the place
//! of the new file, and the new file's data is written into it as a [`Patch`].

use super::damage::{expect, read_from_disk, stamp};
use super::patch::{self, PATCHES, Patch};
use super::room::Room;
use super::session::Session;
use super::sums::Sums;
use super::{CopyPaths, Step};
use crate::ranges::Ranges;
use crate::tree::{Handle, Metadata, Tree};
use crate::wire::{self, BLOCK, CHUNK, Change, Hash, Id, Range, UNPLACED};
use rustix::fs::{self, AtFlags, CWD};
use serde_bytes::Bytes;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// An old file replaces a new one only if both together have fewer names than this, which is well below any file system's limit
/// of hard links.
const MAX_LINKS: usize = 1000;

pub(super) struct Rebuild {
    old: Option<Handle>,
    /// Another tree with content of the volume, which is only read.
    similar: Option<Handle>,
    /// The session that produced the old tree, if it is known.
    earlier: Option<Box<Session>>,
    patches: Handle,
    bases: BTreeMap<Id, Base>,
    /// The ticket of the last comparison that was asked for before catching up began. Catching up fulfils that comparison,
    /// unless it keeps a range without comparing it, which sets this to 0.
    pub(super) ticket: u64,
}

/// An old file from which a new file takes the `kept` ranges.
struct Base {
    path: Vec<u8>,
    stamp: Hash,
    kept: Ranges,
}

fn file_in(tree: Option<&Handle>, path: &[u8]) -> Option<Handle> {
    tree?.below(path).ok().filter(|it| it.kind.is_file())
}

impl Rebuild {
    /// Begins catching up, and also returns the new tree, which is empty.
    pub(super) fn begin(
        paths: &CopyPaths,
        similar: Option<&Path>,
        earlier: Option<Session>,
        ticket: u64,
    ) -> io::Result<(Rebuild, Tree)> {
        paths.clear()?;
        let make = |name| {
            disk::create_private_dir(&paths.scratch.join(name))?;
            io::Result::Ok(Handle::of_directory(&paths.scratch.join(name))?)
        };
        let mut tree = Tree::new(make(patch::NEXT)?)?;
        tree.add_top(UNPLACED, make("unplaced")?);
        let rebuild = Rebuild {
            old: Handle::of_directory(&paths.content).ok(),
            similar: similar.and_then(|it| Handle::of_directory(it).ok()),
            earlier: earlier.map(Box::new),
            patches: make(PATCHES)?,
            bases: BTreeMap::new(),
            ticket,
        };
        Ok((rebuild, tree))
    }

    /// Fails if a volume of this many bytes cannot fit on the disk, even if all old files with the same paths are reused.
    pub(super) fn expect_bytes(
        &self,
        tree: &mut Tree,
        room: &Room,
        bytes: u64,
        step: Step<'_>,
    ) -> io::Result<()> {
        let mut missing = bytes.saturating_sub(room.spare(tree)?);
        for id in tree.ids() {
            if missing == 0 {
                return Ok(());
            }
            step()?;
            let old = file_in(self.old.as_ref(), &tree.path(id).unwrap_or_default());
            missing = missing.saturating_sub(old.map_or(Ok(0), |it| it.occupied())?);
        }
        match missing.div_ceil(1_000_000) {
            0 => Ok(()),
            megabytes => Err(io::Error::other(format!(
                "the standby's disk has too little space: free another {megabytes} MB there, or choose another node"
            ))),
        }
    }

    /// Notes a change of the new tree, so that the bytes it replaces are no longer taken from the old file.
    pub(super) fn note(&mut self, id: Id, change: Change<'_>) {
        if matches!(change, Change::Create(_)) {
            self.bases.remove(&id);
        } else if let Some((base, bytes)) = self.bases.get_mut(&id).zip(change.replaced()) {
            base.kept.remove(bytes.start, bytes.end);
        }
    }

    /// Takes a range from the file that had this ID in the earlier session, and copies the range's hashes into `sums`.
    pub(super) fn keep(&mut self, range: Range, sums: &mut Sums) -> io::Result<()> {
        let unknown = || wire::invalid("a range to keep is of no known file");
        let earlier = self.earlier.as_ref().ok_or_else(unknown)?;
        let path = earlier.tree.path(range.id).ok_or_else(unknown)?;
        let known = *earlier.stamps.0.get(&range.id).ok_or_else(unknown)?;
        let old = self.old.as_ref().ok_or_else(unknown)?.below(&path);
        // The stamp is checked again when the trees are joined.
        let is_intact = old
            .as_ref()
            .map_err(|it| *it)
            .and_then(|it| Ok(stamp(it)? == known));
        expect(is_intact, || path.clone())?;
        let end = range.offset.checked_add(range.length);
        let end = end.ok_or_else(unknown)?;
        let base = self.bases.entry(range.id).or_insert(Base {
            path,
            stamp: known,
            kept: Ranges::default(),
        });
        base.kept.insert(range.offset, end);
        sums.keep(&earlier.sums, range, old?.size()?);
        self.ticket = 0;
        Ok(())
    }

    /// Compares each block of a range with the old file of the same path, and reuses those that match. Returns the blocks that
    /// must be fetched.
    pub(super) fn reuse(
        &mut self,
        tree: &mut Tree,
        room: &mut Room,
        range: Range,
        hashes: &[Hash],
    ) -> io::Result<Vec<Range>> {
        let Range { id, offset, length } = range;
        let end = offset
            .checked_add(length)
            .filter(|_| length <= CHUNK)
            .ok_or_else(|| wire::invalid("a range is too long"))?;
        let known = self.bases.get(&id).map(|it| it.path.clone());
        let path = known.or_else(|| tree.path(id)).unwrap_or_default();
        let own = file_in(self.old.as_ref(), &path);
        let similar = file_in(self.similar.as_ref().filter(|_| own.is_none()), &path);
        if let Some(own) = &own {
            let (stamp, kept) = (stamp(own)?, Ranges::default());
            self.bases.entry(id).or_insert(Base { path, stamp, kept });
        }
        // If the old file cannot be read, its blocks are fetched from the primary.
        let old = own.as_ref().or(similar.as_ref());
        let old = old.and_then(|it| read_from_disk(it, offset, length).ok());
        let (mut blocks, mut needed) = (old.as_deref().unwrap_or(&[]).chunks(BLOCK), Vec::new());
        for (offset, hash) in (offset..end).step_by(BLOCK).zip(hashes) {
            let length = (end - offset).min(BLOCK as u64);
            let block = blocks.next().filter(|it| wire::hash(it) == *hash);
            match (block, self.bases.get_mut(&id).filter(|_| own.is_some())) {
                (None, _) => needed.push(Range { id, offset, length }),
                (Some(_), Some(base)) => base.kept.insert(offset, offset + length),
                (Some(data), None) => {
                    let data = Bytes::new(data);
                    room.apply(tree, id, Change::Write { offset, data })?;
                }
            }
        }
        Ok(needed)
    }

    /// Adds the ranges that are kept from the old tree to the new one. The new tree equals the volume once the returned patches
    /// are applied.
    pub(super) fn join(
        self,
        tree: &mut Tree,
        room: &mut Room,
        step: Step<'_>,
    ) -> io::Result<Vec<Patch>> {
        tree.drop_unplaced();
        let (mut patches, mut patched_bytes) = (Vec::new(), 0);
        for (
            id,
            Base {
                path,
                stamp: known,
                kept,
            },
        ) in self.bases
        {
            step()?;
            let Some(root) =
                (self.old.as_ref()).filter(|_| kept.bytes() > 0 && !tree.is_deleted(id))
            else {
                continue;
            };
            let (old, new) = (root.below(&path), tree.open(id)?);
            let found = old.as_ref().map_err(|it| *it).and_then(stamp);
            expect(found.map(|it| it == known), || path.clone())?;
            let (old, changed) = (old?, new.occupied()?);
            let stat = fs::fstat(&old.file)?;
            let patch = Patch {
                inode: stat.st_ino,
                kept,
            };
            let link = |file: &Handle, directory: &Handle, name: &[u8]| {
                let (file, flags) = (rooted::proc_path(&file.file, b""), AtFlags::SYMLINK_FOLLOW);
                fs::linkat(CWD, file, &directory.file, name, flags)
            };
            let names = Vec::from_iter(tree.names(id).map(|it| (it.0, it.1.to_vec())));
            // The link fails if the old file already replaces another new file. The kept ranges are then copied instead.
            if changed < patch.kept.bytes()
                && names.len() + (stat.st_nlink as usize) < MAX_LINKS
                && link(&old, &self.patches, patch.old_name().as_bytes()).is_ok()
            {
                link(&new, &self.patches, patch.new_name().as_bytes())?;
                for (parent, name) in names {
                    let directory = tree.open(parent)?;
                    let times = Change::times_of(&fs::fstat(&directory.file)?);
                    fs::unlinkat(&directory.file, &name[..], AtFlags::empty())?;
                    link(&old, &directory, &name)?;
                    tree.apply(parent, times)?;
                }
                patched_bytes += changed;
                patches.push(patch);
                continue;
            }
            let metadata = Metadata::of(&new)?;
            for (start, end) in patch.kept.iter() {
                patch::copy(&old, start, end, &mut |change| {
                    step()?;
                    room.apply(tree, id, change)
                })?;
            }
            for change in metadata.changes() {
                tree.apply(id, change)?;
            }
        }
        // This closes the files that were replaced.
        tree.drop_unplaced();
        room.take(tree, patched_bytes)?;
        Ok(patches)
    }
}
