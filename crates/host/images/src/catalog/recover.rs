//! Loads the images when the store opens. Each file in `records/` is an image; there is no index that could lose it.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::state::{CatalogEntry, State, Stored, VERSION};
use crate::error::{OpenError, StoreError};
use crate::record::ImageId;
use crate::store::Store;

pub(super) fn recover(store: &Store) -> Result<State, OpenError> {
    let mut images = read_records(store)?;
    give_each_name_once(&mut images);
    let mut state = State::default();
    for (id, stored) in images {
        match CatalogEntry::read(store, stored.clone()) {
            Ok(known) => state.insert(known),
            Err(why) => {
                tracing::warn!(
                    image = %id, why,
                    "an image is damaged and was skipped: pull or load it again, or remove it; no layers are deleted until then"
                );
                state.insert_damaged(stored);
            }
        }
    }
    Ok(state)
}

#[derive(Deserialize)]
struct Versioned {
    version: u32,
}

fn read_records(store: &Store) -> Result<BTreeMap<ImageId, Stored>, OpenError> {
    let mut images = BTreeMap::new();
    for digest in store.digests_in("records", ".json")? {
        let id = ImageId(digest);
        let path = Stored::record_path(store, &id);
        let json = std::fs::read(&path).map_err(StoreError::at("read", &path))?;
        if let Ok(Versioned { version }) = serde_json::from_slice(&json)
            && version > VERSION
        {
            return Err(OpenError::Newer { path, version });
        }
        let stored = serde_json::from_slice(&json).ok();
        let stored = stored.filter(|stored: &Stored| stored.id == id);
        let stored = stored.unwrap_or_else(|| {
            // The ID is the file name, and the image's other data is stored elsewhere.
            tracing::warn!(path = %path.display(), "the record of an image is damaged: the image has lost its names");
            Stored::new(id.clone())
        });
        images.insert(id, stored);
    }
    Ok(images)
}

/// After a crash between two writes, two images may have the same name. The one that was tagged last keeps it.
fn give_each_name_once(images: &mut BTreeMap<ImageId, Stored>) {
    let mut order: Vec<ImageId> = images.keys().cloned().collect();
    order.sort_by_key(|id| std::cmp::Reverse(images[id].last_tagged));
    let mut taken = std::collections::BTreeSet::new();
    for id in order {
        let stored = images.get_mut(&id).expect("the keys come from the map");
        let names: Vec<_> = stored.names().cloned().collect();
        for name in names {
            if !taken.insert(name.clone()) {
                stored.forget(&name);
            }
        }
    }
}
