//! `POST /services/{id}/update`: applies a new spec, or rolls back to an old one.

use super::services::{find, planned, validate};
use crate::body::{Body, Update, json, malformed};
use crate::router::Call;
use crate::{ApiError, auth, convert, pins};
use api_types::service as json_service;
use api_types::starling::KNOWN_LABELS;
use api_types::swarm_images::{BUILT_IMAGE, RESOLVE_IMAGE};
use http::Response;
use model::control::Write;
use model::service::RegistryAuth;
use model::{Service, ServiceSpec};
use serde_json::Value;
use std::sync::Arc;

/// The parameters of an update, apart from its body.
struct UpdateParams {
    version: u64,
    /// The revision to roll back to, where 0 means the previous one. `None` for a new spec.
    back_to: Option<u64>,
    code_only: bool,
    auth_of_previous: bool,
    auth: auth::SentCredentials,
    dry_run: bool,
    knows_labels: bool,
    resolves_image: bool,
    built_image: String,
    api_version: crate::version::Version,
}

fn params(call: &Call) -> Result<UpdateParams, ApiError> {
    let version = call.query.version("service")?;
    let revision = call.query.number("revision")?;
    let back_to = match (call.query.get("rollback"), revision) {
        ("" | "none", None) => None,
        ("" | "none", Some(_)) => {
            return Err(ApiError::bad_request(
                "revision is for rollbacks: send rollback=previous with it",
            ));
        }
        ("previous", Some(0)) => {
            return Err(ApiError::bad_request(
                "invalid revision 0: revisions start at 1, see the service's history",
            ));
        }
        ("previous", revision) => Some(revision.unwrap_or(0)),
        (other, _) => {
            return Err(ApiError::internal(format!(
                "unrecognized rollback option {other}"
            )));
        }
    };
    let code_only = call.query.boolean("codeOnly")?;
    if code_only && back_to.is_none() {
        return Err(ApiError::bad_request(
            "codeOnly is for rollbacks: send rollback=previous with it",
        ));
    }
    let auth_of_previous = match call.query.get("registryAuthFrom") {
        "" | "spec" => false,
        "previous-spec" => true,
        other => {
            return Err(ApiError::internal(format!(
                "unsupported registryAuthFrom value: {other}: use spec or previous-spec"
            )));
        }
    };
    Ok(UpdateParams {
        version,
        back_to,
        code_only,
        auth_of_previous,
        auth: auth::of_service(&call.headers)?,
        dry_run: call.query.boolean("dryRun")?,
        knows_labels: call.query.boolean(KNOWN_LABELS)?,
        resolves_image: call.query.boolean(RESOLVE_IMAGE)?,
        built_image: call.query.get(BUILT_IMAGE).to_owned(),
        api_version: api_version(call),
    })
}

/// The version whose fields the client knows.
pub(super) fn api_version(call: &Call) -> crate::version::Version {
    match crate::version::is_named(&call.uri) {
        true => call.version,
        // Such a client may be older than the newest fields.
        false => crate::version::Version::OF_0_2,
    }
}

/// Route `service.update`: Updates a service. Raising `TaskTemplate.ForceUpdate` starts a run of a scheduled job.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Query `resolveImage` (`bool`): Looks up again which image the name means on the manager.
/// - Query `builtImage` (`String`): The ID of the image that a deploy has built for it on the manager.
/// - Query `knownLabels` (`bool`): Refuses a new label that begins with `starling.` and has no meaning.
/// - Query `revision` (`u64`): With `rollback=previous`, the revision to return to.
/// - Query `codeOnly` (`bool`): With `rollback=previous`, returns only the image, command, working directory and health check.
/// - Query `accept` (`String`): Any of `unprotected`, `several-writers` and `other-volumes`, separated by commas.
/// - Body (`service::ServiceSpec`)
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
pub(crate) async fn update(mut call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    super::services::accept_risks(&mut call)?;
    let params = params(&call)?;
    let service = find(&call.api, id).await?;
    let Call {
        api, headers, body, ..
    } = call;
    let sent = Update::read_if_any(&headers, body).await?;
    let stored = service.last_specs();
    let printed = |spec| convert::service_spec_out(spec, false);
    let sent = sent.map(|sent| sent.replacing(stored.into_iter().map(printed)));
    let sent = sent.transpose()?;
    let (mut note, mut switches) = (None, Vec::new());
    let (write, new, mut warnings) = match params.back_to {
        Some(revision) => {
            // Docker requires a spec here too, but ignores it.
            if let Some(sent) = sent {
                api_types::from_value::<json_service::ServiceSpec>(sent).map_err(malformed)?;
            }
            let (mut write, mut spec) = rollback(&service, revision, params.version)?;
            if params.code_only {
                spec = Arc::new(service.spec.with_code_of(&spec));
                write = Write::RollbackCode {
                    id: service.id.clone(),
                    version: params.version,
                    to: (revision > 0).then_some(revision),
                };
            }
            switches = convert::stack::switches_of(&service, &spec);
            let is_plain = revision == 0 && !params.code_only;
            let warning = is_plain.then(|| convert::rollback_warning(&service));
            let mut warnings = Vec::from_iter(warning.flatten());
            warnings.extend(switches.iter().map(|it| format!("WARNING: {it}")));
            (write, spec, warnings)
        }
        None => {
            let sent = sent.ok_or_else(|| malformed(api_types::DecodeError::Empty))?;
            let auth = registry_auth(&service, &params)?;
            let (mut spec, warnings) = new_spec(&service, sent, params.api_version, auth)?;
            if params.knows_labels {
                convert::own_labels::ensure_known(&spec, Some(&service.spec))?;
            }
            let (resolves, built) = (params.resolves_image, &params.built_image);
            note = pins::settle(
                &api,
                &mut spec,
                Some(&*service),
                resolves,
                built,
                &mut Default::default(),
            )
            .await?;
            let spec = Arc::new(spec);
            let write = Write::UpdateService {
                id: service.id.clone(),
                version: params.version,
                spec: spec.clone(),
            };
            (write, spec, warnings)
        }
    };
    warnings.extend(new.schedule.as_ref().and_then(|it| it.warning()));
    warnings.extend(super::routing::warning(&api, Some(&*service.spec), &new).await);
    if params.dry_run {
        let plan = planned(&api, write).await?;
        let mut plan = super::service_plans::of_update(&plan, (&service, &new), warnings, note);
        (plan.switches, plan.code_only) = (switches, params.code_only);
        return Ok(json(&plan));
    }
    // The write has parts of the copy that was read, such as its credentials. The service may have reached the named
    // version since, and then the leader would accept them.
    if service.meta.version != params.version {
        return Err(model::control::ControlError::OutOfSequence.into());
    }
    api.write(write).await?;
    warnings.extend(note.as_ref().map(|it| it.message.clone()));
    warnings.extend(warnings_after(&api, &service.id, Some(&*service.spec), &new).await);
    warnings.extend(
        super::backup_labels::warnings(&api, &[(&service.id, &new)])
            .await
            .concat(),
    );
    Ok(json(&json_service::ServiceUpdateResponse {
        warnings: (!warnings.is_empty()).then_some(warnings),
        image_note: note,
    }))
}

/// The warnings about a spec that has been written, apart from those that `old` has had.
pub(super) async fn warnings_after(
    api: &crate::Api,
    id: &model::ServiceId,
    old: Option<&ServiceSpec>,
    new: &ServiceSpec,
) -> Vec<String> {
    let mut warnings = Vec::from_iter(convert::selinux_warning(new));
    if old.is_none_or(|old| old.task.log_driver != new.task.log_driver) {
        let driver = new.task.log_driver.as_ref();
        warnings.extend(driver.and_then(model::validate::log_warning));
    }
    let has_new_mounts =
        old.is_none_or(|old| old.task.container.mounts != new.task.container.mounts);
    if has_new_mounts {
        warnings.extend(super::services::bind_warnings(api, new));
    }
    if has_new_mounts || old.is_some_and(|old| old.replicas() <= 1) {
        warnings.extend(super::claims::warnings(api, id, new).await);
    }
    warnings.extend(old.and_then(|old| super::backup_labels::of_scaling_down(id, old, new)));
    warnings
}

/// The new spec: what the client sent, plus the current fields that it cannot know. Also returns the warnings about
/// what was sent.
pub(super) fn new_spec(
    service: &Service,
    sent: Value,
    api_version: crate::version::Version,
    auth: Option<RegistryAuth>,
) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let current = convert::service_spec_out(&service.spec, false);
    let merged = convert::keep_unknown(sent, &current, api_version);
    let mut sent: json_service::ServiceSpec = api_types::from_value(merged).map_err(malformed)?;
    let additions = sent.starling.clone();
    let mut warnings = convert::tolerate(&mut sent);
    let mut spec = convert::service_spec(sent)?;
    warnings.extend(convert::settle_additions(
        &mut spec,
        additions,
        Some(&service.spec),
    )?);
    convert::keep_default_mode(&mut spec, &service.spec);
    let container = &mut Arc::make_mut(&mut spec.task).container;
    convert::keep_order(container, &service.spec.task.container);
    // The volumes that a deployer chose stay subject to the node's check, whoever updates the rest.
    if container.mounts == service.spec.task.container.mounts {
        Arc::make_mut(&mut spec.task)
            .volumes_of
            .clone_from(&service.spec.task.volumes_of);
        spec.labels_of.clone_from(&service.spec.labels_of);
    }
    spec.registry_auth = auth;
    validate(&spec, &service.last_specs())?;
    Ok((spec, warnings))
}

fn registry_auth(
    service: &Service,
    params: &UpdateParams,
) -> Result<Option<RegistryAuth>, ApiError> {
    match &params.auth {
        auth::SentCredentials::Auth(auth) => Ok(auth.clone()),
        auth::SentCredentials::Nothing if params.auth_of_previous => {
            let previous = service
                .previous_spec
                .as_ref()
                .ok_or_else(|| no_previous(service))?;
            Ok(previous.registry_auth.clone())
        }
        auth::SentCredentials::Nothing => Ok(service.spec.registry_auth.clone()),
    }
}

fn no_previous(service: &Service) -> ApiError {
    let text = format!("service {} does not have a previous spec", service.id);
    model::control::ControlError::FailedPrecondition(text).into()
}

/// The write for a rollback, and the resulting spec.
fn rollback(
    service: &Service,
    revision: u64,
    version: u64,
) -> Result<(Write, Arc<ServiceSpec>), ApiError> {
    let write = Write::RollbackService {
        id: service.id.clone(),
        version,
        to: (revision > 0).then_some(revision),
    };
    if revision == 0 {
        let previous = service.rollback_spec();
        return Ok((write, previous.ok_or_else(|| no_previous(service))?));
    }
    let known = service.history.iter().find(|r| r.number == revision);
    let known = known.ok_or_else(|| {
        let numbers: Vec<_> = service
            .history
            .iter()
            .map(|r| r.number.to_string())
            .collect();
        ApiError::not_found(format!(
            "service {} has no revision {revision}: it has {}",
            service.spec.name,
            numbers.join(", ")
        ))
    })?;
    Ok((write, Arc::new(access::back_to(&service.spec, &known.spec))))
}
