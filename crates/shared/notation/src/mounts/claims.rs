//! The one rule for which volume a claim can tie to its host.

use super::{NETWORK_FILE_SYSTEMS, has_user_files};
use std::collections::BTreeMap;

/// A label for volume mounts. With the value `false`, the mount neither creates nor follows a claim.
pub const CLAIM_LABEL: &str = "starling.claim";

/// Where a mount's files are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Storage {
    /// The mount has no files worth keeping: it is a tmpfs, a socket, a path of the system, a cache, or labelled as
    /// disposable.
    Nothing,
    /// In a volume that lasts as long as its task.
    Anonymous,
    /// In a named volume, which a claim can tie to its host.
    Claimable,
    /// On the task's host, where the swarm can neither copy them nor keep the task with them.
    Host,
    /// On all hosts.
    Shared,
}

/// What a service's mount says about its volume.
#[derive(Clone, Copy, Debug, Default)]
pub struct VolumeMount<'a> {
    /// It may be a template, and is empty for an anonymous volume.
    pub name: &'a str,
    /// Empty for the default, which is `local`.
    pub driver: &'a str,
    /// The driver's options.
    pub options: Option<&'a BTreeMap<String, String>>,
    /// The mount's labels.
    pub labels: Option<&'a BTreeMap<String, String>>,
}

impl<'a> VolumeMount<'a> {
    /// An option of the driver; empty without it.
    pub fn option(self, name: &str) -> &'a str {
        let value = self.options.and_then(|options| options.get(name));
        value.map_or("", String::as_str)
    }

    /// Whether [`CLAIM_LABEL`] says that the mount needs no claim.
    pub fn opts_out(self) -> bool {
        let value = self.labels.and_then(|labels| labels.get(CLAIM_LABEL));
        value.is_some_and(|value| value == "false")
    }

    /// Whether its files are in the data root, rather than on a device or a server.
    pub fn is_in_data_root(self) -> bool {
        let has_device = self.options.is_some_and(|all| all.contains_key("device"));
        matches!(self.driver, "" | "local") && !has_device
    }

    /// Whether it has a claim if its name stays the same on each node and for each task.
    ///
    /// Managers decide by this when they apply the log, so it must not change for a mount that a release has stored.
    pub fn takes_claims(self) -> bool {
        self.is_in_data_root() && !self.opts_out()
    }

    /// Whether a claim can tie it to a node.
    pub fn is_claimable(self) -> bool {
        self.takes_claims() && !self.lasts_one_task() && !self.is_named_by(".Node.")
    }

    /// Whether it is a cache, or in memory.
    pub fn is_scratch(self) -> bool {
        self.opts_out() || matches!(self.option("type"), "tmpfs" | "ramfs")
    }

    /// Whether its options bind a path of the host.
    pub fn is_bound(self) -> bool {
        let mut flags = self.option("o").split(',').map(str::trim);
        flags.any(|flag| flag == "bind" || flag == "rbind")
    }

    /// The path that the host must have, if its device is one.
    pub fn host_path(self) -> Option<&'a str> {
        let device = self.option("device");
        (device.starts_with('/') && !self.is_on_network()).then_some(device)
    }

    /// Where its files are, unless the service is global or its labels say otherwise.
    pub fn storage(self) -> Storage {
        if self.is_scratch() {
            Storage::Nothing
        } else if self.is_on_network() {
            Storage::Shared
        } else if let Some(path) = self.host_path() {
            match !self.is_bound() || has_user_files(path) {
                true => Storage::Host,
                false => Storage::Nothing,
            }
        } else if self.lasts_one_task() {
            Storage::Anonymous
        } else if self.is_claimable() {
            Storage::Claimable
        } else {
            Storage::Host
        }
    }

    /// Whether its type is a file system that several hosts mount at once.
    pub fn has_network_type(self) -> bool {
        NETWORK_FILE_SYSTEMS.contains(&self.option("type"))
    }

    /// The kernel ignores the type of a bind.
    fn is_on_network(self) -> bool {
        self.has_network_type() && !self.is_bound()
    }

    fn lasts_one_task(self) -> bool {
        self.name.is_empty() || self.is_named_by(".Task.ID") || self.is_named_by(".Task.Name")
    }

    fn is_named_by(self, field: &str) -> bool {
        self.name.contains("{{") && self.name.contains(field)
    }
}
