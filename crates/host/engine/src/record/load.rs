//! Loads this host's containers at startup, and decides what may be deleted.
//!
//! Only marked containers are deleted: those whose directory is marked as unfinished or was renamed on removal. Nothing
//! is deleted because something is missing. An unreadable container is logged and left untouched, with its files,
//! volumes and processes.

use super::file::{self, Content, Unreadable};
use super::{ContainerRecord, State, released};
use crate::files;
use crate::paths::Paths;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

/// The containers found on disk.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    pub(crate) containers: Vec<(ContainerRecord, State)>,
    /// Partly created or partly removed containers, whose remains are deleted.
    pub(crate) gone: BTreeSet<String>,
    /// The containers in `gone` whose anonymous volumes are kept.
    pub(crate) leave_volumes: BTreeSet<String>,
    /// Containers whose record cannot be read. They are left untouched.
    pub(crate) unreadable: BTreeSet<String>,
}

/// Reads all containers. `data_root` may hold what version 0.1.0 wrote.
pub(crate) fn load(paths: &Paths, data_root: &Path) -> io::Result<Loaded> {
    let mut loaded = Loaded::default();
    let mut ids = BTreeSet::new();
    for name in paths.containers()? {
        match Paths::removed_id(&name) {
            Some((id, volumes)) => {
                loaded
                    .leave_volumes
                    .extend((!volumes).then(|| id.to_owned()));
                loaded.gone.insert(id.to_owned())
            }
            None => ids.insert(name),
        };
    }
    ids.extend(paths.roots()?);
    let mut unreadable = BTreeMap::new();
    for id in ids.difference(&loaded.gone.clone()) {
        match read(&paths.container(id), id) {
            Ok(content) => {
                if !content.record.config.auto_remove && paths.is_unfinished(id) {
                    paths.finished(id)?;
                }
                loaded.containers.push((content.record, content.state));
            }
            Err(_) if paths.is_unfinished(id) => drop(loaded.gone.insert(id.clone())),
            // The directory was empty and the container has no root.
            Err(_)
                if matches!(disk::exists(&paths.rootfs(id)), Ok(false))
                    && is_removed(&paths.container(id)) => {}
            Err(why) => drop(unreadable.insert(id.clone(), why)),
        }
    }
    if !unreadable.is_empty() {
        let found = elsewhere(paths, data_root, &mut unreadable);
        loaded.containers.extend(found);
    }
    for (id, why) in &unreadable {
        let (files, root) = (paths.container(id), paths.rootfs(id));
        tracing::error!(
            container = id,
            "the record of this container cannot be read: {why}. It is left alone with all that belongs to it. \
             To recover it, restore {}; to discard it, remove {} and {}",
            files.join(file::NAME).display(),
            files.display(),
            root.display(),
        );
    }
    loaded.unreadable = unreadable.into_keys().collect();
    for (record, state) in &mut loaded.containers {
        if state.phase != super::Phase::Created {
            // Version 0.1.0 gave its one run no number.
            state.run = state.run.max(1);
        }
        // The data root may have been moved.
        record.log_path = paths.log(&record.id);
    }
    Ok(loaded)
}

/// Removes the directory if it is empty, and returns whether it did.
fn is_removed(directory: &Path) -> bool {
    std::fs::remove_dir(directory).is_ok()
}

fn read(directory: &Path, id: &str) -> Result<Content, Unreadable> {
    let content = file::read(&directory.join(file::NAME))?;
    if content.record.id != id {
        return Err(Unreadable::Damaged(
            "it belongs to another container".into(),
        ));
    }
    if content.cut {
        tracing::warn!(
            container = id,
            "the last change of this container's record is damaged: using the previous one"
        );
    }
    Ok(content)
}

/// Recovers unreadable containers from their record's copy or the database of version 0.1.0. If this is interrupted,
/// the next start repeats it.
fn elsewhere(
    paths: &Paths,
    data_root: &Path,
    unreadable: &mut BTreeMap<String, Unreadable>,
) -> Vec<(ContainerRecord, State)> {
    let mut released = released::read(data_root).unwrap_or_else(|error| {
        tracing::error!(%error, "the database of version 0.1.0 cannot be read");
        BTreeMap::new()
    });
    let mut found = Vec::new();
    let mut taken_over = 0;
    unreadable.retain(|id, why| {
        if let Unreadable::Later(_) = why {
            return true;
        }
        let copy = read(&paths.rootfs(id), id);
        let has_copy = copy.is_ok();
        let (record, state) = if let Ok(copy) = copy {
            tracing::error!(
                container = id,
                "the record of this container cannot be read: {why}. Using the copy from the container's creation"
            );
            (copy.record, copy.state)
        } else if let Some(row) = released.remove(id) {
            taken_over += 1;
            row
        } else {
            return true;
        };
        if let Err(error) = restore(paths, &record, &state, has_copy) {
            // The container's next change writes the record again.
            tracing::warn!(container = id, %error, "the record of this container cannot be written");
        }
        found.push((record, state));
        false
    });
    if taken_over > 0 {
        tracing::info!(
            containers = taken_over,
            "migrated containers from version 0.1.0"
        );
    }
    found
}

/// Rewrites the record, its copy if that is missing, and any files lost with them. Existing files are kept until their
/// replacements are on disk.
fn restore(
    paths: &Paths,
    record: &ContainerRecord,
    state: &State,
    has_copy: bool,
) -> io::Result<()> {
    let directory = paths.container(&record.id);
    if !disk::exists(&directory)? {
        files::make_directory(&directory, files::PRIVATE)?;
        files::write(&directory, &record.config, &record.process.hostname)?;
    }
    let line = file::line(record, state);
    if !has_copy {
        file::replace(&paths.rootfs(&record.id).join(file::NAME), &line)?;
    }
    file::replace(&directory.join(file::NAME), &line)
}
