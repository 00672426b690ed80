//! Events for images that a client or the garbage collector removes.

use super::{Event, event};
use api_types::StringMap;
use images::{Removal, Removed};

/// `untag` for each name and `delete` for the image; its layers have none.
pub fn of_removal(removal: &Removal, now: i64) -> impl Iterator<Item = Event> {
    removal.steps.iter().filter_map(move |step| {
        let id = removal.id.as_str();
        let (action, name) = match step {
            Removed::Untagged(name) => ("untag", name),
            Removed::Deleted(deleted) if deleted == id => ("delete", deleted),
            Removed::Deleted(_) => return None,
        };
        let attributes = StringMap::from([("name".into(), name.clone())]);
        Some(event("image", action, id, attributes, "local", now))
    })
}
