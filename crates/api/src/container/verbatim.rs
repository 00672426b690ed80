//! Fields that `inspect` returns as the client sent them. The engine normalizes them, fills them from the daemon's
//! defaults, or has no use for them. Tools such as Ansible replace a container if they differ from the request.
//!
//! Only fields that cannot change after creation belong here.

use super::network::read_exposed;
use api_types::container::{Config, CreateRequest, HostConfig, Nothing};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Values by field name. `Config` and `HostConfig` have no name in common.
type Kept = BTreeMap<String, Value>;

const OF_CONFIG: [&str; 5] = [
    "ArgsEscaped",
    "NetworkDisabled",
    "OnBuild",
    "StopTimeout",
    "WorkingDir",
];
const OF_HOST_CONFIG: [&str; 15] = [
    "Binds",
    "CgroupParent",
    "ConsoleSize",
    "Devices",
    "Dns",
    "DnsOptions",
    "DnsSearch",
    "ExtraHosts",
    "Init",
    "Isolation",
    "Mounts",
    "PortBindings",
    "Runtime",
    "Tmpfs",
    "VolumeDriver",
];
/// Lists of `HostConfig` that the engine may add to, and for which it does not tell an empty one from none.
const LISTS: [&str; 8] = [
    "CapAdd",
    "CapDrop",
    "DeviceCgroupRules",
    "DeviceRequests",
    "GroupAdd",
    "SecurityOpt",
    "Ulimits",
    "VolumesFrom",
];
/// The fields that Docker fills in if the client leaves them empty.
const FILLED_IN: [&str; 3] = ["PortBindings", "Runtime", "WorkingDir"];
/// Its entries are combined with the image's.
const EXPOSED_PORTS: &str = "ExposedPorts";

pub(super) fn keep(request: &CreateRequest) -> Kept {
    let (config, host) = (json!(request.config), json!(request.host_config));
    let of_config = OF_CONFIG.into_iter().chain([EXPOSED_PORTS]);
    let empty = LISTS.into_iter().filter(|name| host[*name] == json!([]));
    let of_host = OF_HOST_CONFIG.into_iter().chain(empty);
    of_config
        .map(|name| (name, &config[name]))
        .chain(of_host.map(|name| (name, &host[name])))
        .filter(|(name, value)| !(FILLED_IN.contains(name) && (value.is_null() || *value == "")))
        .map(|(name, value)| (name.to_owned(), value.clone()))
        .collect()
}

/// Only `Init` is kept for tasks, and nothing for containers of 0.2.0 and earlier. They show the values in effect.
pub(super) fn restore(kept: &Kept, config: &mut Config, host: &mut HostConfig) {
    overwrite(config, &OF_CONFIG, &[], kept);
    overwrite(host, &OF_HOST_CONFIG, &LISTS, kept);
    let Some(Value::Object(exposed)) = kept.get(EXPOSED_PORTS) else {
        return;
    };
    for port in exposed.keys().flat_map(|it| read_exposed(it)).flatten() {
        config.exposed_ports.remove(&port.to_string());
    }
    let exposed = exposed.keys().map(|port| (port.clone(), Nothing {}));
    config.exposed_ports.extend(exposed);
}

/// The fields `if_unset` are overwritten only if they have no value.
fn overwrite<T: Serialize + DeserializeOwned>(
    shown: &mut T,
    names: &[&str],
    if_unset: &[&str],
    kept: &Kept,
) {
    let mut all = json!(shown);
    let unset = Vec::from_iter(if_unset.iter().filter(|name| all[**name].is_null()));
    for name in names.iter().chain(unset) {
        if let Some(value) = kept.get(*name) {
            all[name] = value.clone();
        }
    }
    // The values were serialized from this type. If a later version changes it, the values in effect are shown.
    if let Ok(restored) = api_types::from_value(all) {
        *shown = restored;
    }
}
