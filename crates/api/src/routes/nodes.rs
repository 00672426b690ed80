//! `/nodes`.

use super::services;
use crate::body::{self, Body, Update, json, malformed};
use crate::convert::own_labels::{self, Labelled};
use crate::router::Call;
use crate::{Api, ApiError, convert, filter};
use api_types::Filters;
use api_types::swarm::{NodeSpec, TlsInfo};
use http::{Response, StatusCode};
use model::Labels;
use model::control::{ControlError, FoundNode, Query, Selector, Write};

const FILTERS: [&str; 6] = ["id", "label", "membership", "name", "node.label", "role"];

/// Returns the function that gives each node's root and issuer.
async fn tls(api: &Api) -> Result<impl Fn(&FoundNode) -> TlsInfo, ApiError> {
    let cluster = api.swarm.query(Query::Cluster).await?.cluster;
    Ok(move |found: &FoundNode| {
        let info = cluster
            .as_ref()
            .map(|c| api.swarm.tls_info(c, Some(&found.node)));
        info.unwrap_or_default()
    })
}

pub(crate) async fn find(api: &Api, reference: &str) -> Result<FoundNode, ApiError> {
    let query = Query::Nodes(Selector::Reference(reference.into()));
    let mut found = api.swarm.query(query).await?;
    found
        .nodes
        .pop()
        .ok_or_else(|| ApiError::not_found(format!("node {reference} not found")))
}

/// Rejects a filter value that is not in `known`, with Docker's wording.
fn one_of(filters: &Filters, key: &str, known: [&str; 2]) -> Result<(), ApiError> {
    match filters.values(key).find(|value| !known.contains(value)) {
        Some(value) => Err(ApiError::bad_request(format!(
            "Invalid {key} filter: '{value}': use {}",
            known.join(" or ")
        ))),
        None => Ok(()),
    }
}

pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    one_of(&filters, "membership", ["accepted", "pending"])?;
    one_of(&filters, "role", ["manager", "worker"])?;
    let found = call.api.swarm.query(Query::Nodes(Selector::All)).await?;
    let tls = tls(&call.api).await?;
    let none = Labels::new();
    let nodes: Vec<_> = found
        .nodes
        .iter()
        .filter(|f| {
            let description = f.node.description.as_ref();
            let hostname = description.map_or("", |d| &d.hostname);
            filter::object(
                &filters,
                f.node.id.as_str(),
                hostname,
                description.map_or(&none, |d| &d.engine_labels),
            ) && filters.labels("node.label", &f.node.spec.labels)
                && filters.any("role", |role| role == f.node.spec.role.name())
                && filters.any("membership", |m| m == "accepted")
        })
        .map(|f| convert::node(f, tls(f)))
        .collect();
    Ok(json(&nodes))
}

/// Route `node.inspect`: Returns a node.
/// - Response 200 (`swarm::Node`)
pub(crate) async fn inspect(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let node = find(&call.api, id).await?;
    let tls = tls(&call.api).await?;
    Ok(json(&convert::node(&node, tls(&node))))
}

/// Route `node.update`: Updates a node.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Body (`swarm::NodeSpec`)
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
pub(crate) async fn update(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let version = call.query.version("node")?;
    let dry_run = call.query.boolean("dryRun")?;
    let sent = Update::read(&call.headers, call.body).await?;
    let node = find(&call.api, id).await?.node;
    let printed = convert::node_spec_out(&node.spec);
    let sent = convert::keep_unknown_of_node(sent.replacing([&printed])?, &printed);
    let sent: NodeSpec = api_types::from_value(sent).map_err(malformed)?;
    let spec = convert::node_spec(sent, &node.spec)?;
    own_labels::check(Labelled::Node, &spec.labels, Some(&node.spec.labels))?;
    model::validate::node(&spec)
        .map_err(|error| ControlError::InvalidArgument(error.to_string()))?;
    let diff = dry_run.then(|| {
        let new = convert::node_spec_out(&spec);
        convert::differences(Some(&printed), &new)
    });
    let write = Write::UpdateNode {
        id: node.id.clone(),
        version,
        spec,
    };
    if let Some(diff) = diff {
        return services::plan(&call.api, write, diff).await;
    }
    call.api.write(write).await?;
    Ok(body::empty(StatusCode::OK))
}

pub(crate) async fn remove(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let node = find(&call.api, id).await?;
    let force = call.query.flag("force");
    call.api
        .write(Write::RemoveNode {
            id: node.node.id.clone(),
            force,
        })
        .await?;
    Ok(body::empty(StatusCode::OK))
}
