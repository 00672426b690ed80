//! The format of `docker save`: `manifest.json` names a configuration, layers and tags for each image.
//! (An archive with only `repositories` and no `manifest.json` comes from Docker before 1.10 and is rejected.)

use serde::Deserialize;

use super::{ArchiveImage, Spool};
use crate::digest::Digest;
use crate::document::{self, Manifest};
use crate::error::LoadError;
use crate::reference::Reference;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Item {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    #[serde(default)]
    layers: Option<Vec<String>>,
}

/// Returns `None` if the archive is not a docker-archive.
pub(super) fn read(spool: &Spool) -> Result<Option<Vec<ArchiveImage>>, LoadError> {
    if !spool.has("manifest.json") {
        return Ok(None);
    }
    let bytes = spool.document("manifest.json")?;
    if spool.has("version") && Manifest::parse(&bytes).is_ok() {
        return Err(LoadError::OtherFormat(
            "it is in skopeo's dir: format; copy the image to docker-archive: or oci-archive: instead",
        ));
    }
    let items: Vec<Item> = document::parse("manifest.json", &bytes)?;
    items
        .into_iter()
        .map(|item| image(spool, item))
        .collect::<Result<_, _>>()
        .map(Some)
}

fn image(spool: &Spool, item: Item) -> Result<ArchiveImage, LoadError> {
    for path in item.layers.iter().flatten().chain([&item.config]) {
        // Current Docker names blobs by their digests. Older versions name a configuration `<hex>.json`, and their
        // layers are checked by diff ID.
        let hex = path
            .strip_prefix("blobs/sha256/")
            .or(path.strip_suffix(".json"));
        match hex.and_then(|hex| Digest::from_hex(hex).ok()) {
            Some(digest) => spool.check_digest(path, &digest)?,
            None => drop(spool.get(path)?),
        }
    }
    let mut names = Vec::new();
    for name in item.repo_tags.unwrap_or_default() {
        let invalid = |source| LoadError::Name {
            name: name.clone(),
            source,
        };
        let name = Reference::parse_normalized(&name)
            .map_err(invalid)?
            .or_latest();
        // Only a registry can vouch for a digest; an archive cannot.
        names.extend(name.digest().is_none().then_some(name));
    }
    Ok(ArchiveImage {
        config: spool.document(&item.config)?,
        manifests: Vec::new(),
        layers: item.layers.unwrap_or_default(),
        names,
    })
}
