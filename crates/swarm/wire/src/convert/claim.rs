//! Volume claims, and the copies that nodes have.

use super::enums::Enumeration;
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::copies::{Copies, Usage, VolumeCopy};
use model::{Claim, Timestamp};
use std::sync::Arc;

impl From<&Claim> for pb::Claim {
    fn from(claim: &Claim) -> Self {
        pb::Claim {
            volume: claim.volume.clone(),
            meta: Some(claim.meta.into()),
            node: claim.node.as_str().into(),
            host: claim.host.clone(),
            service: claim.service.clone(),
            task: claim.task.as_str().into(),
            follows: claim.follows.clone(),
            state: claim.state.to_wire(),
            moved: claim.moved.as_deref().map(Into::into),
            retired: claim.retired.iter().map(Into::into).collect(),
            discarded: claim.discarded.iter().map(Into::into).collect(),
        }
    }
}

impl TryFrom<pb::Claim> for Claim {
    type Error = DecodeError;
    fn try_from(claim: pb::Claim) -> Result<Self, DecodeError> {
        Ok(Claim {
            volume: claim.volume,
            meta: need("the metadata of a claim", claim.meta)?.into(),
            node: claim.node.into(),
            host: claim.host,
            service: claim.service,
            task: claim.task.into(),
            follows: claim.follows,
            state: Enumeration::from_wire(claim.state)?,
            moved: super::maybe(claim.moved)?.map(Box::new),
            retired: claim.retired.into_iter().map(Into::into).collect(),
            discarded: claim.discarded.into_iter().map(Into::into).collect(),
        })
    }
}

impl From<&Copies> for pb::VolumeCopies {
    fn from(copies: &Copies) -> Self {
        let write = |copy: &VolumeCopy| pb::VolumeCopy {
            name: copy.name.clone(),
            volume: copy.volume.clone(),
            mark: copy.mark.clone(),
            follows: copy.follows.clone(),
            usage: copy.usage.map(|it| pb::CopyUsage {
                size: it.bytes,
                written_at: it.written_at.0,
            }),
            is_settled: copy.is_settled,
        };
        pb::VolumeCopies {
            is_reported: copies.is_reported,
            list: copies.list.iter().map(write).collect(),
        }
    }
}

impl From<pb::VolumeCopies> for Copies {
    fn from(copies: pb::VolumeCopies) -> Self {
        let read = |copy: pb::VolumeCopy| VolumeCopy {
            name: copy.name,
            volume: copy.volume,
            mark: copy.mark,
            follows: copy.follows,
            usage: copy.usage.map(|it| Usage {
                bytes: it.size,
                written_at: Timestamp(it.written_at),
            }),
            is_settled: copy.is_settled,
        };
        Copies {
            is_reported: copies.is_reported,
            list: copies.list.into_iter().map(read).collect(),
        }
    }
}

pub(crate) fn write_claims(claims: &[Arc<Claim>]) -> Vec<pb::Claim> {
    claims.iter().map(|claim| claim.as_ref().into()).collect()
}

pub(crate) fn read_claims(claims: Vec<pb::Claim>) -> Result<Vec<Arc<Claim>>, DecodeError> {
    let read = |claim| Claim::try_from(claim).map(Arc::new);
    claims.into_iter().map(read).collect()
}
