//! `/volumes`: this host's volumes.

use crate::backend::{LocalState, VolumeRemoval, VolumeUse};
use crate::body::{self, Body, json, json_with, malformed, read_json_if_any};
use crate::convert::own_labels::{self, Labelled};
use crate::filter::{self, Expressions};
use crate::router::Call;
use crate::version::Version;
use crate::{ApiError, Peer};
use api_types::filters::FilterError;
use api_types::volume::{Volume, VolumeCreateRequest, VolumeList};
use api_types::{Filters, StringMap};
use http::{Response, StatusCode};
use model::control::ControlError;
use serde_json::Value;
use std::collections::BTreeSet;

const LIST_FILTERS: [&str; 4] = ["dangling", "driver", "label", "name"];
const PRUNE_FILTERS: [&str; 3] = ["all", "label", "label!"];

fn bad(error: FilterError) -> ApiError {
    ApiError::bad_request(error.to_string())
}

fn has_labels(filters: &Filters, volume: &Volume) -> bool {
    let none = StringMap::new();
    let labels = volume.labels.as_ref().unwrap_or(&none);
    let without = filters
        .values("label!")
        .all(|wanted| match wanted.split_once('=') {
            Some((key, value)) => labels.get(key).is_none_or(|there| there != value),
            None => !labels.contains_key(wanted),
        });
    filters.labels("label", labels) && without
}

/// Route `volume.list`: Lists volumes.
/// - Query `claims` (`bool`): On a manager, adds `Starling.Claims` and `Starling.Copies`. With a destination for backups, also adds
///   `StarlingBackups`, there and on a host without a swarm.
/// - Query `services` (`bool`): With `claims`, adds the services that mount each claimed volume.
/// - Query `copiesOf` (`String`): On a host without a swarm, measures this volume and its retired copies, as `Starling.Copies`.
/// - Response 200 (`volume::VolumeList`)
pub(crate) async fn list(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&LIST_FILTERS)?;
    let dangling = filters.boolean("dangling").map_err(bad)?;
    let (is_costly, asked) = (Expressions::are_costly(&filters, "name"), filters.clone());
    let mut volumes = call.api.volumes.list().await?;
    let by_name = filter::apply(is_costly, move || {
        let names = Expressions::read(&asked, "name")?;
        volumes.retain(|v| names.is_match(&v.volume.name));
        Ok::<_, ApiError>((names, volumes))
    });
    let (names, mut volumes) = by_name.await?;
    volumes.retain(|v| {
        has_labels(&filters, &v.volume)
            && filters.exact("driver", &v.volume.driver)
            && dangling.is_none_or(|dangling| dangling != v.in_use)
    });
    let mut answer = VolumeList::default();
    if call.query.flag("claims") && call.api.swarm.local().control_available {
        let list = async {
            let mut ours = super::claims::list(&call.api).await?;
            if call.query.flag("services") {
                super::claims::add_services(&call.api, &mut ours.claims).await?;
            }
            Ok::<_, ControlError>(ours)
        };
        match list.await {
            Ok(mut ours) => {
                let by_name = filter::apply(is_costly, move || {
                    ours.claims.retain(|claim| names.is_match(&claim.volume));
                    ours.copies.retain(|copy| names.is_match(&copy.name));
                    ours
                });
                let mut ours = by_name.await;
                // For a volume on another host, only the name is known here.
                let by_name_only = !["dangling", "driver", "label"]
                    .iter()
                    .any(|f| filters.contains(f));
                let here = BTreeSet::from_iter(volumes.iter().map(|v| &v.volume.name));
                ours.claims
                    .retain(|claim| by_name_only || (claim.local && here.contains(&claim.volume)));
                ours.copies.retain(|copy| match copy.local {
                    true => here.contains(&copy.name),
                    false => by_name_only,
                });
                answer.starling = Some(ours);
            }
            Err(error) => answer.warnings = Some(vec![format!("claims are not shown: {error}")]),
        }
    }
    let volumes = Vec::from_iter(volumes.into_iter().map(|v| v.volume));
    if call.query.flag("claims") {
        let claims = answer.starling.as_ref().map(|it| it.claims.as_slice());
        match super::volume_backups::of_volumes(&call.api, &volumes, claims).await {
            Ok(backups) => answer.backups = backups,
            Err(error) => answer.warnings = Some(vec![format!("backups are not shown: {error}")]),
        }
    }
    let copies_of = call.query.get("copiesOf");
    if !copies_of.is_empty() && call.api.swarm.local().state == LocalState::Inactive {
        answer.starling = Some(super::copies::without_swarm(&call, copies_of).await?);
    }
    answer.volumes = Some(volumes);
    Ok(json(&answer))
}

pub(crate) async fn inspect(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let mut volume = serde_json::json!(call.api.volumes.inspect(name).await?);
    // A reason may name the containers of others.
    let engine = call
        .engine()
        .ok()
        .filter(|_| !crate::scope::is_deployer(&call.api.actor));
    // Docker has this field for the details of a volume's driver.
    match engine.and_then(|it| it.wait_reason(name)).as_deref() {
        Some("") => volume["Status"] = serde_json::json!({"OutputCommit": true}),
        Some(why) => {
            volume["Status"] = serde_json::json!({"OutputCommit": false, "WaitReason": why})
        }
        None => {}
    }
    Ok(json(&volume))
}

pub(crate) async fn create(call: Call) -> Result<Response<Body>, ApiError> {
    let sent: Value = read_json_if_any(&call.headers, call.body)
        .await?
        .unwrap_or_else(|| Value::Object(serde_json::Map::new()));
    let is_cluster = |map: &serde_json::Map<String, Value>| {
        map.iter()
            .any(|(key, value)| key.eq_ignore_ascii_case("ClusterVolumeSpec") && !value.is_null())
    };
    if sent.as_object().is_some_and(is_cluster) {
        return Err(ApiError::not_built("ClusterVolumeSpec (cluster volumes)"));
    }
    let request: VolumeCreateRequest = api_types::from_value(sent).map_err(malformed)?;
    if !matches!(request.driver.as_str(), "" | "local") {
        let unknown = engine::VolumeError::Driver(request.driver);
        return Err(ApiError::not_found(unknown.to_string()));
    }
    own_labels::check(Labelled::Volume, &request.labels, None)?;
    let (name, writes) = (request.name.clone(), false);
    (call.api.volumes)
        .check_uses(vec![VolumeUse { name, writes }], None)
        .await?;
    let volume = call.api.volumes.create(request).await?;
    Ok(json_with(StatusCode::CREATED, &volume))
}

/// Route `volume.remove`: Docker's `force` only ignores a missing volume, and overrides no claim.
/// - Query `evenIfMounted` (`bool`): Also removes a claimed volume that a service without tasks mounts.
/// - Response 204
pub(crate) async fn remove(call: Call, name: &str) -> Result<Response<Body>, ApiError> {
    let how = VolumeRemoval {
        may_be_missing: call.query.flag("force"),
        may_be_mounted: call.query.boolean("evenIfMounted")?,
    };
    if matches!(call.peer, Peer::Manager { .. }) {
        let engine = call.engine()?;
        let is_copy = |volume| matches!(engine.as_copy(&volume), Ok(Some(_)));
        if engine.volume(name).is_ok_and(|view| !is_copy(view.volume)) {
            let text = format!(
                "volume {name} never had a claim, so a manager may not remove it: run the command on its host"
            );
            return Err(ApiError::new(StatusCode::FORBIDDEN, text));
        }
    }
    call.api.volumes.remove(name, how).await?;
    Ok(body::empty(StatusCode::NO_CONTENT))
}

/// Docker's label for anonymous volumes.
const ANONYMOUS: &str = "com.docker.volume.anonymous";

/// Removes unused anonymous volumes and, with `all`, unused named volumes too.
///
/// Route `volume.prune`: The response warns about the volumes that were kept for the swarm.
/// - Response 200 (`volume::VolumePruneResponse`)
pub(crate) async fn prune(call: Call) -> Result<Response<Body>, ApiError> {
    let filters = call.query.filters(&PRUNE_FILTERS)?;
    let all = filters.boolean("all").map_err(bad)?.unwrap_or(false);
    // Before 1.42 there was no such choice, and all were pruned.
    let all = all || call.version < Version(1, 42);
    let wanted = move |volume: &Volume| {
        let labels = volume.labels.as_ref();
        let is_anonymous = labels.is_some_and(|labels| labels.contains_key(ANONYMOUS));
        (all || is_anonymous) && has_labels(&filters, volume)
    };
    let pruned = call.api.volumes.prune(Box::new(wanted)).await?;
    let attributes = [("reclaimed".into(), pruned.space_reclaimed.to_string())].into();
    let event = crate::events::event(
        "volume",
        "prune",
        "",
        attributes,
        "local",
        call.api.host.now(),
    );
    call.api.events.publish(event);
    Ok(json(&pruned))
}
