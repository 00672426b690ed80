//! `/tasks`.

use crate::body::{Body, json};
use crate::router::Call;
use crate::{Api, ApiError, convert};
use api_types::network::{NetworkAttachment, SwarmNetwork};
use api_types::task::Task;
use http::Response;
use model::control::{FoundTask, Query, Selector, TaskSelector};
use model::reason::Reason;
use model::{NodeId, ServiceId, TaskState};
use std::collections::BTreeMap;

const FILTERS: [&str; 8] = [
    "_up-to-date",
    "desired-state",
    "id",
    "label",
    "name",
    "node",
    "runtime",
    "service",
];

/// States that a filter may name although no task is in them: one of Docker's allocator, and one that is only desired.
const OTHER_STATES: [&str; 2] = ["allocated", "remove"];

fn is_state(name: &str) -> bool {
    OTHER_STATES.contains(&name) || TaskState::ALL.iter().any(|state| state.name() == name)
}

/// Finds a task by a user-supplied reference.
pub(super) async fn find(api: &Api, reference: &str) -> Result<FoundTask, ApiError> {
    let query = Query::Tasks(TaskSelector::Reference(reference.into()));
    let mut found = api.swarm.query(query).await?;
    found
        .tasks
        .pop()
        .ok_or_else(|| ApiError::not_found(format!("task {reference} not found")))
}

pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    crate::monitor::admit_filters(&call.api.actor, &filters)?;
    if let Some(state) = filters
        .values("desired-state")
        .find(|s| !is_state(&s.to_ascii_lowercase()))
    {
        return Err(ApiError::bad_request(format!(
            "invalid task state filter '{state}'"
        )));
    }
    let bad = |e: api_types::filters::FilterError| ApiError::bad_request(e.to_string());
    let up_to_date = filters.boolean("_up-to-date").map_err(bad)?;
    let services = services(&call, filters.values("service").collect()).await?;
    let nodes = nodes(&call, filters.values("node").collect()).await?;
    let selector = match (&services, &nodes) {
        (Some(services), _) => TaskSelector::Services(services.clone()),
        (None, Some(nodes)) => TaskSelector::Nodes(nodes.clone()),
        (None, None) => match filters.values("label").find_map(|it| it.split_once('=')) {
            Some((name, value)) => TaskSelector::Labelled(name.into(), value.into()),
            None => TaskSelector::All,
        },
    };
    let found = call.api.swarm.query(Query::Tasks(selector)).await?;
    let mut tasks: Vec<_> = found
        .tasks
        .iter()
        .filter(|f| {
            let task = &f.task;
            filters.prefix("id", task.id.as_str())
                && filters.prefix("name", &task.name())
                && filters.labels("label", &task.service_labels)
                && filters.any("desired-state", |s| {
                    s.eq_ignore_ascii_case(task.desired.name())
                })
                && filters.any("runtime", |r| matches!(r, "" | "container"))
                && nodes
                    .as_ref()
                    .is_none_or(|nodes| task.node.as_ref().is_some_and(|n| nodes.contains(n)))
                && up_to_date.is_none_or(|wanted| wanted == f.up_to_date)
        })
        .map(|found| {
            let mut task = with_reason(found);
            // Only clients that wait for an update use this filter. In Docker, a task starts until its first regular probe.
            if up_to_date.is_some() && found.is_on_trial {
                task.status.state = model::TaskState::Starting.name().into();
            }
            task
        })
        .collect();
    name_networks(&call.api, &mut tasks).await?;
    Ok(json(&tasks))
}

fn with_reason(found: &FoundTask) -> Task {
    let mut task = convert::task(&found.task);
    task.status.reason = found.reason.map_or("", Reason::name).into();
    task
}

async fn services(call: &Call, references: Vec<&str>) -> Result<Option<Vec<ServiceId>>, ApiError> {
    let mut ids = Vec::new();
    for reference in &references {
        let query = Query::Services(Selector::Reference((*reference).into()));
        let found = call.api.swarm.query(query).await?;
        if found.services.is_empty() {
            return Err(ApiError::not_found(format!(
                "service {reference} not found"
            )));
        }
        ids.extend(found.services.iter().map(|s| s.id.clone()));
    }
    Ok((!references.is_empty()).then_some(ids))
}

async fn nodes(call: &Call, references: Vec<&str>) -> Result<Option<Vec<NodeId>>, ApiError> {
    let mut ids = Vec::new();
    for reference in &references {
        let query = Query::Nodes(Selector::Reference((*reference).into()));
        let found = call.api.swarm.query(query).await?;
        if found.nodes.is_empty() {
            return Err(ApiError::not_found(format!("node {reference} not found")));
        }
        ids.extend(found.nodes.iter().map(|n| n.node.id.clone()));
    }
    Ok((!references.is_empty()).then_some(ids))
}

/// Route `task.inspect`: Returns a task.
/// - Response 200 (`task::Task`)
pub(crate) async fn inspect(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let found = find(&call.api, id).await?;
    let mut tasks = [with_reason(&found)];
    name_networks(&call.api, &mut tasks).await?;
    let [task] = tasks;
    Ok(json(&task))
}

/// Fills in the details of the tasks' networks. Tasks store only the IDs, but clients expect more.
async fn name_networks(api: &Api, tasks: &mut [Task]) -> Result<(), ApiError> {
    let is_unnamed = |attachment: &NetworkAttachment| attachment.network.spec.name.is_empty();
    let mut attachments = tasks.iter().flat_map(|task| &task.networks_attachments);
    if !attachments.any(is_unnamed) {
        return Ok(());
    }
    let found = api.swarm.query(Query::Networks(Selector::All)).await?;
    let known = found.networks.iter().map(|n| convert::swarm_network(n));
    let known: BTreeMap<String, SwarmNetwork> = known.map(|n| (n.id.clone(), n)).collect();
    let attachments = tasks
        .iter_mut()
        .flat_map(|task| &mut task.networks_attachments);
    for attachment in attachments.filter(|attachment| is_unnamed(attachment)) {
        if let Some(known) = known.get(&attachment.network.id) {
            attachment.network.clone_from(known);
        }
    }
    Ok(())
}
