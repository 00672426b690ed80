//! The formats of log entries and snapshots, and the fields that each one introduced.
//!
//! A format is a set of fields. `proto/formats/N.txt` lists the fields of each released format; any other field in
//! `proto/` belongs to the newest. The build generates the table below from these, so no new field is overlooked and no
//! released field is lost.
//!
//! All formats from [`OLDEST`] on can be read. Entries are written in the format that all of the cluster's managers can
//! read ([`model::Change::RaiseFormat`]). [`news`] detects newer fields in an entry before it is written.
//!
//! `scripts/release` records [`FIELDS`] as the file of format [`NEWEST`].

use crate::pb::control::user_write::Action;
use crate::pb::control::write_request::Write as Request;
use crate::pb::log as pb;
use model::Proposal;
use model::control::Write;
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

include!(concat!(env!("OUT_DIR"), "/formats.rs"));

/// The fields of this version, one per line: the content of the next `proto/formats/N.txt`.
pub const FIELDS: &str = include_str!(concat!(env!("OUT_DIR"), "/format.txt"));

struct Message {
    name: &'static str,
    fields: &'static [Field],
}

struct Field {
    number: u32,
    name: &'static str,
    since: u32,
    is_choice: bool,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Plain,
    /// Its index in [`MESSAGES`].
    Message(usize),
    /// Its index in [`ENUMS`].
    Enum(usize),
}

/// A field or value in an entry that an older format does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct News {
    /// The name of the field and of its message.
    pub what: String,
    /// Whether a reader of that format would fail on it, rather than just drop it.
    pub is_vital: bool,
}

/// The most severe part of this proposal that a manager limited to `format` would not understand.
pub fn news(proposal: &Proposal, format: u32) -> Option<News> {
    if format >= NEWEST {
        return None;
    }
    let bytes = pb::Proposal::from(proposal).encode_to_vec();
    // Decoding cannot fail, because the bytes were just encoded.
    find_news(PROPOSAL, &bytes, format.max(OLDEST))
        .ok()
        .flatten()
}

/// As [`news`], for the spec in a client's request to a leader that is limited to `format`.
pub fn news_of_write(write: &Write, format: u32) -> Option<News> {
    if format >= NEWEST {
        return None;
    }
    let (message, bytes) = match crate::control::write_write(write) {
        Request::CreateService(spec) => (SERVICE_SPEC, spec.encode_to_vec()),
        Request::UpdateService(it) => (SERVICE_SPEC, it.spec?.encode_to_vec()),
        Request::UpdateNode(it) => (NODE_SPEC, it.spec?.encode_to_vec()),
        Request::UpdateCluster(it) => (CLUSTER_SPEC, it.spec?.encode_to_vec()),
        Request::CreateSecretOrConfig(it) => (SECRET_OR_CONFIG_SPEC, it.spec?.encode_to_vec()),
        Request::UpdateSecretOrConfig(it) => (SECRET_OR_CONFIG_SPEC, it.spec?.encode_to_vec()),
        Request::CreateNetwork(spec) => (NETWORK_SPEC, spec.encode_to_vec()),
        Request::User(it) => match it.action? {
            Action::Create(it) => (GRANT, it.grant?.encode_to_vec()),
            Action::Update(it) => (GRANT, it.grant?.encode_to_vec()),
            Action::Renew(_) | Action::Remove(_) => return None,
        },
        _ => return None,
    };
    find_news(message, &bytes, format.max(OLDEST))
        .ok()
        .flatten()
}

fn find_news(
    message: usize,
    mut bytes: &[u8],
    format: u32,
) -> Result<Option<News>, prost::DecodeError> {
    let message = &MESSAGES[message];
    let mut found: Option<News> = None;
    while !bytes.is_empty() {
        let (number, wire) = decode_key(&mut bytes)?;
        let field = message.fields.iter().find(|field| field.number == number);
        let news = |field: &Field, is_vital| News {
            what: format!(
                "\"{}\" in a {}",
                field.name.replace('_', " "),
                message.name.rsplit('.').next().unwrap_or_default()
            ),
            is_vital,
        };
        let unknown = field.filter(|field| field.since > format);
        let mut next = unknown.map(|field| news(field, field.is_choice));
        match (field.map_or(Kind::Plain, |field| field.kind), wire) {
            (Kind::Message(inner), WireType::LengthDelimited) => {
                let part = take(&mut bytes)?;
                next = next.or(find_news(inner, part, format)?);
            }
            (Kind::Enum(kind), WireType::Varint) => {
                let value = decode_varint(&mut bytes)?;
                next = next.or(field
                    .filter(|_| is_new(kind, value, format))
                    .map(|f| news(f, true)));
            }
            (Kind::Enum(kind), WireType::LengthDelimited) => {
                let mut part = take(&mut bytes)?;
                while !part.is_empty() {
                    let value = decode_varint(&mut part)?;
                    let new = field.filter(|_| is_new(kind, value, format));
                    next = next.or(new.map(|f| news(f, true)));
                }
            }
            _ => skip_field(wire, number, &mut bytes, DecodeContext::default())?,
        }
        match next {
            Some(next) if next.is_vital => return Ok(Some(next)),
            next => found = found.or(next),
        }
    }
    Ok(found)
}

fn take<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], prost::DecodeError> {
    let len = usize::try_from(decode_varint(bytes)?).unwrap_or(usize::MAX);
    let (part, rest) = bytes.split_at_checked(len).unwrap_or((bytes, &[]));
    *bytes = rest;
    Ok(part)
}

fn is_new(kind: usize, value: u64, format: u32) -> bool {
    let known = ENUMS[kind]
        .iter()
        .find(|(known, _)| u64::try_from(*known) == Ok(value));
    known.is_none_or(|(_, since)| *since > format)
}
