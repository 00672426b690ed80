//! Log entries and snapshots: what is replicated and kept on disk.

mod change;
pub mod formats;

use crate::DecodeError;
use crate::convert::Wire;
use crate::convert::rules::{OmitDefault, Required, Rule};
use crate::pb::log::{self as pb, applied_request::Written as Created};
use crate::template::{Reader, Writer};
use model::change::RequestId;
use model::control::Written;
use model::snapshot::{AppliedRequest, NodeFailures, RemovedNode, Snapshot};
use model::{Proposal, Service, Timestamp};
use prost::Message;
use std::sync::Arc;

/// The tasks of a snapshot that are converted together, few enough to stay in the processor's cache.
const TASKS_AT_ONCE: usize = 64;

/// One entry of the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// Chosen at random by the proposer, so that it recognizes its own entry when it is applied.
    pub batch: u64,
    /// The proposals. Each is applied atomically or refused, independently of the others.
    pub proposals: Vec<Proposal>,
}

/// The bytes of an entry with these proposals, in the given format. For tests: managers encode each proposal once, and join them.
pub fn encode_entry<'a>(
    format: u32,
    batch: u64,
    proposals: impl IntoIterator<Item = &'a Proposal>,
) -> Vec<u8> {
    let mut entry = entry_head(format, batch);
    for proposal in proposals {
        entry.append(&mut encode_proposal(proposal));
    }
    entry
}

/// The bytes of an entry without proposals. Those of [`encode_proposal`] can be appended.
pub fn entry_head(format: u32, batch: u64) -> Vec<u8> {
    let entry = pb::Entry {
        format: format.max(formats::OLDEST),
        batch,
        proposals: Vec::new(),
    };
    entry.encode_to_vec()
}

/// The bytes that a proposal adds to an entry. Protobuf merges messages that are concatenated.
pub fn encode_proposal(proposal: &Proposal) -> Vec<u8> {
    let part = pb::Entry {
        proposals: vec![proposal.into()],
        ..pb::Entry::default()
    };
    part.encode_to_vec()
}

/// Reads an entry.
///
/// # Errors
/// Fails if it is malformed, has an unknown format, or contains a value that this version does not understand.
pub fn decode_entry(bytes: &[u8]) -> Result<Entry, DecodeError> {
    let entry = pb::Entry::decode(bytes)?;
    check_format("log entry", entry.format)?;
    Ok(Entry {
        batch: entry.batch,
        proposals: Wire::from_wire(entry.proposals)?,
    })
}

fn check_format(what: &'static str, found: u32) -> Result<(), DecodeError> {
    if (formats::OLDEST..=formats::NEWEST).contains(&found) {
        return Ok(());
    }
    let known = formats::NEWEST;
    Err(DecodeError::Format { what, found, known })
}

/// The bytes of a snapshot, in the format that it names.
pub fn encode_snapshot(snapshot: &Snapshot) -> Vec<u8> {
    let mut templates = Writer::default();
    // Concatenated messages decode as one. Converting all tasks first would take as much memory again as the state has.
    let mut bytes = Vec::new();
    for tasks in snapshot.tasks.chunks(TASKS_AT_ONCE) {
        let part = pb::Snapshot {
            tasks: tasks.iter().map(|t| templates.task(t)).collect(),
            ..Default::default()
        };
        bytes.extend(part.encode_to_vec());
    }
    let message = pb::Snapshot {
        format: snapshot.format.max(formats::OLDEST),
        index: snapshot.index,
        cluster: snapshot.cluster.to_wire(),
        services: snapshot.services.to_wire(),
        nodes: snapshot.nodes.to_wire(),
        templates: templates.finish(),
        tasks: Vec::new(),
        secrets_and_configs: snapshot.secrets_and_configs.to_wire(),
        networks: snapshot.networks.to_wire(),
        stacks: snapshot.stacks.to_wire(),
        claims: snapshot.claims.to_wire(),
        site_certificates: snapshot.site_certificates.to_wire(),
        requests: snapshot.requests.to_wire(),
        audit: snapshot.audit.to_wire(),
        failures: snapshot.failures.to_wire(),
        weights: OmitDefault.write(&snapshot.weights),
        relocations: snapshot.relocations.to_wire(),
        removed: snapshot.removed.to_wire(),
        time: Some(snapshot.time.0),
        raised_format: snapshot.format,
    };
    bytes.extend(message.encode_to_vec());
    bytes
}

/// Reads a snapshot. Tasks share their spec again, also with their service.
///
/// # Errors
/// As [`decode_entry`].
pub fn decode_snapshot(bytes: &[u8]) -> Result<Snapshot, DecodeError> {
    let message = pb::Snapshot::decode(bytes)?;
    check_format("snapshot", message.format)?;
    let services: Vec<Arc<Service>> = Wire::from_wire(message.services)?;
    let mut templates = Reader::new(message.templates)?;
    templates.share_with(&services);
    let tasks = message.tasks.into_iter();
    let tasks = tasks.map(|t| templates.task(t).map(Arc::new));
    Ok(Snapshot {
        index: message.index,
        cluster: Wire::from_wire(message.cluster)?,
        services,
        tasks: tasks.collect::<Result<_, _>>()?,
        nodes: Wire::from_wire(message.nodes)?,
        secrets_and_configs: Wire::from_wire(message.secrets_and_configs)?,
        networks: Wire::from_wire(message.networks)?,
        stacks: Wire::from_wire(message.stacks)?,
        claims: Wire::from_wire(message.claims)?,
        site_certificates: Wire::from_wire(message.site_certificates)?,
        requests: Wire::from_wire(message.requests)?,
        audit: Wire::from_wire(message.audit)?,
        failures: Wire::from_wire(message.failures)?,
        weights: OmitDefault.read(message.weights)?,
        relocations: Wire::from_wire(message.relocations)?,
        removed: Wire::from_wire(message.removed)?,
        time: message.time.map(Timestamp).unwrap_or_default(),
        format: message.raised_format,
    })
}

messages! {
    Proposal = pb::Proposal { request, at, changes }
    AppliedRequest = pb::AppliedRequest { id: Required("the id of a request"), written }
    RemovedNode = pb::RemovedNode { node, until }
    NodeFailures = pb::NodeFailures { service, spec_version, node, at }
}

impl Wire<Option<Created>> for Written {
    fn to_wire(&self) -> Option<Created> {
        match self {
            Written::Done => None,
            Written::Service(id) => Some(Created::Service(id.to_wire())),
            Written::SecretOrConfig(id) => Some(Created::SecretOrConfig(id.to_wire())),
            Written::Network(id) => Some(Created::Network(id.to_wire())),
        }
    }
    fn from_wire(created: Option<Created>) -> Result<Self, DecodeError> {
        Ok(match created {
            None => Written::Done,
            Some(Created::Service(id)) => Written::Service(id.into()),
            Some(Created::SecretOrConfig(id)) => Written::SecretOrConfig(id.into()),
            Some(Created::Network(id)) => Written::Network(id.into()),
        })
    }
}

impl Wire<pb::RequestId> for RequestId {
    fn to_wire(&self) -> pb::RequestId {
        pb::RequestId {
            high: (self.0 >> 64) as u64,
            low: self.0 as u64,
        }
    }
    fn from_wire(id: pb::RequestId) -> Result<Self, DecodeError> {
        Ok(RequestId(u128::from(id.high) << 64 | u128::from(id.low)))
    }
}
