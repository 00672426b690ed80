//! `image pull`: from a registry, by tag or by digest.

pub(crate) mod explain;
mod layer;
pub(crate) mod peek;
pub(crate) mod peer;
pub(crate) mod platform;
mod shared;
mod sources;
mod tags;
mod transfer;
mod write_behind;

use futures_util::future::BoxFuture;
use std::sync::Arc;

use registry::{OnWait, Registries, Repository, Settings, SettingsError};
use tokio::sync::Semaphore;

use crate::catalog::{Images, Inner, Naming, Origin};
use crate::digest::Digest;
use crate::document::{ConfigDocument, Descriptor, FetchedManifest, MANIFEST_TYPES, Manifest};
use crate::error::{FormatError, OpenError, PullError};
use crate::layers::LayerPlan;
use crate::progress::Progress;
use crate::record::ImageId;
use crate::reference::Reference;
use crate::types::{Auth, Config, Distribution, Platform, Pulled};
use explain::explain;
use platform::Wanted;

/// The number of layers fetched and unpacked concurrently, across all pulls on this host. This is twice dockerd's
/// default `max-concurrent-downloads`, because some layers wait for the network and others for the disk.
const MAX_CONCURRENT_DOWNLOADS: usize = 6;

/// State shared by all pulls.
pub(crate) struct Puller {
    pub(crate) registries: Registries,
    downloads: Semaphore,
    /// Pulls in progress.
    flights: shared::Flights,
    /// Blob downloads in progress.
    blobs: layer::BlobLocks,
}

impl Puller {
    pub(crate) fn new(config: &Config) -> Result<Self, OpenError> {
        let settings = Settings {
            insecure: config.insecure_registries.clone(),
            ..Settings::default()
        };
        Ok(Self {
            registries: Registries::new(settings)?,
            downloads: Semaphore::new(MAX_CONCURRENT_DOWNLOADS),
            flights: shared::Flights::default(),
            blobs: layer::BlobLocks::default(),
        })
    }
}

/// Identifies a pull. Equal requests share one download.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Request {
    reference: Reference,
    auth: Option<Auth>,
    platform: Option<Wanted>,
}

impl Images {
    /// Pulls an image by tag or digest for `platform` (`None` means the host's). Concurrent equal requests share one
    /// download, which is aborted when the last caller is dropped. If the reference has a digest, its tag is not set.
    pub fn pull<'a>(
        &'a self,
        reference: &'a str,
        auth: Option<Auth>,
        platform: Option<&'a str>,
        progress: Progress,
    ) -> BoxFuture<'a, Result<Pulled, PullError>> {
        Box::pin(async move {
            let _timer = metrics::RECORDED.image_actions.time("pull");
            let reference = parse(reference)?;
            let platform = Wanted::parse_optional(platform)?;
            let request = Request {
                reference,
                auth,
                platform,
            };
            let inner = self.inner.clone();
            let flights = &self.inner.puller.flights;
            flights
                .join(request.clone(), progress, |progress| async move {
                    run(inner, request, progress).await
                })
                .await
        })
    }

    /// The store's registry client.
    pub fn registries(&self) -> &Registries {
        &self.inner.puller.registries
    }

    /// Replaces [`Config::insecure_registries`] for future pulls. If an entry is invalid, the old list is kept.
    pub fn set_insecure_registries(&self, registries: &[String]) -> Result<(), SettingsError> {
        self.inner.puller.registries.set_insecure(registries)
    }

    /// Checks that a pull would find the image. It fetches nothing, and gives up instead of waiting for a retry.
    pub fn find_in_registry<'a>(
        &'a self,
        reference: &'a str,
        auth: Option<Auth>,
    ) -> BoxFuture<'a, Result<(), PullError>> {
        Box::pin(async move {
            let reference = &parse(reference)?;
            let tag = reference.tag().unwrap_or(crate::reference::DEFAULT_TAG);
            let name = &reference.digest().map_or(tag.into(), ToString::to_string);
            let find = |registry: Repository| async move {
                let found = registry.find_manifest(name, &MANIFEST_TYPES).await;
                found.map_err(explain(reference, MANIFEST))
            };
            let (retries, mut retried) = tokio::sync::mpsc::channel(1);
            let on_wait =
                Arc::new(move |wait: &registry::Wait| drop(retries.try_send(wait.reason.clone())));
            tokio::select! {
                found = sources::first(self.registries(), reference, auth, on_wait, find) => found,
                Some(error) = retried.recv() => Err(explain(reference, MANIFEST)(error)),
            }
        })
    }

    /// Describes what the registry has under this name. Fetches no layers.
    pub fn distribution<'a>(
        &'a self,
        reference: &'a str,
        auth: Option<Auth>,
    ) -> BoxFuture<'a, Result<Distribution, PullError>> {
        Box::pin(async move {
            let reference = parse(reference)?;
            let describe = |registry| describe(registry, &reference);
            sources::first(
                self.registries(),
                &reference,
                auth,
                Arc::new(|_| {}),
                describe,
            )
            .await
        })
    }

    /// The settings of the image that a registry has under a name, for this host's platform. No layer is fetched.
    pub fn remote_config<'a>(
        &'a self,
        reference: &'a str,
        auth: Option<Auth>,
    ) -> BoxFuture<'a, Result<crate::ImageConfig, PullError>> {
        Box::pin(async move {
            let reference = parse(reference)?;
            let read = |registry| settings(registry, &reference);
            sources::first(self.registries(), &reference, auth, Arc::new(|_| {}), read).await
        })
    }
}

async fn settings(
    registry: Repository,
    reference: &Reference,
) -> Result<crate::ImageConfig, PullError> {
    let top = manifest(&registry, reference, None).await?;
    let resolved = resolve(&registry, top, reference, None).await?;
    let config = config_of(&registry, reference, &resolved.config).await?;
    Ok(ConfigDocument::parse(&config)?.config.unwrap_or_default())
}

async fn describe(registry: Repository, reference: &Reference) -> Result<Distribution, PullError> {
    let fetched = manifest(&registry, reference, None).await?;
    let platforms = match &fetched.manifest {
        Manifest::List(list) => list.iter().map(Platform::of).collect(),
        Manifest::Image { config, .. } => vec![platform_of(&registry, reference, config).await?],
    };
    Ok(Distribution {
        media_type: fetched.media_type,
        digest: fetched.digest,
        size: fetched.bytes.len() as u64,
        platforms,
    })
}

/// Returns the platform from an image's configuration.
pub(crate) async fn platform_of(
    registry: &Repository,
    reference: &Reference,
    config: &Descriptor,
) -> Result<Platform, PullError> {
    let document = ConfigDocument::parse_any_os(&config_of(registry, reference, config).await?)?;
    Ok(Platform {
        architecture: document.architecture,
        os: document.os,
        variant: document.variant,
        os_version: document.os_version,
    })
}

pub(crate) fn parse(reference: &str) -> Result<Reference, PullError> {
    let reference = Reference::parse_normalized(reference)?.or_latest();
    match reference.digest() {
        Some(digest) if !digest.is_sha256() => Err(FormatError::digest(
            format!("the reference {}", reference.familiar_name()),
            digest,
        )
        .into()),
        _ => Ok(reference),
    }
}

/// Docker's names for the objects that are verified.
pub(crate) const MANIFEST: &str = "manifest";
const CONFIG: &str = "image config";

/// Returns a callback that reports retries to `progress`, under the layer's ID or else under `thing`.
pub(crate) fn waits(progress: &Progress, thing: &str) -> OnWait {
    let (progress, thing) = (progress.clone(), thing.to_owned());
    Arc::new(move |wait| {
        let id = wait.blob.as_ref().map_or(thing.as_str(), Digest::short);
        progress.status(id, explain::waiting(wait));
    })
}

/// Fetches the manifest or list for `digest` if given, and otherwise for the reference.
pub(crate) async fn manifest(
    registry: &Repository,
    reference: &Reference,
    digest: Option<&Digest>,
) -> Result<FetchedManifest, PullError> {
    let found = match digest.or(reference.digest()) {
        Some(digest) => registry.manifest(digest, &MANIFEST_TYPES).await,
        None => {
            let tag = reference.tag().unwrap_or(crate::reference::DEFAULT_TAG);
            registry.manifest_of_tag(tag, &MANIFEST_TYPES).await
        }
    };
    let found = found.map_err(explain(reference, MANIFEST))?;
    let (manifest, media_type) = Manifest::parse(&found.bytes)?;
    Ok(FetchedManifest {
        manifest,
        media_type,
        digest: found.digest,
        bytes: found.bytes,
    })
}

async fn config_of(
    registry: &Repository,
    reference: &Reference,
    config: &Descriptor,
) -> Result<Vec<u8>, PullError> {
    let found = registry.small_blob(&config.digest).await;
    Ok(found.map_err(explain(reference, CONFIG))?.bytes)
}

/// A manifest of one image, and how it was found.
struct Resolved {
    /// The manifest or list that the reference names.
    top: Digest,
    /// The raw documents of all manifests that were traversed.
    manifests: Vec<Vec<u8>>,
    config: Descriptor,
    layers: Vec<Descriptor>,
}

async fn run(inner: Arc<Inner>, request: Request, progress: Progress) -> Result<Pulled, PullError> {
    let (reference, auth) = (&request.reference, request.auth.clone());
    let on_wait = waits(&progress, version(reference));
    let pull = |registry| pull_from(inner.clone(), registry, request.clone(), progress.clone());
    sources::first(&inner.puller.registries, reference, auth, on_wait, pull).await
}

/// The digest, or else the tag.
fn version(reference: &Reference) -> &str {
    reference
        .digest()
        .map_or_else(|| reference.tag().unwrap_or_default(), Digest::as_str)
}

async fn pull_from(
    inner: Arc<Inner>,
    registry: Repository,
    request: Request,
    progress: Progress,
) -> Result<Pulled, PullError> {
    let (reference, platform) = (request.reference, request.platform);
    let top = manifest(&registry, &reference, None).await?;
    let resolved = resolve(&registry, top, &reference, platform.as_ref()).await?;
    let id = ImageId(resolved.config.digest.clone());
    let config = config_of(&registry, &reference, &resolved.config).await?;
    let document = ConfigDocument::parse(&config)?;
    document.check_layer_count(resolved.layers.len())?;
    check_platform(&document, &reference, platform.as_ref())?;
    // This is the first message. Failures before it reach the client as an HTTP error status.
    progress.status(
        version(&reference),
        format!("Pulling from {}", reference.path()),
    );

    let plans = LayerPlan::of(document.diff_ids());
    let source = layer::Source {
        registry: &registry,
        reference: &reference,
        progress: &progress,
    };
    let fetched = transfer::layers(&inner, source, &resolved.layers, &plans).await?;
    let documents = [resolved.manifests.clone(), vec![config]].concat();
    let name = reference.digest().map_or(reference.clone(), |digest| {
        reference.with_digest(digest.clone())
    });
    let newer = inner
        .state()
        .named(&name)
        .is_none_or(|known| known.stored.id != id);
    let naming = Naming {
        id: id.clone(),
        manifests: resolved
            .manifests
            .iter()
            .map(|manifest| Digest::of(manifest))
            .collect(),
        names: vec![name.clone(), reference.with_digest(resolved.top.clone())],
    };
    let work = isolation::spawn_blocking(move || {
        let _holds = fetched.publish(&inner, &documents)?;
        inner.record(&[naming], Origin::Registry)?;
        Ok(())
    });
    work.await
        .unwrap_or_else(|error| Err(PullError::Interrupted(error.to_string())))?;
    progress.line(format!("Digest: {}", resolved.top));
    let status = if newer {
        "Downloaded newer image for"
    } else {
        "Image is up to date for"
    };
    progress.line(format!("Status: {status} {}", name.familiar()));
    Ok(Pulled {
        id,
        digest: resolved.top,
        newer,
    })
}

async fn resolve(
    registry: &Repository,
    top: FetchedManifest,
    reference: &Reference,
    platform: Option<&Wanted>,
) -> Result<Resolved, PullError> {
    let list = match top.manifest {
        Manifest::Image { config, layers } => {
            return Ok(Resolved {
                top: top.digest,
                manifests: vec![top.bytes],
                config,
                layers,
            });
        }
        Manifest::List(list) => list,
    };
    let wanted = platform.cloned().unwrap_or_else(Wanted::host);
    let none = || {
        PullError::Platform(format!(
            "no matching manifest for {wanted} in the manifest list entries"
        ))
    };
    let chosen = wanted.choose(&list).ok_or_else(none)?;
    let found = manifest(registry, reference, Some(&chosen.digest)).await?;
    let Manifest::Image { config, layers } = found.manifest else {
        let text = format!(
            "the manifest list of {} names another list",
            reference.familiar()
        );
        return Err(PullError::Registry(text));
    };
    Ok(Resolved {
        top: top.digest,
        manifests: vec![top.bytes, found.bytes],
        config,
        layers,
    })
}

/// A single manifest is accepted as is, unless a platform was requested.
fn check_platform(
    document: &ConfigDocument,
    reference: &Reference,
    platform: Option<&Wanted>,
) -> Result<(), PullError> {
    let Some(wanted) = platform else {
        return Ok(());
    };
    let os = if document.os.is_empty() {
        "linux"
    } else {
        &document.os
    };
    if wanted.accepts(os, &document.architecture, &document.variant) {
        return Ok(());
    }
    Err(wanted.mismatch(&reference.familiar(), os, &document.architecture))
}
