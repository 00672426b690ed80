//! Names images and records new ones.

use std::collections::BTreeSet;

use super::state::Stored;
use super::{Images, Inner};
use crate::digest::Digest;
use crate::error::{StoreError, TagError};
use crate::record::ImageId;
use crate::reference::Reference;
use crate::timestamp;

/// What to record about an image: a new image, or additions to an existing one.
#[derive(Debug, Clone)]
pub(crate) struct Naming {
    pub(crate) id: ImageId,
    /// Its manifests' blobs.
    pub(crate) manifests: Vec<Digest>,
    /// Names with a tag or a digest.
    pub(crate) names: Vec<Reference>,
}

impl Images {
    /// Adds the name `target` to the image `source`, and removes it from any other image. Blocks for a disk sync.
    pub fn tag(&self, source: &str, target: &str) -> Result<ImageId, TagError> {
        let _timer = metrics::RECORDED.image_actions.time("tag");
        let id = self.inspect(source)?.id.clone();
        let target = Reference::parse_normalized(target)?.or_latest();
        if target.digest().is_some() {
            return Err(TagError::DigestReference);
        }
        if target.familiar_name() == "sha256" {
            return Err(TagError::Ambiguous);
        }
        let naming = Naming {
            id: id.clone(),
            manifests: Vec::new(),
            names: vec![target],
        };
        self.inner.record(&[naming], Origin::Known)?;
        Ok(id)
    }
}

/// Where an image or its names came from. The blobs and layers of a new image are already in place and synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin<'a> {
    /// A pull.
    Registry,
    /// A load, an import, or a commit on top of this parent.
    Local(Option<&'a ImageId>),
    /// A build, with the stack whose deploy it is part of.
    Build(Option<&'a str>),
    /// A deployer's build for this stack.
    Deployer(&'a str),
    /// A tag or a push. If the image is missing, it was removed in the meantime.
    Known,
}

impl Inner {
    /// Records images and their names atomically. Names of other images move to these; each moved name is returned with
    /// its previous image. An image that is listed twice gets the names of both entries.
    pub(crate) fn record(
        &self,
        namings: &[Naming],
        origin: Origin<'_>,
    ) -> Result<Vec<(Reference, ImageId)>, StoreError> {
        let write = self.lock_writes();
        let now = timestamp::now();
        let mut puts: Vec<Stored> = Vec::new();
        let mut moved = Vec::new();
        for naming in namings {
            let known = puts.iter().position(|put| put.id == naming.id);
            let at = match known {
                Some(at) => at,
                None => {
                    let stored = self.state().stored(&naming.id);
                    if stored.is_none() && origin == Origin::Known {
                        let gone = std::io::Error::new(
                            std::io::ErrorKind::NotFound,
                            "it was removed in the meantime",
                        );
                        return Err(StoreError::new(
                            format!("name the image {}", naming.id),
                            gone,
                        ));
                    }
                    puts.push(stored.unwrap_or_else(|| Stored {
                        pulled: Some(now),
                        ..Stored::new(naming.id.clone())
                    }));
                    puts.len() - 1
                }
            };
            puts[at].add(naming, origin, now);
            self.note_use(&naming.id);
        }
        self.take_names_from_others(namings, &mut puts, &mut moved);
        // A deploy may have read the name just now.
        moved.iter().for_each(|(_, id)| self.note_use(id));
        self.commit(&write, puts, &[])?;
        Ok(moved)
    }

    fn take_names_from_others(
        &self,
        namings: &[Naming],
        puts: &mut Vec<Stored>,
        moved: &mut Vec<(Reference, ImageId)>,
    ) {
        let state = self.state();
        for naming in namings {
            for name in &naming.names {
                for put in puts.iter_mut().filter(|put| put.id != naming.id) {
                    put.forget(name);
                }
                let Some(owner) = state
                    .named(name)
                    .filter(|owner| owner.stored.id != naming.id)
                else {
                    continue;
                };
                let id = &owner.stored.id;
                moved.push((name.clone(), id.clone()));
                if !puts.iter().any(|put| put.id == *id) {
                    let mut loser = owner.stored.clone();
                    loser.forget(name);
                    puts.push(loser);
                }
            }
        }
    }
}

impl Stored {
    fn add(&mut self, naming: &Naming, origin: Origin<'_>, now: i64) {
        let (is_replaceable, stack) = match origin {
            // Whoever builds without a name uses the ID.
            Origin::Build(stack) => (!naming.names.is_empty(), stack),
            Origin::Deployer(stack) => {
                self.built_for.insert(stack.to_owned());
                (true, None)
            }
            _ => (false, None),
        };
        self.built = is_replaceable && (self.built || self.pulled.is_some());
        // Once anything other than a pull has touched an image, a registry may be unable to restore it.
        self.pulled = (self.pulled.is_some() && origin == Origin::Registry).then_some(now);
        if let Origin::Local(Some(parent)) = origin {
            self.parent = Some(parent.clone());
        }
        self.manifests.extend(naming.manifests.iter().cloned());
        let (digests, tags): (BTreeSet<_>, BTreeSet<_>) = naming
            .names
            .iter()
            .cloned()
            .partition(|name| name.digest().is_some());
        if !tags.is_empty() {
            self.last_tagged = Some(now);
        }
        let owned = |tag: &Reference| (tag.clone(), stack.map(str::to_owned));
        self.tagged_for.extend(tags.iter().map(owned));
        self.tags.extend(tags);
        self.digests.extend(digests);
    }
}
