//! Starling's extensions to services: promote, restart, rebalance and history.

use super::services::{find, planned};
use super::tasks;
use crate::body::{self, Body, json, read_json_if_any};
use crate::router::Call;
use crate::{Api, ApiError, convert};
use api_types::starling::{RebalanceRequest, RebalanceResponse, RestartRequest};
use http::{Response, StatusCode};
use model::control::{ControlError, Query, Selector, TaskSelector, Write};
use model::service::Mode;
use model::{Service, ServiceId, TaskId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often a restart is tried when the service is changed concurrently.
const RESTART_TRIES: u32 = 5;

/// Route `service.history`: Lists a service's revisions, oldest first.
/// - Response 200 (`Vec<starling::Revision>`)
pub(crate) async fn history(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let service = find(&call.api, id).await?;
    Ok(json(&convert::history(&service)))
}

/// Route `service.promote`: Lets an update continue beyond its canaries.
/// - Query `revision` (`u64`): Promotes only if no other update has replaced this revision.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`starling::DryRunPlan`): The body is empty without `dryRun`.
pub(crate) async fn promote(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let (revision, dry_run) = (
        call.query.number("revision")?,
        call.query.boolean("dryRun")?,
    );
    let service = find(&call.api, id).await?;
    let current = service.history.last().map_or(0, |it| it.number);
    if let Some(revision) = revision.filter(|revision| *revision != current) {
        let name = &service.spec.name;
        let text = format!(
            "service {name} is at revision {current}, not {revision}: nothing was promoted; see 'starling service history {name}'"
        );
        return Err(ControlError::FailedPrecondition(text).into());
    }
    let write = Write::PromoteService {
        id: service.id.clone(),
        version: service.meta.version,
    };
    if dry_run {
        let plan = planned(&call.api, write).await?;
        return Ok(json(&convert::plan(&plan, Vec::new())));
    }
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::OK))
}

/// Route `service.restart`: Restarts all tasks (like `service update --force`), or the named ones.
/// - Body (`Option<starling::RestartRequest>`)
/// - Response 200
pub(crate) async fn restart(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let request: Option<RestartRequest> = read_json_if_any(&call.headers, call.body).await?;
    let request = request.unwrap_or_default();
    let api = &call.api;
    let service = find(api, id).await?;
    if request.tasks.is_empty() {
        restart_all(api, service).await?;
    } else {
        let tasks = tasks_of(api, &service, &request.tasks).await?;
        api.write(Write::RestartTasks(tasks)).await?;
    }
    Ok(body::empty(StatusCode::OK))
}

async fn restart_all(api: &Api, mut service: Arc<Service>) -> Result<(), ApiError> {
    let mut tries = 1;
    loop {
        let mut spec = (*service.spec).clone();
        let task = Arc::make_mut(&mut spec.task);
        task.force_update = task.force_update.wrapping_add(1);
        let write = Write::UpdateService {
            id: service.id.clone(),
            version: service.meta.version,
            spec: Arc::new(spec),
        };
        match api.write(write).await {
            Ok(_) => return Ok(()),
            Err(ControlError::OutOfSequence) if tries < RESTART_TRIES => tries += 1,
            Err(error) => return Err(error.into()),
        }
        service = by_id(api, &service.id).await?;
    }
}

async fn by_id(api: &Api, id: &ServiceId) -> Result<Arc<Service>, ApiError> {
    let query = Query::Services(Selector::Id(id.clone()));
    let mut found = api.swarm.query(query).await?;
    found
        .services
        .pop()
        .ok_or_else(|| ApiError::not_found(format!("service {id} not found")))
}

async fn tasks_of(
    api: &Api,
    service: &Service,
    references: &[String],
) -> Result<Vec<TaskId>, ApiError> {
    let mut ids = Vec::new();
    for reference in references {
        let task = tasks::find(api, reference).await?.task;
        if task.service != service.id {
            return Err(ApiError::bad_request(format!(
                "task {reference} belongs to service {}, not to {}",
                task.service_name, service.spec.name
            )));
        }
        ids.push(task.id.clone());
    }
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}

/// Route `service.rebalance`: Spreads the tasks of replicated services over the nodes again.
/// - Query `dryRun` (`bool`): Moves nothing.
/// - Body (`Option<starling::RebalanceRequest>`)
/// - Response 200 (`starling::RebalanceResponse`): The moves that will happen, or that would happen in a dry run.
pub(crate) async fn rebalance(call: Call) -> Result<Response<Body>, ApiError> {
    let request: Option<RebalanceRequest> = read_json_if_any(&call.headers, call.body).await?;
    let mut ids = Vec::new();
    for reference in request.unwrap_or_default().services {
        let service = find(&call.api, &reference).await?;
        if !matches!(service.spec.mode, Mode::Replicated { .. }) {
            return Err(ApiError::bad_request(format!(
                "service {} is {}: only replicated services can be rebalanced",
                service.spec.name,
                service.spec.mode.name()
            )));
        }
        ids.push(service.id.clone());
    }
    ids.sort_unstable();
    ids.dedup();
    let plan = planned(&call.api, Write::Rebalance(ids.clone())).await?;
    let mut moves = convert::moves(&plan);
    if !call.query.boolean("dryRun")? && !moves.is_empty() {
        call.api.write(Write::Rebalance(ids.clone())).await?;
        let staying = unmoved_tasks(&call.api, ids).await?;
        moves.retain(|one| !staying.contains(one.task_id.as_str()));
    }
    Ok(json(&RebalanceResponse { moves }))
}

/// The tasks that are not marked to move. The cluster may have changed since the moves were planned, and a client that
/// waits for a move that does not happen would wait forever.
async fn unmoved_tasks(api: &Api, services: Vec<ServiceId>) -> Result<BTreeSet<String>, ApiError> {
    let selector = match services.is_empty() {
        true => TaskSelector::All,
        false => TaskSelector::Services(services),
    };
    let found = api.swarm.query(Query::Tasks(selector)).await?;
    let tasks = found.tasks.iter().map(|found| &found.task);
    let staying = tasks.filter(|task| task.is_wanted() && task.replace.is_none());
    Ok(staying.map(|task| task.id.to_string()).collect())
}
