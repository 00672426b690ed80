//! The images of services: pins, and the nodes that hold copies.

use crate::task::Platform;
use crate::{NodeId, Service, ServiceSpec, TaskSpec, Timestamp};

/// With the value `false`, each node gets the image of this service by its name, and never from another node.
pub const SHARE_LABEL: &str = "starling.image.share";

/// The exact image that a name meant on the manager where it was built or loaded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ImagePin {
    /// `sha256:` and 64 digits.
    pub id: String,
    /// Tasks run only on nodes of this platform.
    pub platform: Platform,
}

/// An image that services name, with the connected nodes that hold it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldImage {
    /// As in a spec.
    pub name: String,
    /// Empty for an image from a registry that no manager holds.
    pub id: String,
    /// Whether it was built or loaded on a manager, so that no registry can replace its last copy.
    pub is_pinned: bool,
    /// Whether a service runs it now, and does not only name it in an older revision.
    pub is_current: bool,
    /// The names of the services.
    pub services: Vec<String>,
    /// The holders.
    pub nodes: Vec<NodeId>,
}

impl TaskSpec {
    /// The ID to which the image is pinned.
    pub fn pinned_id(&self) -> Option<&str> {
        self.image_pin.as_ref().map(|pin| pin.id.as_str())
    }

    /// What identifies the image between nodes: its pin, or a reference with a digest. A tag identifies nothing.
    pub fn exact_image(&self) -> Option<&str> {
        let name = self.container.image.as_str();
        self.pinned_id().or(name.contains('@').then_some(name))
    }

    /// The platforms that the image runs on; empty is any.
    pub fn platforms(&self) -> &[Platform] {
        match (&self.image_pin, &self.placement) {
            (Some(pin), _) if pin.platform != Platform::default() => {
                std::slice::from_ref(&pin.platform)
            }
            (_, Some(placement)) => &placement.platforms,
            (_, None) => &[],
        }
    }
}

impl ServiceSpec {
    /// See [`SHARE_LABEL`].
    pub fn shares_image(&self) -> bool {
        self.labels.get(SHARE_LABEL).is_none_or(|it| it != "false")
    }
}

impl Service {
    /// The specs that run now or that a rollback can return to, the current one first. A spec may repeat.
    pub fn specs_with_history(&self) -> impl Iterator<Item = &ServiceSpec> {
        let history = self.history.iter().map(|revision| &revision.spec);
        let specs = self.specs_in_use().chain(&self.previous_spec);
        specs.chain(history).map(AsRef::as_ref)
    }

    /// When the service first had its current image and pin, as far as its history tells.
    pub fn image_chosen_at(&self) -> Timestamp {
        let now = &self.spec.task;
        let first = self.history.iter().find(|revision| {
            let then = &revision.spec.task;
            then.image_pin == now.image_pin && then.container.image == now.container.image
        });
        first.map_or(self.meta.created_at, |revision| revision.created_at)
    }
}
