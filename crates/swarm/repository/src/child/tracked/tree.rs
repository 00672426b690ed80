//! Stores the directories of a partial copy, with the content of its files from the copy or from the catalog.

use super::blocks::{After, BlockStore, length_of, unreadable};
use super::catalog::{Catalog, Content, Directory};
use super::shortcut::{FOLDERS_BEFORE_CUT, KNOWN_FOLDERS};
use crate::child::holds;
use crate::child::session::Session;
use crate::child::snapshots::SnapshotFiles;
use crate::child::walk::{self, Walk};
use crate::child::whole::HOLE_BYTES;
use crate::{Error, Result, Shortcut};
use model::Timestamp;
use rustic_core::repofile::{BlobType, Node, SnapshotFile, SnapshotSummary, Tree};
use rustic_core::{DataId, Id};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use volume_fs::changes::{BLOCK, CopiedDirectory, PartialCopy};

/// Builds the backup of a partial copy: a snapshot of a volume that has only the blocks written since the catalog's mark.
pub(in crate::child) struct TreeBuilder<'a> {
    session: &'static Session,
    store: BlockStore,
    copy: &'a PartialCopy,
    catalog: Catalog,
    /// The blobs of this backup that do not come from the catalog's files. They become [`Catalog::others`].
    others: BTreeSet<(Id, bool)>,
    /// The blobs of zeros, by their size.
    zeros: BTreeMap<u64, Id>,
    stack: Vec<(Node, OpenDirectory)>,
    /// The top tree of restic's snapshot. Its only entry is the volume's root.
    top: OpenDirectory,
}

/// A directory with its entries so far.
#[derive(Default)]
struct OpenDirectory {
    entries: Tree,
    stored: Directory,
    copied: Option<CopiedDirectory>,
}

fn outdated() -> Error {
    Error::other("the record of the volume's blocks is outdated: try again")
}

impl<'a> TreeBuilder<'a> {
    /// Opens the repository.
    pub(in crate::child) fn open(
        session: &'static Session,
        copy: &'a PartialCopy,
        live: &Path,
        shortcut: Option<&Shortcut>,
    ) -> Result<Self> {
        let catalog = Catalog::read(live).filter(|it| it.mark == copy.mark);
        let mut catalog = catalog.ok_or_else(outdated)?;
        if let Some(shortcut) = shortcut {
            // Somebody may lift that kind of hold at any time, and the backup must not report it again.
            let has_shrunk = shortcut
                .files
                .iter()
                .any(|it| it.0.ends_with(holds::SHRUNK));
            let folders: &[&str] = match (has_shrunk, shortcut.is_cut) {
                (true, _) => &[],
                (false, true) => &FOLDERS_BEFORE_CUT,
                (false, false) => &KNOWN_FOLDERS,
            };
            session.assume(folders, shortcut.files.clone());
        }
        let after = shortcut.map_or(After::Refresh, |_| After::Shortcut);
        let (store, mut others) = (
            BlockStore::open(session, Some(&mut catalog), after, |_| Ok(()))?,
            BTreeSet::new(),
        );
        if let Some(shortcut) = shortcut {
            // A prune by another host may have removed blobs of the directories that are left out.
            if !store.has_all(&catalog) {
                // A list that was cut does not show a lost index. Without its evidence, the catalog gets a refresh.
                catalog.write(live)?;
                return Err(outdated());
            }
            if catalog.hides_change(&copy.touched) {
                return Err(outdated());
            }
            (catalog.directories).retain(|inode, _| !copy.touched.contains(inode));
            (catalog.mark, others) = (shortcut.mark, std::mem::take(&mut catalog.others));
        }
        Ok(TreeBuilder {
            session,
            store,
            copy,
            catalog,
            others,
            zeros: BTreeMap::new(),
            stack: Vec::new(),
            top: OpenDirectory::default(),
        })
    }

    /// Whether nobody else has stored or pruned data since the last backup.
    pub(in crate::child) fn is_undisturbed(&self) -> bool {
        self.store.is_undisturbed
    }

    /// The snapshot files that earlier backups have read.
    pub(in crate::child) fn snapshot_files(&mut self) -> &mut SnapshotFiles {
        self.store.snapshot_files()
    }

    /// Gives the snapshot the tree of the copy at `root`. Returns the catalog with the content of the copy.
    pub(in crate::child) fn store(
        mut self,
        root: &Path,
        at: Timestamp,
        snapshot: &mut SnapshotFile,
    ) -> Result<Catalog> {
        let mut walk = Walk::new(self.session, root, None, at, Default::default());
        while let Some(entry) = walk.next() {
            let (mut node, mut size) = (entry.node, Directory::default());
            self.close_down_to(walk.depth() - usize::from(node.is_dir()))?;
            if node.is_dir() {
                let inode = walk.directory_inode().map_err(unreadable)?;
                let open = OpenDirectory {
                    copied: self.copy.directories.get(&inode).copied(),
                    ..OpenDirectory::default()
                };
                self.stack.push((node, open));
                continue;
            }
            if node.is_file() {
                let file = walk.open_file(&node).map_err(unreadable)?;
                node.content = Some(self.content(&file, node.meta.size)?);
                // With a fixed change time, the blob of a directory stays the same while its files do. And no later backup
                // can conclude from this time that a file is unchanged.
                node.meta.ctime = Some(walk::time(0, 0));
                (size.files, size.bytes) = (1, node.meta.size);
            }
            self.add(node, size);
        }
        self.close_down_to(0)?;
        let top = std::mem::take(&mut self.top);
        snapshot.tree = self.store_directory(&top.entries)?.into();
        self.catalog.others = self.others;
        self.store.finish(&mut self.catalog)?;
        let summary = snapshot.summary.insert(SnapshotSummary::default());
        (summary.total_files_processed, summary.total_bytes_processed) =
            (top.stored.files, top.stored.bytes);
        summary.data_added_packed = std::mem::take(&mut self.catalog.added);
        snapshot.paths.add(walk::ROOT.into());
        Ok(self.catalog)
    }

    fn store_other(&mut self, kind: BlobType, content: &[u8]) -> Result<Id> {
        let id = self.store.store(kind, content)?;
        self.others.insert((id, kind == BlobType::Tree));
        Ok(id)
    }

    fn add(&mut self, node: Node, size: Directory) {
        let open = self.stack.last_mut().map_or(&mut self.top, |it| &mut it.1);
        open.entries.nodes.push(node);
        open.stored.files += size.files;
        open.stored.bytes += size.bytes;
    }

    fn store_directory(&mut self, tree: &Tree) -> Result<Id> {
        let json = tree.serialize().map_err(Error::other)?.0;
        self.store_other(BlobType::Tree, &json)
    }

    fn close_down_to(&mut self, depth: usize) -> Result<()> {
        while self.stack.len() > depth
            && let Some((mut node, open)) = self.stack.pop()
        {
            let stored = match open.copied.filter(|it| it.is_left_out) {
                Some(it) => *self
                    .catalog
                    .directories
                    .get(&it.inode)
                    .ok_or_else(outdated)?,
                None => Directory {
                    tree: self.store_directory(&open.entries)?,
                    ..open.stored
                },
            };
            (self.catalog.directories).extend(open.copied.map(|it| (it.inode, stored)));
            node.subtree = Some(stored.tree.into());
            self.add(node, stored);
        }
        Ok(())
    }

    fn content(&mut self, file: &File, size: u64) -> Result<Vec<DataId>> {
        let own = file.metadata().map_err(unreadable)?.ino();
        let (inode, copied) = self.copy.files.get(&own).ok_or_else(outdated)?;
        let mut blocks = self.store.store_blocks(file, size, copied)?;
        let known = self.catalog.files.get(inode);
        let known_size = known.map_or(0, |it| it.size);
        if known_size != size && !copied.contains(known_size.min(size) / BLOCK) {
            return Err(outdated());
        }
        for (block, id) in known.iter().flat_map(|it| &it.blocks) {
            if !copied.contains(*block) {
                // A prune by another host may have removed the blob.
                if !self.store.has(*id, BlobType::Data) || length_of(*block, size) == 0 {
                    return Err(outdated());
                }
                blocks.insert(*block, *id);
            }
        }
        let (mut content, mut offset) = (Vec::new(), 0);
        for (&block, &id) in &blocks {
            self.fill(&mut content, block * BLOCK - offset)?;
            content.push(id.into());
            offset = block * BLOCK + length_of(block, size);
        }
        self.fill(&mut content, size - offset)?;
        let directory = self
            .stack
            .iter()
            .rev()
            .find_map(|it| it.1.copied)
            .map_or(0, |it| it.inode);
        self.catalog.files.insert(
            *inode,
            Content {
                size,
                directory,
                blocks,
            },
        );
        Ok(content)
    }

    /// Appends blobs of zeros for a hole of this many bytes.
    fn fill(&mut self, content: &mut Vec<DataId>, mut bytes: u64) -> Result<()> {
        while bytes > 0 {
            let mut lengths = [HOLE_BYTES as u64, BLOCK].into_iter();
            let length = lengths.find(|it| *it <= bytes).unwrap_or(bytes);
            let id = match self.zeros.get(&length) {
                Some(id) => *id,
                None => self.store_other(BlobType::Data, &vec![0; length as usize])?,
            };
            self.zeros.insert(length, id);
            content.push(id.into());
            bytes -= length;
        }
        Ok(())
    }
}
