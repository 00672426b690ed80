//! Sends a backup to the daemon: a directory as the tar that `volume export` would make, and a stream as it was.

use super::blobs::{Blob, Blobs};
use super::lock::Purpose;
use super::open::{damage, open};
use super::session::Session;
use super::walk::SPECIAL_BITS;
use super::whole::HOLE_BYTES;
use super::{packs, snapshots};
use crate::protocol::DATA;
use crate::{Error, ErrorKind, File, Result};
use images::tarball::Chunk;
use images::tarball::write::{self, MAX_RUNS};
use notation::units::human_size;
use rustic_core::Id;
use rustic_core::repofile::{Node, NodeType};
use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use tar::EntryType;

/// The zeros at the end of a tar.
const END_BYTES: usize = 1024;

/// The most entries in a list of files. The list must fit into one frame even if each name has to be escaped.
const MAX_LISTED: usize = 25_000;

fn names(path: &str) -> Vec<Vec<u8>> {
    let parts = path.split('/').filter(|name| !matches!(*name, "" | "."));
    parts.map(notation::path::unescape).collect()
}

/// The node at a path below the backup's root.
fn find(session: &'static Session, id: &str, path: &str) -> Result<(Blobs, Node)> {
    let (repository, files) = open(session, Purpose::Restore)?;
    let snapshot = snapshots::get(session, id)?;
    let repository = repository.to_indexed().map_err(damage(session))?;
    let blobs = Blobs::new(session, repository, files);
    let roots = blobs.tree(Some(snapshot.tree))?.nodes;
    let (Ok([mut node]), Some(_)) = (
        <[Node; 1]>::try_from(roots),
        snapshots::backup_of(id, &snapshot),
    ) else {
        let text = format!("the snapshot {id} was not made by Starling: restore it with restic");
        return Err(Error::other(text));
    };
    for name in names(path) {
        let entries = if node.is_dir() {
            blobs.tree(node.subtree)?.nodes
        } else {
            Vec::new()
        };
        let missing = || {
            Error::new(
                ErrorKind::NoBackup,
                format!(
                    "the backup has no {path}: paths begin at the volume's root, and follow no symlink; if it was deleted, choose an earlier backup with --at or --id"
                ),
            )
        };
        node = entries
            .into_iter()
            .find(|entry| entry.name().as_bytes() == name)
            .ok_or_else(missing)?;
    }
    Ok((blobs, node))
}

/// The first of these backups that has `path`. Most of them share their trees, and each of those is read once.
pub(super) fn search(
    session: &'static Session,
    ids: &[String],
    path: &str,
) -> Result<Option<crate::Backup>> {
    let (repository, files) = open(session, Purpose::Restore)?;
    let mut all = snapshots::SnapshotFiles::new();
    snapshots::all_beside(session, &mut all)?;
    let repository = repository.to_indexed().map_err(damage(session))?;
    let blobs = Blobs::new(session, repository, files);
    let names = names(path);
    let mut searched = std::collections::BTreeSet::new();
    'backups: for (id, snapshot) in ids.iter().filter_map(|id| all.get_key_value(id)) {
        let mut node = blobs.tree(Some(snapshot.tree))?.nodes.pop();
        for (depth, name) in names.iter().enumerate() {
            let Some(tree) = node
                .and_then(|it| it.subtree)
                .filter(|it| searched.insert((depth, *it)))
            else {
                continue 'backups;
            };
            let mut entries = blobs.tree(Some(tree))?.nodes.into_iter();
            node = entries.find(|it| it.name().as_bytes() == name);
        }
        if node.is_some() {
            return Ok(snapshots::backup_of(id, snapshot));
        }
    }
    Ok(None)
}

fn kind_of(node: &Node) -> &'static str {
    match node.node_type {
        NodeType::File => "file",
        NodeType::Dir => "directory",
        NodeType::Symlink { .. } => "symlink",
        _ => "special",
    }
}

pub(super) fn list(session: &'static Session, id: &str, path: &str) -> Result<(Vec<File>, u64)> {
    let (blobs, node) = find(session, id, path)?;
    let nodes = if node.is_dir() {
        blobs.tree(node.subtree)?.nodes
    } else {
        vec![node]
    };
    let files = nodes.iter().take(MAX_LISTED).map(|node| File {
        name: notation::path::escape(node.name().as_bytes()),
        kind: kind_of(node).into(),
        size: node.meta.size,
        modified: node.meta.mtime.unwrap_or_default().as_second(),
    });
    Ok((
        files.collect(),
        nodes.len().saturating_sub(MAX_LISTED) as u64,
    ))
}

pub(super) fn send(
    session: &'static Session,
    id: &str,
    path: &str,
    as_tar: Option<bool>,
) -> Result<()> {
    let (blobs, root) = find(session, id, path)?;
    if as_tar.is_some_and(|as_tar| {
        if as_tar {
            !root.is_dir()
        } else {
            !root.is_file()
        }
    }) {
        let text = format!(
            "{path} has the type {}: name a regular file, or a directory with --tar",
            kind_of(&root)
        );
        return Err(Error::new(ErrorKind::NoBackup, text));
    }
    send_node(session, blobs, root)
}

pub(super) fn send_within(session: &'static Session, id: &str, room: u64) -> Result<()> {
    let (mut blobs, root) = find(session, id, "")?;
    let needed = Tar::new(&mut blobs).stored_bytes(root.clone())?;
    if needed > room {
        let [needed, room] =
            [needed, room].map(|it| human_size(it.try_into().unwrap_or(i64::MAX), 3));
        return Err(Error::other(format!(
            "the backup's files need {needed}, and the disk has {room} beside its reserve for running tasks: make room, or choose another host"
        )));
    }
    send_node(session, blobs, root)
}

fn send_node(session: &'static Session, mut blobs: Blobs, root: Node) -> Result<()> {
    session.send(DATA, &[]).map_err(Error::other)?;
    if root.is_dir() {
        Tar::new(&mut blobs).write(root, b".")?;
    } else {
        for blob in content(&blobs, &root)? {
            blobs.push_blob(blob)?;
        }
    }
    blobs.finish()
}

pub(super) fn send_entry(session: &'static Session, id: &str, path: &str) -> Result<()> {
    let (mut blobs, node) = find(session, id, path)?;
    session.send(DATA, &[]).map_err(Error::other)?;
    Tar::new(&mut blobs).write(node, b"entry")?;
    blobs.finish()
}

fn content(blobs: &Blobs, node: &Node) -> Result<Vec<Blob>> {
    let ids = node.content.iter().flatten();
    ids.map(|id| blobs.find(**id)).collect()
}

struct Tar<'a> {
    blobs: &'a mut Blobs,
    /// The IDs of the blobs that have only zeros. In the tar, they become the holes of a sparse file.
    zeros: [Id; 2],
    /// The names of the directories that have been written. Each refers to its parent, because full paths would need memory
    /// in the square of their depth.
    directories: Vec<Name>,
    /// The first name of each file that has several, by its device and inode.
    first_names: BTreeMap<(u64, u64), Name>,
}

/// The path of a member of the tar, as its directory and its last component.
#[derive(Clone)]
struct Name {
    /// The position of its directory in [`Tar::directories`]. The root has none.
    directory: Option<usize>,
    component: Vec<u8>,
}

/// A node that is yet to be written.
struct Pending {
    /// As in [`Name`].
    directory: Option<usize>,
    /// The length of the full path of that directory.
    directory_length: usize,
    node: Node,
}

impl Tar<'_> {
    fn new(blobs: &mut Blobs) -> Tar<'_> {
        let sizes = [blobs.repository.config().chunk_min_size(), HOLE_BYTES];
        Tar {
            blobs,
            zeros: sizes.map(|size| packs::id_of(&vec![0; size])),
            directories: Vec::new(),
            first_names: BTreeMap::new(),
        }
    }

    /// The bytes of the files that are written, without their holes.
    fn stored_bytes(&self, root: Node) -> Result<u64> {
        let (mut pending, mut linked, mut bytes) =
            (vec![root], std::collections::BTreeSet::new(), 0u64);
        while let Some(node) = pending.pop() {
            if node.is_dir() {
                pending.extend(self.blobs.tree(node.subtree)?.nodes);
            } else if node.meta.links <= 1 || linked.insert((node.meta.device_id, node.meta.inode))
            {
                let (runs, _) = self.remove_holes(&mut content(self.blobs, &node)?);
                bytes = bytes.saturating_add(runs.iter().map(|run| run.length).sum());
            }
        }
        Ok(bytes)
    }

    fn write(mut self, root: Node, root_name: &[u8]) -> Result<()> {
        let mut pending = vec![Pending {
            directory: None,
            directory_length: 0,
            node: root,
        }];
        let mut name = root_name.to_vec();
        while let Some(Pending {
            directory,
            directory_length,
            node,
        }) = pending.pop()
        {
            let mut own = Name {
                directory,
                component: root_name.to_vec(),
            };
            if directory.is_some() {
                own.component = node.name().as_bytes().to_vec();
                name.truncate(directory_length);
                name.push(b'/');
                name.extend(&own.component);
            }
            if node.is_dir() {
                let children = self.blobs.tree(node.subtree)?.nodes.into_iter().rev();
                let position = Some(self.directories.len());
                pending.extend(children.map(|child| Pending {
                    directory: position,
                    directory_length: name.len(),
                    node: child,
                }));
                self.directories.push(own.clone());
            }
            self.member(name.clone(), own, &node)?;
        }
        self.blobs.push_bytes(vec![0; END_BYTES])
    }

    fn full_name(&self, name: &Name) -> Vec<u8> {
        let parent = |name: &&Name| self.directories.get(name.directory?);
        let names = std::iter::successors(Some(name), parent);
        let mut parts = Vec::from_iter(names.map(|it| &it.component[..]));
        parts.reverse();
        parts.join(&b'/')
    }

    fn member(&mut self, mut name: Vec<u8>, own: Name, node: &Node) -> Result<()> {
        let (kind, device) = match node.node_type {
            NodeType::File => (EntryType::Regular, 0),
            NodeType::Dir => (EntryType::Directory, 0),
            NodeType::Symlink { .. } => (EntryType::Symlink, 0),
            NodeType::Fifo => (EntryType::Fifo, 0),
            NodeType::Dev { device } => (EntryType::Block, device),
            NodeType::Chardev { device } => (EntryType::Char, device),
            NodeType::Socket => return Ok(()),
        };
        let (meta, mut header) = (&node.meta, write::blank(kind));
        let (mode, modified) = (meta.mode.unwrap_or(0), meta.mtime.unwrap_or_default());
        let special = SPECIAL_BITS.iter().filter(|(_, go)| mode & go != 0);
        header.set_mode(special.fold(mode & 0o777, |mode, (bit, _)| mode | bit));
        header.set_uid(meta.uid.unwrap_or(0).into());
        header.set_gid(meta.gid.unwrap_or(0).into());
        header.set_mtime(u64::try_from(modified.as_second()).unwrap_or(0));
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        header.set_device_major(major).map_err(Error::other)?;
        header.set_device_minor(minor).map_err(Error::other)?;
        let mut records = Vec::from_iter(write::exact_time(modified.as_nanosecond()));
        if meta.links > 1 && !node.is_dir() {
            let file = (meta.device_id, meta.inode);
            if let Some(first) = self.first_names.get(&file) {
                header.set_entry_type(EntryType::Link);
                let headers = write::headers(header, &name, &self.full_name(first), records);
                return self.blobs.push_bytes(headers);
            }
            self.first_names.insert(file, own);
        }
        records.extend(meta.extended_attributes.iter().map(|attribute| {
            let key = [
                b"SCHILY.xattr.",
                &write::escape(attribute.name.as_bytes())[..],
            ]
            .concat();
            (key, attribute.value.clone().unwrap_or_default())
        }));
        let mut link = &b""[..];
        if node.is_dir() {
            name.push(b'/');
        } else if node.is_symlink() {
            link = node.node_type.to_link().as_os_str().as_bytes();
        }
        let mut blobs = content(self.blobs, node)?;
        let (runs, size) = self.remove_holes(&mut blobs);
        if node.is_file() && size != meta.size {
            let what = "the content of a file does not have its size";
            return Err(self.blobs.session.damaged(what));
        }
        let (stored, mut map) = (runs.iter().map(|run| run.length).sum::<u64>(), Vec::new());
        if stored < size {
            records.extend(write::sparse_records(&name, size));
            (name, map) = (
                b"GNUSparseFile.0/file".into(),
                write::sparse_map(&runs, size),
            );
        }
        header.set_size(map.len() as u64 + stored);
        self.blobs
            .push_bytes([write::headers(header, &name, link, records), map].concat())?;
        for blob in blobs {
            self.blobs.push_blob(blob)?;
        }
        self.blobs
            .push_bytes(vec![0; write::padding(stored) as usize])
    }

    /// Removes the blobs of zeros from a file's content. Returns the ranges of the file that the remaining blobs fill, and
    /// the file's size.
    fn remove_holes(&self, blobs: &mut Vec<Blob>) -> (Vec<Chunk>, u64) {
        let (mut runs, mut size) = (Vec::<Chunk>::new(), 0);
        blobs.retain(|blob| {
            let (offset, length) = (size, u64::from(blob.size));
            size += length;
            if self.zeros.contains(&blob.id) && runs.len() < MAX_RUNS {
                return false;
            }
            match runs.last_mut() {
                Some(run) if run.offset + run.length == offset => run.length += length,
                _ => runs.push(Chunk { offset, length }),
            }
            true
        });
        (runs, size)
    }
}
