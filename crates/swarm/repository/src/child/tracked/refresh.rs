//! Brings the catalog up to date from the live volume, and compares a share of the blocks that should not have changed.

use super::blocks::{After, BlockStore, length_of, unreadable};
use super::catalog::{Catalog, Content};
use crate::child::session::Session;
use crate::child::walk::MAX_DEPTH;
use crate::child::{packs, save, snapshots};
use crate::{Error, Refreshed, Result};
use model::Timestamp;
use rustic_core::repofile::BlobType;
use rustix::fs::OFlags;
use rustix::io::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use volume_fs::Server;
use volume_fs::changes::{BLOCK, BlockSet, WHOLE, catalog_of, due_blocks};

/// The most passes over the volume. Without a limit, the passes would never end for a volume that changes faster than it is
/// stored.
const MAX_PASSES: usize = 4;
/// If fewer blocks than this have changed during a pass, no further pass is made, and the snapshot copies them. They make 64 MiB.
pub(super) const FEW_BLOCKS: u64 = if cfg!(test) { 8 } else { 512 };
/// The most files that a volume with a catalog may have. The daemon gets a list of them, which must fit into one frame.
const MAX_FILES: usize = if cfg!(test) { 100 } else { 1_000_000 };

fn unanswered(error: io::Error) -> Error {
    Error::other(format!("the volume's server does not answer: {error}"))
}

pub(super) fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |it| it.as_secs())
}

pub(super) fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp::default() + time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn has_too_many_files(session: &Session, live: &Path) -> Result<bool> {
    let mut count = 0;
    let visited = each_file(session, live, &|_| true, |_, _, _| {
        count += 1;
        Ok(())
    });
    visited.map_err(unreadable)?.map(|()| count > MAX_FILES)
}

pub(in crate::child) fn refresh(
    session: &'static Session,
    server: &Server,
    live: &Path,
) -> Result<Refreshed> {
    let (began, mut catalog) = (SystemTime::now(), Catalog::read(live));
    if catalog.is_none() && has_too_many_files(session, live)? {
        return Ok(Refreshed::default());
    }
    let is_due = catalog.as_ref().is_none_or(super::shortcut::is_refresh_due);
    if let Some(catalog) = catalog.as_ref().filter(|_| !is_due)
        && let Some(refreshed) = super::shortcut::take(session, server, live, catalog)?
    {
        return Ok(refreshed);
    }
    // Reading back continues from the start of the previous refresh, where that one stopped. The time of its backup is
    // later, and would leave a gap.
    let previous = catalog.as_ref().map(|it| timestamp(it.compared_at));
    let mut store = BlockStore::open(session, catalog.as_mut(), After::Nothing, |evidence| {
        let stored = snapshots::all_beside(session, &mut evidence.snapshots)?.inventory;
        let packs = evidence.packs.clone().into_iter().collect();
        save::read_back(session, packs, &stored, previous, timestamp(began));
        Ok(())
    })?;
    let mut due = catalog
        .as_ref()
        .map_or(0..0, |it| seconds(it.compared_at)..seconds(began));
    let mut others = catalog
        .as_mut()
        .map(|it| std::mem::take(&mut it.others))
        .unwrap_or_default();
    let (mut refreshed, mut previous) = (
        Refreshed {
            is_periodic: is_due,
            ..Refreshed::default()
        },
        u64::MAX,
    );
    let mut changes = server.changes(catalog.as_ref().map(|it| it.mark));
    for passes in 1.. {
        let asked = changes.map_err(unanswered)?;
        let (old, written) = catalog
            .map(|it| it.files)
            .zip(asked.files)
            .unwrap_or_default();
        let mut pass = Pass {
            store: &mut store,
            old,
            written,
            due: std::mem::take(&mut due),
            new: BTreeMap::new(),
            differing: BTreeMap::new(),
            blocks_read: 0,
        };
        each_file(session, live, &|_| true, |file, size, inode| {
            pass.file(file, size, inode)
        })
        .map_err(unreadable)??;
        if pass.new.len() > MAX_FILES {
            // Without a catalog, the next refresh counts the files before it stores anything.
            let _ = fs::remove_file(catalog_of(live));
            return Ok(refreshed);
        }
        let (mark, blocks_read) = (asked.mark, pass.blocks_read);
        changes = server.changes(Some(mark));
        let since = changes.as_ref().ok().and_then(|it| it.files.as_ref());
        let is_wrong = since.is_some_and(|since| pass.has_untracked_write(since));
        let left = since.map_or(u64::MAX, |since| pass.count(since));
        catalog = Some(Catalog {
            mark,
            files: pass.new,
            directories: BTreeMap::new(),
            others: BTreeSet::new(),
            evidence: None,
            added: 0,
            compared_at: began,
        });
        if is_wrong && !std::mem::replace(&mut refreshed.has_untracked_write, true) {
            catalog = None;
        } else if left < FEW_BLOCKS
            || left > previous.min(blocks_read) / 4 * 3
            || passes >= MAX_PASSES
        {
            break;
        }
        previous = left;
    }
    let Some(mut catalog) = catalog else {
        return Ok(refreshed);
    };
    catalog.others.append(&mut others);
    store.finish(&mut catalog)?;
    catalog.write(live)?;
    refreshed.damage = isolation::lock(&session.noted).take().map(|it| it.text);
    refreshed.baseline = Some(catalog.baseline());
    Ok(refreshed)
}

/// One pass over the volume's files, which stores their changed blocks.
struct Pass<'a> {
    store: &'a mut BlockStore,
    /// The catalog's files that this pass has not visited yet, by inode. Any that remain at the end are dropped from the
    /// catalog, because their changes were not applied.
    old: BTreeMap<u64, Content>,
    /// The blocks that were written since `old` was read.
    written: BTreeMap<u64, BlockSet>,
    /// A range of seconds since 1970. The blocks whose turn falls into it are read and compared although they were not written.
    due: Range<u64>,
    new: BTreeMap<u64, Content>,
    /// The blocks that have changed although they were not written before this pass, by inode.
    differing: BTreeMap<u64, Vec<u64>>,
    blocks_read: u64,
}

impl Pass<'_> {
    fn file(&mut self, file: &File, size: u64, inode: u64) -> Result<()> {
        if self.new.contains_key(&inode) {
            return Ok(());
        }
        let (mut content, written) = match self.old.remove(&inode) {
            Some(content) => (content, self.written.remove(&inode).unwrap_or_default()),
            None => (Content::default(), BlockSet::from_iter([WHOLE])),
        };
        let lost = content
            .blocks
            .iter()
            .filter(|(_, id)| !self.store.has(**id, BlobType::Data));
        let lost = lost.map(|(block, _)| *block..block + 1);
        let resized = (size != content.size).then(|| size.min(content.size) / BLOCK..WHOLE.end);
        let due = due_blocks(inode, size, &self.due);
        let known = written.ranges().iter().chain(due.ranges()).cloned();
        let wanted = BlockSet::from_iter(known.chain(lost).chain(resized.clone()));
        let mut differing = Vec::from_iter(resized.map(|it| it.start));
        if !wanted.ranges().is_empty() {
            let readable = File::open(rooted::proc_path(file, b"")).map_err(unreadable)?;
            let mut ids = self.store.store_blocks(&readable, size, &wanted)?;
            self.blocks_read += ids.len() as u64;
            let before =
                Vec::from_iter(content.blocks.extract_if(.., |it, _| wanted.contains(*it)));
            let before = BTreeMap::from_iter(before);
            let unwritten = before
                .keys()
                .chain(ids.keys())
                .filter(|it| !written.contains(**it));
            // A file system may report a hole as data, and later as a hole again.
            let zeros = |block| packs::id_of(&vec![0; length_of(block, size) as usize]);
            differing.extend(
                unwritten.filter(|block| match (before.get(block), ids.get(block)) {
                    (Some(id), None) | (None, Some(id)) => *id != zeros(**block),
                    (old, new) => old != new,
                }),
            );
            content.blocks.append(&mut ids);
        }
        differing.retain(|block| !written.contains(*block));
        // The server does not track a file that has been deleted meanwhile.
        if !differing.is_empty() && file.metadata().map_err(unreadable)?.nlink() > 0 {
            self.differing.insert(inode, differing);
        }
        content.size = size;
        self.new.insert(inode, content);
        Ok(())
    }

    /// Whether a block has changed without a write through the server. `since` has the blocks that were written during the
    /// pass, which are expected to differ.
    fn has_untracked_write(&self, since: &BTreeMap<u64, BlockSet>) -> bool {
        self.differing.iter().any(|(inode, blocks)| {
            let written = since.get(inode);
            !blocks
                .iter()
                .all(|block| written.is_some_and(|it| it.contains(*block)))
        })
    }

    /// Counts these blocks, up to the size that each file had during the pass. A range beyond that size counts as one block.
    fn count(&self, blocks: &BTreeMap<u64, BlockSet>) -> u64 {
        let of_file = |(inode, blocks): (&u64, &BlockSet)| {
            let end = self.new.get(inode).map_or(0, |it| it.size.div_ceil(BLOCK));
            let ranges = blocks.ranges().iter();
            ranges
                .map(|it| it.end.min(end).saturating_sub(it.start).max(1))
                .sum::<u64>()
        };
        blocks.iter().map(of_file).sum()
    }
}

/// Calls `visit` with each regular file, its size and its inode. A file that is moved meanwhile may be missed. No symlink
/// is followed, and no mount is entered. `enters` gets the inode of each directory below the root.
pub(super) fn each_file(
    session: &Session,
    root: &Path,
    enters: &dyn Fn(u64) -> bool,
    mut visit: impl FnMut(&File, u64, u64) -> Result<()>,
) -> io::Result<Result<()>> {
    let list = |directory: File| {
        let entries = fs::read_dir(rooted::proc_path(&directory, b""))?;
        let names = entries.map_while(|entry| Some(entry.ok()?.file_name()));
        io::Result::Ok((Vec::from_iter(names), directory))
    };
    let root = File::open(root)?;
    let (device, mut stack) = (root.metadata()?.dev(), vec![list(root)?]);
    while let Some((names, directory)) = stack.last_mut() {
        let Some(name) = names.pop() else {
            stack.pop();
            continue;
        };
        session.step();
        let file =
            match rooted::open_real(directory, name.as_bytes(), OFlags::PATH | OFlags::NOFOLLOW) {
                Err(Errno::NOENT | Errno::LOOP | Errno::XDEV) => continue,
                file => File::from(file?),
            };
        let stat = file.metadata()?;
        if stat.dev() == device && stat.is_dir() && enters(stat.ino()) && stack.len() <= MAX_DEPTH {
            // A directory that cannot be listed is skipped. The snapshot copies its files, or reports the error if it persists.
            stack.extend(list(file).ok());
        } else if stat.dev() == device
            && stat.is_file()
            && let Err(error) = visit(&file, stat.len(), stat.ino())
        {
            return Ok(Err(error));
        }
    }
    Ok(Ok(()))
}
