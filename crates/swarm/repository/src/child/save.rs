//! Makes a backup.

use super::blobs::{Blobs, Kinds};
use super::files::Files;
use super::lock::Purpose;
use super::open::{damage as unreadable, failure, open};
use super::session::Session;
use super::tracked::TreeBuilder;
use super::walk::{self, Entry, Walk};
use super::{damage, holds, hour_of, large, receive, snapshots};
use crate::protocol::{Input, Message};
use crate::retention::MANY_BACKUPS;
use crate::{Backup, Description, Error, ErrorKind, Inventory, Result};
use model::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType, SnapshotFile};
use rustic_core::{BackupOptions, FileType, Id, OpenStatus, ReadSource, Repository, RusticResult};
use std::collections::BTreeSet;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

/// Stores a directory or a stream. Returns [`crate::Made::others`], followed by the new backup.
pub(super) fn back_up(
    session: &'static Session,
    input: Input,
    description: &Description,
) -> Result<Vec<Backup>> {
    let source = Entries {
        session,
        input,
        at: description.at,
    };
    let (stored, last, mut snapshot);
    let mut catalog = None;
    if let Input::Directory {
        snapshot: root,
        live: Some(live),
        partial: Some(copy),
        shortcut,
        ..
    } = &source.input
    {
        let mut builder = TreeBuilder::open(session, copy, live, shortcut.as_ref())?;
        snapshots::Listing {
            inventory: stored,
            last,
        } = snapshots::all_beside(session, builder.snapshot_files())?;
        snapshot = snapshots::describe(description, last)?;
        catalog = Some((builder.store(root, description.at, &mut snapshot)?, live));
    } else {
        let (repository, files) = open(session, Purpose::BackUp)?;
        snapshots::Listing {
            inventory: stored,
            last,
        } = snapshots::all(session)?;
        let packs = super::files::list(session, FileType::Pack)?;
        read_back(session, packs, &stored, None, description.at);
        snapshot = snapshots::describe(description, last)?;
        let parent = stored.backups.last().map(|it| it.id.clone());
        snapshot = archive(repository, &files, &source, parent, &snapshot)?;
    }
    let mut shrunk_from = None;
    if let Input::Directory { max_shrink, .. } = source.input {
        // The daemon answers with an empty frame. If it finds that the copy has changed, or dies, the socket is closed
        // instead, and nothing is committed.
        session.tell(&Message::HasRead);
        receive(&session.socket).map_err(Error::other)?;
        let bytes = snapshot
            .summary
            .as_ref()
            .map_or(0, |it| it.total_bytes_processed);
        shrunk_from = holds::guard(session, &stored.backups, description, bytes, max_shrink)?;
    }
    let mut backup = snapshots::commit(session, &mut snapshot)?;
    if let Some((mut catalog, live)) = catalog {
        (catalog.evidence.iter_mut())
            .for_each(|it| drop(it.snapshots.insert(backup.id.clone(), snapshot.clone())));
        // The copy was verified only just now. If this fails, the catalog stays right for its earlier mark.
        let _ = catalog.write(live);
    }
    backup.shrunk_from = shrunk_from;
    backup.skips_upkeep = skips_upkeep(&stored, description.at);
    backup.damage = isolation::lock(&session.noted).take().map(|it| it.text);
    let mut all = if backup.skips_upkeep {
        Vec::new()
    } else {
        stored.backups
    };
    all.push(backup);
    Ok(all)
}

/// Verifies the packs whose turn to be read back has come since the newest backup, or since `earlier` if that is before it.
pub(super) fn read_back(
    session: &Session,
    packs: Vec<(Id, u32)>,
    stored: &Inventory,
    earlier: Option<Timestamp>,
    now: Timestamp,
) {
    if let Some(newest) = stored.backups.last() {
        let from = earlier
            .into_iter()
            .fold(newest.description.at, Timestamp::min);
        damage::read_back(session, packs, from, now, !skips_upkeep(stored, now));
    }
}

/// See [`Backup::skips_upkeep`].
fn skips_upkeep(stored: &Inventory, at: Timestamp) -> bool {
    let is_same_hour = |it: &Backup| hour_of(it.description.at) == hour_of(at);
    stored.backups.len() > MANY_BACKUPS && stored.backups.last().is_some_and(is_same_hour)
}

/// Stores a whole copy or a stream with rustic_core.
fn archive(
    repository: Repository<OpenStatus>,
    files: &Arc<Files>,
    source: &Entries,
    parent: Option<String>,
    described: &SnapshotFile,
) -> Result<SnapshotFile> {
    let session = source.session;
    let warnings: &Warnings = Box::leak(Box::new(Warnings {
        session,
        lacks_parent: AtomicBool::new(false),
    }));
    log::set_logger(warnings).map_err(Error::other)?;
    log::set_max_level(log::LevelFilter::Warn);

    let mut options = BackupOptions::default();
    // rustic_core 0.13 inverts this option: it compares inodes only if the option is set.
    options.parent_opts.ignore_inode = true;
    if matches!(source.input, Input::Directory { live: Some(_), .. }) {
        options.parent_opts.parents.extend(parent);
    }
    options.parent_opts.force = options.parent_opts.parents.is_empty();
    let archive = |repository: Repository<OpenStatus>, options: &BackupOptions| {
        let repository = repository.to_indexed_ids().map_err(unreadable(session))?;
        let archived = repository.archive(options, source, described.clone(), &[source.path()]);
        Ok::<_, Error>((archived.map_err(failure)?, repository.drop_index()))
    };
    let index = |repository: Repository<OpenStatus>| {
        let repository = repository.to_indexed().map_err(unreadable(session))?;
        Ok::<_, Error>(Blobs::new(session, repository, files.clone()))
    };
    let (mut snapshot, repository) = archive(repository, &options)?;
    // In two cases the new snapshot may lack a blob, and must be verified. If a new file and a new directory have the same
    // bytes, rustic_core may store only the first. And the snapshot may refer to directories of the previous backup that
    // cannot be read.
    let may_lack_blob = session.has_read_tree.load(SeqCst) || warnings.lacks_parent.load(SeqCst);
    if let Input::Directory { snapshot: root, .. } = &source.input
        && (may_lack_blob || session.has_skipped_file.load(SeqCst))
    {
        let verify = |blobs: &Blobs, tree| blobs.verify(tree, Kinds::Exact, &mut BTreeSet::new());
        let mut blobs = index(repository)?;
        match verify(&blobs, snapshot.tree) {
            Err(error) if error.kind == ErrorKind::Damaged => {
                // With the new indexes, only the blobs that are still missing are stored.
                options.parent_opts.force = true;
                let (again, repository) = archive(blobs.repository.drop_index(), &options)?;
                (snapshot, blobs) = (again, index(repository)?);
                verify(&blobs, snapshot.tree)?;
            }
            verified => verified?,
        }
        if session.has_skipped_file.load(SeqCst) {
            large::complete(session, &blobs, root, &mut snapshot)?;
        }
    }
    Ok(snapshot)
}

/// Receives the failures that rustic_core only logs.
struct Warnings {
    session: &'static Session,
    /// Whether a part of the previous backup is missing.
    lacks_parent: AtomicBool,
}

impl log::Log for Warnings {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        match record.target() {
            "rustic_core::archiver" => {
                let text = format!("a file could not be stored ({})", record.args());
                self.session.fail(Error::other(text));
            }
            "rustic_core::archiver::parent" => self.lacks_parent.store(true, SeqCst),
            _ => {}
        }
    }

    fn flush(&self) {}
}

struct Entries {
    session: &'static Session,
    input: Input,
    at: Timestamp,
}

impl Entries {
    fn path(&self) -> PathBuf {
        match &self.input {
            Input::Directory { .. } => walk::ROOT.into(),
            Input::Stream(name) if matches!(name.as_str(), "" | "." | "..") => "/data".into(),
            Input::Stream(name) => Path::new("/").join(name.replace('/', "_")),
        }
    }

    fn stream(&self) -> Entry {
        let time = Some(walk::time(0, self.at.0));
        let metadata = Metadata {
            mode: Some(0o600),
            mtime: time,
            atime: time,
            ctime: time,
            ..Metadata::default()
        };
        let path = self.path();
        let stream = Stream {
            session: self.session,
            frame: Some(Cursor::default()),
        };
        Entry {
            node: Node::new_node(
                path.file_name().unwrap_or_default(),
                NodeType::File,
                metadata,
            ),
            open: Some(walk::content(self.session, path.clone(), Box::new(stream))),
            path,
        }
    }
}

impl ReadSource for Entries {
    type Open = walk::Content;
    type Iter = Box<dyn Iterator<Item = RusticResult<Entry>> + Send>;

    fn size(&self) -> RusticResult<Option<u64>> {
        Ok(match &self.input {
            Input::Directory { snapshot, .. } => {
                let entries = Walk::new(self.session, snapshot, None, self.at);
                Some(entries.fold(0, |sum, entry| entry.node.meta.size.saturating_add(sum)))
            }
            Input::Stream(_) => None,
        })
    }

    fn entries(&self) -> Self::Iter {
        match &self.input {
            Input::Directory { snapshot, live, .. } => {
                Box::new(Walk::new(self.session, snapshot, live.as_deref(), self.at).map(Ok))
            }
            Input::Stream(_) => Box::new(std::iter::once(Ok(self.stream()))),
        }
    }
}

/// The data of a stream, as the daemon sends it. Only an empty frame ends it, so a stream that breaks off is never stored.
struct Stream {
    session: &'static Session,
    /// `None` after the end.
    frame: Option<Cursor<Vec<u8>>>,
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(frame) = &mut self.frame {
            if frame.position() < frame.get_ref().len() as u64 {
                return frame.read(buffer);
            }
            let next = receive(&self.session.socket)?;
            self.frame = (!next.is_empty()).then(|| Cursor::new(next));
        }
        Ok(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_many_backups_only_the_first_of_each_hour_has_upkeep() {
        let minute = |number: usize| Timestamp(number as i64 * 60_000_000_000);
        let skips = |count: usize| {
            let mut stored = Inventory::default();
            for number in 0..count {
                stored.backups.push(Backup::default());
                stored.backups[number].description.at = minute(number);
            }
            skips_upkeep(&stored, minute(count))
        };
        assert!(!(0..=MANY_BACKUPS).any(skips));
        assert_eq!(
            Vec::from_iter((101..200).filter(|it| !skips(*it))),
            [120, 180]
        );
    }
}
