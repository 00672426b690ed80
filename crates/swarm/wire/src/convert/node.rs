//! Nodes.

use super::Wire;
use super::features::{read_features, write_features};
use super::rules::{OmitDefault, Required, Rule, TextOrEmpty};
use crate::DecodeError;
use crate::pb::objects as pb;
use model::device::DeviceAlias;
use model::node::{Away, MAX_ROUTES, ManagerStatus};
use model::task::{Platform, Resources};
use model::{Node, NodeDescription, NodeSpec, NodeStatus};

messages! {
    Node = pb::Node {
        id,
        meta: Required("the metadata of a node"),
        spec: Required("the spec of a node"),
        role, description,
        status: Required("the status of a node"),
        certificate, manager, copies: OmitDefault,
    }
    NodeSpec = pb::NodeSpec { name, labels, role, availability, drain }
    DeviceAlias = pb::DeviceAlias { kind, name, devices }
    NodeStatus = pb::NodeStatus { state, message, addr, since, away, absence_limit, presence_port }
    ManagerStatus = pb::ManagerStatus { raft_id, addr }
    Platform = pb::Platform { architecture, os }
    Resources = pb::Resources { nano_cpus, memory_bytes }
}

/// Its features take several fields of the message.
impl Wire<pb::NodeDescription> for NodeDescription {
    fn to_wire(&self) -> pb::NodeDescription {
        pb::NodeDescription {
            hostname: self.hostname.clone(),
            platform: Some(self.platform.to_wire()),
            resources: Some(self.resources.to_wire()),
            engine_version: self.engine_version.clone(),
            engine_labels: self.engine_labels.clone(),
            generic: self.generic.to_wire(),
            device_aliases: self.device_aliases.to_wire(),
            allows_privileged: self.allows_privileged,
            unlock_fingerprint: self.unlock_fingerprint.clone(),
            is_locked: self.is_locked,
            tunnel_key: self.tunnel_key.to_wire(),
            data_path: TextOrEmpty("address").write(&self.data_path),
            lacks_ipv6: self.lacks_ipv6,
            disk_nearly_full: self.disk_nearly_full,
            routes: self.routes.iter().map(ToString::to_string).collect(),
            ..write_features(self.features)
        }
    }
    fn from_wire(description: pb::NodeDescription) -> Result<Self, DecodeError> {
        Ok(NodeDescription {
            features: read_features(&description),
            hostname: description.hostname,
            platform: Required("the platform of a node").read(description.platform)?,
            resources: Required("the resources of a node").read(description.resources)?,
            engine_version: description.engine_version,
            engine_labels: description.engine_labels,
            generic: Wire::from_wire(description.generic)?,
            device_aliases: Wire::from_wire(description.device_aliases)?,
            allows_privileged: description.allows_privileged,
            unlock_fingerprint: description.unlock_fingerprint,
            is_locked: description.is_locked,
            tunnel_key: Wire::from_wire(description.tunnel_key)?,
            data_path: TextOrEmpty("address").read(description.data_path)?,
            lacks_ipv6: description.lacks_ipv6,
            disk_nearly_full: description.disk_nearly_full,
            // They only guide the choice of subnets, so one that is unreadable must not keep the node out.
            routes: (description.routes.iter().take(MAX_ROUTES))
                .filter_map(|it| it.parse().ok())
                .collect(),
        })
    }
}

exported!(NodeDescription = pb::NodeDescription);

/// An unknown value counts as not away.
impl Wire<i32> for Away {
    fn to_wire(&self) -> i32 {
        i32::from(match self {
            Away::No => pb::Away::Unspecified,
            Away::Daemon => pb::Away::Daemon,
            Away::Host => pb::Away::Host,
        })
    }
    fn from_wire(value: i32) -> Result<Self, DecodeError> {
        Ok(match pb::Away::try_from(value) {
            Ok(pb::Away::Unspecified) | Err(_) => Away::No,
            Ok(pb::Away::Daemon) => Away::Daemon,
            Ok(pb::Away::Host) => Away::Host,
        })
    }
}
