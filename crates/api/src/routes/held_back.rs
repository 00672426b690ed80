//! What `info` and `swarm doctor` say about the services that start no task because of their stored spec.

use super::system::CLUSTER_WAIT;
use crate::{Api, filter};
use model::Service;
use model::control::{ControlError, Query, Selector};
use model::doctor::Finding;
use model::held_back::HeldBack;
use model::validate::has_costly_templates;
use std::sync::Arc;

/// The services that the leader holds back.
pub(super) async fn findings(api: &Api) -> Result<Vec<Finding>, ControlError> {
    let services = services(api, Query::HeldBack).await?;
    Ok(services.iter().filter_map(|it| of_lists(it)).collect())
}

/// Also the services whose templates nodes reject. Trying all templates is too costly for `info`, which clients poll.
pub(super) async fn all_findings(api: &Api) -> Result<Vec<Finding>, ControlError> {
    let services = services(api, Query::Services(Selector::All)).await?;
    let examine = move || {
        let each = services.iter();
        each.filter_map(|it| of_lists(it).or_else(|| of_templates(it)))
            .collect()
    };
    Ok(filter::apply(true, examine).await)
}

async fn services(api: &Api, query: Query) -> Result<Vec<Arc<Service>>, ControlError> {
    let found = tokio::time::timeout(CLUSTER_WAIT, api.swarm.query(query)).await;
    let found = found.map_err(|_| ControlError::no_leader())??;
    Ok(found.services)
}

fn of_lists(service: &Service) -> Option<Finding> {
    let HeldBack { what, count, limit } = service.held_back()?;
    let cause = format!("its spec has {count} {what}");
    Some(finding(
        service,
        &cause,
        &format!("update it to at most {limit}"),
    ))
}

fn of_templates(service: &Service) -> Option<Finding> {
    let cause = "its templates need too much memory or work";
    has_costly_templates(&service.spec).then(|| finding(service, cause, "simplify them"))
}

fn finding(service: &Service, cause: &str, correction: &str) -> Finding {
    let name = &service.spec.name;
    Finding {
        severe: true,
        check: "limits".into(),
        from: Vec::new(),
        to: Vec::new(),
        problem: format!("service {name} is held back and starts no new task, because {cause}"),
        remedy: format!("{correction}, or remove it with 'starling service rm {name}'"),
    }
}
