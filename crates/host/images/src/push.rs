//! `image push`: uploads the missing layers, then the configuration, and the manifest last, so that an interrupted push
//! leaves no tag behind.

mod error;
mod pack;
mod plan;

use futures_util::future::BoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use registry::{Destination, RegistryError, Upload};

use crate::built::Bundle;
use crate::catalog::{Images, Inner, Naming, Origin};
use crate::digest::Digest;
use crate::error::StoreError;
use crate::holds::Held;
use crate::progress::Progress;
use crate::pull::platform::Wanted;
use crate::pull::waits;
use crate::record::ImageId;
use crate::reference::Reference;
use crate::types::Auth;
pub use error::PushError;
use pack::Blob;
use plan::{Form, Part, PushPlan};

/// The number of layers that one push compresses and sends concurrently: dockerd's default `max-concurrent-uploads`.
const MAX_CONCURRENT_UPLOADS: usize = 5;

/// A manifest that a registry has accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pushed {
    /// Its name, with the tag.
    pub name: Reference,
    /// Its media type.
    pub media_type: String,
    /// Its digest.
    pub digest: Digest,
    /// Its size in bytes.
    pub size: u64,
}

impl Images {
    /// Pushes a tag, or all tags of the repository if there is none. The images must match `platform`, if given.
    pub fn push<'a>(
        &'a self,
        reference: &'a Reference,
        auth: Option<Auth>,
        platform: Option<Wanted>,
        progress: Progress,
    ) -> BoxFuture<'a, Result<Vec<Pushed>, PushError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.image_actions.time("push");
            let tags = self.tags_to_push(reference, platform.as_ref())?;
            progress.line(format!(
                "The push refers to repository [{}]",
                reference.name()
            ));
            let mut pushed = Vec::new();
            for (name, id) in tags {
                let (inner, target) = (self.inner.clone(), name.clone());
                let plan =
                    isolation::blocking::<_, PushError>(move || PushPlan::of(&inner, id, &target))
                        .await?;
                pushed.push(
                    self.execute_push(plan, name, auth.clone(), &progress)
                        .await?,
                );
            }
            Ok(pushed)
        })
    }

    /// Pushes a bundle that is not an image in this store, under the tag `name`.
    pub fn push_bundle<'a>(
        &'a self,
        bundle: &'a Bundle,
        name: Reference,
        auth: Option<Auth>,
        progress: Progress,
    ) -> BoxFuture<'a, Result<Pushed, PushError>> {
        Box::pin(async move {
            let (inner, target, copy) = (self.inner.clone(), name.clone(), bundle.clone());
            let plan = isolation::blocking::<_, PushError>(move || {
                PushPlan::of_bundle(&inner, &copy, &target)
            })
            .await?;
            let pushed = self.execute_push(plan, name, auth, &progress).await;
            let (inner, config) = (self.inner.clone(), bundle.id().0);
            isolation::blocking::<_, PushError>(move || Ok(inner.discard(vec![config])?)).await?;
            pushed
        })
    }

    async fn execute_push(
        &self,
        plan: PushPlan,
        name: Reference,
        auth: Option<Auth>,
        progress: &Progress,
    ) -> Result<Pushed, PushError> {
        let sources = plan
            .parts
            .iter()
            .flat_map(|part| part.sources.clone())
            .collect();
        let on_wait = waits(progress, name.tag().unwrap_or_default());
        let destination = self
            .registries()
            .destination(&name, &sources, auth, on_wait)
            .await;
        let push = Push {
            inner: &self.inner,
            destination: destination.map_err(|error| PushError::of(&name, error))?,
            name,
            progress,
        };
        push.image(plan).await
    }

    fn tags_to_push(
        &self,
        reference: &Reference,
        platform: Option<&Wanted>,
    ) -> Result<BTreeMap<Reference, ImageId>, PushError> {
        if reference.digest().is_some() {
            return Err(PushError::Invalid(
                "cannot push a digest reference: name a tag".to_owned(),
            ));
        }
        let mut tags = BTreeMap::new();
        for image in self.list() {
            let own = image
                .tags
                .iter()
                .filter(|tag| tag.name() == reference.name());
            tags.extend(own.map(|tag| (tag.clone(), image.clone())));
        }
        if tags.is_empty() {
            let name = reference.familiar_name();
            return Err(PushError::NotFound(format!(
                "An image does not exist locally with the tag: {name}"
            )));
        }
        tags.retain(|tag, _| reference.is_name_only() || tag == reference);
        if tags.is_empty() {
            return Err(PushError::NotFound(format!(
                "tag does not exist: {}",
                reference.familiar()
            )));
        }
        if let Some(platform) = platform {
            for (tag, image) in &tags {
                platform.require(&tag.familiar(), image)?;
            }
        }
        Ok(tags
            .into_iter()
            .map(|(tag, image)| (tag, image.id.clone()))
            .collect())
    }
}

/// The push of one tag.
struct Push<'a> {
    inner: &'a Arc<Inner>,
    destination: Destination,
    name: Reference,
    progress: &'a Progress,
}

impl Push<'_> {
    async fn image(self, plan: PushPlan) -> Result<Pushed, PushError> {
        let mut seen = BTreeSet::new();
        let mut layers = Vec::new();
        for part in plan.parts.iter().rev() {
            if seen.insert(&part.layer.blob) {
                self.progress.status(part.id(), "Preparing");
                let sent = self.layer(part);
                layers.push(
                    async move { Ok::<_, PushError>((part.layer.blob.clone(), sent.await?)) },
                );
            }
        }
        let sent = stream::iter(layers)
            .buffer_unordered(MAX_CONCURRENT_UPLOADS)
            .try_collect()
            .await?;
        self.config(&plan.config)
            .await
            .map_err(|error| self.failed(error))?;
        let (media_type, manifest) = plan.manifest(&sent);
        let (tag, size) = (self.name.tag().unwrap_or_default(), manifest.len() as u64);
        let digest = self
            .destination
            .put_manifest(tag, &media_type, &manifest)
            .await;
        let digest = digest.map_err(|error| self.failed(error))?;
        let naming = Naming {
            id: ImageId(plan.config.digest.clone()),
            manifests: vec![digest.clone()],
            names: vec![self.name.with_digest(digest.clone())],
        };
        let inner = self.inner.clone();
        if let Err(error) =
            isolation::blocking::<_, PushError>(move || remember(&inner, naming, &manifest)).await
        {
            // The push itself has succeeded.
            tracing::warn!(%error, "the digest of a pushed image could not be recorded");
        }
        self.progress
            .line(format!("{tag}: digest: {digest} size: {size}"));
        Ok(Pushed {
            name: self.name,
            media_type,
            digest,
            size,
        })
    }

    async fn config(&self, config: &Blob) -> Result<(), RegistryError> {
        if self.destination.has_blob(&config.digest).await? {
            return Ok(());
        }
        let path = &self.inner.store.blob_path(&config.digest);
        let upload = Upload {
            path,
            digest: &config.digest,
            size: config.size,
            on_sent: Arc::new(|_| {}),
        };
        self.destination.upload(&upload).await
    }

    /// Ensures that the registry has the layer, and returns the blob that it is stored as.
    async fn layer(&self, part: &Part) -> Result<Blob, PushError> {
        if let Some(blob) = &part.known
            && self.exists_or_mount(part, &blob.digest).await?
        {
            return Ok(blob.clone());
        }
        let packed;
        let (blob, path) = if part.form == Form::ToPack {
            let (store, layer, progress) = (
                self.inner.store.clone(),
                part.layer.clone(),
                self.progress.clone(),
            );
            packed = isolation::blocking::<_, PushError>(move || {
                Ok(pack::pack(&store, &layer, &progress)?)
            })
            .await?;
            (Blob::of(&packed), packed.path().to_owned())
        } else {
            (
                Blob::stored(&part.layer),
                self.inner.store.blob_path(&part.layer.blob),
            )
        };
        if part.known.as_ref() != Some(&blob) && self.exists_or_mount(part, &blob.digest).await? {
            return Ok(blob);
        }
        let on_sent = Arc::new(self.progress.meter(part.id(), "Pushing", blob.size));
        let upload = Upload {
            path: &path,
            digest: &blob.digest,
            size: blob.size,
            on_sent,
        };
        self.destination
            .upload(&upload)
            .await
            .map_err(|error| self.failed(error))?;
        self.progress.status(part.id(), "Pushed");
        Ok(blob)
    }

    /// Returns whether the repository has the blob, after trying to mount it from another repository.
    async fn exists_or_mount(&self, part: &Part, digest: &Digest) -> Result<bool, PushError> {
        if self
            .destination
            .has_blob(digest)
            .await
            .map_err(|error| self.failed(error))?
        {
            self.progress.status(part.id(), "Layer already exists");
            return Ok(true);
        }
        for source in &part.sources {
            if self.destination.mount(digest, source).await {
                self.progress
                    .status(part.id(), format!("Mounted from {source}"));
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn failed(&self, error: RegistryError) -> PushError {
        PushError::of(&self.name, error)
    }
}

/// Records the image's digest reference, from which later pushes learn where its layers can be mounted from.
fn remember(inner: &Inner, naming: Naming, manifest: &[u8]) -> Result<(), PushError> {
    if inner.state().get(&naming.id).is_none() {
        return Ok(());
    }
    let _hold = inner.holds.take([Held::Blob(Digest::of(manifest))]);
    inner.store.write_document(manifest)?;
    inner.record(&[naming], Origin::Known)?;
    Ok(())
}

impl From<isolation::Unfinished> for PushError {
    fn from(why: isolation::Unfinished) -> Self {
        StoreError::new("push the image", why.into()).into()
    }
}
