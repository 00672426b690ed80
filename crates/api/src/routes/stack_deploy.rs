//! `POST /stacks/{name}/deploy`: converts the services of a deploy, and sends them to the leader as one write or one dry run.

use super::service_update::{self, new_spec};
use super::services::{self, planned};
use super::{service_plans, stacks};
use crate::auth::{self, SentCredentials};
use crate::body::{Body, Update, json, malformed};
use crate::router::Call;
use crate::version::Version;
use crate::{Api, ApiError, convert, pins};
use api_types::stack as sent;
use api_types::starling::KNOWN_LABELS;
use api_types::swarm_images::{ImageNote, RESOLVE_IMAGE};
use http::Response;
use model::control::{Query, Write};
use model::stack::{DEFAULT_TIMEOUT, DeployedService, StackAction, StackDeploy, StackSource};
use model::{Service, ServiceSpec};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A version that no service has.
const STALE: u64 = u64::MAX;

/// The parameters that apply to each service.
#[derive(Clone, Copy)]
struct Params {
    is_dry_run: bool,
    resolves_image: bool,
    knows_labels: bool,
    version: Version,
}

/// A service of the request.
struct Converted<'a> {
    old: Option<&'a Service>,
    new: DeployedService,
    /// About the spec that was sent.
    warnings: Vec<String>,
    note: Option<ImageNote>,
    /// See [`sent::StackServiceWrite::if_changed`].
    is_left_out: bool,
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

async fn converted<'a>(
    api: &Api,
    params: Params,
    old: Option<&'a Service>,
    (one, body): (&sent::StackServiceWrite, Update),
    siblings: &mut pins::Siblings,
) -> Result<Converted<'a>, ApiError> {
    let (mut spec, mut warnings) = spec_of(body, old, &one.registry_auth, params.version)?;
    let old_spec = old.map(|it| &*it.spec);
    if params.knows_labels {
        convert::own_labels::ensure_known(&spec, old_spec)?;
    }
    let (resolves, built) = (params.resolves_image, &one.built_image);
    let note = pins::settle(api, &mut spec, old, resolves, built, siblings).await?;
    warnings.extend(spec.schedule.as_ref().and_then(|it| it.warning()));
    warnings.extend(super::routing::warning(api, old_spec, &spec).await);
    let is_same = |old: &ServiceSpec| {
        pins::difference(Some(old), &spec).is_none()
            && (old.mode.is_job() || old.registry_auth == spec.registry_auth)
    };
    // The spec has parts of the copy that was read. The leader refuses it, unless this repeats an applied request.
    let is_current = old.map_or(0, |it| it.meta.version) == one.version;
    Ok(Converted {
        old,
        is_left_out: params.is_dry_run && one.if_changed && old_spec.is_some_and(is_same),
        new: DeployedService {
            version: if is_current { one.version } else { STALE },
            spec: Arc::new(spec),
        },
        warnings,
        note,
    })
}

fn timeout(request: &sent::StackDeployRequest) -> Result<Option<Duration>, ApiError> {
    match (request.atomic, u64::try_from(request.timeout)) {
        (atomic, Ok(0)) => Ok(atomic.then_some(DEFAULT_TIMEOUT)),
        (true, Ok(nanos)) => Ok(Some(Duration::from_nanos(nanos))),
        _ => Err(ApiError::bad_request(
            "Timeout needs Atomic, and cannot be negative",
        )),
    }
}

/// Route `stack.deploy`: Removes, creates and updates services of a stack, all or none, and records a revision.
/// - Query `resolveImage` (`bool`): Looks up again which images the names mean on the manager.
/// - Query `knownLabels` (`bool`): Refuses a new label that begins with `starling.` and has no meaning.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects on each service.
/// - Query `whatIf` (`bool`): With `dryRun`, also predicts whether the loss of a host would do more harm afterwards.
/// - Query `accept` (`String`): `unprotected` lets services lose or lack the protection of the stack.
/// - Body (`stack::StackDeployRequest`)
/// - Response 200 (`stack::StackDeployResponse`)
/// - Response 501 (`ErrorResponse`): The stack is too large for a revision. A dry run without `Atomic` says so in `Unrecorded`.
pub(crate) async fn deploy(mut call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    services::accept_risks(&mut call)?;
    let params = Params {
        is_dry_run: call.query.boolean("dryRun")?,
        resolves_image: call.query.boolean(RESOLVE_IMAGE)?,
        knows_labels: call.query.boolean(KNOWN_LABELS)?,
        version: service_update::api_version(&call),
    };
    let body = Update::read(&call.headers, call.body.detach()).await?;
    let (request, specs): (sent::StackDeployRequest, _) = body.with_parts("Services", "Spec")?;
    if specs.len() != request.services.len() {
        return Err(ApiError::bad_request(
            "each of Services needs a Spec, spelled exactly so",
        ));
    }
    let (api, timeout) = (&call.api, timeout(&request)?);
    let (_, before) = stacks::find(api, name).await?;
    let before = BTreeMap::from_iter(before.iter().map(|it| (&it.spec.name, &**it)));
    let (mut all, mut siblings) = (Vec::new(), pins::Siblings::default());
    for (one, body) in request.services.iter().zip(specs) {
        let old = before.get(&one.spec.name).filter(|_| one.version != 0);
        let result = converted(api, params, old.copied(), (one, body), &mut siblings).await;
        all.push(result.map_err(|error| ApiError {
            message: format!(
                "service {}: {}",
                model::audit::object_name(&one.spec.name),
                notation::reason::released::without_rpc_prefix(&error.message)
            ),
            ..error
        })?);
    }
    let source = request.source.unwrap_or_default();
    let written = all.iter().filter(|it| !it.is_left_out);
    let plan = StackDeploy {
        source: StackSource {
            commit: source.commit,
            is_dirty: source.dirty,
            message: source.message,
            record: (request.record.as_ref())
                .map_or_else(String::new, |it| serde_json::json!(it).to_string()),
            orphans: request.orphans,
        },
        remove: request.remove,
        services: written.map(|it| it.new.clone()).collect(),
        timeout,
        may_return: request.may_return,
    };
    let write = stacks::write(name, request.after, StackAction::Deploy(plan));
    if params.is_dry_run {
        let predicts_losses = call.query.boolean("whatIf")?;
        return Ok(json(&dry_run(api, write, all, predicts_losses).await?));
    }
    api.write(write).await?;
    Ok(json(&outcome(api, name, request.after, all).await?))
}

async fn dry_run(
    api: &Api,
    write: Write,
    all: Vec<Converted<'_>>,
    predicts_losses: bool,
) -> Result<sent::StackDeployResponse, ApiError> {
    let plan = planned(api, write.clone()).await?;
    let mut parts = plan.parts.into_iter();
    let services = all.into_iter().map(|one| {
        let part = match one.is_left_out {
            true => Default::default(),
            false => parts.next()?,
        };
        let spec = &*one.new.spec;
        Some(sent::StackServiceWritten {
            name: spec.name.clone(),
            plan: Some(match one.old {
                Some(old) => service_plans::of_update(&part, (old, spec), one.warnings, one.note),
                None => service_plans::of_creation(&part, spec, one.warnings),
            }),
            ..Default::default()
        })
    });
    let mut answer = sent::StackDeployResponse {
        services: Option::from_iter(services).unwrap_or_default(),
        warnings: plan.notes,
        open_exit: plan.open_exit,
        unrecorded: plan.unrecorded,
        ..Default::default()
    };
    if predicts_losses && answer.unrecorded.is_none() {
        let query = Query::WorseAfter(Arc::clone(&api.actor), Box::new(write));
        match super::what_if::ask(api, query).await {
            Ok(worse) => answer.worse = worse,
            Err(error) => answer.warnings.push(format!(
                "WARNING: the loss of a host cannot be predicted: {error}"
            )),
        }
    }
    Ok(answer)
}

/// The answer to a deploy that was written after the revision `last`.
async fn outcome(
    api: &Api,
    name: &str,
    last: u64,
    all: Vec<Converted<'_>>,
) -> Result<sent::StackDeployResponse, ApiError> {
    let (stack, after) = stacks::find(api, name).await?;
    let by_name = BTreeMap::from_iter(after.iter().map(|it| (&it.spec.name, it)));
    let mut answer = sent::StackDeployResponse {
        revision: convert::stack::recorded(&stack, last),
        ..Default::default()
    };
    for Converted {
        old,
        new,
        mut warnings,
        note,
        ..
    } in all
    {
        warnings.extend(note.as_ref().map(|it| it.message.clone()));
        let service = by_name.get(&new.spec.name);
        if let Some(service) = service {
            let old = old.map(|it| &*it.spec);
            warnings.extend(service_update::warnings_after(api, &service.id, old, &new.spec).await);
        }
        answer.services.push(sent::StackServiceWritten {
            name: new.spec.name.clone(),
            id: service.map(|it| it.id.to_string()).unwrap_or_default(),
            warnings,
            image_note: note,
            plan: None,
        });
    }
    let specs = Vec::from_iter(after.iter().map(|it| (&it.id, &*it.spec)));
    let of_labels = super::backup_labels::warnings(api, &specs).await;
    for ((_, spec), own) in specs.iter().zip(of_labels) {
        match answer.services.iter_mut().find(|it| it.name == spec.name) {
            Some(written) => written.warnings.extend(own),
            None => answer.warnings.extend(own),
        }
    }
    Ok(answer)
}
