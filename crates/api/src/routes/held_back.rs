//! What `info` and `swarm doctor` say about the services that the leader holds back.

use super::system::CLUSTER_WAIT;
use crate::Api;
use model::Service;
use model::control::{ControlError, Query};
use model::doctor::Finding;
use model::held_back::HeldBack;
use model::validate::has_costly_templates;
use std::sync::Arc;

pub(super) async fn findings(api: &Api) -> Result<Vec<Finding>, ControlError> {
    let found = tokio::time::timeout(CLUSTER_WAIT, api.swarm.query(Query::HeldBack)).await;
    let found = found.map_err(|_| ControlError::Unavailable(ControlError::NO_LEADER.into()))??;
    let finding = |service: &Arc<Service>| {
        let (cause, correction) = match service.held_back() {
            Some(HeldBack { what, count, limit }) => (
                format!("its spec has {count} {what}"),
                format!("update it to at most {limit}"),
            ),
            None if has_costly_templates(&service.spec) => (
                "its templates need too much memory or work".into(),
                "simplify them".into(),
            ),
            None => return None,
        };
        let name = &service.spec.name;
        Some(Finding {
            severe: true,
            check: "limits".into(),
            from: Vec::new(),
            to: Vec::new(),
            problem: format!("service {name} is held back and starts no new task, because {cause}"),
            remedy: format!("{correction}, or remove it with 'starling service rm {name}'"),
        })
    };
    Ok(found.services.iter().filter_map(finding).collect())
}
