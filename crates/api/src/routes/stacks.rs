//! `/stacks`: the history of a stack, and the writes that take all its services back or on together.

use super::services::{self, planned};
use crate::body::{self, Body, json};
use crate::convert::{self, stack as shown};
use crate::router::Call;
use crate::{Api, ApiError};
use api_types::stack as sent;
use http::{Response, StatusCode};
use model::Service;
use model::control::{Query, TaskSelector, Write};
use model::stack::{Stack, StackAction, StackWrite};
use std::sync::Arc;

/// The history and the services of a stack.
pub(crate) async fn find(
    api: &Api,
    name: &str,
) -> Result<(Arc<Stack>, Vec<Arc<Service>>), ApiError> {
    let found = api.swarm.query(Query::Stack(name.into())).await?;
    Ok((found.stack.unwrap_or_default(), found.services))
}

pub(crate) fn write(name: &str, after: u64, action: StackAction) -> Write {
    Write::Stack(StackWrite {
        name: name.into(),
        after,
        action,
    })
}

/// Route `stack.history`: Lists the last ten revisions of a stack, oldest first.
/// - Query `last` (`u64`): Lists only this many, without differences.
/// - Response 200 (`stack::StackHistory`)
pub(crate) async fn history(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let last = call.query.number("last")?;
    let (stack, services) = find(&call.api, name).await?;
    Ok(json(&shown::history(&stack, &services, last)))
}

/// Route `stack.forget`: Removes the revisions of a stack that has no services, and the volumes of a disposable one.
/// - Response 204
pub(crate) async fn forget(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let stack = find(&call.api, name).await?.0;
    let after = stack.number();
    let is_disposable = |it: Arc<model::Cluster>| it.users.disposable.contains_key(name);
    if after > 0
        || stack.restore.is_some()
        || (call.api.swarm.query(Query::Cluster).await?.cluster).is_some_and(is_disposable)
    {
        call.api
            .write(write(name, after, StackAction::Forget))
            .await?;
    }
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Route `stack.rollback`: Returns all services of a stack to a revision, and records that as a new one.
/// - Query `to` (`u64`): The revision. The default is the newest earlier one that did not fail.
/// - Query `codeOnly` (`bool`): Returns only images, commands, working directories and health checks.
/// - Query `after` (`u64`): Rolls back only if this is still the last revision.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Query `accept` (`String`): `other-volumes` lets a protected service return to another volume.
/// - Response 200 (`stack::StackRollbackResponse`)
pub(crate) async fn rollback(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    services::accept_risks(&mut call)?;
    let (api, dry_run) = (&call.api, call.query.boolean("dryRun")?);
    let (to, after) = (call.query.number("to")?, call.query.number("after")?);
    let code_only = call.query.boolean("codeOnly")?;
    let (stack, services) = find(api, name).await?;
    // If this repeats an applied request, the response describes that. Otherwise the leader refuses it.
    let later = after.filter(|it| *it < stack.number());
    let later = later.and_then(|it| stack.revision(shown::recorded(&stack, it)));
    let to = to.or(later.map(|it| it.restores));
    let to = to.map_or_else(|| shown::default_target(&stack, &services), Ok);
    let to = to.map_err(|why| {
        ApiError::bad_request(format!(
            "stack {name} {why}: see 'starling stack history {name}'"
        ))
    })?;
    let ids = services.iter().map(|it| it.id.clone()).collect();
    let tasks = api
        .swarm
        .query(Query::Tasks(TaskSelector::Services(ids)))
        .await?
        .tasks;
    let tasks_of = |service: &Service| {
        let all = tasks.iter().map(|it| &it.task);
        Vec::from_iter(all.filter(|it| it.service == service.id))
    };
    // The leader refuses a revision that does not exist.
    let target = stack.revision(to);
    let of_code = target.filter(|_| code_only);
    let code = of_code.map(|it| it.code_for(services.iter()));
    let steps = (code.as_ref().or(target)).map(|it| it.steps_from(services.iter(), tasks_of));
    let steps = steps.unwrap_or_default();
    let mut notes = shown::notes(&steps);
    notes.extend(
        of_code
            .into_iter()
            .flat_map(|it| shown::notes_on_code(it, &services)),
    );
    let mut answer = sent::StackRollbackResponse {
        to,
        code_only,
        services: shown::steps(&steps),
        notes,
        ..Default::default()
    };
    let after = after.unwrap_or(stack.number());
    let action = match code_only {
        true => StackAction::RollbackCode(to),
        false => StackAction::Rollback(to),
    };
    let write = write(name, after, action);
    if dry_run {
        answer.plan = Some(convert::plan(&planned(api, write).await?, Vec::new()));
    } else {
        api.write(write).await?;
        if let Some(later) = later {
            answer.services = shown::revision(&stack, later, true).services;
        }
        let (stack, _) = find(api, name).await?;
        answer.revision = shown::recorded(&stack, after);
        // The repeat of an applied request has found another default.
        answer.to = stack.revision(answer.revision).map_or(to, |it| it.restores);
    }
    Ok(json(&answer))
}

/// Route `stack.promote`: Promotes the canaries of all services of a stack, or none if some are not healthy.
/// - Query `after` (`u64`): Promotes only if this is still the last revision.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Response 200 (`stack::StackPromoteResponse`)
pub(crate) async fn promote(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let (after, dry_run) = (call.query.number("after")?, call.query.boolean("dryRun")?);
    let (stack, mut services) = find(&call.api, name).await?;
    services.retain(|it| it.canary.is_some() && it.dependency_wait.is_none());
    let mut services = Vec::from_iter(services.iter().map(|it| it.spec.name.clone()));
    services.sort();
    let write = write(name, after.unwrap_or(stack.number()), StackAction::Promote);
    let plan = match dry_run {
        true => Some(convert::plan(&planned(&call.api, write).await?, Vec::new())),
        false => call.api.write(write).await.map(|_| None)?,
    };
    Ok(json(&sent::StackPromoteResponse { services, plan }))
}
