//! `/swarm/problems`: the list of what needs a person.

use crate::body::{Body, json};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::{Timestamp, starling as types};
use http::Response;
use model::control::{ControlError, Query};
use model::problem::{Problem, ProblemList};

/// Route `swarm.problems`: Lists what needs a person. A deployer gets the problems of its stacks.
/// - Response 200 (`starling::ProblemList`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let ProblemList { problems, omitted } = query(&call.api).await?;
    let problems = problems.into_iter().map(shown).collect();
    Ok(json(&types::ProblemList { problems, omitted }))
}

pub(super) async fn query(api: &Api) -> Result<ProblemList, ControlError> {
    let found = api.swarm.query(Query::Problems(None)).await?;
    Ok(found.problems.unwrap_or_default())
}

fn shown(it: Problem) -> types::Problem {
    types::Problem {
        id: it.id(),
        kind: it.kind,
        subject: it.subject,
        severity: it.severity.name().into(),
        problem: it.text,
        remedy: it.remedy,
        stack: it.stack,
        service: it.service,
        volume: it.volume,
        node_id: it.node,
        since: it.since.map(|at| Timestamp::from_unix_nanos(at.0)),
    }
}
