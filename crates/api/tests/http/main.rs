//! The API over its socket, on backends in memory.

mod audit;
mod client;
mod deployers;
mod docker;
mod doctor;
mod events;
mod fake;
mod imports;
mod limits;
#[allow(dead_code, reason = "it is shared with the registry's own tests")]
#[path = "../../../host/registry/tests/client/mock.rs"]
mod mock;
mod objects;
mod panics_and_costs;
mod random;
mod reasons;
mod registries;
mod repeats;
mod requests;
mod routes;
mod services;
mod stacks;
mod standbys;
mod updates;
mod users;
mod versions;
mod volume_backups;

use client::Server;
use fake::Fake;

/// Starts a server and returns it with its backends.
fn start() -> (Server, Fake) {
    let (server, fake, _) = start_with_events();
    (server, fake)
}

fn start_with_events() -> (Server, Fake, api::events::EventHub) {
    let directory = tempfile::tempdir().expect("a directory");
    let (api, fake) = fake::api(directory.path());
    let events = api.events.clone();
    (Server::start(api, directory), fake, events)
}

/// A spec with this name and this mode.
fn spec(name: &str, mode: serde_json::Value) -> serde_json::Value {
    serde_json::json!({
        "Name": name,
        "Labels": {"tier": "front"},
        "TaskTemplate": {"ContainerSpec": {"Image": "busybox:1"}, "ForceUpdate": 0},
        "Mode": mode,
    })
}
