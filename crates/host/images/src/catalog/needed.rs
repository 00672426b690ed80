//! Announces changes of the store, and remembers which images a swarm needs.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use tokio::sync::watch;

use super::{Images, Inner};
use crate::record::ImageId;

/// The file with the pinned IDs, one per line. After a restart, the leader may be out of reach for a long time.
const PINNED_FILE: &str = "pinned";

pub(super) fn read_pinned(dir: &Path) -> Option<BTreeSet<ImageId>> {
    let path = dir.join(PINNED_FILE);
    let text = disk::read_if_exists(&path)
        .ok()
        .map(Option::unwrap_or_default);
    let ids: Option<BTreeSet<ImageId>> =
        text.and_then(|text| text.lines().map(|it| it.parse().ok()).collect());
    if ids.is_none() {
        tracing::warn!(path = %path.display(), "a file is unreadable, so no image is pruned: outside a swarm, remove it and restart");
    }
    ids
}

impl Inner {
    pub(super) fn is_pinned(&self, id: &ImageId) -> bool {
        let pinned = isolation::lock(&self.pinned);
        pinned.as_ref().is_none_or(|ids| ids.contains(id))
    }
}

impl Images {
    /// Announces that an image or a name was added or removed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.inner.changes.subscribe()
    }

    /// Replaces the set of images that services are pinned to. Blocks to store a change.
    pub fn set_pinned(&self, ids: BTreeSet<ImageId>) {
        let mut pinned = isolation::lock(&self.inner.pinned);
        if pinned.as_ref() == Some(&ids) {
            return;
        }
        let lines: Vec<String> = ids.iter().map(ImageId::to_string).collect();
        let path = self.inner.store.root().join(PINNED_FILE);
        if let Err(error) = disk::replace(&path, 0o600).write(lines.join("\n")) {
            tracing::warn!(%error, path = %path.display(), "the list of pinned images cannot be stored");
        }
        *pinned = Some(ids);
    }

    /// Whether a service is, or may be, pinned to this image. Its copies have no name, but are in use.
    pub fn is_pinned(&self, id: &ImageId) -> bool {
        self.inner.is_pinned(id)
    }

    /// The bytes that images may take which no container on this host needs.
    pub fn spare_room(&self) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(self.inner.store.root())?;
        let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
        let reserve = reserve::Reserve::SpareImages.bytes(bytes(disk.f_blocks));
        Ok(bytes(disk.f_bavail).saturating_sub(reserve))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pins_survive_a_restart_and_a_damaged_list_keeps_everything() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Images::open(dir.path(), crate::Config::default()).unwrap();
        let id = |digit: &str| format!("sha256:{}", digit.repeat(64)).parse::<ImageId>();
        let ids = ["a", "b"].map(|digit| id(digit).unwrap());
        let pinned = || ids.each_ref().map(|id| open().is_pinned(id));
        assert_eq!(pinned(), [false, false]);
        open().set_pinned([ids[0].clone()].into());
        assert_eq!(pinned(), [true, false]);
        std::fs::write(dir.path().join(PINNED_FILE), "damaged").unwrap();
        assert_eq!(pinned(), [true, true]);
        open().set_pinned(BTreeSet::new());
        assert_eq!(pinned(), [false, false]);
    }
}
