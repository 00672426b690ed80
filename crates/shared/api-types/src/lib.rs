//! The Docker Engine HTTP API's JSON, version 1.52, as Docker's clients send and expect it.
//!
//! Every type here mirrors one of Docker's Go structs (`api/types` of moby v28.2.2 and v29): it has the same key names, omits
//! the same empty keys, and prints `null` where Go prints a nil slice. A field that Docker always sends is always sent
//! here too. The types do not depend on the daemon; callers convert them by hand at the API boundary.
//!
//! Decode with [`from_json`], which behaves like Go's decoder: keys are case-insensitive, `null` means "not set",
//! unknown keys are ignored, and a wrong type is reported with the path of the field.
#![forbid(unsafe_code)]

mod decode;
mod difference;
mod macros;
mod reason;
mod zero;

pub mod audit;
pub mod backup;
pub mod container;
pub mod events;
pub mod exec;
pub mod files;
pub mod filters;
pub mod hosts;
pub mod image;
pub mod life;
pub mod managers;
pub mod mount;
pub mod network;
pub mod notify;
pub mod provider;
pub mod reboot;
pub mod release;
pub mod routing;
pub mod schedule;
pub mod secret_or_config;
pub mod service;
pub mod stack;
pub mod stack_record;
pub mod stack_restore;
pub mod standby;
pub mod starling;
pub mod swarm;
pub mod swarm_images;
pub mod system;
pub mod task;
pub mod time;
pub mod usage;
pub mod user;
pub mod volume;
pub mod volume_backup;
pub mod what_if;

pub use decode::{DecodeError, from_json, from_value, parse_json};
pub use filters::Filters;
pub use time::Timestamp;

use std::collections::BTreeMap;

/// A map of strings, printed in key order as Go does.
pub type StringMap = BTreeMap<String, String>;

/// The newest version of the API that this crate describes.
pub const API_VERSION: &str = "1.52";
/// The first release of Docker with our API version. Clients compare `Version` of `/version` with Docker's releases,
/// and Testcontainers for Java refuses one below 1.6.0.
pub const DOCKER_VERSION: &str = "29.0.0";
/// The oldest version of the API that clients may request.
pub const MIN_API_VERSION: &str = "1.24";

/// Content type of a raw stream (logs of a container with a terminal).
pub const MEDIA_TYPE_RAW_STREAM: &str = "application/vnd.docker.raw-stream";
/// Content type of a stream whose frames carry an eight byte header (logs without a terminal, from API 1.42).
pub const MEDIA_TYPE_MULTIPLEXED_STREAM: &str = "application/vnd.docker.multiplexed-stream";
/// The header of a client that loses no bytes of a hijacked stream that arrive with the response's head.
pub const IMMEDIATE_STREAM: &str = "starling-immediate-stream";

macros::go_json! {
    /// The body of every error response.
    pub struct ErrorResponse {
        message: String = "message",
        /// Starling's addition: why the request failed, a [`notation::reason::Code`]. Read [`ErrorResponse::known_code`].
        code: String = "code" omitempty,
        /// Starling's addition: the field that is wrong, a [`notation::reason::Field`]. Read [`ErrorResponse::known_field`].
        field: String = "field" omitempty,
    }

    /// The response to creating a swarm object.
    pub struct IdResponse {
        id: String = "ID",
    }

    /// The version of a swarm object; an update must carry the one that it was computed from.
    pub struct Version {
        index: u64 = "Index" omitempty,
    }

    /// A driver and its options (logging, networks, volumes, secrets).
    pub struct Driver {
        name: String = "Name" omitempty,
        options: StringMap = "Options" omitempty,
    }
}
