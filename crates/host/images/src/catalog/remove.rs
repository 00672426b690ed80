//! Removes names and images, with the rules and messages of `docker image rm`.

use std::collections::BTreeSet;
use std::sync::MutexGuard;

use super::state::Stored;
use super::{Images, lookup};
use crate::error::{LookupError, RemoveError, StoreError};
use crate::record::ImageId;
use crate::reference::Reference;
use crate::types::{ContainerUse, Removed};

/// The length of a container ID in messages.
const SHORT_ID: usize = 12;

/// A reason why an image cannot be deleted.
struct Conflict {
    /// Whether the conflict applies even with force.
    hard: bool,
    why: String,
}

impl Images {
    /// Untags or deletes an image, like `docker image rm`: removing the last name deletes the image. `in_use` returns
    /// the containers that use an image, and must not change images. Layers that containers hold stay until they are
    /// released and [`Images::gc`] runs. Blocks for a disk sync.
    pub fn remove(
        &self,
        name_or_id: &str,
        force: bool,
        in_use: &dyn Fn(&ImageId) -> Vec<ContainerUse>,
    ) -> Result<Vec<Removed>, RemoveError> {
        let _timer = metrics::RECORDED.image_actions.time("delete");
        let write = self.inner.lock_writes();
        let by_id = !lookup::is_name(&self.inner.state(), name_or_id);
        let damaged = lookup::damaged_by_name(&self.inner.state(), name_or_id);
        if let Some(damaged) = damaged.filter(|_| by_id) {
            return self.remove_damaged(&write, damaged, force, in_use);
        }
        let id = match self.inspect(name_or_id) {
            Ok(image) => image.id.clone(),
            Err(error) => {
                let damaged = lookup::damaged_by_id(&self.inner.state(), name_or_id);
                return self.remove_damaged(&write, damaged.ok_or(error)?, force, in_use);
            }
        };
        let mut stored = match self.inner.state().get(&id) {
            Some(known) => known.stored.clone(),
            None => return Err(LookupError::NotFound(name_or_id.to_owned()).into()),
        };
        let containers = in_use(&id);
        let mut removed = Vec::new();
        if by_id {
            if is_single(&stored) {
                self.check(&stored, &containers, force, &[Check::Stopped])?;
                untag_all(&mut stored, &mut removed);
            }
        } else {
            let must_force = !force && is_single(&stored);
            if let Some(container) = containers.first().filter(|_| must_force) {
                return Err(RemoveError::Conflict(format!(
                    "remove repository reference {name_or_id:?} (must force) - container {} is using its referenced image {}",
                    short(&container.id),
                    id.short()
                )));
            }
            untag(&mut stored, name_or_id, &mut removed)?;
            if stored.names().next().is_some() {
                self.inner.commit(&write, vec![stored], &[])?;
                return Ok(removed);
            }
        }
        if let Err(conflict) = self.check(
            &stored,
            &containers,
            force,
            &[Check::Referenced, Check::Stopped],
        ) {
            // The requested name is removed, so it is not an error that the image remains. It is now dangling.
            if by_id {
                return Err(conflict);
            }
            self.inner.commit(&write, vec![stored], &[])?;
            return Ok(removed);
        }
        removed.extend(self.delete(&write, stored)?.0);
        Ok(removed)
    }

    /// Deletes an image with its names and the data that only it needed. Returns the steps and the bytes freed.
    pub(super) fn delete(
        &self,
        write: &MutexGuard<'_, ()>,
        mut stored: Stored,
    ) -> Result<(Vec<Removed>, u64), StoreError> {
        let id = stored.id.clone();
        let mut removed = Vec::new();
        untag_all(&mut stored, &mut removed);
        let needs = self.inner.needs_of(&id);
        let chain = self
            .inner
            .state()
            .get(&id)
            .map(|known| known.chain.clone())
            .unwrap_or_default();
        self.inner
            .commit(write, Vec::new(), std::slice::from_ref(&id))?;
        removed.push(Removed::Deleted(id.to_string()));
        let freed = self.inner.remove_unreferenced(needs.into_iter())?;
        let gone = chain
            .iter()
            .rev()
            .filter(|chain_id| matches!(self.inner.store.layer(chain_id), Ok(None)));
        removed.extend(gone.map(|chain_id| Removed::Deleted(chain_id.to_string())));
        Ok((removed, freed.bytes))
    }

    /// Deletes an unusable image, with all its names and the data that only it needed.
    fn remove_damaged(
        &self,
        write: &MutexGuard<'_, ()>,
        mut stored: Stored,
        force: bool,
        in_use: &dyn Fn(&ImageId) -> Vec<ContainerUse>,
    ) -> Result<Vec<Removed>, RemoveError> {
        let id = stored.id.clone();
        self.check(&stored, &in_use(&id), force, &[Check::Stopped])?;
        let mut removed = Vec::new();
        untag_all(&mut stored, &mut removed);
        self.inner
            .commit(write, Vec::new(), std::slice::from_ref(&id))?;
        removed.push(Removed::Deleted(id.to_string()));
        self.inner.remove_all_unreferenced()?;
        Ok(removed)
    }

    /// Whether the image may be deleted; `soft` are the checks that force overrides.
    fn check(
        &self,
        stored: &Stored,
        containers: &[ContainerUse],
        force: bool,
        soft: &[Check],
    ) -> Result<(), RemoveError> {
        let has_children = self.inner.state().parents().contains(&stored.id);
        let soft = if force { &[] } else { soft };
        let checks = [Check::Children, Check::Running].iter().chain(soft);
        for check in checks {
            if let Some(conflict) = check.find(stored, containers, has_children) {
                let must = if conflict.hard {
                    "cannot be forced"
                } else {
                    "must be forced"
                };
                return Err(RemoveError::Conflict(format!(
                    "delete {} ({must}) - {}",
                    stored.id.short(),
                    conflict.why
                )));
            }
        }
        Ok(())
    }
}

#[derive(Debug, Clone, Copy)]
enum Check {
    Children,
    Running,
    Referenced,
    Stopped,
}

impl Check {
    fn find(
        self,
        stored: &Stored,
        containers: &[ContainerUse],
        has_children: bool,
    ) -> Option<Conflict> {
        let container = |running: bool| {
            containers
                .iter()
                .find(|container| container.running == running)
        };
        match self {
            Self::Children => has_children.then(|| Conflict {
                hard: true,
                why: "image has dependent child images".to_owned(),
            }),
            Self::Running => container(true).map(|container| Conflict {
                hard: true,
                why: format!(
                    "image is being used by running container {}",
                    short(&container.id)
                ),
            }),
            Self::Referenced => stored.names().next().is_some().then(|| Conflict {
                hard: false,
                why: "image is referenced in multiple repositories".to_owned(),
            }),
            Self::Stopped => container(false).map(|container| Conflict {
                hard: false,
                why: format!(
                    "image is being used by stopped container {}",
                    short(&container.id)
                ),
            }),
        }
    }
}

fn short(id: &str) -> &str {
    id.get(..SHORT_ID).unwrap_or(id)
}

/// Whether the names are at most one tag and digests of the same repository, so that removing by ID is not ambiguous.
fn is_single(stored: &Stored) -> bool {
    if stored.names().count() <= 1 {
        return true;
    }
    let repositories: BTreeSet<String> = stored.digests.iter().map(Reference::name).collect();
    let mut tags = stored.tags.iter();
    let first = tags.next().or(stored.digests.first()).map(Reference::name);
    tags.next().is_none()
        && repositories.len() == 1
        && first.is_some_and(|name| repositories.contains(&name))
}

/// Removes the name, and the digests of its repository if no tag of that repository remains.
fn untag(stored: &mut Stored, text: &str, removed: &mut Vec<Removed>) -> Result<(), RemoveError> {
    let name = Reference::parse_normalized(text)
        .map_err(LookupError::from)?
        .or_latest();
    // If a name has both a digest and a tag, the digest wins.
    let exact = name
        .digest()
        .map_or_else(|| name.clone(), |digest| name.with_digest(digest.clone()));
    if !stored.forget(&exact) {
        return Err(LookupError::NotFound(name.familiar()).into());
    }
    removed.push(Removed::Untagged(exact.familiar()));
    let repository = exact.name();
    if exact.digest().is_some() || stored.tags.iter().any(|tag| tag.name() == repository) {
        return Ok(());
    }
    let orphans: Vec<Reference> = stored
        .digests
        .iter()
        .filter(|d| d.name() == repository)
        .cloned()
        .collect();
    for orphan in orphans {
        stored.forget(&orphan);
        removed.push(Removed::Untagged(orphan.familiar()));
    }
    Ok(())
}

fn untag_all(stored: &mut Stored, removed: &mut Vec<Removed>) {
    let names: Vec<Reference> = stored.names().cloned().collect();
    for name in names {
        stored.forget(&name);
        removed.push(Removed::Untagged(name.familiar()));
    }
}
