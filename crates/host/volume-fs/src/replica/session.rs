//! What a standby knows about its copy during one session of the stream. It can be saved, so that the next daemon resumes the
//! session.

use super::damage::Stamps;
use super::patch::{read_checked, write_checked};
use super::rebuild::Rebuild;
use super::room::Room;
use super::sums::Sums;
use super::{CopyPaths, Step, remove};
use crate::link::PING;
use crate::tree::{Handle, Tree};
use crate::wire::{self, Change, Hash, Id, Name, ROOT};
use reserve::Reserve;
use rustix::io::{Errno, Result};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

const SAVED: &str = "session";
/// The most files that are synced one by one. Syncing the file system also waits for the writes of all other programs.
const MAX_UNSYNCED: usize = 256;
/// In each [`PING`], this much time goes to checking stamps, and as much to hashing. Commits wait meanwhile.
const CHECK_SLICE: Duration = Duration::from_millis(1);
/// The pause between two passes over all stamps.
const CHECK_AGAIN: Duration = Duration::from_secs(5);

pub(super) struct Session {
    pub(super) id: u64,
    pub(super) tree: Tree,
    pub(super) applied: u64,
    pub(super) room: Room,
    /// Present while the standby catches up.
    pub(super) rebuild: Option<Rebuild>,
    /// Empty while the standby catches up.
    pub(super) stamps: Stamps,
    /// The files whose stamps were checked in this batch of changes, and are renewed at its end.
    batch: BTreeSet<Id>,
    pub(super) sums: Sums,
    /// The file whose stamp is checked next, and when.
    next_check: (Id, Instant),
    next_sum: Instant,
    /// The files that have changed since the last sync of all changes. `None` if the whole file system must be synced, as when
    /// they are too many.
    unsynced: Option<BTreeSet<Id>>,
}

#[derive(Serialize, Deserialize)]
struct Saved {
    id: u64,
    applied: u64,
    names: Vec<(Id, Id, Vec<u8>)>,
    stamps: Vec<(Id, Hash)>,
    sums: Sums,
}

/// What to sync, so that the disk has all changes.
pub(super) enum Unsynced {
    File(Arc<Handle>),
    FileSystem(Arc<Handle>),
}

impl Unsynced {
    pub(super) fn sync(&self) -> Result<()> {
        match self {
            Unsynced::File(file) => file.sync(false),
            Unsynced::FileSystem(root) => rustix::fs::syncfs(&root.file),
        }
    }
}

impl Session {
    fn new(id: u64, tree: Tree, reserve: Reserve) -> Session {
        Session {
            id,
            tree,
            applied: 0,
            room: Room::new(reserve),
            rebuild: None,
            stamps: Stamps::default(),
            batch: BTreeSet::new(),
            sums: Sums::default(),
            next_check: (0, Instant::now()),
            next_sum: Instant::now(),
            unsynced: None,
        }
    }

    pub(super) fn begin(
        id: u64,
        paths: &CopyPaths,
        similar: Option<&Path>,
        earlier: Option<Session>,
        ticket: u64,
    ) -> io::Result<Session> {
        let earlier = earlier.filter(|it| it.rebuild.is_none());
        let (rebuild, tree) = Rebuild::begin(paths, similar, earlier, ticket)?;
        Ok(Session {
            rebuild: Some(rebuild),
            ..Session::new(id, tree, Reserve::Copies)
        })
    }

    pub(super) fn change(&mut self, id: Id, change: Change<'_>) -> io::Result<()> {
        let (tree, touched) = (&mut self.tree, change.touched(id));
        // The stamps are checked before the change, because the new stamps would hide any earlier damage.
        let is_complete = self.rebuild.is_none();
        let mut first = touched
            .clone()
            .filter(|it| is_complete && self.batch.insert(*it));
        first.try_for_each(|it| self.stamps.check(tree, it))?;
        match self.room.apply(tree, id, change) {
            // A removed attribute may be missing here, because a file gets its extended attributes only at the end of catching
            // up.
            Err(error)
                if Errno::from_io_error(&error) == Some(Errno::NODATA)
                    && matches!(change, Change::Attribute { value: None, .. }) => {}
            applied => applied?,
        }
        self.sums.note(id, change);
        let deleted = touched.clone().filter(|it| tree.is_deleted(*it));
        deleted.for_each(|it| self.sums.forget(it));
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.note(id, change);
            return Ok(());
        }
        if let Some(unsynced) = &mut self.unsynced {
            for id in touched {
                match tree.is_deleted(id) {
                    true => unsynced.remove(&id),
                    false => unsynced.insert(id),
                };
            }
        }
        self.unsynced.take_if(|it| it.len() > MAX_UNSYNCED);
        Ok(())
    }

    /// Renews the stamps of the files that have changed. Call it before anything else than a change, and before any wait.
    pub(super) fn end_batch(&mut self) -> Result<()> {
        let mut changed = std::mem::take(&mut self.batch).into_iter();
        changed.try_for_each(|it| self.stamps.renew(&mut self.tree, it))
    }

    /// Returns what has changed since the previous call. The caller must sync it.
    pub(super) fn take_unsynced(&mut self) -> Result<Vec<Unsynced>> {
        let ids = std::mem::replace(
            &mut self.unsynced,
            self.rebuild.is_none().then(BTreeSet::new),
        );
        let open =
            |ids: BTreeSet<Id>| Result::from_iter(ids.into_iter().map(|it| self.tree.open(it)));
        let files: Option<Vec<Arc<Handle>>> = ids.map(open).transpose()?;
        // Only regular files and directories can be synced one by one. Any other type needs a sync of the file system.
        match files.filter(|all| all.iter().all(|it| it.kind.is_file() || it.kind.is_dir())) {
            Some(files) => Ok(files.into_iter().map(Unsynced::File).collect()),
            None => Ok(vec![Unsynced::FileSystem(self.tree.open(ROOT)?)]),
        }
    }

    /// Checks some stamps and hashes some chunks, if that is due.
    pub(super) fn patrol(&mut self) -> io::Result<()> {
        let ((first, due), now) = (self.next_check, Instant::now());
        if now >= due {
            let next = self
                .stamps
                .check_from(&mut self.tree, first, now + CHECK_SLICE)?;
            self.next_check = next.map_or((0, now + CHECK_AGAIN), |it| (it, now + PING));
        }
        if now >= self.next_sum && self.rebuild.is_none() {
            self.sums
                .hash_some(&mut self.tree, Instant::now() + CHECK_SLICE)?;
            self.next_sum = now + PING;
        }
        Ok(())
    }

    /// Looks for damage until the time is up.
    pub(super) fn check(mut self, until: Instant) -> io::Result<()> {
        self.stamps.check_from(&mut self.tree, 0, until)?;
        self.sums.check(&mut self.tree, until)
    }

    /// Ends catching up, and puts the new tree in place. Fails if `has_failed` reports a failed sync. Returns the ticket of the
    /// comparison that catching up has fulfilled.
    pub(super) fn complete(
        &mut self,
        paths: &CopyPaths,
        has_failed: &dyn Fn() -> bool,
        step: Step<'_>,
    ) -> io::Result<u64> {
        let rebuild = self.rebuild.take();
        let rebuild = rebuild.ok_or_else(|| wire::invalid("it is completed twice"))?;
        let (ticket, tree) = (rebuild.ticket, &mut self.tree);
        let patches = rebuild.join(tree, &mut self.room, step)?;
        rustix::fs::syncfs(&tree.open(ROOT)?.file)?;
        if has_failed() {
            return Err(Errno::IO.into());
        }
        paths.commit(&patches)?;
        paths.finish(step)?;
        for id in tree.ids() {
            step()?;
            self.stamps.renew(tree, id)?;
        }
        (self.room.reserve, self.unsynced) = (Reserve::Streams, Some(BTreeSet::new()));
        Ok(ticket)
    }

    /// Saves the session, if it has caught up, so that another process can resume it, also after a reboot.
    pub(super) fn save(mut self, paths: &CopyPaths) -> io::Result<()> {
        if self.rebuild.is_some() {
            return Ok(());
        }
        self.take_unsynced()?.iter().try_for_each(Unsynced::sync)?;
        let names = self.tree.ids().into_iter().flat_map(|id| {
            let names = self.tree.names(id);
            names.map(move |Name(directory, name)| (id, directory, name.to_vec()))
        });
        let saved = Saved {
            id: self.id,
            applied: self.applied,
            names: names.collect(),
            stamps: self.stamps.0.into_iter().collect(),
            sums: self.sums,
        };
        disk::create_private_dir(&paths.scratch)?;
        write_checked(&paths.scratch.join(SAVED), &saved)
    }

    /// Loads the saved session and deletes its file, because the next change makes that file outdated.
    pub(super) fn load(paths: &CopyPaths) -> io::Result<Option<Session>> {
        let path = paths.scratch.join(SAVED);
        let saved = match read_checked::<Saved>(&path) {
            Ok(None) => return Ok(None),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
            read => read?,
        };
        remove(&path)?;
        disk::sync_parent(&path)?;
        // If the saved session is damaged or the content cannot be opened, the standby catches up.
        let (Some(saved), Ok(root)) = (saved, Handle::of_directory(&paths.content)) else {
            return Ok(None);
        };
        let mut tree = Tree::new(root)?;
        for (id, directory, name) in &saved.names {
            tree.restore_name(*id, Name(*directory, Bytes::new(name)));
        }
        Ok(Some(Session {
            applied: saved.applied,
            stamps: Stamps(saved.stamps.into_iter().collect()),
            sums: saved.sums,
            unsynced: Some(BTreeSet::new()),
            ..Session::new(saved.id, tree, Reserve::Streams)
        }))
    }
}
