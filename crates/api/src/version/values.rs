//! Values of containers that depend on the API version.

use super::Version;
use api_types::container::{Container, HostConfig};

/// Prepares the host configuration of a new container.
pub(crate) fn fill_defaults(host: &mut HostConfig, version: Version) {
    // These clients join another container's IPC namespace without having asked for it to be shared.
    if version < Version(1, 40) && host.ipc_mode.is_empty() {
        host.ipc_mode = "shareable".into();
    }
}

/// Before 1.45, the aliases on a user-defined network include the short ID and the host name.
pub(crate) fn add_aliases(container: &mut Container, version: Version) {
    if version >= Version(1, 45) {
        return;
    }
    let hostname = container.config.iter().map(|it| it.hostname.as_str());
    let names = Vec::from_iter(container.id.get(..12).into_iter().chain(hostname));
    let networks = container.network_settings.iter_mut();
    for (network, endpoint) in networks.flat_map(|it| &mut it.networks) {
        if matches!(network.as_str(), "bridge" | "host" | "none") {
            continue;
        }
        let aliases = endpoint.aliases.get_or_insert_default();
        for name in &names {
            if !name.is_empty() && !aliases.iter().any(|alias| alias == name) {
                aliases.push((*name).to_owned());
            }
        }
    }
}
