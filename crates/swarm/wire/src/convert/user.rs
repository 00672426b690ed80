//! Users, their rights, the requests that change them, and the records of what they did.

use super::Wire;
use super::rules::Required;
use crate::DecodeError;
use crate::error::need;
use crate::pb::{control, objects as pb};
use model::actor::{Actor, Grant};
use model::audit::AuditRecord;
use model::user::{Fingerprint, User, UserAction, UserCertificate, UserWrite, Users};
use prost::bytes::Bytes;
use std::ops::RangeInclusive;

const GRANT: Required = Required("the grant of a user");
const CERTIFICATE: Required = Required("the certificate of a user");

messages! {
    Actor = pb::Actor { name, grant: Required("the grant of an actor"), accepted }
    Grant = pb::Grant { role, stacks, ports, hosts, builds, disposable }
    AuditRecord = pb::AuditRecord { at, user, action, object }
    Users = pb::Users { ca, list, disposable, disposed }
    User = pb::User { id, name, grant: GRANT, certificate: CERTIFICATE, version, reductions, created_at }
    UserCertificate = pb::UserCertificate { fingerprint, expires_at, host }
    UserWrite = control::UserWrite { name, action: Required("the change of a user (or it is unknown)"), confirmed }
}

oneof! {
    UserAction = control::user_write::Action;
    messages {
        Create = Create(control::CreateUser) {
            id, grant: GRANT, certificate: CERTIFICATE, ca: Required("the CA of the users"),
        }
        Update = Update(control::UpdateUser) { version, grant: GRANT }
        Renew = Renew(control::RenewUser) { id, certificate: CERTIFICATE }
    }
    units { Remove = Remove(control::Done {}) }
}

impl Wire<Bytes> for Fingerprint {
    fn to_wire(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }
    fn from_wire(bytes: Bytes) -> Result<Self, DecodeError> {
        let digest = bytes[..].try_into().ok();
        need("the fingerprint of a certificate", digest).map(Fingerprint)
    }
}

impl Wire<pb::PortRange> for RangeInclusive<u16> {
    fn to_wire(&self) -> pb::PortRange {
        pb::PortRange {
            first: (*self.start()).into(),
            last: (*self.end()).into(),
        }
    }
    fn from_wire(range: pb::PortRange) -> Result<Self, DecodeError> {
        let port = |value: u32| {
            u16::try_from(value).map_err(|_| DecodeError::OutOfRange {
                what: "a port of a grant",
                value: value.into(),
            })
        };
        Ok(port(range.first)?..=port(range.last)?)
    }
}
