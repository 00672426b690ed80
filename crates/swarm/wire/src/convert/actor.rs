//! Callers and their rights.

use super::each;
use super::enums::Enumeration;
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::actor::{Actor, Grant};
use std::ops::RangeInclusive;

impl From<&Actor> for pb::Actor {
    fn from(actor: &Actor) -> Self {
        pb::Actor {
            name: actor.name.clone(),
            grant: Some((&actor.grant).into()),
        }
    }
}

impl TryFrom<pb::Actor> for Actor {
    type Error = DecodeError;
    fn try_from(actor: pb::Actor) -> Result<Self, DecodeError> {
        Ok(Actor {
            name: actor.name,
            grant: need("the grant of an actor", actor.grant)?.try_into()?,
        })
    }
}

impl From<&Grant> for pb::Grant {
    fn from(grant: &Grant) -> Self {
        let range = |ports: &RangeInclusive<u16>| pb::PortRange {
            first: (*ports.start()).into(),
            last: (*ports.end()).into(),
        };
        pb::Grant {
            role: grant.role.to_wire(),
            stacks: grant.stacks.iter().cloned().collect(),
            ports: grant.ports.iter().map(range).collect(),
        }
    }
}

impl TryFrom<pb::Grant> for Grant {
    type Error = DecodeError;
    fn try_from(grant: pb::Grant) -> Result<Self, DecodeError> {
        Ok(Grant {
            role: Enumeration::from_wire(grant.role)?,
            stacks: grant.stacks.into_iter().collect(),
            ports: each(grant.ports)?,
        })
    }
}

impl TryFrom<pb::PortRange> for RangeInclusive<u16> {
    type Error = DecodeError;
    fn try_from(range: pb::PortRange) -> Result<Self, DecodeError> {
        let port = |value: u32| {
            u16::try_from(value).map_err(|_| DecodeError::OutOfRange {
                what: "a port of a grant",
                value: value.into(),
            })
        };
        Ok(port(range.first)?..=port(range.last)?)
    }
}
