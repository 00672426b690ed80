//! Makes a backup.

use super::blobs::{Blobs, Kinds};
use super::cold::Omitted;
use super::files::Files;
use super::lock::Purpose;
use super::open::{damage as unreadable, open};
use super::session::Session;
use super::tracked::TreeBuilder;
use super::walk::{self, Walk};
use super::whole::Reader;
use super::{damage, holds, hour_of, receive, snapshots, whole};
use crate::protocol::{Input, Message};
use crate::retention::MANY_BACKUPS;
use crate::{Backup, Description, Error, ErrorKind, Inventory, Result};
use model::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType, SnapshotFile};
use rustic_core::{FileType, Id, OpenStatus, Repository};
use std::collections::BTreeSet;
use std::io::{self, Cursor, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Stores a directory or a stream. Returns [`crate::Made::others`], followed by the new backup.
pub(super) fn back_up(
    session: &'static Session,
    input: &Input,
    description: &Description,
) -> Result<Vec<Backup>> {
    let (stored, last, mut snapshot);
    let mut catalog = None;
    if let Input::Directory {
        snapshot: root,
        live: Some(live),
        partial: Some(copy),
        shortcut,
        ..
    } = input
    {
        let mut builder = TreeBuilder::open(session, copy, live, shortcut.as_ref())?;
        let is_known = shortcut.as_ref().is_some_and(|it| it.is_cut) && builder.is_undisturbed();
        snapshots::Listing {
            inventory: stored,
            last,
        } = earlier_backups(session, builder.snapshot_files(), is_known, description.at)?;
        snapshot = snapshots::describe(description, last)?;
        catalog = Some((builder.store(root, description.at, &mut snapshot)?, live));
    } else {
        let has_cold_files =
            matches!(input, Input::Directory { has_cold_files, .. } if *has_cold_files);
        let omitted = has_cold_files.then(|| Omitted::read(Stream::new(session)));
        let omitted = omitted.transpose()?.unwrap_or_default();
        let (repository, files) = open(session, Purpose::BackUp)?;
        snapshots::Listing {
            inventory: stored,
            last,
        } = snapshots::all(session)?;
        // Otherwise that was done before the cold files were stored, so that those of a damaged pack were read again.
        if !has_cold_files {
            let packs = super::files::list(session, FileType::Pack)?;
            read_back(session, packs, &stored, None, description.at);
        }
        snapshot = snapshots::describe(description, last)?;
        let backup = WholeBackup {
            session,
            files,
            at: description.at,
            omitted: Arc::new(omitted),
        };
        match input {
            Input::Stream(name) => backup.stream(repository, name, &mut snapshot)?,
            Input::Directory {
                snapshot: root,
                live,
                ..
            } => {
                // Without the live volume, nothing shows that a file is unchanged.
                let previous = live.as_ref().and(stored.backups.last());
                let previous = previous.filter(|_| backup.omitted.needs_previous(root));
                let previous = previous.map(|it| snapshots::get(session, &it.id));
                let (live, previous) = (live.as_deref(), previous.transpose()?);
                backup.directory(repository, root, live, previous, &mut snapshot)?;
            }
        }
    }
    let mut shrunk_from = None;
    if let Input::Directory { max_shrink, .. } = *input {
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

/// The backups before the one of the time `at`. With `is_known`, they need not be listed if only the newest one matters,
/// and still exists. A prune must never follow from such a list, because somebody may have deleted any other.
fn earlier_backups(
    session: &Session,
    known: &mut snapshots::SnapshotFiles,
    is_known: bool,
    at: Timestamp,
) -> Result<snapshots::Listing> {
    if is_known && known.len() > MANY_BACKUPS {
        let listing = snapshots::among(session, known.keys().cloned().collect(), known)?;
        if let Some(newest) = listing.inventory.backups.last()
            && skips_upkeep(&listing.inventory, at)
            && !session
                .list(&format!("snapshots/{}", newest.id))?
                .is_empty()
        {
            return Ok(listing);
        }
    }
    snapshots::all_beside(session, known)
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

/// A backup of a whole copy, or of a stream.
struct WholeBackup {
    session: &'static Session,
    files: Arc<Files>,
    at: Timestamp,
    omitted: Arc<Omitted>,
}

impl WholeBackup {
    fn index(&self, repository: Repository<OpenStatus>) -> Result<Blobs> {
        let repository = repository.to_indexed().map_err(unreadable(self.session))?;
        Ok(Blobs::new(self.session, repository, self.files.clone()))
    }

    fn directory(
        &self,
        repository: Repository<OpenStatus>,
        root: &Path,
        live: Option<&Path>,
        previous: Option<SnapshotFile>,
        snapshot: &mut SnapshotFile,
    ) -> Result<()> {
        let session = self.session;
        let store = |blobs: &Blobs, previous, snapshot: &mut SnapshotFile| {
            session.bytes.store(0, Relaxed);
            let walk = Walk::new(session, root, live, self.at, self.omitted.clone());
            let read = |reader: &mut Reader<'_, _>| reader.directory(walk, previous);
            let is_intact = whole::store(blobs, snapshot, read);
            (snapshot.summary.iter_mut()).for_each(|it| it.data_added_packed += self.omitted.added);
            is_intact
        };
        snapshot.paths.add(walk::ROOT.into());
        let blobs = self.index(repository)?;
        let is_previous_intact = std::thread::scope(|scope| {
            // Only the progress needs the total, so the backup goes on if this thread cannot start.
            let _ = std::thread::Builder::new().spawn_scoped(scope, || {
                let walk = Walk::new(session, root, None, self.at, Arc::default());
                let sizes = walk.map(|it| it.node.meta.size);
                session.expect(sizes.fold(self.omitted.bytes(), u64::saturating_add));
            });
            store(&blobs, previous.map(|it| it.tree), snapshot)
        });
        if is_previous_intact {
            return Ok(());
        }
        // The snapshot may refer to directories of the previous backup that cannot be read.
        let verify = |blobs: &Blobs, tree| blobs.verify(tree, Kinds::Exact, &mut BTreeSet::new());
        let blobs = self.index(blobs.repository.drop_index())?;
        match verify(&blobs, snapshot.tree) {
            Err(error) if error.kind == ErrorKind::Damaged => {
                // With the new indexes, only the blobs that are still missing are stored.
                let blobs = self.index(blobs.repository.drop_index())?;
                store(&blobs, None, snapshot);
                verify(&self.index(blobs.repository.drop_index())?, snapshot.tree)
            }
            verified => verified,
        }
    }

    fn stream(
        &self,
        repository: Repository<OpenStatus>,
        name: &str,
        snapshot: &mut SnapshotFile,
    ) -> Result<()> {
        let name = match name {
            "" | "." | ".." => "data".into(),
            name => name.replace('/', "_"),
        };
        let (path, time) = (format!("/{name}"), Some(walk::time(0, self.at.0)));
        let metadata = Metadata {
            mode: Some(0o600),
            mtime: time,
            atime: time,
            ctime: time,
            ..Metadata::default()
        };
        let node = Node::new_node(name.as_ref(), NodeType::File, metadata);
        let input = Stream::new(self.session);
        whole::store(&self.index(repository)?, snapshot, |reader| {
            let read = reader.stream(node, input);
            read.map_err(|error| walk::unreadable(path.as_ref(), &error))
        });
        snapshot.paths.add(path);
        Ok(())
    }
}

/// The data of a stream, as the daemon sends it. Only an empty frame ends it, so a stream that breaks off is never stored.
struct Stream {
    session: &'static Session,
    /// `None` after the end.
    frame: Option<Cursor<Vec<u8>>>,
}

impl Stream {
    fn new(session: &'static Session) -> Stream {
        let frame = Some(Cursor::default());
        Stream { session, frame }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(frame) = &mut self.frame {
            if frame.position() < frame.get_ref().len() as u64 {
                return frame.read(buffer);
            }
            let next = receive(&self.session.socket)?;
            self.session.step();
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
