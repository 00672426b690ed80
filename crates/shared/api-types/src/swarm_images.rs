//! The images of a swarm's services, a Starling extension.

use crate::macros::go_json;

/// The query parameter that makes a service update look again at what the name of its image means on the manager.
pub const RESOLVE_IMAGE: &str = "resolveImage";
/// The query parameter with the ID of the image that a deploy has built for the service.
pub const BUILT_IMAGE: &str = "builtImage";
/// The path of the difference with which a dry run reports another pinned image.
pub const IMAGE_ID: &str = "ImageID";

go_json! {
    /// The note or warning of a response that is about the service's image.
    pub struct ImageNote {
        /// `pinned` or `kept`.
        reason: String = "Reason",
        message: String = "Message",
    }

    /// An image that services name. `GET /swarm/images` returns a list of them.
    pub struct SwarmImage {
        image: String = "Image",
        /// Empty for an image from a registry that no manager holds.
        id: String = "ID",
        /// Whether it was built or loaded on a manager, so that no registry can replace its last copy.
        pinned: bool = "Pinned",
        /// Whether a service runs it now, and does not only name it in an older revision.
        current: bool = "Current",
        services: Vec<String> = "Services",
        /// The IDs of the connected nodes that hold it.
        nodes: Vec<String> = "Nodes",
    }
}
