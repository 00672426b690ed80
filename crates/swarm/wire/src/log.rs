//! Log entries and snapshots: what is replicated and kept on disk.

mod change;
pub mod formats;

use crate::DecodeError;
use crate::convert::audit::{read_audit, write_audit};
use crate::convert::claim::{read_claims, write_claims};
use crate::convert::each;
use crate::error::need;
use crate::pb::log as pb;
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
        proposals: each(entry.proposals)?,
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
        cluster: snapshot.cluster.as_deref().map(Into::into),
        services: snapshot
            .services
            .iter()
            .map(|s| s.as_ref().into())
            .collect(),
        nodes: snapshot.nodes.iter().map(|n| n.as_ref().into()).collect(),
        templates: templates.finish(),
        tasks: Vec::new(),
        secrets_and_configs: snapshot
            .secrets_and_configs
            .iter()
            .map(|p| p.as_ref().into())
            .collect(),
        networks: snapshot
            .networks
            .iter()
            .map(|n| n.as_ref().into())
            .collect(),
        claims: write_claims(&snapshot.claims),
        requests: snapshot.requests.iter().map(Into::into).collect(),
        audit: write_audit(&snapshot.audit),
        failures: snapshot.failures.iter().map(Into::into).collect(),
        removed: snapshot.removed.iter().map(Into::into).collect(),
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
    let services = message
        .services
        .into_iter()
        .map(|s| Service::try_from(s).map(Arc::new))
        .collect::<Result<Vec<_>, _>>()?;
    let mut templates = Reader::new(message.templates)?;
    templates.share_with(&services);
    let tasks = message.tasks.into_iter();
    let tasks = tasks.map(|t| templates.task(t).map(Arc::new));
    let nodes = message.nodes.into_iter();
    let nodes = nodes.map(|n| model::Node::try_from(n).map(Arc::new));
    let secrets_and_configs = message.secrets_and_configs.into_iter();
    let secrets_and_configs =
        secrets_and_configs.map(|p| model::SecretOrConfig::try_from(p).map(Arc::new));
    let networks = message.networks.into_iter();
    let networks = networks.map(|n| model::Network::try_from(n).map(Arc::new));
    Ok(Snapshot {
        index: message.index,
        cluster: crate::convert::maybe(message.cluster)?.map(Arc::new),
        services,
        tasks: tasks.collect::<Result<_, _>>()?,
        nodes: nodes.collect::<Result<_, _>>()?,
        secrets_and_configs: secrets_and_configs.collect::<Result<_, _>>()?,
        networks: networks.collect::<Result<_, _>>()?,
        claims: read_claims(message.claims)?,
        requests: each(message.requests)?,
        audit: read_audit(message.audit),
        failures: message.failures.into_iter().map(Into::into).collect(),
        removed: message.removed.into_iter().map(Into::into).collect(),
        time: message.time.map(Timestamp).unwrap_or_default(),
        format: message.raised_format,
    })
}

impl From<&AppliedRequest> for pb::AppliedRequest {
    fn from(request: &AppliedRequest) -> Self {
        use pb::applied_request::Written as Kind;
        pb::AppliedRequest {
            id: Some(request.id.into()),
            written: match &request.written {
                Written::Done => None,
                Written::Service(id) => Some(Kind::Service(id.as_str().into())),
                Written::SecretOrConfig(id) => Some(Kind::SecretOrConfig(id.as_str().into())),
                Written::Network(id) => Some(Kind::Network(id.as_str().into())),
            },
        }
    }
}

impl TryFrom<pb::AppliedRequest> for AppliedRequest {
    type Error = DecodeError;
    fn try_from(request: pb::AppliedRequest) -> Result<Self, DecodeError> {
        use pb::applied_request::Written as Kind;
        Ok(AppliedRequest {
            id: need("the id of a request", request.id)?.into(),
            written: match request.written {
                None => Written::Done,
                Some(Kind::Service(id)) => Written::Service(id.into()),
                Some(Kind::SecretOrConfig(id)) => Written::SecretOrConfig(id.into()),
                Some(Kind::Network(id)) => Written::Network(id.into()),
            },
        })
    }
}

impl From<&RemovedNode> for pb::RemovedNode {
    fn from(removed: &RemovedNode) -> Self {
        pb::RemovedNode {
            node: removed.node.as_str().into(),
            until: removed.until.0,
        }
    }
}

impl From<pb::RemovedNode> for RemovedNode {
    fn from(removed: pb::RemovedNode) -> Self {
        RemovedNode {
            node: removed.node.into(),
            until: Timestamp(removed.until),
        }
    }
}

impl From<&NodeFailures> for pb::NodeFailures {
    fn from(failures: &NodeFailures) -> Self {
        pb::NodeFailures {
            service: failures.service.as_str().into(),
            spec_version: failures.spec_version,
            node: failures.node.as_str().into(),
            at: failures.at.iter().map(|at| at.0).collect(),
        }
    }
}

impl From<pb::NodeFailures> for NodeFailures {
    fn from(failures: pb::NodeFailures) -> Self {
        NodeFailures {
            service: failures.service.into(),
            spec_version: failures.spec_version,
            node: failures.node.into(),
            at: failures.at.into_iter().map(Timestamp).collect(),
        }
    }
}

impl From<RequestId> for pb::RequestId {
    fn from(id: RequestId) -> Self {
        let bytes = id.0.to_be_bytes();
        let (high, low) = bytes.split_at(8);
        let half = |bytes: &[u8]| bytes.iter().fold(0, |n, b| n << 8 | u64::from(*b));
        pb::RequestId {
            high: half(high),
            low: half(low),
        }
    }
}

impl From<pb::RequestId> for RequestId {
    fn from(id: pb::RequestId) -> Self {
        RequestId(u128::from(id.high) << 64 | u128::from(id.low))
    }
}

impl From<&Proposal> for pb::Proposal {
    fn from(proposal: &Proposal) -> Self {
        pb::Proposal {
            request: proposal.request.map(Into::into),
            at: proposal.at.0,
            changes: proposal.changes.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Proposal> for Proposal {
    type Error = DecodeError;
    fn try_from(proposal: pb::Proposal) -> Result<Self, DecodeError> {
        Ok(Proposal {
            request: proposal.request.map(Into::into),
            at: Timestamp(proposal.at),
            changes: each(proposal.changes)?,
        })
    }
}
