//! What `info` and `swarm doctor` say about the services that the leader holds back.

use super::system::CLUSTER_WAIT;
use crate::Api;
use model::Service;
use model::control::{ControlError, Query};
use model::doctor::Finding;
use model::held_back::HeldBack;
use std::sync::Arc;

pub(super) async fn findings(api: &Api) -> Result<Vec<Finding>, ControlError> {
    let found = tokio::time::timeout(CLUSTER_WAIT, api.swarm.query(Query::HeldBack)).await;
    let found = found.map_err(|_| ControlError::Unavailable(ControlError::NO_LEADER.into()))??;
    let finding = |service: &Arc<Service>| {
        let (name, HeldBack { what, count, limit }) = (&service.spec.name, service.held_back()?);
        Some(Finding {
            severe: true,
            check: "limits".into(),
            from: Vec::new(),
            to: Vec::new(),
            problem: format!(
                "service {name} is held back and starts no new task, because its spec has {count} {what}"
            ),
            remedy: format!(
                "update it to at most {limit}, or remove it with 'starling service rm {name}'"
            ),
        })
    };
    Ok(found.services.iter().filter_map(finding).collect())
}
