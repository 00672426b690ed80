//! Routes and floating addresses outside the log: requests, updates for nodes, and the messages of a router's socket.

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::network::{ADDRESS, SUBNET};
use crate::convert::route::KEY;
use crate::convert::rules::{OrDefault, Required, Rule};
use crate::pb::objects::Nothing;
use crate::pb::routing as pb;
use model::TaskId;
use model::address::{CheckedAddress, HeldAddress, ProbedAddress, TaskChecks};
use model::provider::Finding;
use model::route::Upstream;
use model::routing::{
    Backends, Egress, RouteCounters, RouteStatus, RoutedService, RouterSettings, RouterStatus,
    RouterUpdate, RoutingItem, RoutingKey, RoutingUpdate, RoutingWrite, ServedCertificate,
    TaskUpstreams,
};
use model::site_certificate::CertificateStatus;
use prost::Message as _;
use std::net::IpAddr;

/// The bytes of items after which an update continues in another message, far below the 64 MiB that an agent accepts.
/// It takes about 1,000 routes with certificates to reach this, or a few large secrets.
const PART_BYTES: usize = 4 << 20;
/// The bytes of all parts of one update. It copies parts of the managers' state, which is smaller than this.
const MAX_UPDATE_BYTES: usize = 1 << 30;
/// The refused addresses of a status that are read. A swarm has fewer floating addresses.
const MAX_REFUSED: usize = 1024;

/// Encodes what a daemon tells its router. The bytes contain private keys.
pub fn encode_update(update: &RouterUpdate) -> Vec<u8> {
    pb::RouterUpdate::from(update).encode_to_vec()
}

/// Reads the output of [`encode_update`].
///
/// # Errors
/// Fails if it is malformed.
pub fn decode_update(bytes: &[u8]) -> Result<RouterUpdate, DecodeError> {
    pb::RouterUpdate::decode(bytes)?.try_into()
}

/// Encodes what a router has counted.
pub fn encode_counters(counters: &[RouteCounters]) -> Vec<u8> {
    let routes = counters.iter().map(Into::into).collect();
    pb::Counters { routes }.encode_to_vec()
}

/// Reads the output of [`encode_counters`].
///
/// # Errors
/// Fails if it is malformed, or has other buckets than this version.
pub fn decode_counters(bytes: &[u8]) -> Result<Vec<RouteCounters>, DecodeError> {
    Wire::from_wire(pb::Counters::decode(bytes)?.routes)
}

/// Encodes an update as one or more messages of a session, which [`Parts`] joins again.
pub fn split(update: &RoutingUpdate) -> Vec<pb::RoutingUpdate> {
    let mut last = pb::RoutingUpdate::from(update);
    let (mut parts, mut bytes) = (Vec::new(), 0);
    for item in std::mem::take(&mut last.put) {
        if bytes >= PART_BYTES {
            bytes = 0;
            parts.push(pb::RoutingUpdate {
                put: std::mem::take(&mut last.put),
                continues: true,
                ..Default::default()
            });
        }
        bytes += item.encoded_len();
        last.put.push(item);
    }
    parts.push(last);
    parts
}

/// The parts of an update that have arrived in a session.
#[derive(Debug, Default)]
pub struct Parts {
    put: Vec<pb::RoutingItem>,
    bytes: usize,
}

impl Parts {
    /// Adds a message of [`split`]. Returns the update if that was its last part.
    ///
    /// # Errors
    /// Fails if the update is malformed or too large. Later updates of the session are then of no use.
    pub fn add(
        &mut self,
        mut part: pb::RoutingUpdate,
    ) -> Result<Option<RoutingUpdate>, DecodeError> {
        self.bytes += part.encoded_len();
        if self.bytes > MAX_UPDATE_BYTES {
            return Err(DecodeError::OutOfRange {
                what: "the size of an update of routes",
                value: self.bytes as u64,
            });
        }
        self.put.append(&mut part.put);
        if part.continues {
            return Ok(None);
        }
        part.put = std::mem::take(self).put;
        part.try_into().map(Some)
    }
}

messages! {
    RouteStatus = pb::RouteStatus { service, service_name, stack, route: Required("a route"), ready, certificate, error }
    CertificateStatus = pb::CertificateStatus { source, not_after, problem, retry_at, ends_soon }
    RouterSettings = pb::RouterSettings { trusted_proxies: SUBNET, acme_thumbprint, acme_tokens, lists_tokens }
    RoutedService = pb::RoutedService { id, name, stack, routes, canaries, upstreams = targets }
    TaskUpstreams = pb::TaskTargets { tasks, upstreams = targets }
    Upstream = pb::Target { port, h2c, tls }
    ServedCertificate = pb::ServedCertificate { host, chain_pem, key: KEY }
    HeldAddress = pb::HeldAddress { address: ADDRESS, interface, generation, finishes, only_probes, only_checks }
    CheckedAddress = pb::CheckedAddress { address: ADDRESS, generation, is_reached }
    TaskChecks = pb::TaskChecks { unreached, missed }
    Finding = pb::ProviderFinding { subject, text, is_failure }
    ProbedAddress = pb::ProbedAddress { address: ADDRESS, owner }
    RouterStatus = pb::RouterStatus { index, failing, refused: Refused, unplugged: Refused, finished: Refused, probed, failing_routes, encryption, spare_works, silent, blocked, checked, tasks }
    RouterUpdate = pb::RouterUpdate { routing: Required("the routes of an update"), backends, egress: OrDefault, is_out_of_service }
    Backends = pb::Backends { service, tasks, expects_task }
    Egress = pb::Egress { device, source: ADDRESS }
    RouteCounters = pb::RouteCounters { service, route, responses, latency, latency_micros }
}

wrappers! {
    RoutingWrite = pb::RoutingWrite { write: Required("a request about addresses or certificates (or it is unknown)") }
    RoutingItem = pb::RoutingItem { item: Required("an item of an update of routes") }
    RoutingKey = pb::RoutingKey { key: Required("a key of an update of routes") }
}

oneof! {
    RoutingWrite = pb::routing_write::Write;
    messages { MoveAddress = MoveAddress(pb::MoveAddress) { address: ADDRESS, to } }
    values {
        AddAddress.0 = AddAddress, RemoveAddress.0 = RemoveAddress: ADDRESS, Renew.0 = Renew, Provider.0 = Provider,
        Certificate.0 = Certificate,
    }
    units { Resume = Resume(Nothing {}) }
}

oneof! {
    RoutingItem = pb::routing_item::Item;
    values {
        Router.0 = Router, Service.0 = Service, Certificate.0 = Certificate, Secret.0 = Secret, Address.0 = Address,
    }
    units { Drained = Drained(Nothing {}) }
}

oneof! {
    RoutingKey = pb::routing_key::Key;
    values { Service.0 = Service, Certificate.0 = Certificate, Secret.0 = Secret, Address.0 = Address: ADDRESS }
    units { Router = Router(Nothing {}), Drained = Drained(Nothing {}) }
}

impl Wire<pb::RoutingUpdate> for RoutingUpdate {
    fn to_wire(&self) -> pb::RoutingUpdate {
        pb::RoutingUpdate {
            index: self.index,
            complete: self.complete,
            put: self.put.to_wire(),
            removed: self.removed.to_wire(),
            continues: false,
        }
    }
    fn from_wire(mut update: pb::RoutingUpdate) -> Result<Self, DecodeError> {
        // Skip the kinds that only later versions know.
        update.put.retain(|it| it.item.is_some());
        update.removed.retain(|it| it.key.is_some());
        Ok(RoutingUpdate {
            index: update.index,
            complete: update.complete,
            put: Wire::from_wire(update.put)?,
            removed: Wire::from_wire(update.removed)?,
        })
    }
}

exported!(RoutingUpdate = pb::RoutingUpdate);

impl Wire<pb::Backend> for (TaskId, IpAddr) {
    fn to_wire(&self) -> pb::Backend {
        let (task, address) = (self.0.to_wire(), self.1.to_string());
        pb::Backend { task, address }
    }
    fn from_wire(backend: pb::Backend) -> Result<Self, DecodeError> {
        Ok((backend.task.into(), ADDRESS.read(backend.address)?))
    }
}

impl<const N: usize> Wire<Vec<u64>> for [u64; N] {
    fn to_wire(&self) -> Vec<u64> {
        self.to_vec()
    }
    fn from_wire(counts: Vec<u64>) -> Result<Self, DecodeError> {
        Self::try_from(counts).map_err(|counts| DecodeError::OutOfRange {
            what: "the number of buckets",
            value: counts.len() as u64,
        })
    }
}

/// At most [`MAX_REFUSED`] addresses, because the leader keeps them for every node.
struct Refused;

impl Rule<Vec<IpAddr>, Vec<String>> for Refused {
    fn write(self, addresses: &Vec<IpAddr>) -> Vec<String> {
        ADDRESS.write(addresses)
    }
    fn read(self, texts: Vec<String>) -> Result<Vec<IpAddr>, DecodeError> {
        let texts = texts.iter().take(MAX_REFUSED);
        texts.map(|text| ADDRESS.read(text.clone())).collect()
    }
}
