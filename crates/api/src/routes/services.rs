//! `/services`.

use crate::body::{self, Body, json, json_with, read_json};
use crate::convert;
use crate::router::Call;
use crate::{Api, ApiError, auth, filter, names, pins};
use api_types::service as json_service;
use api_types::starling::Difference;
use api_types::starling::KNOWN_LABELS;
use api_types::swarm_images::{BUILT_IMAGE, RESOLVE_IMAGE};
use http::{Response, StatusCode};
use model::control::{Query, Selector, Write, Written};
use model::plan::WritePlan;
use model::replicas::Replicas;
use model::{Service, ServiceId, ServiceSpec};
use std::collections::BTreeMap;
use std::sync::Arc;

const FILTERS: [&str; 5] = ["id", "label", "mode", "name", "runtime"];

/// Finds a service by a user-supplied name or ID.
pub(super) async fn find(api: &Api, reference: &str) -> Result<Arc<Service>, ApiError> {
    let query = Query::Services(Selector::Reference(reference.into()));
    let mut found = api.swarm.query(query).await?;
    found
        .services
        .pop()
        .ok_or_else(|| ApiError::not_found(format!("service {reference} not found")))
}

pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&FILTERS)?;
    crate::monitor::admit_filters(&call.api.actor, &filters)?;
    let with_status = call.query.boolean("status")?;
    let modes = ["replicated", "global", "replicated-job", "global-job"];
    if let Some(mode) = filters.values("mode").find(|m| !modes.contains(m)) {
        return Err(ApiError::bad_request(format!(
            "invalid mode filter '{mode}': use one of {}",
            modes.join(", ")
        )));
    }
    let (found, cluster) = tokio::join!(
        call.api.swarm.query(Query::Services(Selector::All)),
        super::swarm::cluster(&call.api)
    );
    let (found, cluster) = (found?, cluster?);
    let services: Vec<_> = found
        .services
        .into_iter()
        .filter(|s| {
            // Clients would prune the job of a one-off task, or wait for it.
            !s.spec.is_one_off_job()
                && filter::object(&filters, s.id.as_str(), &s.spec.name, &s.spec.labels)
                && filters.exact("mode", s.spec.mode.name())
                && filters.any("runtime", |r| matches!(r, "" | "container"))
        })
        .collect();
    let counts = if with_status {
        Some(count(&call, &services).await?)
    } else {
        None
    };
    let answer: Vec<_> = services
        .iter()
        .map(|s| {
            let counts = counts.as_ref();
            let counts = counts.map(|c| c.get(&s.id).copied().unwrap_or_default());
            with_freeze(convert::service(s, counts, false), &s.id, &cluster)
        })
        .collect();
    Ok(json(&answer))
}

async fn count(
    call: &Call,
    services: &[Arc<Service>],
) -> Result<BTreeMap<ServiceId, Replicas>, ApiError> {
    let ids = services.iter().map(|s| s.id.clone()).collect();
    Ok(call.api.swarm.query(Query::Replicas(ids)).await?.replicas)
}

/// Route `service.inspect`: Returns a service.
/// - Response 200 (`service::Service`)
pub(crate) async fn inspect(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let defaults = call.query.boolean("insertDefaults")?;
    let (service, cluster) = tokio::join!(find(&call.api, id), super::swarm::cluster(&call.api));
    let (service, cluster) = (service?, cluster?);
    let shown = convert::service(&service, None, defaults);
    Ok(json(&with_freeze(shown, &service.id, &cluster)))
}

/// Adds the service's freeze, which the cluster object records.
fn with_freeze(
    mut shown: json_service::Service,
    id: &ServiceId,
    cluster: &model::Cluster,
) -> json_service::Service {
    let recovery = cluster.backups.recovery.as_ref();
    if let Some(why) = recovery.and_then(|it| it.frozen.get(id)) {
        shown.starling.get_or_insert_default().frozen = Some(why.clone());
    }
    if recovery.is_some_and(|it| !it.awaited.is_empty()) {
        shown.starling.get_or_insert_default().awaits_restore = true;
    }
    shown
}

/// Route `service.create`: Creates a service.
/// - Query `dryRun` (`bool`): Changes nothing, and returns the predicted effects.
/// - Query `resolveImage` (`bool`): Looks up again which image the name means on the manager.
/// - Query `builtImage` (`String`): The ID of the image that a deploy has built for it on the manager.
/// - Query `knownLabels` (`bool`): Refuses a new label that begins with `starling.` and has no meaning.
/// - Query `accept` (`String`): `unprotected` lets a service of a stack file lack the protection of its stack.
/// - Body (`service::ServiceSpec`)
/// - Response 200 (`starling::DryRunPlan`): The body is a plan only with `dryRun`.
pub(crate) async fn create(mut call: Call) -> Result<Response<Body>, ApiError> {
    accept_risks(&mut call)?;
    let auth = auth::of_service(&call.headers)?;
    let (mut spec, mut tolerated) = first_spec(read_json(&call.headers, call.body).await?)?;
    if let auth::SentCredentials::Auth(auth) = auth {
        spec.registry_auth = auth;
    }
    if spec.name.is_empty() {
        spec.name = names::generate(call.api.host.random());
    }
    validate(&spec, &[])?;
    if call.query.boolean(KNOWN_LABELS)? {
        convert::own_labels::ensure_known(&spec, None)?;
    }
    tolerated.extend(super::routing::warning(&call.api, None, &spec).await);
    let resolves = call.query.boolean(RESOLVE_IMAGE)?;
    let built = call.query.get(BUILT_IMAGE);
    let note = pins::settle(
        &call.api,
        &mut spec,
        None,
        resolves,
        built,
        &mut Default::default(),
    )
    .await?;
    let write = Write::CreateService(Arc::new(spec.clone()));
    if call.query.boolean("dryRun")? {
        let plan = planned(&call.api, write).await?;
        return Ok(json(&super::service_plans::of_creation(
            &plan, &spec, tolerated,
        )));
    }
    match call.api.write(write).await? {
        Written::Service(id) => {
            let mut warnings = super::claims::warnings(&call.api, &id, &spec).await;
            warnings.extend(
                super::backup_labels::warnings(&call.api, &[(&id, &spec)])
                    .await
                    .concat(),
            );
            warnings.extend(tolerated);
            warnings.extend(
                spec.task
                    .log_driver
                    .as_ref()
                    .and_then(model::validate::log_warning),
            );
            warnings.extend(note.as_ref().map(|it| it.message.clone()));
            warnings.extend(bind_warnings(&call.api, &spec));
            warnings.extend(convert::selinux_warning(&spec));
            let answer = json_service::ServiceCreateResponse {
                id: id.to_string(),
                warnings: (!warnings.is_empty()).then_some(warnings),
                image_note: note,
            };
            Ok(json_with(StatusCode::CREATED, &answer))
        }
        Written::Done | Written::SecretOrConfig(_) | Written::Network(_) => Err(
            ApiError::internal("the service was created but the leader returned no ID"),
        ),
    }
}

/// The spec of a new service, with the warnings about what was sent.
pub(super) fn first_spec(
    mut sent: json_service::ServiceSpec,
) -> Result<(ServiceSpec, Vec<String>), ApiError> {
    let additions = sent.starling.clone();
    let mut tolerated = convert::tolerate(&mut sent);
    let mut spec = convert::service_spec(sent)?;
    tolerated.extend(convert::settle_additions(&mut spec, additions, None)?);
    Ok((spec, tolerated))
}

/// Refuses a spec that a manager would refuse, with the same text, and new log options that a node would refuse.
pub(super) fn validate(spec: &ServiceSpec, stored: &[&ServiceSpec]) -> Result<(), ApiError> {
    if let Some(driver) = &spec.task.log_driver
        && stored
            .iter()
            .all(|it| it.task.log_driver != spec.task.log_driver)
    {
        engine::logs::check_marks(&driver.options).map_err(ApiError::bad_request)?;
    }
    model::validate::service(spec)
        .and_then(|()| model::validate::size(spec, stored))
        .map_err(ApiError::from)
}

/// Responds to a dry run.
pub(super) async fn plan(
    api: &Api,
    write: Write,
    diff: Vec<Difference>,
) -> Result<Response<Body>, ApiError> {
    let plan = planned(api, write).await?;
    Ok(json(&convert::plan(&plan, diff)))
}

/// The predicted effects of a write.
pub(super) async fn planned(api: &Api, write: Write) -> Result<WritePlan, ApiError> {
    let query = Query::Plan(Arc::clone(&api.actor), Box::new(write));
    let found = api.swarm.query(query).await?;
    found
        .plan
        .ok_or_else(|| ApiError::internal("the managers returned no plan: try again"))
}

/// Passes the risks that a request accepts on to the leader, which decides about them.
pub(super) fn accept_risks(call: &mut Call) -> Result<(), ApiError> {
    use notation::conditions::{ACCEPT, Risk};
    let (known, mut accepted) = (Risk::ALL.map(Risk::name), Vec::new());
    for name in call.query.get(ACCEPT).split_terminator(',') {
        if !known.contains(&name) {
            let text = format!("{ACCEPT} may list only {}", known.join(", "));
            return Err(ApiError::bad_request(text));
        }
        accepted.extend((!accepted.iter().any(|it| it == name)).then(|| name.to_owned()));
    }
    if !accepted.is_empty() {
        Arc::make_mut(&mut call.api.actor).accepted = accepted;
    }
    Ok(())
}

pub(crate) async fn remove(call: Call, id: &str) -> Result<Response<Body>, ApiError> {
    let service = find(&call.api, id).await?;
    call.api
        .write(Write::RemoveService(service.id.clone()))
        .await?;
    Ok(body::empty(StatusCode::OK))
}

/// Warnings about the binds of a service. This host stands for the nodes, whose paths a manager cannot see.
pub(super) fn bind_warnings(api: &crate::Api, spec: &model::ServiceSpec) -> Vec<String> {
    let mounts = spec.task.container.mounts.iter();
    let binds = mounts.filter(|mount| matches!(mount.kind, model::container::MountKind::Bind(_)));
    binds
        .filter_map(|bind| api.host.bind_warning(bind.source.as_ref()))
        .collect()
}
