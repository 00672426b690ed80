//! The images that a stack's files build, and what the manager has under the names of its images.

use std::collections::BTreeSet;
use std::path::PathBuf;

use api_types::image::Image;
use api_types::service::ServiceSpec;
use compose::Texts;
use compose::stack::protect::PROTECTED;
use compose::stack::{Found, IMAGE, Stack};
use futures_util::future::join_all;
use notation::reference::never_a_short_id;

use super::taken::Taken;
use crate::compose::Images;
use client::Result;
use commands::build::Built;
use console::reference::Reference;
use console::session::{Session, object};

/// Names have their default tag.
pub(super) struct Builds {
    /// The images of the services that have a `build` key.
    names: BTreeSet<String>,
    /// The IDs that this deploy has built, by name. Another build may have taken a name since.
    ids: Texts,
    results: Vec<Built>,
    /// In a dry run, those that the deploy would build.
    planned: BTreeSet<String>,
    pub(super) taken: Taken,
}

/// What a deploy does with the name of an image.
#[derive(Debug, PartialEq)]
pub(super) enum Source {
    /// The manager pins it.
    Manager,
    /// This deploy has built what a registry has under this digest.
    Pushed(String),
    /// The registry is asked.
    Registry,
    /// Another deploy has built what the name means on the manager, so a service with a digest stays with its registry.
    OtherDeploy,
    /// The manager lacks it, so a service that is pinned keeps what was built on another one.
    Missing,
}

pub(super) fn with_tag(name: &str) -> Option<String> {
    Some(Reference::parse(name).ok()?.with_default_tag().to_string())
}

pub(super) async fn inspect(session: &Session, name: &str) -> Result<Image> {
    let path = object("/images", &never_a_short_id(name), "/json")?;
    session.client.get(&path, &[]).await
}

impl Builds {
    pub(super) fn new(names: impl Iterator<Item = String>, built: Images, taken: Taken) -> Builds {
        let ids = built.ids.into_iter();
        Builds {
            results: built.builds,
            taken,
            planned: BTreeSet::new(),
            names: names.filter_map(|it| with_tag(&it)).collect(),
            ids: (ids.filter_map(|(name, id)| Some((with_tag(&name)?, id)))).collect(),
        }
    }

    /// The ID of the image that this deploy has built or taken for a service.
    pub(super) fn id_for(&self, spec: &ServiceSpec) -> Option<&str> {
        if let Some(taken) = self.taken.get(&spec.name) {
            return taken.id.as_deref();
        }
        self.id_of(spec.labels.get(IMAGE)?)
    }

    /// The ID of the image that this deploy has built under this name.
    pub(super) fn id_of(&self, name: &str) -> Option<&str> {
        self.ids.get(&with_tag(name)?).map(String::as_str)
    }

    /// The files that this deploy's build of that image has taken. `None` if they cannot be listed.
    pub(super) fn taken_files(&self, name: &str) -> Option<BTreeSet<PathBuf>> {
        let built = self
            .results
            .iter()
            .filter(|it| Some(&*it.id) == self.id_of(name));
        let lists: Result<Vec<_>> = built.map(Built::taken_files).collect();
        Some(lists.ok()?.into_iter().flatten().collect())
    }

    /// Whether the service's image comes from a build, and not from a registry.
    pub(super) fn is_own(&self, spec: &ServiceSpec) -> bool {
        let name = spec.labels.get(IMAGE).and_then(|it| with_tag(it));
        self.id_for(spec).is_some() || name.is_some_and(|it| self.planned.contains(&it))
    }

    /// Names the images that a real deploy would build.
    pub(super) fn plan(&mut self, names: impl Iterator<Item = String>) {
        self.planned = names.filter_map(|it| with_tag(&it)).collect();
    }

    pub(super) async fn source(&self, session: &Session, image: &Reference) -> Result<Source> {
        let name = image.to_string();
        if let Some(id) = self.ids.get(&name) {
            let digests = inspect(session, id).await?.repo_digests;
            let mut pushed = digests.iter().filter_map(|it| Reference::parse(it).ok());
            let digest = pushed.find(|it| it.name == image.name);
            let digest = digest.and_then(|it| it.digest);
            return Ok(digest.map_or(Source::Manager, Source::Pushed));
        }
        if self.planned.contains(&name) {
            return Ok(Source::Manager);
        }
        if !self.names.contains(&name) {
            return Ok(Source::Registry);
        }
        let is_only_here = commands::service::spec::is_only_here(session, image).await;
        Ok(match inspect(session, &name).await {
            Ok(it) if is_only_here && it.metadata.stack_tags.contains_key(&name) => {
                Source::OtherDeploy
            }
            Ok(_) if is_only_here => Source::Manager,
            Err(err) if err.is_not_found() => Source::Missing,
            // A deployer sees no images.
            Ok(_) | Err(client::Error::Api { status: 403, .. }) => Source::Registry,
            Err(err) => return Err(err),
        })
    }

    /// Warns of the volumes that images declare and that the files do not mount, if the manager has those images.
    pub(super) async fn warn_of_volumes(&self, session: &Session, stack: &Stack, found: &Found) {
        let image_of = |spec: &ServiceSpec| {
            let named = found.images.get(&spec.name).map(|it| it.name.as_str());
            self.id_for(spec).or(named).map(str::to_owned)
        };
        let names = BTreeSet::from_iter(stack.services.iter().filter_map(image_of));
        let images = join_all(names.iter().map(|it| inspect(session, it))).await;
        for (name, image) in names.iter().zip(images) {
            let Some(config) = image.ok().and_then(|it| it.config) else {
                continue;
            };
            let users = stack
                .services
                .iter()
                .filter(|it| !it.labels.contains_key(PROTECTED));
            for spec in users.filter(|it| image_of(it).as_ref() == Some(name)) {
                let warnings = compose::stack::unmounted_volumes(spec, config.volumes.keys());
                crate::project::warn(session, &warnings);
            }
        }
    }
}
