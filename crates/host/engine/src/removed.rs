//! Containers that were removed automatically a moment ago.
//!
//! Docker takes long enough to remove one that clients start it first, and then ask for its output and its exit code.
//! Here its name, volumes and image are free at once, and only those answers remain.

use crate::engine::Engine;
use crate::error::FindError;
use crate::record::{ContainerView, Phase};
use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::Instant;

/// How long a container is shown, with its log. Its files take disk space meanwhile.
const SHOWN: Duration = Duration::from_secs(10);
/// How long it is still shown after an `inspect`, because some clients repeat that until it fails.
const SHOWN_AFTER_INSPECT: Duration = Duration::from_secs(2);
/// How long `wait` returns its exit code.
const REMEMBERED: Duration = Duration::from_secs(600);
/// The containers that are remembered. Each takes a few KiB, and a descriptor while it is shown.
const MAX_REMEMBERED: usize = 1024;
/// The characters of a short ID. A shorter prefix could be a name.
const SHORT_ID: usize = 12;

/// The table, oldest first. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Removed(Arc<Mutex<VecDeque<Entry>>>);

struct Entry {
    view: ContainerView,
    removed_at: Instant,
    /// Whether no container has had its name since.
    has_name: bool,
    shown: Option<Shown>,
}

struct Shown {
    until: Instant,
    /// The directory of its log, which is in the trash.
    directory: Arc<File>,
    inode: u64,
}

impl Entry {
    fn has_id(&self, reference: &str) -> bool {
        reference.len() >= SHORT_ID && self.view.record.id.starts_with(reference)
    }
}

impl Removed {
    /// The entries, without what has expired.
    fn entries(&self) -> MutexGuard<'_, VecDeque<Entry>> {
        let (mut entries, now) = (isolation::lock(&self.0), Instant::now());
        entries.retain_mut(|entry| {
            entry.shown.take_if(|shown| shown.until <= now);
            now < entry.removed_at + REMEMBERED
        });
        entries
    }

    /// Adds a container whose files are about to be moved. It is shown only if it comes with its directory.
    pub(crate) fn add(&self, mut view: ContainerView, directory: Option<File>) {
        let removed_at = Instant::now();
        let shown = directory.and_then(|directory| {
            Some(Shown {
                until: removed_at + SHOWN,
                inode: directory.metadata().ok()?.ino(),
                directory: Arc::new(directory),
            })
        });
        view.state.phase = Phase::Removed;
        let mut entries = self.entries();
        if entries.len() == MAX_REMEMBERED {
            entries.pop_front();
        }
        entries.push_back(Entry {
            view,
            removed_at,
            has_name: true,
            shown,
        });
    }

    /// The last container with this ID or name, whether or not it is shown.
    pub(crate) fn exited(&self, reference: &str) -> Option<ContainerView> {
        let name = reference.strip_prefix('/').unwrap_or(reference);
        let entries = self.entries();
        let is_it = |it: &&Entry| {
            it.has_id(reference) || (it.has_name && it.view.record.config.name == name)
        };
        entries.iter().rfind(is_it).map(|it| it.view.clone())
    }

    /// A container that is shown, with the directory of its log. A name does not count, because scripts ask whether
    /// one is free.
    pub(crate) fn shown(&self, id: &str) -> Option<(ContainerView, Arc<File>)> {
        let entries = self.entries();
        let entry = entries.iter().rfind(|it| it.has_id(id))?;
        let directory = Arc::clone(&entry.shown.as_ref()?.directory);
        Some((entry.view.clone(), directory))
    }

    /// Shows a container for at most this long from now. Returns whether it was shown.
    fn shorten(&self, id: &str, left: Duration) -> bool {
        let mut entries = self.entries();
        let entry = entries.iter_mut().rfind(|it| it.has_id(id));
        let shown = entry.and_then(|entry| entry.shown.as_mut());
        let shorten = |shown: &mut Shown| shown.until = shown.until.min(Instant::now() + left);
        shown.map(shorten).is_some()
    }

    /// Notes that another container has taken a name, so that an earlier exit is not mistaken for its own.
    pub(crate) fn forget_name(&self, name: &str) {
        for entry in self.entries().iter_mut() {
            entry.has_name &= entry.view.record.config.name != name;
        }
    }

    /// Until when a directory in the trash must stay, if it must.
    pub(crate) fn needs(&self, inode: u64) -> Option<Instant> {
        let entries = self.entries();
        let mut shown = entries.iter().filter_map(|entry| entry.shown.as_ref());
        shown.find(|it| it.inode == inode).map(|it| it.until)
    }
}

impl Engine {
    /// Like [`Engine::inspect`], but also finds a container by its ID for some seconds after its automatic removal. Its
    /// phase is then [`Phase::Removed`].
    ///
    /// # Errors
    /// When there is none, or more than one.
    pub fn inspect_recent(&self, reference: &str) -> Result<ContainerView, FindError> {
        let removed = |error| Ok(self.0.removed.shown(reference).ok_or(error)?.0);
        self.inspect(reference).or_else(removed)
    }

    /// Notes that a client has seen a container as being removed, and may now be waiting for it to be gone.
    pub fn removal_was_seen(&self, id: &str) {
        self.0.removed.shorten(id, SHOWN_AFTER_INSPECT);
    }

    /// Stops showing a container, because a client is told that it is gone. Returns whether it was shown.
    pub(crate) fn hide_removed(&self, id: &str) -> bool {
        let was_shown = self.0.removed.shorten(id, Duration::ZERO);
        if was_shown {
            self.0.trash.notify_one();
        }
        was_shown
    }
}
