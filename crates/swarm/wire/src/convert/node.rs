//! Nodes.

use super::enums::Enumeration;
use super::features::{read_features, write_features};
use super::network::{parse, port_or_none, read_tunnel_key, write_tunnel_key};
use super::{each, maybe};
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::copies::Copies;
use model::device::DeviceAlias;
use model::node::{Away, DrainConfig, ManagerStatus};
use model::task::{Platform, Resources};
use model::{Node, NodeDescription, NodeId, NodeSpec, NodeStatus, Timestamp};

impl From<&Node> for pb::Node {
    fn from(node: &Node) -> Self {
        pb::Node {
            id: node.id.as_str().into(),
            meta: Some(node.meta.into()),
            spec: Some((&node.spec).into()),
            role: node.role.to_wire(),
            description: node.description.as_ref().map(Into::into),
            status: Some((&node.status).into()),
            certificate: node.certificate.as_ref().map(Into::into),
            manager: node.manager.as_ref().map(Into::into),
            copies: (node.copies != Copies::default()).then(|| (&node.copies).into()),
        }
    }
}

impl TryFrom<pb::Node> for Node {
    type Error = DecodeError;
    fn try_from(node: pb::Node) -> Result<Self, DecodeError> {
        Ok(Node {
            id: NodeId::from(node.id),
            meta: need("the metadata of a node", node.meta)?.into(),
            spec: need("the spec of a node", node.spec)?.try_into()?,
            role: Enumeration::from_wire(node.role)?,
            description: maybe(node.description)?,
            status: need("the status of a node", node.status)?.try_into()?,
            certificate: node.certificate.map(Into::into),
            manager: node.manager.map(Into::into),
            copies: node.copies.map(Into::into).unwrap_or_default(),
        })
    }
}

impl From<&NodeSpec> for pb::NodeSpec {
    fn from(spec: &NodeSpec) -> Self {
        pb::NodeSpec {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            role: spec.role.to_wire(),
            availability: spec.availability.to_wire(),
            drain: spec.drain.map(|drain| pb::DrainConfig {
                parallelism: drain.parallelism,
                order: drain.order.to_wire(),
            }),
        }
    }
}

impl TryFrom<pb::NodeSpec> for NodeSpec {
    type Error = DecodeError;
    fn try_from(spec: pb::NodeSpec) -> Result<Self, DecodeError> {
        Ok(NodeSpec {
            name: spec.name,
            labels: spec.labels,
            role: Enumeration::from_wire(spec.role)?,
            availability: Enumeration::from_wire(spec.availability)?,
            drain: maybe(spec.drain)?,
        })
    }
}

impl TryFrom<pb::DrainConfig> for DrainConfig {
    type Error = DecodeError;
    fn try_from(drain: pb::DrainConfig) -> Result<Self, DecodeError> {
        Ok(DrainConfig {
            parallelism: drain.parallelism,
            order: Enumeration::from_wire(drain.order)?,
        })
    }
}

impl From<&DeviceAlias> for pb::DeviceAlias {
    fn from(alias: &DeviceAlias) -> Self {
        pb::DeviceAlias {
            kind: alias.kind.clone(),
            name: alias.name.clone(),
            devices: alias.devices.clone(),
        }
    }
}

impl From<pb::DeviceAlias> for DeviceAlias {
    fn from(alias: pb::DeviceAlias) -> Self {
        DeviceAlias {
            kind: alias.kind,
            name: alias.name,
            devices: alias.devices,
        }
    }
}

impl From<&NodeDescription> for pb::NodeDescription {
    fn from(description: &NodeDescription) -> Self {
        pb::NodeDescription {
            hostname: description.hostname.clone(),
            platform: Some((&description.platform).into()),
            resources: Some(description.resources.into()),
            engine_version: description.engine_version.clone(),
            engine_labels: description.engine_labels.clone(),
            generic: description.generic.iter().map(Into::into).collect(),
            device_aliases: description.device_aliases.iter().map(Into::into).collect(),
            allows_privileged: description.allows_privileged,
            unlock_fingerprint: description.unlock_fingerprint.clone(),
            is_locked: description.is_locked,
            tunnel_key: write_tunnel_key(description.tunnel_key),
            data_path: description
                .data_path
                .map_or_else(String::new, |addr| addr.to_string()),
            lacks_ipv6: description.lacks_ipv6,
            disk_nearly_full: description.disk_nearly_full,
            ..write_features(description.features)
        }
    }
}

impl TryFrom<pb::NodeDescription> for NodeDescription {
    type Error = DecodeError;
    fn try_from(description: pb::NodeDescription) -> Result<Self, DecodeError> {
        Ok(NodeDescription {
            features: read_features(&description),
            hostname: description.hostname,
            platform: need("the platform of a node", description.platform)?.into(),
            resources: need("the resources of a node", description.resources)?.into(),
            engine_version: description.engine_version,
            engine_labels: description.engine_labels,
            generic: each(description.generic)?,
            device_aliases: Vec::from_iter(description.device_aliases.into_iter().map(Into::into)),
            allows_privileged: description.allows_privileged,
            unlock_fingerprint: description.unlock_fingerprint,
            is_locked: description.is_locked,
            tunnel_key: read_tunnel_key(&description.tunnel_key)?,
            data_path: match description.data_path.as_str() {
                "" => None,
                address => Some(parse("address", address)?),
            },
            lacks_ipv6: description.lacks_ipv6,
            disk_nearly_full: description.disk_nearly_full,
        })
    }
}

impl From<&NodeStatus> for pb::NodeStatus {
    fn from(status: &NodeStatus) -> Self {
        pb::NodeStatus {
            state: status.state.to_wire(),
            message: status.message.clone(),
            addr: status.addr.clone(),
            since: status.since.0,
            away: match status.away {
                Away::No => pb::Away::Unspecified,
                Away::Daemon => pb::Away::Daemon,
                Away::Host => pb::Away::Host,
            }
            .into(),
            absence_limit: status.absence_limit.map(Into::into),
            presence_port: status.presence_port.map_or(0, u32::from),
        }
    }
}

impl TryFrom<pb::NodeStatus> for NodeStatus {
    type Error = DecodeError;
    fn try_from(status: pb::NodeStatus) -> Result<Self, DecodeError> {
        let away = match status.away() {
            pb::Away::Unspecified => Away::No,
            pb::Away::Daemon => Away::Daemon,
            pb::Away::Host => Away::Host,
        };
        Ok(NodeStatus {
            state: Enumeration::from_wire(status.state)?,
            message: status.message,
            addr: status.addr,
            since: Timestamp(status.since),
            away,
            absence_limit: maybe(status.absence_limit)?,
            presence_port: port_or_none(status.presence_port)?,
        })
    }
}

impl From<&ManagerStatus> for pb::ManagerStatus {
    fn from(status: &ManagerStatus) -> Self {
        pb::ManagerStatus {
            raft_id: status.raft_id,
            addr: status.addr.clone(),
        }
    }
}

impl From<pb::ManagerStatus> for ManagerStatus {
    fn from(status: pb::ManagerStatus) -> Self {
        ManagerStatus {
            raft_id: status.raft_id,
            addr: status.addr,
        }
    }
}

impl From<&Platform> for pb::Platform {
    fn from(platform: &Platform) -> Self {
        pb::Platform {
            architecture: platform.architecture.clone(),
            os: platform.os.clone(),
        }
    }
}

impl From<pb::Platform> for Platform {
    fn from(platform: pb::Platform) -> Self {
        Platform {
            architecture: platform.architecture,
            os: platform.os,
        }
    }
}

impl From<Resources> for pb::Resources {
    fn from(resources: Resources) -> Self {
        pb::Resources {
            nano_cpus: resources.nano_cpus,
            memory_bytes: resources.memory_bytes,
        }
    }
}

impl From<pb::Resources> for Resources {
    fn from(resources: pb::Resources) -> Self {
        Resources {
            nano_cpus: resources.nano_cpus,
            memory_bytes: resources.memory_bytes,
        }
    }
}
