//! Networks, service endpoints and task attachments.

use super::enums::Enumeration;
use super::{each, maybe};
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::network::{
    Attachment, Endpoint, HostEndpoint, Port, StandaloneContainer, Subnet, SubnetSpec, TunnelKey,
};
use model::{Network, NetworkSpec};
use prost::bytes::Bytes;
use std::str::FromStr;
use std::sync::Arc;

/// Parses an address or a subnet.
pub(crate) fn parse<T: FromStr>(what: &'static str, text: &str) -> Result<T, DecodeError> {
    text.parse().map_err(|_| DecodeError::Text {
        what,
        text: text.to_owned(),
    })
}

/// The public key of a host's encrypted tunnels; empty when there is none.
pub(crate) fn write_tunnel_key(key: Option<TunnelKey>) -> Bytes {
    key.map(|key| Bytes::copy_from_slice(&key))
        .unwrap_or_default()
}

/// The inverse of [`write_tunnel_key`].
pub(crate) fn read_tunnel_key(bytes: &[u8]) -> Result<Option<TunnelKey>, DecodeError> {
    let key = (!bytes.is_empty()).then(|| TunnelKey::try_from(bytes));
    key.transpose().map_err(|_| DecodeError::OutOfRange {
        what: "the length of a key",
        value: bytes.len() as u64,
    })
}

/// Decodes a TCP or UDP port; 0 means none.
///
/// # Errors
/// Fails if the number is not a valid port.
pub fn port_or_none(number: u32) -> Result<Option<u16>, DecodeError> {
    let port = port_number(number)?;
    Ok((port != 0).then_some(port))
}

pub(crate) fn port_number(number: u32) -> Result<u16, DecodeError> {
    u16::try_from(number).map_err(|_| DecodeError::OutOfRange {
        what: "a port",
        value: number.into(),
    })
}

impl From<&Network> for pb::Network {
    fn from(network: &Network) -> Self {
        pb::Network {
            id: network.id.as_str().into(),
            meta: Some(network.meta.into()),
            spec: Some(network.spec.as_ref().into()),
            subnets: network.subnets.iter().map(Into::into).collect(),
            vni: network.vni,
            data_port: network.data_port.into(),
            hosts: network.hosts.iter().map(Into::into).collect(),
            standalone_containers: network
                .standalone_containers
                .values()
                .map(|g| g.as_ref().into())
                .collect(),
        }
    }
}

impl TryFrom<pb::Network> for Network {
    type Error = DecodeError;
    fn try_from(network: pb::Network) -> Result<Self, DecodeError> {
        let by_id = |standalone_container: StandaloneContainer| {
            (
                standalone_container.container.clone(),
                Arc::new(standalone_container),
            )
        };
        Ok(Network {
            id: network.id.into(),
            meta: need("the metadata of a network", network.meta)?.into(),
            spec: Arc::new(need("the spec of a network", network.spec)?.try_into()?),
            subnets: each(network.subnets)?,
            vni: network.vni,
            data_port: port_number(network.data_port)?,
            hosts: each(network.hosts)?,
            standalone_containers: each(network.standalone_containers)?
                .into_iter()
                .map(by_id)
                .collect(),
        })
    }
}

impl From<&StandaloneContainer> for pb::StandaloneContainer {
    fn from(standalone_container: &StandaloneContainer) -> Self {
        pb::StandaloneContainer {
            container: standalone_container.container.clone(),
            node: standalone_container.node.as_str().into(),
            names: standalone_container.names.clone(),
            addresses: standalone_container
                .addresses
                .iter()
                .map(ToString::to_string)
                .collect(),
        }
    }
}

impl TryFrom<pb::StandaloneContainer> for StandaloneContainer {
    type Error = DecodeError;
    fn try_from(standalone_container: pb::StandaloneContainer) -> Result<Self, DecodeError> {
        let addresses = standalone_container
            .addresses
            .iter()
            .map(|a| parse("an address", a));
        Ok(StandaloneContainer {
            addresses: addresses.collect::<Result<_, _>>()?,
            container: standalone_container.container,
            node: standalone_container.node.into(),
            names: standalone_container.names,
        })
    }
}

impl From<&HostEndpoint> for pb::HostPlace {
    fn from(place: &HostEndpoint) -> Self {
        pb::HostPlace {
            node: place.node.as_str().into(),
            addresses: place.addresses.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<pb::HostPlace> for HostEndpoint {
    type Error = DecodeError;
    fn try_from(place: pb::HostPlace) -> Result<Self, DecodeError> {
        let addresses = place.addresses.iter();
        Ok(HostEndpoint {
            addresses: addresses
                .map(|address| parse("an address", address))
                .collect::<Result<_, _>>()?,
            node: place.node.into(),
        })
    }
}

impl From<&NetworkSpec> for pb::NetworkSpec {
    fn from(spec: &NetworkSpec) -> Self {
        pb::NetworkSpec {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
            driver: Some((&spec.driver).into()),
            ipv6: spec.ipv6,
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: spec.ingress,
            subnets: spec.subnets.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::NetworkSpec> for NetworkSpec {
    type Error = DecodeError;
    fn try_from(spec: pb::NetworkSpec) -> Result<Self, DecodeError> {
        Ok(NetworkSpec {
            name: spec.name,
            labels: spec.labels,
            driver: need("the driver of a network", spec.driver)?.into(),
            ipv6: spec.ipv6,
            internal: spec.internal,
            attachable: spec.attachable,
            ingress: spec.ingress,
            subnets: each(spec.subnets)?,
        })
    }
}

impl From<&SubnetSpec> for pb::SubnetSpec {
    fn from(subnet: &SubnetSpec) -> Self {
        pb::SubnetSpec {
            net: subnet.net.to_string(),
            range: subnet.range.map(|range| range.to_string()),
            gateway: subnet.gateway.map(|gateway| gateway.to_string()),
        }
    }
}

impl TryFrom<pb::SubnetSpec> for SubnetSpec {
    type Error = DecodeError;
    fn try_from(subnet: pb::SubnetSpec) -> Result<Self, DecodeError> {
        let range = subnet.range.as_deref().map(|r| parse("a subnet", r));
        let gateway = subnet.gateway.as_deref().map(|g| parse("an address", g));
        Ok(SubnetSpec {
            net: parse("a subnet", &subnet.net)?,
            range: range.transpose()?,
            gateway: gateway.transpose()?,
        })
    }
}

impl From<&Subnet> for pb::Subnet {
    fn from(subnet: &Subnet) -> Self {
        pb::Subnet {
            net: subnet.net.to_string(),
            range: subnet.range.to_string(),
            gateway: subnet.gateway.to_string(),
        }
    }
}

impl TryFrom<pb::Subnet> for Subnet {
    type Error = DecodeError;
    fn try_from(subnet: pb::Subnet) -> Result<Self, DecodeError> {
        Ok(Subnet {
            net: parse("a subnet", &subnet.net)?,
            range: parse("a subnet", &subnet.range)?,
            gateway: parse("an address", &subnet.gateway)?,
        })
    }
}

impl From<&Attachment> for pb::Attachment {
    fn from(attachment: &Attachment) -> Self {
        pb::Attachment {
            network: attachment.network.as_str().into(),
            addresses: attachment
                .addresses
                .iter()
                .map(ToString::to_string)
                .collect(),
        }
    }
}

impl TryFrom<pb::Attachment> for Attachment {
    type Error = DecodeError;
    fn try_from(attachment: pb::Attachment) -> Result<Self, DecodeError> {
        let addresses = attachment.addresses.iter();
        Ok(Attachment {
            network: attachment.network.into(),
            addresses: addresses
                .map(|address| parse("an address", address))
                .collect::<Result<_, _>>()?,
        })
    }
}

impl From<&Endpoint> for pb::Endpoint {
    fn from(endpoint: &Endpoint) -> Self {
        pb::Endpoint {
            ports: endpoint.ports.iter().map(Into::into).collect(),
            addresses: endpoint.addresses.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Endpoint> for Endpoint {
    type Error = DecodeError;
    fn try_from(endpoint: pb::Endpoint) -> Result<Self, DecodeError> {
        Ok(Endpoint {
            ports: each(endpoint.ports)?,
            addresses: each(endpoint.addresses)?,
        })
    }
}

/// Encodes an endpoint. An empty one is omitted, so that older managers can read the service.
pub(crate) fn write_endpoint(endpoint: &Endpoint) -> Option<pb::Endpoint> {
    (*endpoint != Endpoint::default()).then(|| endpoint.into())
}

pub(crate) fn read_endpoint(endpoint: Option<pb::Endpoint>) -> Result<Endpoint, DecodeError> {
    Ok(maybe(endpoint)?.unwrap_or_default())
}

impl From<&Port> for pb::Port {
    fn from(port: &Port) -> Self {
        pb::Port {
            name: port.name.clone(),
            protocol: port.protocol.to_wire(),
            target: port.target.into(),
            published: port.published.into(),
            mode: port.mode.to_wire(),
            address: port.address.map(|a| a.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<pb::Port> for Port {
    type Error = DecodeError;
    fn try_from(port: pb::Port) -> Result<Self, DecodeError> {
        Ok(Port {
            name: port.name,
            protocol: Enumeration::from_wire(port.protocol)?,
            target: port_number(port.target)?,
            published: port_number(port.published)?,
            mode: Enumeration::from_wire(port.mode)?,
            address: match port.address.as_str() {
                "" => None,
                address => Some(parse("the address of a port", address)?),
            },
        })
    }
}
