//! CDI devices as generic resources.
//!
//! A node offers each of its devices once, as a named resource of the kind `vendor/class`. A task requests a number of
//! them, or some by name. Several names may stand for one device, and one name for several.
//!
//! A CDI device is one named generic resource, whatever other names it has. The store refuses to give it to a second
//! task, except to a successor that waits. The node also delays a start while another task's container runs with the
//! device.

use crate::NodeDescription;
use crate::task::{GenericResource, GenericValue};

/// Another name for devices that a node offers, such as the index of a card that is offered under its UUID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceAlias {
    /// `vendor/class`.
    pub kind: String,
    /// The other name.
    pub name: String,
    /// The names under which the devices are offered.
    pub devices: Vec<String>,
}

impl GenericResource {
    /// Whether its kind has the form of CDI's kinds.
    pub fn is_device(&self) -> bool {
        notation::cdi::is_kind(&self.kind)
    }

    /// Its name, unless it is a count.
    pub fn name(&self) -> Option<&str> {
        match &self.value {
            GenericValue::Named(name) => Some(name),
            GenericValue::Discrete(_) => None,
        }
    }
}

impl NodeDescription {
    /// The offered resources that a request for `name` means; none if the node has no such device.
    pub fn devices_named(&self, kind: &str, name: &str) -> Vec<&GenericResource> {
        let mut aliases = self.device_aliases.iter();
        let alias = aliases.find(|alias| alias.kind == kind && alias.name == name);
        let is_meant = |own: &str| {
            name == own
                || name == notation::cdi::ALL
                || alias.is_some_and(|alias| alias.devices.iter().any(|it| it == own))
        };
        let offered = self.generic.iter();
        offered
            .filter(|it| it.kind == kind && it.name().is_some_and(is_meant))
            .collect()
    }
}
