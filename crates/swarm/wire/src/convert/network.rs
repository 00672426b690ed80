//! Networks, service endpoints and task attachments.

use super::Wire;
use super::rules::{Required, Text, TextOrEmpty};
use crate::DecodeError;
use crate::pb::objects as pb;
use model::network::{
    Attachment, Endpoint, HostEndpoint, Port, StandaloneContainer, Subnet, SubnetSpec, TunnelKey,
};
use model::{Network, NetworkSpec};
use prost::bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const ADDRESS: Text = Text("an address");
pub(crate) const SUBNET: Text = Text("a subnet");

messages! {
    Network = pb::Network {
        id,
        meta: Required("the metadata of a network"),
        spec: Required("the spec of a network"),
        subnets, vni, data_port, hosts, standalone_containers,
    }
    StandaloneContainer = pb::StandaloneContainer { container, node, names, addresses: ADDRESS }
    HostEndpoint = pb::HostPlace { node, addresses: ADDRESS }
    NetworkSpec = pb::NetworkSpec {
        name, labels, driver: Required("the driver of a network"), ipv6, internal, attachable, ingress, subnets,
    }
    SubnetSpec = pb::SubnetSpec { net: SUBNET, range: SUBNET, gateway: ADDRESS }
    Subnet = pb::Subnet { net: SUBNET, range: SUBNET, gateway: ADDRESS }
    Attachment = pb::Attachment { network, addresses: ADDRESS }
    Endpoint = pb::Endpoint { ports, addresses }
    Port = pb::Port { name, protocol, target, published, mode, address: TextOrEmpty("the address of a port") }
}

impl Wire<Vec<pb::StandaloneContainer>> for BTreeMap<String, Arc<StandaloneContainer>> {
    fn to_wire(&self) -> Vec<pb::StandaloneContainer> {
        self.values().map(Wire::to_wire).collect()
    }
    fn from_wire(list: Vec<pb::StandaloneContainer>) -> Result<Self, DecodeError> {
        let by_id = |it: pb::StandaloneContainer| Ok((it.container.clone(), Wire::from_wire(it)?));
        list.into_iter().map(by_id).collect()
    }
}

/// The public key of a host's encrypted tunnels; empty when there is none.
impl Wire<Bytes> for Option<TunnelKey> {
    fn to_wire(&self) -> Bytes {
        self.map(|key| Bytes::copy_from_slice(&key))
            .unwrap_or_default()
    }
    fn from_wire(bytes: Bytes) -> Result<Self, DecodeError> {
        let key = (!bytes.is_empty()).then(|| TunnelKey::try_from(&bytes[..]));
        key.transpose().map_err(|_| DecodeError::OutOfRange {
            what: "the length of a key",
            value: bytes.len() as u64,
        })
    }
}

/// A TCP or UDP port.
impl Wire<u32> for u16 {
    fn to_wire(&self) -> u32 {
        (*self).into()
    }
    fn from_wire(number: u32) -> Result<Self, DecodeError> {
        u16::try_from(number).map_err(|_| DecodeError::OutOfRange {
            what: "a port",
            value: number.into(),
        })
    }
}

impl Wire<u32> for Option<u16> {
    fn to_wire(&self) -> u32 {
        self.map_or(0, u32::from)
    }
    fn from_wire(number: u32) -> Result<Self, DecodeError> {
        port_or_none(number)
    }
}

/// Decodes a TCP or UDP port; 0 means none.
///
/// # Errors
/// Fails if the number is not a valid port.
pub fn port_or_none(number: u32) -> Result<Option<u16>, DecodeError> {
    let port = u16::from_wire(number)?;
    Ok((port != 0).then_some(port))
}
