//! Volume claims.

use super::enums::Enumeration;
use crate::DecodeError;
use crate::error::need;
use crate::pb::objects as pb;
use model::Claim;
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
            state: Enumeration::from_wire(claim.state)?,
            moved: super::maybe(claim.moved)?.map(Box::new),
            retired: claim.retired.into_iter().map(Into::into).collect(),
            discarded: claim.discarded.into_iter().map(Into::into).collect(),
        })
    }
}

pub(crate) fn write_claims(claims: &[Arc<Claim>]) -> Vec<pb::Claim> {
    claims.iter().map(|claim| claim.as_ref().into()).collect()
}

pub(crate) fn read_claims(claims: Vec<pb::Claim>) -> Result<Vec<Arc<Claim>>, DecodeError> {
    let read = |claim| Claim::try_from(claim).map(Arc::new);
    claims.into_iter().map(read).collect()
}
