//! Frees a name for a claimed volume that comes from another host. The volume that has the name is retired, never deleted.

use super::{Entry, META, lock};
use crate::engine::Engine;
use crate::record::Phase;
use crate::volumes::VolumeMark;
use model::volume::moves::retired_name;
use std::io;

/// All of these block.
impl Engine {
    /// Tells in advance whether [`Engine::make_vacant`] would be refused.
    ///
    /// # Errors
    /// When this host has a volume of that name that cannot be retired now, or a standby copy of it whose record cannot be
    /// read, which would keep any other from being installed.
    pub fn check_can_vacate(&self, name: &str) -> io::Result<()> {
        self.0.volumes.standbys.reservations(name)?;
        let entry = lock(&self.0.volumes.index).entries.get(name).cloned();
        match entry {
            Some(entry) => self.mark_to_retire(&entry, false).map(drop),
            None => self.0.volumes.check_vacant(name),
        }
    }

    /// Retires this host's volume of that name, if it has one.
    ///
    /// # Errors
    /// When something uses that volume, its files are on a device or a share, or on an I/O error.
    pub fn make_vacant(&self, name: &str) -> io::Result<()> {
        self.vacate(name, false).map(drop)
    }

    /// As [`Engine::make_vacant`], and returns the name of the retired copy. `is_same_volume` says that other data of the
    /// same volume takes its place, so its stopped containers should get that data, and do not prevent the retirement.
    pub(super) fn vacate(&self, name: &str, is_same_volume: bool) -> io::Result<Option<String>> {
        let store = &self.0.volumes;
        let entry = lock(&store.index).entries.get(name).cloned();
        let mut retired = None;
        if let Some(entry) = entry {
            // The first check runs without the lock, because the mount of a share may hold the lock forever.
            self.mark_to_retire(&entry, is_same_volume)?;
            let _busy = lock(&entry.busy);
            retired = match self.mark_to_retire(&entry, is_same_volume)? {
                Some(mark) => {
                    let retired = retired_name(name, &mark);
                    self.retire_volume(name, &mark, &retired)?
                        .then_some(retired)
                }
                None => self.retire_unclaimed(&entry)?,
            };
        }
        store.check_vacant(name).map(|()| retired)
    }

    /// The mark of a volume that may be retired; `None` if it never had a claim.
    fn mark_to_retire(&self, entry: &Entry, is_same_volume: bool) -> io::Result<Option<String>> {
        let name = &entry.volume.name;
        let refuse = |why: String| Err(io::Error::other(why));
        if !entry.volume.options.is_empty() {
            return refuse(format!(
                "the new host already has a volume named {name}, which mounts a device or a share: choose another node"
            ));
        }
        if entry.is_in_use() || entry.has_uploads() {
            return refuse(format!(
                "a container uses the new host's own copy of volume {name}: stop it, or choose another node"
            ));
        }
        if let VolumeMark::Marked(mark) = self.volume_mark(name)? {
            return Ok(Some(mark));
        }
        if is_same_volume {
            return Ok(None);
        }
        // At its next start, such a container would get the claimed volume instead of its own. A task runs only once.
        let users = self.0.volumes.get(name).map_err(io::Error::other)?.users;
        let mut users = users.iter().filter_map(|id| self.0.get(id));
        match users.find(|it| !it.record().config.managed || it.phase() != Phase::Exited) {
            Some(container) => refuse(format!(
                "the new host already has a volume named {name}, which the container {} mounts: remove that container, or choose another node",
                container.record().config.name
            )),
            None => Ok(None),
        }
    }

    fn retire_unclaimed(&self, entry: &Entry) -> io::Result<Option<String>> {
        let (store, name) = (&self.0.volumes, &entry.volume.name);
        let retired = retired_name(name, &crate::create::new_id()?);
        let mut index = lock(&store.index);
        let current = index.entries.get(name).map(std::sync::Arc::as_ptr);
        if current != Some(std::ptr::from_ref(entry)) {
            return Ok(None);
        }
        let volume = store.rename_retired(&mut index, name, &retired)?;
        tracing::warn!(
            volume = name,
            retired,
            "renamed this host's own volume, because other data takes its name"
        );
        super::moves::rewrite_record(&store.directory(&retired)?, &volume, META)?;
        Ok(Some(retired))
    }
}
