//! `/stacks`: the history of a stack, and the writes that change all its services together.

use super::service_update::{self, new_spec};
use super::services::{self, planned};
use crate::auth::{self, SentCredentials};
use crate::body::{self, Body, Update, json, malformed};
use crate::convert::{self, stack as shown};
use crate::router::Call;
use crate::version::Version;
use crate::{Api, ApiError, pins};
use api_types::stack as sent;
use api_types::swarm_images::RESOLVE_IMAGE;
use http::{Response, StatusCode};
use model::control::{Query, TaskSelector, Write};
use model::stack::{
    DEFAULT_TIMEOUT, DeployedService, Stack, StackAction, StackDeploy, StackSource, StackWrite,
};
use model::{Service, ServiceSpec};
use std::sync::Arc;
use std::time::Duration;

/// A version that no service has.
const STALE: u64 = u64::MAX;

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

/// A spec as the routes of single services read it, with the warnings about what was sent.
fn spec_of(
    body: Update,
    old: Option<&Service>,
    auth: &str,
    version: Version,
) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let auth = match auth::of_text(auth)? {
        SentCredentials::Auth(auth) => auth,
        SentCredentials::Nothing => old.and_then(|it| it.spec.registry_auth.clone()),
    };
    let stored = old.map(Service::last_specs).unwrap_or_default();
    let value = body.replacing(
        stored
            .into_iter()
            .map(|it| convert::service_spec_out(it, false)),
    )?;
    if let Some(old) = old {
        return new_spec(old, value, version, auth);
    }
    let (mut spec, warnings) =
        services::first_spec(api_types::from_value(value).map_err(malformed)?)?;
    spec.registry_auth = auth;
    services::validate(&spec, &[])?;
    Ok((spec, warnings))
}

/// Route `stack.deploy`: Removes, creates and updates services of a stack, all or none, and records a revision.
/// - Query `resolveImage` (`bool`): Looks up again which images the names mean on the manager.
/// - Query `dryRun` (`bool`): Only checks the request. The routes of the services predict the effects.
/// - Query `whatIf` (`bool`): With `dryRun`, also predicts whether the loss of a host would do more harm afterwards.
/// - Query `accept` (`String`): `unprotected` lets services lose or lack the protection of the stack.
/// - Body (`stack::StackDeployRequest`)
/// - Response 200 (`stack::StackDeployResponse`)
/// - Response 501 (`ErrorResponse`): The stack is too large for a revision.
pub(crate) async fn deploy(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    services::accept_risks(&mut call)?;
    let dry_run = call.query.boolean("dryRun")?;
    let (resolves, version) = (
        call.query.boolean(RESOLVE_IMAGE)?,
        service_update::api_version(&call),
    );
    let body = Update::read(&call.headers, call.body.detach()).await?;
    let (request, specs): (sent::StackDeployRequest, _) = body.with_parts("Services", "Spec")?;
    if specs.len() != request.services.len() {
        return Err(ApiError::bad_request(
            "each of Services needs a Spec, spelled exactly so",
        ));
    }
    let timeout = match (request.atomic, u64::try_from(request.timeout)) {
        (atomic, Ok(0)) => atomic.then_some(DEFAULT_TIMEOUT),
        (true, Ok(nanos)) => Some(Duration::from_nanos(nanos)),
        _ => {
            return Err(ApiError::bad_request(
                "Timeout needs Atomic, and cannot be negative",
            ));
        }
    };
    let api = &call.api;
    let (_, before) = find(api, name).await?;
    let (mut services, mut results) = (Vec::new(), Vec::new());
    for (one, body) in request.services.into_iter().zip(specs) {
        let name = one.spec.name;
        let about = |error: ApiError| ApiError {
            message: format!(
                "service {}: {}",
                model::audit::object_name(&name),
                error.message
            ),
            ..error
        };
        let old = before
            .iter()
            .map(|it| &**it)
            .find(|it| it.spec.name == name && one.version != 0);
        let (mut spec, mut warnings) =
            spec_of(body, old, &one.registry_auth, version).map_err(about)?;
        let note = pins::settle(api, &mut spec, old, resolves, &one.built_image)
            .await
            .map_err(about)?;
        warnings.extend(spec.schedule.as_ref().and_then(|it| it.warning()));
        warnings.extend(super::routing::warning(api, old.map(|it| &*it.spec), &spec).await);
        warnings.extend(note.as_ref().map(|it| it.message.clone()));
        // The spec has parts of the copy that was read. The leader refuses it, unless this repeats an applied request.
        let is_current = old.map_or(0, |it| it.meta.version) == one.version;
        let (version, spec) = (if is_current { one.version } else { STALE }, Arc::new(spec));
        let result = sent::StackServiceWritten {
            name,
            id: String::new(),
            warnings,
            image_note: note,
        };
        results.push((result, old, Arc::clone(&spec)));
        services.push(DeployedService { version, spec });
    }
    let source = request.source.unwrap_or_default();
    let plan = StackDeploy {
        source: StackSource {
            commit: source.commit,
            is_dirty: source.dirty,
            message: source.message,
            record: (request.record.as_ref())
                .map_or_else(String::new, |it| serde_json::json!(it).to_string()),
        },
        remove: request.remove,
        services,
        timeout,
    };
    let write = write(name, request.after, StackAction::Deploy(plan));
    if dry_run {
        let (mut warnings, mut worse) = (planned(api, write.clone()).await?.notes, None);
        if call.query.boolean("whatIf")? {
            match super::what_if::ask(
                api,
                Query::WorseAfter(Arc::clone(&api.actor), Box::new(write)),
            )
            .await
            {
                Ok(answer) => worse = answer,
                Err(error) => warnings.push(format!(
                    "WARNING: the loss of a host cannot be predicted: {error}"
                )),
            }
        }
        return Ok(json(&sent::StackDeployResponse {
            warnings,
            worse,
            ..Default::default()
        }));
    }
    api.write(write).await?;
    let (stack, after) = find(api, name).await?;
    for (result, old, spec) in &mut results {
        if let Some(service) = after.iter().find(|it| it.spec.name == result.name) {
            result.id = service.id.to_string();
            let old = old.map(|it| &*it.spec);
            result
                .warnings
                .extend(service_update::warnings_after(api, &service.id, old, spec).await);
        }
    }
    let all = Vec::from_iter(after.iter().map(|it| (&it.id, &*it.spec)));
    let mut warnings = Vec::new();
    for ((_, spec), own) in all
        .iter()
        .zip(super::backup_labels::warnings(api, &all).await)
    {
        match results.iter_mut().find(|it| it.0.name == spec.name) {
            Some((result, ..)) => result.warnings.extend(own),
            None => warnings.extend(own),
        }
    }
    Ok(json(&sent::StackDeployResponse {
        worse: None,
        warnings,
        revision: shown::recorded(&stack, request.after),
        services: results.into_iter().map(|it| it.0).collect(),
    }))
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
