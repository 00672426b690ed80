//! Finds an image by the name or ID that a user gives.

use std::sync::Arc;

use super::state::{CatalogEntry, State, Stored};
use crate::error::LookupError;
use crate::record::{ImageId, ImageRecord};
use crate::reference::{AnyReference, Reference};

/// Finds an image by name, ID or ID prefix. A name wins over an ID prefix.
pub(super) fn find(state: &State, text: &str) -> Result<Arc<ImageRecord>, LookupError> {
    let known = match AnyReference::parse(text)? {
        AnyReference::Id(digest) => state
            .get(&ImageId(digest))
            .ok_or_else(|| LookupError::NotFound(text.to_owned())),
        AnyReference::Name(name) => match by_name(state, &name) {
            Some(known) => Ok(known),
            None => by_prefix(state, text)?
                .ok_or_else(|| LookupError::NotFound(name.or_latest().familiar())),
        },
    }?;
    Ok(known.record.clone())
}

/// Whether a usable image has this name. If so, the text counts as a name even if it is also a prefix of the ID.
pub(super) fn is_name(state: &State, text: &str) -> bool {
    matches!(AnyReference::parse(text), Ok(AnyReference::Name(name)) if by_name(state, &name).is_some())
}

/// Finds a damaged image by name.
pub(super) fn damaged_by_name(state: &State, text: &str) -> Option<Stored> {
    let AnyReference::Name(name) = AnyReference::parse(text).ok()? else {
        return None;
    };
    let name = match name.digest() {
        Some(digest) => name.with_digest(digest.clone()),
        None => name.or_latest(),
    };
    only(
        state
            .damaged()
            .filter(|stored| stored.names().any(|own| *own == name)),
    )
}

/// Finds a damaged image by ID, or by an ID prefix that is unique among damaged images.
pub(super) fn damaged_by_id(state: &State, text: &str) -> Option<Stored> {
    AnyReference::parse(text).ok()?;
    let prefix = text.strip_prefix("sha256:").unwrap_or(text);
    only(
        state
            .damaged()
            .filter(|stored| stored.id.hex().starts_with(prefix)),
    )
}

fn only<'a>(mut matches: impl Iterator<Item = &'a Stored>) -> Option<Stored> {
    let found = matches.next()?;
    matches.next().is_none().then(|| found.clone())
}

/// With a digest, finds the image pulled by that digest, or the tag's image if it has the digest. Otherwise by tag.
fn by_name<'a>(state: &'a State, name: &Reference) -> Option<&'a CatalogEntry> {
    let Some(digest) = name.digest() else {
        return state.named(&name.clone().or_latest());
    };
    if let Some(known) = state.named(&name.with_digest(digest.clone())) {
        return Some(known);
    }
    let tagged = name.with_tag(name.tag()?).ok()?;
    state.named(&tagged).filter(|known| {
        let stored = &known.stored;
        stored.manifests.contains(digest)
            || stored
                .digests
                .iter()
                .any(|other| other.digest() == Some(digest))
    })
}

fn by_prefix<'a>(state: &'a State, text: &str) -> Result<Option<&'a CatalogEntry>, LookupError> {
    let prefix = text.strip_prefix("sha256:").unwrap_or(text);
    if prefix.is_empty()
        || !prefix
            .bytes()
            .all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
    {
        return Ok(None);
    }
    let mut matches = state
        .images()
        .filter(|known| known.stored.id.hex().starts_with(prefix));
    let first = matches.next();
    match matches.count() {
        0 => Ok(first),
        more => Err(LookupError::Ambiguous {
            prefix: text.to_owned(),
            count: more + 1,
        }),
    }
}
