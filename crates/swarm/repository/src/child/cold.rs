//! Stores the [cold](volume_copy::mirror::cold) files of a live volume before its snapshot is taken, and gives the backup
//! those that the snapshot has left out.

use super::blobs::Blobs;
use super::lock::Purpose;
use super::open::{damage, open};
use super::packs::Writer;
use super::previous::Previous;
use super::session::Session;
use super::whole::{self, Item, Reader};
use super::{files, now, save, snapshots, walk};
use crate::protocol::{DATA, DATA_BYTES};
use crate::{Error, Refreshed, Result};
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustic_core::{DataId, FileType, TreeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use volume_copy::mirror::cold::{self, ColdFile, LeftOut, LeftOutFiles, Version, Visit};
use volume_copy::mirror::{measure, settle};

/// See [`Omitted::needs_previous`].
const SMALL_COPY_BYTES: u64 = 16 << 20;

/// What a file's node is made of, in a fraction of its memory. Times are seconds and nanoseconds.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StoredFile {
    mode: u32,
    owner: (u32, u32),
    modified: (i64, i64),
    changed: (i64, i64),
    inode: u64,
    size: u64,
    content: Vec<DataId>,
}

/// What [`store`] hands to the backup, through the daemon.
#[derive(Serialize, Deserialize)]
struct Stored {
    files: BTreeMap<Version, StoredFile>,
    added: u64,
    is_previous_intact: bool,
}

/// The files that a snapshot has left out.
#[derive(Default)]
pub(super) struct Omitted {
    /// By the inode of their directory in the copy, and their names.
    pub(super) files: BTreeMap<u64, BTreeMap<OsString, StoredFile>>,
    /// The bytes that [`store`] has added to the repository.
    pub(super) added: u64,
    /// Whether that could read each directory of the previous backup that the volume still has.
    pub(super) is_previous_intact: bool,
}

impl StoredFile {
    fn of(stat: &fs::Metadata) -> StoredFile {
        StoredFile {
            mode: stat.mode(),
            owner: (stat.uid(), stat.gid()),
            modified: (stat.mtime(), stat.mtime_nsec()),
            changed: (stat.ctime(), stat.ctime_nsec()),
            inode: stat.ino(),
            size: stat.len(),
            content: Vec::new(),
        }
    }

    fn metadata(&self) -> Metadata {
        Metadata {
            ctime: Some(walk::time(self.changed.0, self.changed.1)),
            inode: self.inode,
            size: self.size,
            links: 1,
            ..walk::metadata(self.mode, self.owner, self.modified)
        }
    }

    /// Unlike the other nodes of a walk, it has its content.
    pub(super) fn node(&self, name: &OsStr) -> Node {
        Node {
            content: Some(self.content.clone()),
            ..Node::new_node(name, NodeType::File, self.metadata())
        }
    }
}

/// Sends the versions of the files that the repository has now, followed by [`Stored`].
pub(super) fn store(session: &'static Session, live: &Path) -> Result<Refreshed> {
    let (repository, packs) = open(session, Purpose::BackUp)?;
    let inventory = snapshots::all(session)?.inventory;
    let listed = files::list(session, FileType::Pack)?;
    save::read_back(session, listed, &inventory, None, now());
    let previous = (inventory.backups.last()).map(|it| snapshots::get(session, &it.id));
    let previous = previous.transpose()?.map(|it| it.tree);
    let repository = repository.to_indexed().map_err(damage(session))?;
    let blobs = &Blobs::new(session, repository, packs);
    let root = File::open(live).map_err(|error| walk::unreadable(live, &error))?;
    if previous.is_none() {
        session.expect(measure(&root).unwrap_or(0));
    }
    let (mut files, mut added) = (BTreeMap::new(), 0);
    let read = |reader: &mut Reader<'_, _>| read(blobs, reader, &root, previous);
    let is_previous_intact = whole::run(blobs, read, |items| {
        let (mut writer, mut chunks) = (Writer::new(session), whole::Chunks::default());
        for item in items {
            if let Some(file) = chunks.add(&mut writer, item)? {
                let content = chunks.take();
                let file = file.map(|(version, it)| (version, StoredFile { content, ..it }));
                files.extend(file);
            }
        }
        added = writer.finish()?;
        Ok(())
    });
    let stored = Stored {
        files,
        added,
        is_previous_intact,
    };
    let versions = BTreeSet::from_iter(stored.files.keys());
    let encoded = postcard::to_stdvec(&(versions, &stored)).map_err(Error::other)?;
    for part in encoded.chunks(DATA_BYTES) {
        session.send(DATA, part).map_err(Error::other)?;
    }
    Ok(Refreshed {
        damage: isolation::lock(&session.noted).take().map(|it| it.text),
        ..Refreshed::default()
    })
}

/// The end of a file's chunks. `None` if it could not be read.
type End = Option<(Version, StoredFile)>;

/// Returns [`Omitted::is_previous_intact`]. What cannot be read is left to the snapshot, which reports the error if it lasts.
fn read(
    blobs: &Blobs,
    reader: &mut Reader<'_, End>,
    root: &File,
    previous: Option<TreeId>,
) -> Result<bool> {
    let (session, mut previous) = (blobs.session, Previous::new(blobs, previous)?);
    let visited = cold::visit(root, settle(root).unwrap_or(None), |visit| {
        session.step();
        match visit {
            Visit::Enter(b"") => session.or_fail(previous.enter(walk::ROOT[1..].as_ref())),
            Visit::Enter(name) => session.or_fail(previous.enter(OsStr::from_bytes(name))),
            Visit::Leave => previous.leave(),
            // The walk of the snapshot limits the holes of a volume.
            Visit::Cold(file) if whole::holes(file.stat).is_none() => {
                let end = read_file(reader, &mut previous, file);
                reader.push(Item::Other(end));
            }
            Visit::Cold(_) | Visit::Other => {}
        }
    });
    Ok(visited.is_ok() && previous.is_intact)
}

fn read_file(
    reader: &mut Reader<'_, End>,
    previous: &mut Previous<'_>,
    file: ColdFile<'_, '_>,
) -> End {
    let (version, stored) = (file.version(), StoredFile::of(file.stat));
    match previous.content(OsStr::from_bytes(file.name), &stored.metadata()) {
        Some(content) => reader.known(&content, stored.size),
        None => reader.file(&file.open().ok()?, stored.size).ok()?,
    }
    Some((version, stored))
}

impl Omitted {
    /// Reads what [`store`] has sent after the versions, followed by the snapshot's [`LeftOutFiles`].
    pub(super) fn read(mut input: impl Read) -> Result<Omitted> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(Error::other)?;
        let (
            Stored {
                mut files,
                added,
                is_previous_intact,
            },
            left_out,
        ): (_, LeftOutFiles) = postcard::from_bytes(&bytes).map_err(Error::other)?;
        let mut named = |LeftOut { name, version }| {
            // A version is listed twice only if a process of the host has moved its directory during the last pass.
            let file = files.remove(&version);
            let file = file.ok_or_else(|| Error::other("the snapshot lacks a file: try again"));
            Ok((OsString::from_vec(name), file?))
        };
        let directories = left_out.into_iter().map(|(inode, entries)| {
            Ok((
                inode,
                Result::from_iter(entries.into_iter().map(&mut named))?,
            ))
        });
        Ok(Omitted {
            files: Result::from_iter(directories)?,
            added,
            is_previous_intact,
        })
    }

    /// The total size of the files.
    pub(super) fn bytes(&self) -> u64 {
        let files = self.files.values().flat_map(BTreeMap::values);
        files.fold(0, |sum, it| sum.saturating_add(it.size))
    }

    /// Whether the backup of this copy needs the directories of the previous one. Reading a small copy costs less.
    pub(super) fn needs_previous(&self, copy: &Path) -> bool {
        let bytes = || File::open(copy).and_then(|it| measure(&it));
        !self.is_previous_intact || !bytes().is_ok_and(|it| it < SMALL_COPY_BYTES)
    }
}
