//! Events, as streamed by `GET /events`.

use crate::StringMap;
use crate::macros::go_json;
use crate::starling::StarlingEvent;

/// The filters of `/events`. Like Docker, the daemon ignores others.
pub const FILTERS: [&str; 14] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];

go_json! {
    /// One event, a line of JSON.
    pub struct Event {
        /// For old clients: the action, for containers and images only.
        status: String = "status" omitempty,
        /// For old clients: the actor's ID, for containers and images only.
        id: String = "id" omitempty,
        /// For old clients: the container's image.
        from: String = "from" omitempty,
        /// `service`, `node`, `container`, `image` ...
        kind: String = "Type",
        /// `create`, `update`, `remove`, `start`, `die` ...
        action: String = "Action",
        actor: Actor = "Actor",
        /// `local` or `swarm`.
        scope: String = "scope" omitempty,
        /// Unix seconds.
        time: i64 = "time" omitempty,
        /// Unix nanoseconds.
        time_nano: i64 = "timeNano" omitempty,
        starling: Option<StarlingEvent> = "Starling" omitempty,
    }

    /// The object that an event is about.
    pub struct Actor {
        id: String = "ID",
        attributes: StringMap = "Attributes",
    }
}
