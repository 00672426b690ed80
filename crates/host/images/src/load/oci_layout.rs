//! The OCI image layout: `index.json` names manifests by digest, blobs are in `blobs/<algorithm>/<hex>`.

use super::{ArchiveImage, Spool};
use crate::document::{Descriptor, Manifest};
use crate::error::{FormatError, LoadError};
use crate::pull::platform::Wanted;
use crate::reference::Reference;

/// The annotation with the full name, as containerd, nerdctl and Docker write it.
const CONTAINERD_NAME: &str = "io.containerd.image.name";
/// The annotation with a tag or a name, which all tools write.
const REF_NAME: &str = "org.opencontainers.image.ref.name";
/// The maximum nesting of indexes. Tools write one level.
const MAX_DEPTH: usize = 3;

/// Returns `None` if the archive is not an OCI layout.
pub(super) fn read(spool: &Spool, wanted: &Wanted) -> Result<Option<Vec<ArchiveImage>>, LoadError> {
    if !spool.has("index.json") {
        return Ok(None);
    }
    let bytes = spool.document("index.json")?;
    let (Manifest::List(entries), _) = Manifest::parse(&bytes)? else {
        let why = "it is not a manifest list".to_owned();
        return Err(FormatError::Json {
            what: "index.json".to_owned(),
            why,
        }
        .into());
    };
    let mut images: Vec<ArchiveImage> = Vec::new();
    for entry in &entries {
        let found = image(spool, entry, wanted, Vec::new())?;
        // Each additional name of an image has its own entry.
        match images.iter_mut().find(|image| image.config == found.config) {
            Some(image) => image.names.extend(found.names),
            None => images.push(found),
        }
    }
    Ok(Some(images))
}

fn image(
    spool: &Spool,
    entry: &Descriptor,
    wanted: &Wanted,
    mut manifests: Vec<Vec<u8>>,
) -> Result<ArchiveImage, LoadError> {
    let bytes = spool.document(&checked(spool, entry)?)?;
    let (manifest, _) = Manifest::parse(&bytes)?;
    manifests.push(bytes);
    let (config, layers) = match manifest {
        Manifest::Image { config, layers } => (config, layers),
        Manifest::List(list) => {
            let chosen = wanted.choose(&list).filter(|_| manifests.len() < MAX_DEPTH);
            let chosen = chosen.ok_or_else(|| FormatError::Json {
                what: format!("the index {}", entry.digest),
                why: format!("it has no manifest for {wanted}"),
            })?;
            let found = image(spool, chosen, wanted, manifests)?;
            return Ok(ArchiveImage {
                names: names(entry),
                ..found
            });
        }
    };
    let config = spool.document(&checked(spool, &config)?)?;
    let layers = layers
        .iter()
        .map(|layer| checked(spool, layer))
        .collect::<Result<_, _>>()?;
    Ok(ArchiveImage {
        config,
        manifests,
        layers,
        names: names(entry),
    })
}

/// Verifies a blob's digest and returns its path.
fn checked(spool: &Spool, descriptor: &Descriptor) -> Result<String, LoadError> {
    let digest = &descriptor.digest;
    let path = format!("blobs/sha256/{}", digest.hex());
    spool.check_digest(&path, digest)?;
    Ok(path)
}

/// A bare tag (`latest`) is not a name: many tools write nothing else, and the repository is then unknown.
fn names(entry: &Descriptor) -> Vec<Reference> {
    let full = entry.annotations.get(CONTAINERD_NAME);
    let name = full.or_else(|| {
        entry
            .annotations
            .get(REF_NAME)
            .filter(|name| name.contains(['/', ':']))
    });
    let name = name
        .and_then(|name| Reference::parse_normalized(name).ok())
        .map(Reference::or_latest);
    name.into_iter()
        .filter(|name| name.digest().is_none())
        .collect()
}
