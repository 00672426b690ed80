//! `manifest`: reads manifests and creates manifest lists in a registry. Nothing is stored on this host.

use futures_util::future::BoxFuture;
use std::sync::Arc;

use registry::{Destination, Registries, Repository};
use serde_json::{Value, json};

use crate::catalog::Images;
use crate::digest::Digest;
use crate::document::{DOCKER_LIST, DOCKER_MANIFEST, FetchedManifest, Manifest, OCI_INDEX};
use crate::error::PullError;
use crate::pull::explain::explain;
use crate::pull::{self, MANIFEST};
use crate::push::{PushError, Pushed};
use crate::reference::Reference;
use crate::types::{Auth, Platform};

/// How one command may reach a registry.
#[derive(Debug, Clone, Default)]
pub struct Access {
    /// Credentials.
    pub auth: Option<Auth>,
    /// Whether to treat the registry as insecure.
    pub insecure: bool,
}

/// A manifest or a list in a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteManifest {
    /// Its media type.
    pub media_type: String,
    /// Its digest.
    pub digest: Digest,
    /// Its raw bytes.
    pub bytes: Vec<u8>,
    /// Its image's platform; `None` for a list.
    pub platform: Option<Platform>,
}

/// An image to include in a list.
#[derive(Debug, Clone)]
pub struct ListEntry {
    /// Its name in the list's registry.
    pub source: Reference,
    /// The OCI `platform` object.
    pub platform: Value,
}

impl Images {
    /// Fetches the manifest for this name from the registry itself, not from a mirror.
    pub fn remote_manifest<'a>(
        &'a self,
        reference: &'a str,
        access: &'a Access,
    ) -> BoxFuture<'a, Result<RemoteManifest, PullError>> {
        Box::pin(async move {
            let reference = pull::parse(reference)?;
            let (repository, fetched) = self.fetch_manifest(&reference, access).await?;
            let platform = match &fetched.manifest {
                Manifest::Image { config, .. } => {
                    Some(pull::platform_of(&repository, &reference, config).await?)
                }
                Manifest::List(_) => None,
            };
            Ok(RemoteManifest {
                media_type: fetched.media_type,
                digest: fetched.digest,
                bytes: fetched.bytes,
                platform,
            })
        })
    }

    /// Pushes a list of these images as the tag `name`. Images from other repositories are mounted into its repository.
    pub fn push_list<'a>(
        &'a self,
        name: &'a str,
        entries: &'a [ListEntry],
        access: &'a Access,
    ) -> BoxFuture<'a, Result<Pushed, PushError>> {
        Box::pin(async move {
            let name = pull::parse(name)?;
            check_list(&name, entries).map_err(PushError::Invalid)?;
            let failed = |error| PushError::of(&name, error);
            let mut manifests = Vec::new();
            for entry in entries {
                manifests.push(self.fetch_manifest(&entry.source, access).await?.1);
            }
            let sources = entries
                .iter()
                .map(|entry| entry.source.path().to_owned())
                .filter(|path| path != name.path())
                .collect();
            let trusting = self.trusting(&name, access)?;
            let registries = trusting.as_ref().unwrap_or(self.registries());
            let destination =
                registries.destination(&name, &sources, access.auth.clone(), Arc::new(|_| {}));
            let destination = destination.await.map_err(failed)?;
            let mut listed = Vec::new();
            for (entry, manifest) in entries.iter().zip(&manifests) {
                ensure_in_repository(&destination, &name, &entry.source, manifest).await?;
                listed.push(json!({
                    "mediaType": manifest.media_type, "digest": manifest.digest,
                    "size": manifest.bytes.len(), "platform": entry.platform,
                }));
            }
            let is_dockers = manifests
                .iter()
                .all(|manifest| manifest.media_type == DOCKER_MANIFEST);
            let media_type = if is_dockers { DOCKER_LIST } else { OCI_INDEX };
            let list = json!({ "schemaVersion": 2, "mediaType": media_type, "manifests": listed })
                .to_string();
            let digest = destination.put_manifest(
                name.tag().unwrap_or_default(),
                media_type,
                list.as_bytes(),
            );
            Ok(Pushed {
                digest: digest.await.map_err(failed)?,
                name,
                media_type: media_type.to_owned(),
                size: list.len() as u64,
            })
        })
    }

    async fn fetch_manifest(
        &self,
        reference: &Reference,
        access: &Access,
    ) -> Result<(Repository, FetchedManifest), PullError> {
        let trusting = self.trusting(reference, access)?;
        let registries = trusting.as_ref().unwrap_or(self.registries());
        let repository = registries.repository(reference, access.auth.clone(), Arc::new(|_| {}));
        let repository = repository.await.map_err(explain(reference, MANIFEST))?;
        let fetched = pull::manifest(&repository, reference, None).await?;
        Ok((repository, fetched))
    }

    fn trusting(
        &self,
        reference: &Reference,
        access: &Access,
    ) -> Result<Option<Registries>, PullError> {
        let trusting = access
            .insecure
            .then(|| self.registries().trusting(reference.domain()));
        trusting
            .transpose()
            .map_err(|error| PullError::Registry(error.to_string()))
    }
}

fn check_list(name: &Reference, entries: &[ListEntry]) -> Result<(), String> {
    if name.digest().is_some() || entries.is_empty() {
        return Err(
            "a manifest list needs a name without a digest, and at least one image".to_owned(),
        );
    }
    match entries
        .iter()
        .find(|entry| entry.source.domain() != name.domain())
    {
        Some(entry) => Err(format!(
            "cannot use source images from a different registry than the target image: {} != {}",
            entry.source.domain(),
            name.domain()
        )),
        None => Ok(()),
    }
}

/// Ensures that the repository of `name` has the image.
async fn ensure_in_repository(
    destination: &Destination,
    name: &Reference,
    source: &Reference,
    manifest: &FetchedManifest,
) -> Result<(), PushError> {
    let failed = |error| PushError::of(name, error);
    let Manifest::Image { config, layers } = &manifest.manifest else {
        return Err(PushError::Invalid(format!("{source} is a manifest list")));
    };
    if source.path() == name.path() {
        return Ok(());
    }
    for blob in layers.iter().chain([config]) {
        // If a blob is still missing after this, the registry rejects the manifest with its own reason.
        destination.mount(&blob.digest, source.path()).await;
    }
    let put = destination.put_manifest(
        manifest.digest.as_str(),
        &manifest.media_type,
        &manifest.bytes,
    );
    put.await.map(drop).map_err(failed)
}
