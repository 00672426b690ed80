//! Stores the directories of a partial copy, with the content of its files from the copy or from the catalog.

use super::blocks::{BlockStore, length_of, unreadable};
use super::catalog::Catalog;
use crate::child::large::HOLE_BYTES;
use crate::child::session::Session;
use crate::child::snapshots::SnapshotFiles;
use crate::child::walk::{self, Walk};
use crate::{Error, Result};
use model::Timestamp;
use rustic_core::repofile::{BlobType, Node, SnapshotFile, SnapshotSummary, Tree};
use rustic_core::{DataId, Id, TreeId};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use volume_fs::changes::{BLOCK, PartialCopy};

/// Builds the backup of a partial copy: a snapshot of a volume that has only the blocks written since the catalog's mark.
pub(in crate::child) struct TreeBuilder<'a> {
    session: &'static Session,
    live: &'a Path,
    store: BlockStore,
    copy: &'a PartialCopy,
    catalog: Catalog,
    /// The blobs of this backup that do not come from the catalog's files. They become [`Catalog::others`].
    others: BTreeSet<(Id, bool)>,
    /// The blobs of zeros, by their size.
    zeros: BTreeMap<u64, Id>,
    /// The open directories, each with its entries so far.
    stack: Vec<(Node, Tree)>,
    /// The top tree of restic's snapshot. Its only entry is the volume's root.
    top: Tree,
}

fn outdated() -> Error {
    Error::other("the record of the volume's blocks is outdated: try again")
}

impl<'a> TreeBuilder<'a> {
    /// Opens the repository.
    pub(in crate::child) fn open(
        session: &'static Session,
        live: &'a Path,
        copy: &'a PartialCopy,
    ) -> Result<Self> {
        let catalog = Catalog::read(live).filter(|it| it.mark == copy.mark);
        let mut catalog = catalog.ok_or_else(outdated)?;
        Ok(TreeBuilder {
            session,
            live,
            store: BlockStore::open(session, Some(&mut catalog), false, |_| Ok(()))?,
            copy,
            catalog,
            others: BTreeSet::new(),
            zeros: BTreeMap::new(),
            stack: Vec::new(),
            top: Tree::default(),
        })
    }

    /// The snapshot files that earlier backups have read.
    pub(in crate::child) fn snapshot_files(&mut self) -> &mut SnapshotFiles {
        self.store.snapshot_files()
    }

    /// Gives the snapshot the tree of the copy at `root`.
    pub(in crate::child) fn store(
        mut self,
        root: &Path,
        at: Timestamp,
        snapshot: &mut SnapshotFile,
    ) -> Result<()> {
        let (mut walk, mut summary) = (
            Walk::new(self.session, root, None, at),
            SnapshotSummary::default(),
        );
        while let Some(entry) = walk.next() {
            let mut node = entry.node;
            self.close_down_to(walk.depth() - usize::from(node.is_dir()))?;
            if node.is_dir() {
                self.stack.push((node, Tree::default()));
                continue;
            }
            if node.is_file() {
                let file = walk.open_file(&node).map_err(unreadable)?;
                node.content = Some(self.content(&file, node.meta.size)?);
                // With a fixed change time, the blob of a directory stays the same while its files do. And no later backup
                // can conclude from this time that a file is unchanged.
                node.meta.ctime = Some(walk::time(0, 0));
                summary.total_files_processed += 1;
                summary.total_bytes_processed += node.meta.size;
            }
            self.add(node);
        }
        self.close_down_to(0)?;
        let top = std::mem::take(&mut self.top);
        snapshot.tree = self.store_directory(&top)?;
        self.catalog.others = self.others;
        self.store.finish(&mut self.catalog, self.live)?;
        summary.data_added_packed = self.catalog.added;
        snapshot.paths.add(walk::ROOT.into());
        snapshot.summary = Some(summary);
        Ok(())
    }

    fn store_other(&mut self, kind: BlobType, content: &[u8]) -> Result<Id> {
        let id = self.store.store(kind, content)?;
        self.others.insert((id, kind == BlobType::Tree));
        Ok(id)
    }

    fn add(&mut self, node: Node) {
        let tree = self
            .stack
            .last_mut()
            .map_or(&mut self.top, |(_, tree)| tree);
        tree.nodes.push(node);
    }

    fn store_directory(&mut self, tree: &Tree) -> Result<TreeId> {
        let json = tree.serialize().map_err(Error::other)?.0;
        Ok(self.store_other(BlobType::Tree, &json)?.into())
    }

    fn close_down_to(&mut self, depth: usize) -> Result<()> {
        while self.stack.len() > depth
            && let Some((mut node, tree)) = self.stack.pop()
        {
            node.subtree = Some(self.store_directory(&tree)?);
            self.add(node);
        }
        Ok(())
    }

    fn content(&mut self, file: &File, size: u64) -> Result<Vec<DataId>> {
        let own = file.metadata().map_err(unreadable)?.ino();
        let (inode, copied) = self.copy.files.get(&own).ok_or_else(outdated)?;
        let mut blocks = self.store.store_blocks(file, size, copied)?;
        self.others.extend(blocks.values().map(|id| (*id, false)));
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
        for (block, id) in blocks {
            self.fill(&mut content, block * BLOCK - offset)?;
            content.push(id.into());
            offset = block * BLOCK + length_of(block, size);
        }
        self.fill(&mut content, size - offset)?;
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
