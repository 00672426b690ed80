//! Resolves base images. A local image wins, so a build needs no registry unless a pull is requested.

use std::sync::Arc;

use dockerfile::{ImageRef, Platform};
use images::{Digest, ImageId, ImageRecord, PullError, WantedPlatform};
use notation::reference::never_a_short_id;
use serde::Deserialize;
use serde_json::Value;

use super::Build;
use crate::cancel::cancelable;
use crate::deployers::SHARED;
use crate::progress::Vertex;
use crate::session::credentials;
use crate::snapshot::Snapshot;
use crate::{Error, NamedContext, Result};

/// A base image. Its layers are held even if the image is removed.
#[derive(Clone)]
pub(crate) struct Base {
    pub(crate) id: Digest,
    pub(crate) document: Value,
    pub(crate) snapshot: Snapshot,
}

impl Base {
    fn new(document: &[u8], snapshot: Snapshot) -> Result<Self> {
        Ok(Self {
            id: Digest::of(document),
            document: serde_json::from_slice(document).map_err(Error::failed)?,
            snapshot,
        })
    }

    pub(super) fn for_planner(&self) -> Result<dockerfile::Base> {
        let text = |key| self.document[key].as_str().unwrap_or_default().to_owned();
        let platform = Platform {
            os: text("os"),
            architecture: text("architecture"),
            variant: text("variant"),
        };
        Ok(dockerfile::Base {
            config: Option::deserialize(&self.document["config"])
                .map_err(Error::failed)?
                .unwrap_or_default(),
            platform: Platform::parse(&platform.to_string()).or_else(|_| host_platform())?,
            digest: String::new(),
        })
    }
}

pub(super) fn host_platform() -> Result<Platform> {
    Platform::parse(&WantedPlatform::host().to_string()).map_err(Error::failed)
}

pub(super) fn wanted(platform: &Platform) -> Result<WantedPlatform> {
    WantedPlatform::parse(&platform.to_string()).map_err(Error::invalid)
}

impl Build<'_> {
    pub(super) async fn base(&self, image: &ImageRef, vertex: &Vertex) -> Result<Base> {
        if let Some(stack) = &self.request.deployer_stack {
            let id = self.base_of_deployer(stack, image, vertex).await?;
            return self.hold(id, &image.name).await;
        }
        for context in self.request.contexts.values() {
            if let NamedContext::Solved(solved) = context
                && Digest::of(&solved.config()).as_str() == image.name
            {
                return Base::new(&solved.config(), solved.0.root.clone());
            }
        }
        let (images, name, platform) = (&self.shared.images, &image.name, wanted(&image.platform)?);
        let asked = never_a_short_id(name);
        let named = images.inspect(&asked).ok();
        let digits = asked.trim_start_matches("sha256:");
        let by_id = named
            .as_ref()
            .is_some_and(|found| found.id.hex().starts_with(digits));
        let fitting = named
            .clone()
            .filter(|found| by_id || platform.fits(found))
            .or_else(|| self.foreign(image));
        let id = match fitting {
            Some(here) if by_id || !self.request.pull => here.id.clone(),
            _ if self.checks_only => {
                let peeked = images
                    .peek(
                        name,
                        credentials(&*self.session, name, vertex).await,
                        &platform,
                    )
                    .await;
                return Base::new(
                    &peeked.map_err(|error| unresolved(name, &error))?.config,
                    Snapshot::default(),
                );
            }
            fitting => match (self.pull(image, &platform, vertex).await, fitting, named) {
                (Ok(id), ..) => id,
                (Err(PullError::Registry(why)), Some(here), _) => {
                    vertex.warn(format!(
                        "using the local copy of {name} because its registry does not respond: {why}"
                    ));
                    here.id.clone()
                }
                // No platform was requested; the planner warns.
                (Err(_), None, Some(here))
                    if self.request.platforms.is_empty() && platform == WantedPlatform::host() =>
                {
                    here.id.clone()
                }
                (Err(error), ..) => return Err(unresolved(name, &error)),
            },
        };
        self.hold(id, name).await
    }

    /// This host's other images may be another stack's, or pulled with its credentials. So the registry must admit the deployer.
    async fn base_of_deployer(
        &self,
        stack: &String,
        image: &ImageRef,
        vertex: &Vertex,
    ) -> Result<ImageId> {
        let (images, name) = (&self.shared.images, &image.name);
        let own = images
            .inspect(&never_a_short_id(name))
            .ok()
            .filter(|it| it.built_for.contains(stack));
        let familiar = images::Reference::parse_normalized(name).map(|it| {
            // Only the first part of a name can have a port.
            format!(
                "{}:{}",
                it.familiar_name().replace(':', "-"),
                it.tag().unwrap_or("latest")
            )
        });
        let shared = format!("{SHARED}/{}", familiar.unwrap_or_default());
        let (platform, is_tag) = (wanted(&image.platform)?, !name.contains('@'));
        let tagged = images
            .inspect(&shared)
            .ok()
            .filter(|it| is_tag && platform.fits(it));
        if let Some(here) = own.or(tagged) {
            return Ok(here.id.clone());
        }
        let pulled = self.pull_by_digest(name, &platform, vertex).await;
        pulled.map_err(|error| {
let advice = is_tag.then(|| format!("; a deployer builds on an image of the manager only if an admin has tagged it as {shared}"));
Error::failed(format!("failed to resolve source metadata for {name}: {error}{}", advice.unwrap_or_default()))
})
    }

    async fn hold(&self, id: ImageId, name: &str) -> Result<Base> {
        let (images, gone) = (
            self.shared.images.clone(),
            format!("{name} was just removed; build again"),
        );
        cancelable(move |_| {
            let snapshot = images.chain_of(&id).map_err(Error::because(&gone))?;
            Base::new(&images.document(&id).map_err(Error::failed)?, snapshot)
        })
        .await
    }

    fn foreign(&self, image: &ImageRef) -> Option<Arc<ImageRecord>> {
        let id = self.shared.cache.foreign(&foreign_name(image))?;
        self.shared.images.inspect(id.as_str()).ok()
    }

    async fn pull(
        &self,
        image: &ImageRef,
        platform: &WantedPlatform,
        vertex: &Vertex,
    ) -> Result<ImageId, PullError> {
        let (images, name) = (&self.shared.images, &image.name);
        if *platform == WantedPlatform::host() {
            let auth = credentials(&*self.session, name, vertex).await;
            return Ok(images.pull(name, auth, None, vertex.transfers()).await?.id);
        }
        let id = self.pull_by_digest(name, platform, vertex).await?;
        self.shared
            .cache
            .put_foreign(foreign_name(image), id.clone());
        Ok(id)
    }

    /// Pulls an image, and leaves this host's tag as it is.
    async fn pull_by_digest(
        &self,
        name: &str,
        platform: &WantedPlatform,
        vertex: &Vertex,
    ) -> Result<ImageId, PullError> {
        let (images, mut name) = (&self.shared.images, name.to_owned());
        let auth = credentials(&*self.session, &name, vertex).await;
        if !name.contains('@') {
            let digest = images.distribution(&name, auth.clone()).await?.digest;
            name = format!("{name}@{digest}");
        }
        let platform = platform.to_string();
        Ok(images
            .pull(&name, auth, Some(&platform), vertex.transfers())
            .await?
            .id)
    }
}

fn foreign_name(image: &ImageRef) -> String {
    format!("{} {}", image.name, image.platform)
}

fn unresolved(name: &str, error: &PullError) -> Error {
    let message = format!("failed to resolve source metadata for {name}: {error}");
    match error {
        PullError::NotFound(_) | PullError::Denied(_) | PullError::Platform(_) => {
            Error::not_found(message)
        }
        PullError::Registry(_) => Error::failed(format!(
            "{message}; the image is not on this host: pull, load or build it first"
        )),
        _ => Error::failed(message),
    }
}
