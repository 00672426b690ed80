//! A node's report about its volumes, and the leader's orders and answers.

use crate::DecodeError;
use crate::convert::Wire;
use crate::error::need;
use crate::pb::volume_orders::{self as pb, answer, from_leader, part};
use model::stack::disposable::Disposal;
use model::volume::orders::{Answer, FromLeader, MAX_PARTS, Orders, Part, ProtectedVolume, Report};
use std::collections::BTreeMap;
use std::sync::Arc;

messages! {
    Orders = pb::Orders { index, moves, backups, repositories, standby_version, disposals, protected, protected_version }
    ProtectedVolume = pb::ProtectedVolume { name, node, host, service }
    Disposal = pb::Disposal { volume, stamp, deletes }
}

oneof! {
    Part = part::Content;
    values { Move.0 = OfMove, Backup.0 = OfBackup, Copies.0 = Copies, Standbys.0 = Standbys }
}

oneof! {
    Answer = answer::Content;
    values { Standbys.0 = Standbys }
    units { Recorded = Recorded(true), Refused = Refused(true) }
}

impl Wire<pb::FromLeader> for FromLeader {
    fn to_wire(&self) -> pb::FromLeader {
        let message = match self {
            FromLeader::Orders(orders) => from_leader::Message::Orders(orders.to_wire()),
            FromLeader::Answer(number, answer) => from_leader::Message::Answer(pb::Answer {
                number: *number,
                content: Some(answer.to_wire()),
            }),
        };
        pb::FromLeader {
            message: Some(message),
        }
    }
    fn from_wire(message: pb::FromLeader) -> Result<Self, DecodeError> {
        Ok(match need("a message about volumes", message.message)? {
            from_leader::Message::Orders(orders) => FromLeader::Orders(Wire::from_wire(orders)?),
            from_leader::Message::Answer(pb::Answer { number, content }) => {
                FromLeader::Answer(number, Wire::from_wire(need("an answer", content)?)?)
            }
        })
    }
}

exported!(FromLeader = pb::FromLeader);

/// Encodes a report. The copies are only named if `last`, the report before it in this call, has them too.
pub fn encode_report(report: &Report, last: &Report) -> pb::Report {
    let mut message = pb::Report {
        port: report.port.into(),
        ..pb::Report::default()
    };
    for (&number, part) in &report.parts {
        if matches!(**part, Part::Copies(_)) && last.parts.contains_key(&number) {
            message.same_copies = Some(number);
        } else {
            let content = Some(Part::to_wire(part));
            message.parts.push(pb::Part { number, content });
        }
    }
    message
}

/// Reads the result of [`encode_report`]. It keeps at most one part of `last`, so reports cannot pile up.
///
/// # Errors
/// If the report has too many parts, or one that this version does not understand.
pub fn decode_report(message: pb::Report, last: &Report) -> Result<Report, DecodeError> {
    if message.parts.len() > MAX_PARTS {
        return Err(DecodeError::OutOfRange {
            what: "the number of a report's parts",
            value: message.parts.len() as u64,
        });
    }
    let mut parts = BTreeMap::new();
    if let Some(number) = message.same_copies {
        let copies = need("the copies of the last report", last.parts.get(&number))?;
        parts.insert(number, Arc::clone(copies));
    }
    for pb::Part { number, content } in message.parts {
        let part = Part::from_wire(need("a part of a report", content)?)?;
        parts.insert(number, Arc::new(part));
    }
    let port = u16::try_from(message.port).unwrap_or(0);
    Ok(Report { port, parts })
}
